//! The API from Python: a client that is generated from the agent's OpenAPI document, and the
//! manual's reader of a stream.

use crate::debian::{assert_may_install, require};
use crate::machine::{Follower, assert_exit, start_one};
use crate::pages::blocks;
use crate::share::address;
use std::path::{Path, PathBuf};
use std::process::Command;

const MANUAL: &str = include_str!("../../../../docs/reference/http-api.md");
const PROGRAM: &str = include_str!("generated_client/program.py");
const PACKAGES: [&str; 3] = ["openapi-python-client==0.29.1", "mypy==2.5.0", "ruff==0.17.9"];

/// Returns the directory that has the [`PACKAGES`].
fn install() -> PathBuf {
    require(&[("python3", "python3"), ("python3-pip", "pip3")]);
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(PACKAGES.join("+"));
    if !folder.join("bin").exists() {
        assert_may_install(&PACKAGES.join(", "));
        let mut pip = Command::new("pip3");
        pip.args(["install", "--quiet", "--target"]).arg(&folder).args(PACKAGES);
        assert_exit(&pip.output().expect("pip runs"), 0);
    }
    folder
}

#[test]
#[ignore = "needs openapi-python-client"]
fn python_uses_keys_events_and_services() {
    let packages = install();
    let http = address();
    let (machine, _agent) = start_one(&["--http", &http, "--ring", "ready"]);
    machine.wait_until_ready(&["a"]);
    let python = |line: &str| {
        let mut command = Command::new("python3");
        command.args(line.split(' ')).current_dir(&machine.0);
        command.env("PYTHONPATH", &packages).env("no_proxy", "*");
        command
    };
    let run = |line: &str| assert_exit(&python(line).output().expect("Python runs"), 0);

    machine.write("program.py", PROGRAM);
    machine.write("stream.py", blocks(MANUAL, "python")[0].1.replace("127.0.0.1:7980", &http));
    // The hooks only format the client.
    machine.write("config.json", r#"{"post_hooks": []}"#);
    run(&format!(
        "-m openapi_python_client generate --url http://{http}/v1/openapi.json --config \
         config.json --meta none --output-path generated --fail-on-warning"
    ));
    run("-m ruff check --line-length 100 program.py stream.py");
    run("-m ruff format --diff --line-length 100 program.py stream.py");
    run("-m mypy --strict --follow-imports silent program.py stream.py");

    let mut stream = Follower::spawn(&mut python("-u stream.py"));
    assert!(stream.next().expect("the stream opens").starts_with("position "));
    run(&format!("program.py http://{http}"));
    // Some readers take this separator for the end of a line.
    stream.wait_for_line("event deploy v2\u{2028}v3");
}
