//! The page, in Debian's Chromium, driven by Playwright; its types, by TypeScript.
//!
//! With `BRUIT_TEST_INSTALL=1` the first run installs Chromium and Node with apt, and the locked npm packages into
//! `target/page`, which also receives the screenshots. `UPDATE_PAGE=1` renews the pictures in `docs/`.

mod tools;

use crate::share::port;
use std::path::Path;
use std::process::Command;
use std::sync::{Condvar, Mutex};

/// Where this file lies, and the checks.
const HERE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/agent/browser");
/// Where the pictures of README.md lie, which, and what each may weigh.
const PICTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs");
const SHOWN: [&str; 2] = ["page.png", "lab-page.png"];
const PICTURE_BYTES: u64 = 300_000;
/// Ports that are reserved for the agents of one file of checks.
const PORTS: usize = 16;

/// Browsers that run at the same time. Each keeps a core busy while it draws.
const BROWSERS: usize = 3;
static RUNNING: Mutex<usize> = Mutex::new(0);
static FINISHED: Condvar = Condvar::new();

/// The right to run one of the [`BROWSERS`].
struct Slot;

impl Slot {
    fn take() -> Slot {
        *FINISHED.wait_while(RUNNING.lock().unwrap(), |running| *running == BROWSERS).unwrap() += 1;
        Slot
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        *RUNNING.lock().unwrap() -= 1;
        FINISHED.notify_one();
    }
}

/// Runs one program of the installed; all that it says is in the failure.
#[track_caller]
fn passes(command: &mut Command) {
    let out = command.output().expect("it runs");
    let said = [out.stdout, out.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).concat();
    println!("{said}");
    assert!(out.status.success(), "{command:?}: {}\n{said}", out.status);
}

/// The checks in one file, each a test with a name.
#[track_caller]
fn checks(file: &str) {
    let _slot = Slot::take();
    let Some(installed) = tools::installed() else { return };
    let mut node = Command::new("node");
    node.args(["--test", "--test-reporter=spec"]).arg(Path::new(HERE).join(file));
    node.env("PORTS", [(); PORTS].map(|()| port().to_string()).join(" "));
    passes(node.env("BRUIT", env!("CARGO_BIN_EXE_bruit")).env("PAGE", &installed).env("PICTURES", PICTURES));
}

#[test]
fn types_hold() {
    let Some(installed) = tools::installed() else { return };
    let compiler = installed.join("node_modules/.bin/tsc");
    passes(Command::new(compiler).args(["--project", &format!("{HERE}/tsconfig.json")]));
}

#[test]
fn the_cluster_is_shown() {
    checks("cluster.mjs");
}

#[test]
fn how_far_an_event_came_is_said_where_it_is_known() {
    checks("reach.mjs");
}

#[test]
fn neighbours_are_shown_where_nobody_knows_everybody() {
    checks("neighbours.mjs");
}

#[test]
fn slots_of_the_ring_are_seen_to_move() {
    checks("ring.mjs");
}

#[test]
fn an_exchange_is_shown_as_it_was() {
    checks("exchange.mjs");
}

#[test]
fn numbers_become_one_average() {
    checks("averages.mjs");
}

#[test]
fn a_lost_server_is_found_again() {
    checks("reconnect.mjs");
}

#[test]
fn everyone_can_read_it() {
    checks("access.mjs");
}

#[test]
fn two_hundred_nodes_are_shown() {
    checks("many.mjs");
}

#[test]
fn a_run_of_the_lab_is_shown_as_it_is() {
    checks("lab.mjs");
}

#[test]
fn ten_thousand_nodes_are_played() {
    checks("lab_many.mjs");
}

#[test]
fn the_pictures_of_the_readme_are_small() {
    for name in SHOWN {
        let size = std::fs::metadata(Path::new(PICTURES).join(name)).expect(name).len();
        assert!(size <= PICTURE_BYTES, "{name}: {size} bytes");
    }
}
