//! The demo's HTTP API, called as its page would call it.

mod controls;
mod replay;
mod start;
mod transcript;

use crate::machine::{Agent, assert_contains_all};
use crate::schema::{DEMO_DOCUMENT, DOCUMENT, validate_as, validate_response};
use crate::wait::{Deadline, TIMEOUT, poll};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};

/// A running demo with a few nodes.
struct Demo {
    _process: Agent,
    at: String,
}

/// Reads and discards the rest of a demo's output, so that the demo never blocks on it.
fn discard(mut output: impl Read + Send + 'static) {
    std::thread::spawn(move || std::io::copy(&mut output, &mut std::io::sink()));
}

impl Demo {
    /// Starts a demo that plays no scenes by itself.
    fn start(nodes: usize) -> Demo {
        Demo::with_options(&["--nodes", &nodes.to_string(), "--play"])
    }

    /// As [`start`](Demo::start), then waits until the nodes have joined.
    fn joined(nodes: usize) -> Demo {
        let demo = Demo::start(nodes);
        demo.until("joined", |picture| all_alive(picture, nodes));
        demo
    }

    fn with_options(options: &[&str]) -> Demo {
        let mut command = Command::new(env!("CARGO_BIN_EXE_bruit"));
        command.args(["demo", "--http", "127.0.0.1:0", "-o", "json"]).args(options);
        let mut child = command.stdout(Stdio::piped()).spawn().expect("the demo starts");
        let mut output = BufReader::new(child.stdout.take().expect("piped"));
        let process = Agent::of(child);
        let mut line = String::new();
        output.read_line(&mut line).expect("UTF-8 text");
        discard(output);
        let first: Value = serde_json::from_str(&line).expect(&line);
        let at = first["page"]
            .as_str()
            .expect("a page")
            .trim_start_matches("http://")
            .trim_end_matches('/')
            .to_owned();
        Demo { _process: process, at }
    }

