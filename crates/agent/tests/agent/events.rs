//! `bruit event`: addressing, waiting for delivery, dissemination protocols and delivery status.

use crate::http::{connect, get, get_from};
use crate::machine::{
    Machine, assert_contains_all, assert_exit, assert_stderr, start_three, start_three_on, text,
};
use crate::metrics::wait_for_metrics;
use crate::wait::poll;
use serde_json::json;
use std::io::{BufRead, BufReader, Write};

/// `bruit event leader n1 --wait all` returns once every member has received the event.
#[test]
fn wait_ends_when_all_members_have_the_event() {
    let (machine, _agents) = start_three(&[]);
    let out = machine.bruit(&["event", "leader", "n1", "--wait", "all", "--agent", "a"]);
    assert_exit(&out, 0);
    let line = text(&out.stdout);
    assert!(line.starts_with("delivered to 3 of 3 agents in ") && line.ends_with(" s\n"), "{line}");
    let half = machine.json(&["event", "leader", "n2", "--wait", "50%", "--agent", "b"]);
    assert!(
        half["met"] == true && half["addressed"] == 3 && half["covered"].as_u64() >= Some(2),
        "{half}"
    );
}

#[test]
fn an_event_of_an_agent_that_has_just_started_is_listed_when_the_command_returns() {
    let machine = Machine::new();
    let _a = machine.start("a", &[]);
    assert_exit(&machine.run("event deploy --agent a"), 0);
    assert_eq!(machine.json(&["event", "ls", "--agent", "a"])[0]["name"], "deploy");
}

#[test]
fn wait_counts_only_addressed_members() {
    let (machine, _agents) = start_three(&[]);
    for group in [["--tag", "role=web"], ["--node", "[b]"], ["--node", "b*"], ["--node", "?"]] {
        let args = ["event", "deploy", "--wait", "all", "--agent", "a", "-o", "json"];
        let out = machine.bruit(&[&args[..], &group].concat());
        let stdout = text(&out.stdout);
        let (code, expected) = match group[1] {
            // Matches no node, because globs do not support character classes.
            "[b]" => (6, "\"addressed\":0"),
            "?" => (0, "\"addressed\":3,\"covered\":3"),
            _ => (0, "\"addressed\":1,\"covered\":1"),
        };
        assert_exit(&out, code);
        assert!(stdout.contains(expected), "{group:?}: {stdout}");
    }
    assert_exit(&machine.bruit(&["event", "deploy", "--wait", "most", "--agent", "a"]), 2);
    assert_exit(&machine.bruit(&["event", "deploy", "--timeout", "1s", "--agent", "a"]), 2);
}

/// Each value of `[events] spread` delivers the event to all members, and `event ls` shows its
/// state.
#[test]
fn event_uses_configured_dissemination_protocol() {
    for protocol in ["rumor", "mail", "tree"] {
        let (machine, _agents) = start_three(&["--events-spread", protocol]);
        machine.wait_for_members(&["c"], 3);
        assert_exit(&machine.bruit(&["event", "deploy", "v2", "--wait", "all", "--agent", "a"]), 0);
        let events =
            machine.until(&["event", "ls", "--agent", "c"], |all| all[0]["state"] == "removed");
        assert!(
            events[0]["name"] == "deploy" && events[0]["sends_left"].is_null(),
            "{protocol}: {events}"
        );
        let (_, page) = get(&machine, "/metrics");
        let carried = |n: u32| {
            page.contains(&format!(
                "\nbruit_event_copies_sent_total{{mechanism=\"spread_protocol\"}} {n}\n"
            ))
        };
        assert!(!carried(0), "{protocol}: {page}");
        if protocol == "mail" {
            // One copy for each peer, and more if an acknowledgement is late.
            assert!(!carried(1), "{page}");
            // No receiver forwards mail, but on a busy machine the repair from `b` can reach `c`
            // first.
            for receiver in ["b", "c"] {
                let (_, page) = get_from(&machine, receiver, "/metrics");
                assert!(
                    page.contains(
                        "\nbruit_event_copies_sent_total{mechanism=\"spread_protocol\"} 0\n"
                    ),
                    "{receiver}: {page}"
                );
            }
            let route = json!([events[0]["via"], events[0]["hop"]]);
            assert!(route == json!(["a", 1]) || route == json!(["b", 2]), "{events}");
        }
    }
}

