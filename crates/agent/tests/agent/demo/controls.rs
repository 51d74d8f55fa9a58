//! The effects of the demo's controls on nodes that already have a fault.

use super::{Demo, all_alive, run_state};
use crate::wait::poll;
use serde_json::{Value, json};

#[test]
fn command_without_an_immediate_effect_reports_why() {
    let demo = Demo::start(3);
    assert_eq!(demo.execute("heal", Value::Null), "there is no partition to heal");
    assert_eq!(demo.execute("resume", json!({ "node": "n2" })), "n2 was not paused");
    assert_eq!(demo.execute("kill", json!({ "node": "n2" })), "n2 was killed");
    assert_eq!(demo.execute("kill", json!({ "node": "n2" })), "n2 is already stopped");
    assert!(
        demo.execute("cut", json!({ "nodes": ["n2"] }))
            .ends_with("takes effect after a restart or resume")
    );
}

#[test]
fn node_that_restarts_in_a_partition_stays_in_it_and_joins_once_it_heals() {
    let demo = Demo::joined(3);
    // Peers do not contact a node that has left, so only its own attempts can bring it back.
    demo.request("POST", "/v1/leave?at=n3", "/v1/leave", Value::Null);
    demo.execute("cut", json!({ "nodes": ["n3"] }));
    let mut events = demo.stream("");
    assert_eq!(
        demo.execute("restart", json!({ "node": "n3" })),
        "n3 has restarted, and is still partitioned"
    );
    assert_eq!(run_state(&demo.picture(), "n3"), "cut");
    events.find(|item| item["kind"] == "join-failed").expect("the stream stays open");
    demo.execute("heal", Value::Null);
    demo.until("joined again", |picture| all_alive(picture, 3));
}

#[test]
fn controls_work_after_a_partitioned_node_has_left() {
    let demo = Demo::joined(3);
    demo.execute("cut", json!({ "nodes": ["n3"] }));
    // No peer can receive this key, so the handover fails.
    let route = "/v1/state/namespaces/{namespace}/{key}";
    assert_eq!(
        demo.request(
            "PUT",
            "/v1/state/namespaces/app/version?at=n3",
            route,
            json!({ "value": "v2" })
        )
        .0,
        200
    );
    let _leave = demo.open("POST /v1/leave?at=n3", "");
    demo.until("stopped", |picture| run_state(picture, "n3") == "stopped");
    demo.execute("heal", Value::Null);
    demo.execute("restart", json!({ "node": "n3" }));
    demo.until("joined again", |picture| all_alive(picture, 3));
}

#[test]
fn copies_show_which_running_nodes_have_a_write() {
    let demo = Demo::joined(4);
    let read = |query: &str| {
        demo.request("GET", &format!("/v1/demo/copies?{query}"), "/v1/demo/copies", Value::Null)
    };
    demo.execute("cut", json!({ "nodes": ["n3"] }));
    demo.execute("pause", json!({ "node": "n4" }));
    let (_, written) = demo.request(
        "PUT",
        "/v1/state/keys/version?at=n1",
        "/v1/state/keys/{key}",
        json!({ "value": "v2" }),
    );
    let expected = json!({ "copies": { "n1": written, "n2": written, "n3": null } });
    poll("the copies", || read("node=n1&key=version").1, |copies| *copies == expected);
    for invalid in ["key=version", "node=n1", "node=n1&namespace=app&key=version"] {
        assert_eq!(read(invalid).0, 400, "{invalid}");
    }
}
