//! `bruit service check`.

use super::{local_checks, run, start, wait_for};
use crate::machine::{Agent, Machine};

const SETTINGS: &str = "services.job = { port = 80, check_ttl = '1h' }";

fn check(machine: &Machine, options: &str, script: &str) -> Agent {
    let mut command = machine.command(&["service", "check"]);
    command.args(options.split(' ')).args(["--", "sh", "-c", script]).current_dir(&machine.0);
    Agent::spawn_silent(&mut command)
}

#[test]
fn the_exit_code_and_the_output_are_reported_through_a_restart_of_the_agent() {
    let machine = Machine::new();
    let agent = start(&machine, SETTINGS);
    machine.write("code", "1");
    let script = check(&machine, "job --interval 100ms", r"printf 'a\377\033'; exit $(cat code)");
    wait_for(&machine, "job", "warning: the script exited with code 1");
    assert_eq!(local_checks(&machine)[0]["output"], "a\u{fffd} ");
    machine.write("code", "0");
    wait_for(&machine, "job", "passing");
    drop(agent);
    machine.write("code", "2");
    let _agent = start(&machine, SETTINGS);
    wait_for(&machine, "job", "failing: the script exited with code 2");
    script.terminate();
}

#[test]
fn reports_continue_while_they_cannot_be_saved() {
    let machine = Machine::new();
    let _agent = start(&machine, SETTINGS);
    std::fs::create_dir(machine.path("data/services.json.new")).expect("a directory");
    machine.write("code", "0");
    let script = check(&machine, "job --interval 100ms", "exit $(cat code)");
    wait_for(&machine, "job", "passing");
    machine.write("code", "2");
    wait_for(&machine, "job", "failing: the script exited with code 2");
    script.terminate();
}

#[test]
fn a_timeout_fails_the_check_and_mistakes_end_the_command() {
    let machine = Machine::new();
    let _agent = start(&machine, &format!("{SETTINGS}\nservices.web.port = 81"));
    for (options, script, expected) in [
        ("job --timeout 100ms", "sleep 600", "timed out after 100ms"),
        (
            "--check service:job --no-warning",
            "head -c 99999 /dev/zero; false",
            "exited with code 1",
        ),
    ] {
        let script = check(&machine, options, script);
        wait_for(&machine, "job", &format!("failing: the script {expected}"));
        script.terminate();
    }
    for (arguments, code) in
        [("db -- true", 6), ("--check db -- true", 6), ("web -- true", 7), ("job -- ./missing", 78)]
    {
        run(&machine, &format!("service check {arguments}"), code);
    }
}