/// Only the sender needs the setting.
#[test]
fn max_payload_allows_larger_events() {
    let machine = Machine::new();
    let (_a, address) = machine.start("a", &["--events-max-payload", "900"]);
    let _b = machine.start("b", &["--join", &address]);
    machine.wait_for_members(&["a"], 2);
    let send = |agent: &str, size: usize| {
        machine.bruit(&["event", "big", &"x".repeat(size), "--wait", "all", "--agent", agent])
    };
    assert_exit(&send("a", 900), 0);
    assert_exit(&send("b", 512), 0);
    for (agent, size, expected) in [
        ("a", 901, "901 bytes is too large: the limit is 900\n"),
        (
            "b",
            513,
            "513 bytes is too large: the limit is 512; the setting `events.max_payload` raises it",
        ),
    ] {
        let out = send(agent, size);
        assert!(
            !out.status.success() && text(&out.stderr).contains(expected),
            "{}",
            text(&out.stderr)
        );
    }
}

/// The events are sent in one burst over a keep-alive connection.
#[test]
#[ignore = "needs thousands of requests to fill a buffer"]
fn max_rate_enlarges_the_window() {
    const COUNT: usize = 4_200;
    let machine = Machine::new();
    let (_a, address) = machine.start("a", &["--events-max-rate", "20000"]);
    let _b = machine.start(
        "b",
        &["--events-max-rate", "20000", "--join", &address, "--data-dir", &machine.path("b")],
    );
    machine.wait_for_members(&["a"], 2);
    // Until `a` has synced its clock with `b`, it defers 64 events and makes the rest wait.
    assert_exit(
        &machine.bruit(&["event", "first", "--wait", "all", "--timeout", "30s", "--agent", "a"]),
        0,
    );
    let body = r#"{"name": "x"}"#;
    let request = format!(
        "POST /v1/events HTTP/1.1\r\nhost: localhost\r\ncontent-type: \
         application/json\r\ncontent-length: 13\r\n\r\n{body}"
    );
    let mut connection = BufReader::new(connect(&machine, "a"));
    for _ in 0..COUNT {
        connection.get_mut().write_all(request.as_bytes()).unwrap();
        let mut response = Vec::new();
        connection.read_until(b'}', &mut response).unwrap();
        assert!(response.starts_with(b"HTTP/1.1 200"), "{}", text(&response));
    }
    machine.until(&["event", "ls", "--agent", "b"], |all| {
        all.as_array().is_some_and(|all| all.len() == 1 + COUNT)
    });
}

/// With `--multicast`, one datagram reaches all nodes on the link, and `/metrics` counts it.
#[test]
fn multicast_sends_an_event_once() {
    let machine = Machine::new();
    let [_, _, a, b] = std::process::id().to_be_bytes();
    let group = format!("239.99.{a}.{b}");
    let _agents = start_three_on(&machine, &["--multicast", &group]);
    machine.wait_for_members(&["c"], 3);
    assert_exit(&machine.bruit(&["event", "deploy", "v2", "--agent", "a"]), 0);
    for agent in ["b", "c"] {
        let events =
            machine.until(&["event", "ls", "--agent", agent], |all| all[0]["state"] == "removed");
        assert!(events[0]["via"] == "a" && events[0]["hop"] == 1, "{events}");
    }
    // A peer that happens to read the gossip copy first sends the event to the group again.
    let sent = "bruit_multicast_sent_total 1";
    let has_sent = |agent: &&str| get_from(&machine, agent, "/metrics").1.contains(sent);
    let repeats = ["b", "c"].into_iter().filter(has_sent).count();
    let received = format!("bruit_multicast_received_total {repeats}");
    let page = wait_for_metrics(&machine, &[sent, &received]);
    assert!(page.contains("# TYPE bruit_multicast_refused_total counter\n"), "{page}");
    let shown = machine.stdout(&["config", "show", "--origin", "--multicast", &group]);
    assert_contains_all(&shown, &[&format!("multicast = \"{group}\""), "# --multicast"]);
}

