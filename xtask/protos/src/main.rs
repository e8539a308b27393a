//! Generates the Rust code of the `.proto` files into the folder that its argument names. See `cargo xtask protos`.

use std::env;
use std::error::Error;

use tonic_prost_build::configure;

fn main() -> Result<(), Box<dyn Error>> {
    let output = env::args_os().nth(1).ok_or("name the folder for the code")?;
    // protox replaces protoc, so that a new machine needs only Cargo.
    let admin = protox::compile(["admin.proto"], ["server/admin/proto"])?;
    configure().out_dir(&output).compile_fds(admin)?;
    let peer = protox::compile(["peer.proto"], ["server/consensus/proto"])?;
    configure().out_dir(&output).bytes(".").compile_fds(peer)?;
    Ok(())
}
