//! The binary `bruit`. Its code is a library, which cargo can begin to compile before all others are done.

fn main() -> std::process::ExitCode {
    bruit_agent::run()
}
