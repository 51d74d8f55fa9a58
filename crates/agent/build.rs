//! Links the production build with `layout.ld`, which lowers the resident memory of an agent.

fn main() {
    println!("cargo::rerun-if-changed=layout.ld");
    // Cargo does not name a custom profile to a build script. Only `dist` has this level.
    let is_dist = variable("OPT_LEVEL") == "z";
    if is_dist && variable("CARGO_CFG_TARGET_OS") == "linux" && has_default_linker() {
        println!("cargo::rustc-link-arg-bins=-T{}/layout.ld", variable("CARGO_MANIFEST_DIR"));
        // Aligns the blocks of the file with the 64 KiB that Linux maps around a page fault.
        println!("cargo::rustc-link-arg-bins=-Wl,-z,max-page-size=65536");
    }
}

/// GNU ld and LLD, one of which is the default, understand the script. Other linkers may not.
fn has_default_linker() -> bool {
    variable("RUSTC_LINKER").is_empty() && !variable("CARGO_ENCODED_RUSTFLAGS").contains("link")
}

fn variable(name: &str) -> String {
    std::env::var(name).unwrap_or_default()
}
