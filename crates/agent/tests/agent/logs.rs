//! The levels and the wording of the agent's log.

use crate::http::{connect, get, post, request};
use crate::machine::{Agent, Machine, assert_exit, assert_has_line, start_one};
use crate::wait;
use bruit::proto::PeerId;
use bruit::stacks::state::Message;
use bruit_wire::{Envelope, Packer};
use serde_json::json;
use std::fs::File;
use std::io::Write;
use std::net::UdpSocket;

/// Returns the log of an agent that has rejected endpoint state from a non-member, as happens
/// during every join and leave.
fn log_after_state_from_non_member(filter: &str) -> String {
    let machine = Machine::new();
    let (agent, address) = machine.start("a", &["--log", filter]);
    let envelope = Envelope::plaintext("", PeerId::named("newcomer"));
    let mut packer = Packer::new(&envelope, 1_200);
    assert!(packer.push(&Message::Echo { generation: 1 }));
    let packet = packer.finish_plaintext(&envelope, PeerId::named("a"));
    UdpSocket::bind("127.0.0.1:0")
        .and_then(|socket| socket.send_to(&packet, address))
        .expect("the packet is sent");
    let counter =
        "bruit_packets_dropped_total{reason=\"endpoint state from a node that is not a member\"} 1";
    wait::until("the packet is counted", || get(&machine, "/metrics").1.contains(counter));
    assert_exit(&machine.bruit(&["leave"]), 0);
    agent.wait().1
}

#[test]
fn input_from_a_non_member_is_counted_and_logged_only_at_the_debug_level() {
    let log = log_after_state_from_non_member("info");
    assert!(!log.contains("failed"), "{log}");
    let log = log_after_state_from_non_member("info,bruit::driver=debug");
    assert!(log.contains("reason=\"endpoint state from a node that is not a member\""), "{log}");
}

#[test]
fn a_seed_with_a_wrong_port_is_logged_from_the_first_attempt() {
    let machine = Machine::new();
    let wrong = "127.0.0.1:1";
    let log = machine.path("b.log");
    let mut command =
        machine.command(&["agent", "--node", "b", "--bind", "127.0.0.1:0", "--join", wrong]);
    let _b = Agent::of(
        command.stderr(File::create(&log).expect("a file")).spawn().expect("the agent runs"),
    );
    let is_logged = |line: &str| line.contains("no node is listening") && line.contains(wrong);
    let log = wait::poll(
        "the seed is logged",
        || machine.read("b.log"),
        |log| log.lines().any(is_logged),
    );
    assert!(
        log.lines().find(|line| is_logged(line)).is_some_and(|first| !first.contains("suppressed")),
        "{log}"
    );
}

#[test]
fn a_change_is_logged_with_its_keys_but_never_its_values() {
    let (machine, agent) = start_one(&[]);
    let changes = ["a", "b", "c", "d"].map(|key| json!({ "key": key, "value": "secret" }));
    assert_exit(&machine.run("kv put flags/loyalty secret"), 0);
    let batch = json!({ "changes": changes }).to_string();
    assert_eq!(post(&machine, "POST", "/v1/kv", &batch).0, 200);
    assert_eq!(post(&machine, "POST", "/v1/kv", r#"{"changes": ["secret"]}"#).0, 400);
    assert_exit(&machine.run("kv del d"), 0);
    assert_exit(&machine.run("kv del --prefix flags/"), 0);
    for value in [1, 1, 2, 2] {
        let gauge = json!({ "value": value }).to_string();
        assert_eq!(post(&machine, "PUT", "/v1/aggregates/load", &gauge).0, 200);
    }
    let log = agent.terminate();
    assert_has_line(&log, &["by=user", "flags/loyalty"]);
    assert_has_line(&log, &["by=user", "changes=4", r#"keys="a, b, c""#]);
    assert_has_line(&log, &["by=user", "deletes=1", r#"keys="d""#]);
    assert_has_line(&log, &["by=user", "DELETE", r#"prefix="flags/""#]);
    assert_has_line(&log, &["by=user", "refused", "invalid request body"]);
    assert_eq!(log.matches("/v1/aggregates/load").count(), 2, "{log}");
    assert!(!log.contains("secret"), "{log}");
}

#[test]
fn a_request_without_a_response_is_not_logged_as_applied() {
    let (machine, agent) = start_one(&[]);
    let mut client = connect(&machine, "a");
    client.write_all(request("PUT", "/v1/kv/k?ack=2&wait=50s", "", "1").as_bytes()).unwrap();
    assert_exit(&machine.run("wait --key k"), 0);
    drop(client);
    assert_has_line(&agent.terminate(), &["API request interrupted", "/v1/kv/k"]);
}
