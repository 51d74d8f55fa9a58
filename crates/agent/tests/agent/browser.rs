//! Tests of the web pages in Debian's Chromium, driven by Playwright, and the type check and lints
//! of their scripts.
//!
//! With `BRUIT_TEST_INSTALL=1` the first run installs Chromium with apt, Node from conda-forge if
//! the system's is too old, and the locked npm packages into `target/page`, which also receives the
//! screenshots. `UPDATE_PAGE=1` updates the pictures in `docs/`.

mod tools;

use crate::debian::{require, require_root};
use crate::share::port;
use std::path::Path;
use std::process::Command;
use std::sync::{Condvar, Mutex};

/// The directory of the JavaScript test files.
const TEST_DIR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/agent/browser");
/// The directory of the screenshots that the manual shows.
const PICTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs");
/// The file names of those screenshots.
const SCREENSHOTS: [&str; 3] = ["page.png", "lab-page.png", "dashboard.png"];
const MAX_SCREENSHOT_BYTES: u64 = 300_000;
/// Number of ports reserved for the agents of one JavaScript test file.
const PORTS: usize = 16;

/// Maximum number of concurrent browsers. Each keeps a core busy while it renders.
const MAX_BROWSERS: usize = 3;
static RUNNING: Mutex<usize> = Mutex::new(0);
static FINISHED: Condvar = Condvar::new();

/// A permit to run a browser; see [`MAX_BROWSERS`].
struct Slot;

impl Slot {
    fn take() -> Slot {
        *FINISHED
            .wait_while(RUNNING.lock().unwrap(), |running| *running == MAX_BROWSERS)
            .unwrap() += 1;
        Slot
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        *RUNNING.lock().unwrap() -= 1;
        FINISHED.notify_one();
    }
}

/// Runs a command and asserts that it succeeds. The failure message includes all of its output.
#[track_caller]
fn assert_succeeds(command: &mut Command) {
    let out = command.output().expect("the command runs");
    let output =
        [out.stdout, out.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).concat();
    println!("{output}");
    assert!(out.status.success(), "{command:?}: {}\n{output}", out.status);
}

/// Runs the tests in one JavaScript file with Node's test runner.
#[track_caller]
fn run_js_tests(file: &str) {
    run_js_tests_with(tools::with_node("node"), file);
}

/// As [`run_js_tests`], with a command that passes its arguments on to Node.
#[track_caller]
fn run_js_tests_with(mut node: Command, file: &str) {
    let _slot = Slot::take();
    let installed = tools::installed();
    node.args(["--test", "--test-reporter=spec"]).arg(Path::new(TEST_DIR).join(file));
    node.env("PORTS", [(); PORTS].map(|()| port().to_string()).join(" "));
    assert_succeeds(
        node.env("BRUIT", env!("CARGO_BIN_EXE_bruit"))
            .env("PAGE", &installed)
            .env("PICTURES", PICTURES),
    );
}

#[test]
#[ignore = "needs npm"]
fn page_scripts_pass_type_check() {
    let installed = tools::installed();
    let compiler = installed.join("node_modules/.bin/tsc");
    assert_succeeds(
        tools::with_node(compiler).args(["--project", &format!("{TEST_DIR}/tsconfig.json")]),
    );
}

