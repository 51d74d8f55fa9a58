//! The `bruit` binary. Its code is in a library, which cargo can start compiling before its
//! dependencies are fully built.

fn main() -> std::process::ExitCode {
    bruit_agent::run()
}