#[test]
fn invalid_multicast_group_is_rejected() {
    for (group, why) in
        [("10.0.0.1", "10.0.0.1 is not a multicast address"), ("lan", "`lan` is not an IP address")]
    {
        let out = Machine::new().bruit(&["config", "validate", "--multicast", group]);
        assert_stderr(&out, 78, &[why, "--multicast", "224.0.0.0 to 239.255.255.255"]);
    }
}

#[test]
fn wait_reports_paused_member_as_missing() {
    // In this profile the paused agent stays a member for longer than the command waits.
    let (machine, [_a, _b, c]) = start_three(&["--profile", "wan"]);
    c.signal("-STOP");
    let out = machine.bruit(&[
        "event",
        "leader",
        "n1",
        "--wait",
        "all",
        "--timeout",
        "4s",
        "--agent",
        "a",
    ]);
    c.signal("-CONT");
    assert_exit(&out, 5);
    let line = text(&out.stdout);
    assert!(
        line.starts_with("delivered to 2 of 3 agents in ") && line.contains(" s; missing: c\n"),
        "{line}"
    );
}

#[test]
fn event_ls_shows_state_and_dissemination_tree() {
    let (machine, _agents) = start_three(&[]);
    machine.wait_for_members(&["c"], 3);
    assert_exit(&machine.bruit(&["event", "ls", "--tree", "--agent", "a"]), 6);
    assert_exit(&machine.bruit(&["event", "deploy", "v2", "--wait", "all", "--agent", "a"]), 0);
    let removed = |all: &serde_json::Value| all[0]["state"] == "removed";
    let events = machine.until(&["event", "ls", "--agent", "b"], removed);
    let one = &events[0];
    assert!(
        one["name"] == "deploy" && one["from"] == "a" && one["hop"].as_u64() >= Some(1),
        "{one}"
    );
    assert!(one["via"] == "a" || one["via"] == "c", "{one}");
    let table = machine.stdout(&["event", "ls", "--agent", "a"]);
    assert!(
        table.starts_with("ID ") && table.contains("  deploy  a ") && table.contains("  0    -"),
        "{table}"
    );

    let id = one["id"].as_str().expect("an id");
    // A member that does not respond within a second is left out of the tree.
    let tree = machine
        .until(&["event", "ls", "--tree", id, "--agent", "c"], |tree| tree["silent"] == json!([]));
    let nodes: Vec<_> = tree["nodes"]
        .as_array()
        .expect("nodes")
        .iter()
        .map(|n| n["node"].as_str().unwrap_or(""))
        .collect();
    assert!(nodes.len() == 3 && nodes[0] == "a" && tree["nodes"][0]["via"].is_null(), "{tree}");
    let draw = || machine.stdout(&["event", "ls", "--tree", "--agent", "b"]);
    let drawn = poll("all members respond", draw, |drawn| !drawn.contains("no response: "));
    assert!(
        drawn.starts_with(&format!("deploy {id}\na +0 ms\n")) && drawn.contains("└─ "),
        "{drawn}"
    );
    assert_exit(&machine.bruit(&["event", "ls", "--tree", "1.1", "--agent", "a"]), 6);
    assert_exit(&machine.bruit(&["event", "ls", "--tree", "x", "--agent", "a"]), 2);
}
