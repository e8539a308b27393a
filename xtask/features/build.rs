//! An empty build script. Without one, Cargo ignores build-dependencies.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
}