#[test]
#[ignore = "needs npm"]
fn page_scripts_and_their_tests_pass_eslint() {
    let installed = tools::installed();
    let config = installed.join("eslint.config.mjs");
    std::fs::copy(Path::new(TEST_DIR).join("eslint.config.mjs"), &config)
        .expect("the configuration");
    let mut eslint = tools::with_node(installed.join("node_modules/.bin/eslint"));
    eslint.arg("--config").arg(config).args([
        "application/dashboard/src/page",
        "simulation/commands/src/lab_page",
        "agent/tests/agent/browser",
    ]);
    assert_succeeds(eslint.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/..")));
}

#[test]
#[ignore = "needs a browser"]
fn cluster_view() {
    run_js_tests("cluster.mjs");
}

#[test]
#[ignore = "needs a browser"]
fn dashboard_members_and_health() {
    run_js_tests("members.mjs");
}

#[test]
#[ignore = "needs a browser"]
fn dashboard_services() {
    run_js_tests("services.mjs");
}

#[test]
#[ignore = "needs a browser"]
fn dashboard_opens_on_what_is_wrong() {
    run_js_tests("incident.mjs");
}

#[test]
#[ignore = "needs a browser"]
fn dashboard_key_value_browser() {
    run_js_tests("store.mjs");
}

#[test]
#[ignore = "needs a browser"]
fn dashboard_keeps_drafts_and_reports_saves() {
    run_js_tests("drafts.mjs");
}

#[test]
#[ignore = "needs a browser"]
fn demo_scenes_are_explained() {
    run_js_tests("scenes.mjs");
}

#[test]
#[ignore = "needs a browser"]
fn demo_pictures_need_no_caption() {
    run_js_tests("pictures.mjs");
}

#[test]
#[ignore = "needs a browser"]
fn demo_controls_have_visible_results() {
    run_js_tests("controls.mjs");
}

#[test]
#[ignore = "needs a browser"]
fn demo_shows_one_moment_at_a_time() {
    run_js_tests("replay.mjs");
}

#[test]
#[ignore = "needs a browser"]
fn demo_shows_a_conflict() {
    run_js_tests("conflict.mjs");
}

#[test]
#[ignore = "needs root and a browser"]
fn demo_partition_command_divides_real_agents() {
    require_root();
    require(&[("nftables", "nft"), ("iproute2", "ip")]);
    let mut node = tools::with_node("unshare");
    node.args(["--net", "sh", "-c", r#"ip link set lo up && exec node "$@""#, "sh"]);
    run_js_tests_with(node, "partition.mjs");
}

#[test]
#[ignore = "needs a browser"]
fn event_coverage_is_limited_to_observed_nodes() {
    run_js_tests("reach.mjs");
}

#[test]
#[ignore = "needs a browser"]
fn partial_membership_view() {
    run_js_tests("neighbours.mjs");
}

#[test]
#[ignore = "needs a browser"]
fn ring_view_shows_moving_slots() {
    run_js_tests("ring.mjs");
}

#[test]
#[ignore = "needs a browser"]
fn exchange_view_matches_trace() {
    run_js_tests("exchange.mjs");
}

#[test]
#[ignore = "needs a browser"]
fn averages_converge() {
    run_js_tests("averages.mjs");
}

#[test]
#[ignore = "needs a browser"]
fn page_reconnects_to_restarted_agent() {
    run_js_tests("reconnect.mjs");
}

#[test]
#[ignore = "needs a browser"]
fn dashboard_works_in_many_tabs() {
    run_js_tests("tabs.mjs");
}

#[test]
#[ignore = "needs a browser"]
fn page_asks_for_a_token() {
    run_js_tests("tokens.mjs");
}

#[test]
#[ignore = "needs a browser"]
fn accessibility() {
    run_js_tests("access.mjs");
}

#[test]
#[ignore = "needs a browser"]
fn two_hundred_nodes_are_shown() {
    run_js_tests("many.mjs");
}

#[test]
#[ignore = "needs a browser"]
fn lab_page_matches_command_line() {
    run_js_tests("lab.mjs");
}

#[test]
#[ignore = "needs a browser"]
fn lab_presets_show_what_they_explain() {
    run_js_tests("lab_presets.mjs");
}

#[test]
#[ignore = "needs a browser"]
fn lab_controls_offer_only_accepted_values() {
    run_js_tests("lab_controls.mjs");
}

#[test]
#[ignore = "needs a browser"]
fn lab_page_draws_topologies() {
    run_js_tests("lab_topology.mjs");
}

#[test]
#[ignore = "needs a browser"]
fn ten_thousand_nodes_are_played() {
    run_js_tests("lab_many.mjs");
}

#[test]
fn readme_screenshots_are_within_size_limit() {
    for name in SCREENSHOTS {
        let size = std::fs::metadata(Path::new(PICTURES).join(name)).expect(name).len();
        assert!(size <= MAX_SCREENSHOT_BYTES, "{name}: {size} bytes");
    }
}
