//! Private network, mount and PID namespaces for one round.
//!
//! The sandboxed process is PID 1, and all its files are on a tmpfs. When it exits, the kernel
//! kills the agents and frees the links, mounts and loop devices. It exits when its standard input
//! closes, so nothing outlives the campaign, however that ends.

use crate::cluster::faketime_library;
use crate::options::Options;
use crate::process::{self, command, search_path};
use anyhow::{Context, Result, ensure};
use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::thread;

/// The directory for sockets, logs and data. Covering `/run` also hides the control sockets of the
/// machine's own agents.
pub(crate) const ROOT: &str = "/run";
/// Directories that are covered by a private tmpfs. libfaketime leaves files in `/dev/shm` when a
/// process is killed.
pub(crate) const PRIVATE_DIRS: [&str; 2] = [ROOT, "/dev/shm"];

/// Required programs and their Debian packages.
const TOOLS: [(&str, &str); 6] = [
    ("unshare", "util-linux"),
    ("nsenter", "util-linux"),
    ("mount", "mount"),
    ("ip", "iproute2"),
    ("tc", "iproute2"),
    ("nft", "nftables"),
];

const POWER_CUT_TOOLS: [(&str, &str); 4] =
    [("losetup", "mount"), ("umount", "mount"), ("mkfs.ext4", "e2fsprogs"), ("xfs_io", "xfsprogs")];

/// A command that runs this program in a new sandbox. Keep its standard input open for as long as
/// it should run.
pub(crate) fn launcher(options: &Options, mode: &str) -> Result<Command> {
    let mut launcher = command("unshare");
    if !rustix::process::geteuid().is_root() {
        launcher.args(["--user", "--map-root-user"]);
    }
    launcher.args(["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]);
    launcher
        .arg(std::env::current_exe().context("cannot locate this program")?)
        .args(["--sandboxed", mode]);
    launcher
        .arg("--bruit")
        .arg(&options.bruit)
        .arg("--out")
        .arg(&options.out)
        .args(options.selection.arguments());
    launcher.args(options.skip_power_cuts.then_some("--skip-power-cuts"));
    // In its own process group, so that Ctrl-C does not reach the agents, whose exits would be
    // reported as crashes.
    launcher.process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped());
    Ok(launcher)
}

/// Completes the sandbox from the inside.
pub(crate) fn enter() -> Result<()> {
    ensure!(
        std::process::id() == 1,
        "--sandboxed is internal and works only in a new PID namespace; omit it"
    );
    // A panic in one thread would leave the others waiting for it.
    std::panic::set_hook(Box::new(|panic| {
        eprintln!("bruit-blackbox: {panic}");
        std::process::exit(crate::EXIT_INTERNAL.into());
    }));
    thread::spawn(|| {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        std::process::exit(crate::EXIT_INTERNAL.into());
    });
    PRIVATE_DIRS
        .iter()
        .try_for_each(|dir| process::run(command("mount").args(["-t", "tmpfs", "tmpfs", dir]), ""))
}

/// Lists what this machine lacks to run rounds.
pub(crate) fn missing_requirements(options: &Options) -> Result<Vec<String>> {
    let mut missing = missing_tools(&TOOLS);
    if options.selection.has_mirrors() {
        missing.extend(missing_tools(&[("openssl", "openssl")]));
    }
    if faketime_library().is_none() {
        missing.push("libfaketime (Debian package libfaketime)".into());
    }
    if missing.is_empty()
        && let Some(reason) = probe(options, "probe")?
    {
        missing.push(format!(
            "root or user namespaces, and a kernel with veth, bridge, tbf and nf_tables: {reason}"
        ));
    }
    Ok(missing)
}

/// Lists what else this machine lacks to simulate power cuts.
pub(crate) fn missing_for_power_cuts(options: &Options) -> Result<Vec<String>> {
    let mut missing = missing_tools(&POWER_CUT_TOOLS);
    if missing.is_empty()
        && let Some(reason) = probe(options, "probe-power-cut")?
    {
        missing.push(format!("root, loop devices and ext4: {reason}"));
    }
    Ok(missing)
}

fn missing_tools(tools: &[(&str, &str)]) -> Vec<String> {
    let is_installed =
        |tool: &str| std::env::split_paths(&search_path()).any(|dir| dir.join(tool).is_file());
    let missing = tools.iter().filter(|(tool, _)| !is_installed(tool));
    missing.map(|(tool, package)| format!("`{tool}` (Debian package {package})")).collect()
}

/// Runs a probe in a sandbox, and returns the reason if it fails.
fn probe(options: &Options, mode: &str) -> Result<Option<String>> {
    let mut probe =
        launcher(options, mode)?.stderr(Stdio::piped()).spawn().context("cannot run unshare")?;
    let _keep_alive = probe.stdin.take();
    let output = probe.wait_with_output()?;
    Ok((!output.status.success())
        .then(|| String::from_utf8_lossy(&output.stderr).trim().to_owned()))
}
