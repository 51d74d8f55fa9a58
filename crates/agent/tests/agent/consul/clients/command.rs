//! The `consul` command lists members, and fires and watches events.

use crate::conda;
use crate::consul::Api;
use crate::debian::run;
use crate::machine::{Agent, Machine};
use crate::wait::poll;
use serde_json::{Value, json};
use std::fs::File;
use std::process::Command;

fn consul(api: &Api, line: &str) -> Command {
    let mut command = Command::new(conda::program("consul"));
    command.args(line.split(' ')).env("CONSUL_HTTP_ADDR", &api.0);
    command
}

#[test]
#[ignore = "needs consul"]
fn consul_members_lists_alive_failed_and_departed_nodes() {
    let machine = Machine::new();
    let api = Api::new();
    let (_agent_a, a) = api.start(&machine, "a", &[]);
    let (agent_b, b) = machine.start("b", &["--join", &a]);
    let (agent_c, c) = machine.start("c", &["--join", &a]);
    let (_agent_d, d) = machine.start("d", &["--join", &a]);
    let wait_for = |line: &str, expected: &[[&str; 3]]| {
        let has_rows = |table: &String| {
            let rows = table.lines().skip(1).map(|row| row.split_whitespace().take(3));
            rows.map(Vec::from_iter).collect::<Vec<_>>() == expected
        };
        poll(line, || run(&mut consul(&api, line)), |table| table.as_ref().is_ok_and(has_rows))
            .unwrap();
    };
    let all = [["a", &a, "alive"], ["b", &b, "alive"], ["c", &c, "alive"], ["d", &d, "alive"]];
    wait_for("members", &all);
    wait_for("members -detailed", &all);
    agent_b.terminate();
    drop(agent_c);
    wait_for("members", &[all[0], ["b", &b, "left"], ["c", &c, "failed"], all[3]]);
    wait_for("members -status=alive", &[all[0], all[3]]);
}

#[test]
#[ignore = "needs consul"]
fn consul_watch_receives_each_event_for_its_node_once() {
    let machine = Machine::new();
    let [a, b] = [(); 2].map(|()| Api::new());
    let (_a, seed) = a.start(&machine, "a", &[]);
    let _b = b.start(&machine, "b", &["--join", &seed]);
    machine.wait_for_members(&["a", "b"], 2);
    run(&mut consul(&b, "services register -name=web -tag=canary")).unwrap();

    let output = File::create(machine.path("events")).expect("a file");
    let watch = consul(&b, "watch -type=event -name=deploy cat").stdout(output).spawn();
    let _watch = Agent::of(watch.expect("the watch starts"));
    poll("the first, empty list", || machine.read("events"), |text| text.starts_with("[]"));
    let received = || -> Vec<Value> {
        let text = machine.read("events");
        let lists = text.lines().filter_map(|line| serde_json::from_str::<Vec<Value>>(line).ok());
        lists.flatten().map(|event| json!([event["ID"], event["Name"], event["Payload"]])).collect()
    };
    let fire = |arguments: &str| {
        let output = run(&mut consul(&a, &format!("event {arguments}"))).unwrap();
        output.trim().strip_prefix("Event ID: ").expect(&output).to_owned()
    };

    let mut expected = Vec::new();
    for (ignored, delivered, payload) in [
        ("-name=other", "-name=deploy v1", Some("djE=")),
        ("-name=deploy -node=^a$", "-name=deploy -node=^b$ v2", Some("djI=")),
        ("-name=deploy -service=db", "-name=deploy -service=w.b", None),
        ("-name=deploy -service=web -tag=old", "-name=deploy -service=web -tag=can", None),
    ] {
        fire(ignored);
        expected.push(json!([fire(delivered), "deploy", payload]));
        assert_eq!(poll(delivered, received, |events| events.len() >= expected.len()), expected);
    }
}