    fn open(&self, head: &str, body: &str) -> TcpStream {
        let mut stream = TcpStream::connect(&self.at).expect("the server accepts connections");
        stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        let origin = format!("Host: {0}\r\nOrigin: http://{0}", self.at);
        write!(
            stream,
            "{head} HTTP/1.1\r\n{origin}\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        )
        .expect("sent");
        stream
    }

    /// Sends a request and returns the lower-cased head and the body of the response.
    fn raw(&self, method: &str, path: &str, body: &str) -> (String, String) {
        let mut response = String::new();
        self.open(&format!("{method} {path}"), body)
            .read_to_string(&mut response)
            .expect("UTF-8 text");
        let (head, body) = response.split_once("\r\n\r\n").expect("a response");
        (head.to_lowercase(), body.to_owned())
    }

    /// Sends a request, validates the response against the OpenAPI schema of `route`, and returns
    /// its status and body.
    fn request(&self, method: &str, path: &str, route: &str, body: Value) -> (u16, Value) {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let (head, body) = self.raw(method, path, &body);
        let status = head.split(' ').nth(1).and_then(|s| s.parse().ok()).expect("a status");
        let document = if DOCUMENT["paths"][route].is_null() { &DEMO_DOCUMENT } else { &DOCUMENT };
        (status, validate_response(document, method, route, (status, body)))
    }

    fn post(&self, what: &str, body: Value) -> u16 {
        let path = format!("/v1/demo/{what}");
        self.request("POST", &path, &path, body).0
    }

    /// Sends a command that must succeed, and returns the description of its effect.
    #[track_caller]
    fn execute(&self, what: &str, body: Value) -> String {
        let path = format!("/v1/demo/{what}");
        let (status, response) = self.request("POST", &path, &path, body);
        assert_eq!(status, 200, "{response}");
        response["detail"].as_str().expect("a description").to_owned()
    }

    /// Waits for the result of a scene, asserts that it reached its goal, and returns what it
    /// observed. It may have been late.
    #[track_caller]
    fn wait_for_scene(&self, step: &str) -> String {
        let find =
            |scenes: &Value| scenes.as_array()?.iter().find(|scene| scene["step"] == step).cloned();
        let scenes = poll(
            step,
            || self.request("GET", "/v1/scenes", "/v1/scenes", Value::Null).1,
            |scenes| find(scenes).is_some(),
        );
        let scene = find(&scenes).expect("a result");
        assert_eq!(scene["done"], true, "{scene}");
        scene["seen"].as_str().expect("a description").to_owned()
    }

    fn picture(&self) -> Value {
        self.request("GET", "/v1/picture", "/v1/picture", Value::Null).1
    }

    /// Polls `/v1/picture` until it satisfies `predicate`.
    fn until(&self, what: &str, predicate: impl Fn(&Value) -> bool) -> Value {
        poll(what, || self.picture(), predicate)
    }

    /// Opens `/v1/stream` and returns all events from now on, each validated against the OpenAPI
    /// schema.
    fn stream(&self, query: &str) -> impl Iterator<Item = Value> {
        let mut lines = BufReader::new(self.open(&format!("GET /v1/stream{query}"), ""))
            .lines()
            .map_while(Result::ok);
        // Until the server has chosen the stream's position, a request on another connection could
        // overtake this one.
        lines.find(|line| line.starts_with("id:")).expect("the stream's position");
        // Keep-alive messages prevent a read timeout.
        let deadline = Deadline::new();
        lines.filter_map(move |line| {
            deadline.check("the expected event is not in the stream");
            let data: Value = serde_json::from_str(line.strip_prefix("data: ")?).expect("JSON");
            validate_as("Happening", &data);
            Some(data)
        })
    }
}

fn all_alive(picture: &Value, nodes: usize) -> bool {
    let views = picture["views"].as_object().expect("views");
    let all = |view: &Value| {
        view.as_object()
            .is_some_and(|v| v.len() == nodes && v.values().all(|b| b["status"] == "alive"))
    };
    views.len() == nodes && views.values().all(all)
}

fn run_state(picture: &Value, name: &str) -> String {
    let node = picture["nodes"].as_array().into_iter().flatten().find(|node| node["name"] == name);
    node.and_then(|node| node["runs"].as_str()).unwrap_or_default().to_owned()
}

#[test]
fn a_node_that_is_killed_during_a_request_is_reported_as_not_running() {
    let demo = Demo::start(3);
    for _ in 0..10 {
        let polls = [(); 8].map(|()| demo.open("GET /v1/nodes/n2", ""));
        assert_eq!(demo.post("kill", json!({ "node": "n2" })), 200);
        for poll in polls {
            let status =
                BufReader::new(poll).lines().next().expect("a response").expect("UTF-8 text");
            assert!(
                ["HTTP/1.1 200 OK", "HTTP/1.1 409 Conflict"].contains(&status.as_str()),
                "{status}"
            );
        }
        assert_eq!(demo.post("restart", json!({ "node": "n2" })), 200);
    }
}

#[test]
fn page_is_restricted_to_its_own_origin() {
    let demo = Demo::start(3);
    let (head, body) = demo.raw("GET", "/", "");
    assert!(head.starts_with("http/1.1 200") && body.starts_with("<!doctype html>"), "{head}");
    assert_contains_all(
        &head,
        &["content-security-policy: default-src 'self'", "cache-control: no-cache"],
    );
    assert!(demo.raw("GET", "/page/icon.svg", "").0.contains("content-type: image/svg+xml"));
    let mut foreign = TcpStream::connect(&demo.at).expect("the server accepts connections");
    let (host, origin) = (&demo.at, "http://example.org");
    write!(
        foreign,
        "POST /v1/demo/heal HTTP/1.1\r\nHost: {host}\r\nOrigin: {origin}\r\nConnection: \
         close\r\n\r\n"
    )
    .expect("sent");
    let mut response = String::new();
    foreign.read_to_string(&mut response).expect("UTF-8 text");
    assert!(
        response.starts_with("HTTP/1.1 403") && response.contains("foreign-page"),
        "{response}"
    );
}

#[test]
fn killed_node_becomes_suspect_then_dead_and_can_restart() {
    let demo = Demo::joined(4);
    let mut events = demo.stream("");
    assert_eq!(demo.post("kill", json!({ "node": "n3" })), 200);
    let mut wait = |kind: &str| {
        events
            .find(|item| item["kind"] == kind && item["member"]["name"] == "n3")
            .expect("the stream stays open")
    };
    assert!(wait("suspect")["by"].is_string());
    let seen = demo.until("suspect or dead", |picture| {
        ["n1", "n2", "n4"].iter().any(|by| picture["views"][by]["n3"]["status"] != "alive")
    });
    assert_eq!(run_state(&seen, "n3"), "stopped");
    assert!(wait("dead")["at"].is_string());
    demo.until("dead to all", |picture| {
        ["n1", "n2", "n4"].iter().all(|by| picture["views"][by]["n3"]["status"] == "dead")
    });
    assert_eq!(
        demo.request("POST", "/v1/events?at=n3", "/v1/events", json!({ "name": "e" })).0,
        409
    );
    assert_eq!(demo.post("restart", json!({ "node": "n3" })), 200);
    demo.until("back", |picture| all_alive(picture, 4) && run_state(picture, "n3") == "runs");
}

#[test]
fn pause_partition_heal_and_loss_are_applied() {
    let demo = Demo::joined(3);
    assert_eq!(demo.post("pause", json!({ "node": "n2" })), 200);
    assert_eq!(demo.post("pause", json!({ "node": "n2" })), 409);
    let paused = demo.picture();
    assert!(
        run_state(&paused, "n2") == "paused" && paused["views"].get("n2").is_none(),
        "{paused}"
    );
    assert_eq!(demo.post("resume", json!({ "node": "n2" })), 200);
    for direction in ["both", "in", "out"] {
        assert_eq!(demo.post("cut", json!({ "nodes": ["n1"], "way": direction })), 200);
        assert_eq!(run_state(&demo.picture(), "n1"), "cut");
        assert_eq!(demo.post("heal", Value::Null), 200);
        assert_eq!(run_state(&demo.picture(), "n1"), "runs");
    }
    assert_eq!(demo.post("cut", json!({ "nodes": [] })), 409);
    assert_eq!(demo.post("kill", json!({ "node": "nobody" })), 409);
    assert_eq!(demo.post("kill", json!({ "nod": "n1" })), 400);
    assert_eq!(demo.post("loss", json!({ "percent": 7 })), 200);
    assert_eq!(demo.picture()["loss"], 7);
    let (status, scenes) = demo.request("GET", "/v1/scenes", "/v1/scenes", Value::Null);
    assert_eq!(
        (status, &scenes[0]["step"], &scenes[0]["done"]),
        (200, &"start".into(), &true.into())
    );
    assert_eq!((&demo.picture()["scenes"], demo.picture().get("caption")), (&scenes, None));
}

#[test]
fn node_that_leaves_is_reported_as_left_and_stopped() {
    let demo = Demo::joined(3);
    assert_eq!(demo.request("POST", "/v1/leave?at=n3", "/v1/leave", Value::Null).0, 200);
    demo.until("left", |picture| {
        picture["views"]["n1"]["n3"]["status"] == "left" && run_state(picture, "n3") == "stopped"
    });
}

#[test]
fn event_is_traced_until_every_node_is_removed() {
    let demo = Demo::joined(6);
    assert_eq!(
        demo.request(
            "POST",
            "/v1/events?at=n4",
            "/v1/events",
            json!({ "name": "deploy", "payload": "v2" })
        )
        .0,
        200
    );
    let picture = demo.until("removed", |picture| {
        let infections = picture["infections"]
            .as_object()
            .and_then(|all| all.values().next().cloned())
            .unwrap_or_default();
        let infections = infections.as_array().cloned().unwrap_or_default();
        infections.len() == 6 && infections.iter().all(|one| one["state"] == "removed")
    });
    assert_eq!(
        (&picture["events"][0]["name"], &picture["events"][0]["from"]),
        (&"deploy".into(), &"n4".into())
    );
    let id = picture["events"][0]["id"].as_str().expect("an id");
    let infections = picture["infections"][id].as_array().expect("a list");
    for one in infections {
        let at_origin = one["node"] == "n4";
        assert_eq!((one["via"].is_null(), one["hop"] == 0), (at_origin, at_origin), "{one}");
        assert!(at_origin || infections.iter().any(|other| other["node"] == one["via"]), "{one}");
    }
}

#[test]
fn average_load_converges_over_live_nodes() {
    let demo = Demo::start(5);
    let mut updates = demo.stream("?packets=1").filter(|item| item["kind"] == "kept");
    let mut wait_for_convergence = |nodes: usize| {
        let deadline = Deadline::new();
        loop {
            let item = updates.next().expect("the stream stays open");
            let estimates: Vec<&Value> = item["kept"][0]["nodes"]
                .as_object()
                .into_iter()
                .flat_map(|nodes| nodes.values())
                .collect();
            let loads: Vec<f64> =
                estimates.iter().filter_map(|node| node["own"].as_f64()).collect();
            let truth = loads.iter().sum::<f64>() / loads.len() as f64;
            let has_converged = |node: &&Value| {
                node["average"].as_f64().is_some_and(|average| (average - truth).abs() < 1e-9)
            };
            if loads.len() == nodes && estimates.iter().all(has_converged) {
                return assert_eq!(item["kept"][0]["number"], "load");
            }
            deadline.check(format_args!("{nodes}: {item}"));
        }
    };
    wait_for_convergence(5);
    assert_eq!(demo.post("kill", json!({ "node": "n3" })), 200);
    wait_for_convergence(4);
}

#[test]
fn packets_are_streamed_and_a_node_can_be_inspected() {
    let demo = Demo::joined(4);
    let (mut kinds, mut items) = (Vec::<String>::new(), demo.stream("?packets=50"));
    let mut next =
        |kind: &str| items.find(|item| item["kind"] == kind).expect("the stream stays open");
    // A short run of packets may all belong to one protocol.
    let (deadline, mut seen) = (Deadline::new(), 0);
    while seen < 20
        || !["swim.", "state."]
            .iter()
            .all(|protocol| kinds.iter().any(|kind| kind.starts_with(protocol)))
    {
        deadline.check(format_args!("{kinds:?}"));
        let packet = next("packet");
        seen += 1;
        assert!(packet["from"] == packet["at"] && packet["bytes"].as_u64() > Some(13), "{packet}");
        kinds.extend(
            packet["messages"]
                .as_array()
                .expect("a list")
                .iter()
                .map(|k| k.as_str().expect("a kind").to_owned()),
        );
    }
    // The totals of one second are zero if the process was stalled in it.
    let mut traffic = next("traffic");
    while traffic["packets"] == 0 || traffic["sampled"] == 0 {
        traffic = next("traffic");
    }
    assert!(
        traffic["packets"].as_u64() > Some(0) && traffic["sampled"].as_u64() > Some(0),
        "{traffic}"
    );
    let exchange = next("exchange");
    let trace = demo.request(
        "GET",
        &format!("/v1/trace?at={}", exchange["at"].as_str().expect("a name")),
        "/v1/trace",
        Value::Null,
    );
    assert!(trace.0 == 200 && trace.1["bytes"][0].as_u64() > Some(0), "{trace:?}");
    let deadline = Deadline::new();
    let details = loop {
        let (status, details) =
            demo.request("GET", "/v1/nodes/n2", "/v1/nodes/{name}", Value::Null);
        assert_eq!(status, 200);
        let packets = details["packets"].to_string();
        if details["packets"].as_array().map(Vec::len) == Some(20)
            && packets.contains("ping ")
            && packets.contains("SYN n")
        {
            break details;
        }
        deadline.pause(format_args!("{details}"));
    };
    assert!(
        details["timers"]
            .as_array()
            .is_some_and(|timers| timers.iter().any(|timer| timer["name"] == "swim.probe"))
    );
    assert_eq!(details["view"].as_array().map(Vec::len), Some(4));
    assert_eq!(demo.request("GET", "/v1/nodes/n9", "/v1/nodes/{name}", Value::Null).0, 404);
}
