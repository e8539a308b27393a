//! The command line as a kubectl plugin: `kubectl zke`.

fn main() -> std::process::ExitCode {
    zke::main()
}
