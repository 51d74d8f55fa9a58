//! `bruit query` and the routes of queries. The tests act as the handlers.

use crate::http::{connect, get, http};
use crate::machine::{
    Machine, assert_contains_all, assert_exit, json_lines, start_one, start_three, text,
};
use crate::schema::validate_as;
use crate::wait;
use bruit::query::MAX_PAYLOAD;
use bruit_api::bytes::to_base64;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Lines, Write};
use std::net::TcpListener;
use std::os::unix::net::UnixStream;
use std::process::{Child, Output, Stdio};

/// Formats a request in HTTP/1.0, whose response is not chunked.
fn request(path: &str, body: &Value) -> String {
    let body = body.to_string();
    format!("POST {path} HTTP/1.0\r\nHost: x\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}

fn post(machine: &Machine, agent: &str, path: &str, body: &Value) -> (u16, Value) {
    let (status, body) = http(machine, agent, &request(path, body));
    (status, serde_json::from_str(&body).unwrap_or_else(|e| panic!("{e}: {body}")))
}

/// A registered handler of all queries.
struct Handler<'a> {
    machine: &'a Machine,
    agent: &'a str,
    lines: Lines<BufReader<UnixStream>>,
}

impl<'a> Handler<'a> {
    fn register(machine: &'a Machine, agent: &'a str) -> Handler<'a> {
        let mut stream = connect(machine, agent);
        stream.write_all(request("/v1/query-handlers", &json!({})).as_bytes()).unwrap();
        let mut handler = Handler { machine, agent, lines: BufReader::new(stream).lines() };
        assert_eq!(handler.next(), Some(json!({ "type": "ready" })));
        handler
    }

    /// Returns the next event, or `None` at the end of the stream.
    fn next(&mut self) -> Option<Value> {
        let deadline = wait::Deadline::new();
        let mut lines =
            self.lines.by_ref().map(Result::unwrap).inspect(|_| deadline.check("no event"));
        let event =
            lines.find_map(|line| serde_json::from_str(line.strip_prefix("data: ")?).ok())?;
        validate_as("HandlerEvent", &event);
        Some(event)
    }

    fn post(&self, query: &Value, action: &str, body: &Value) -> (u16, Value) {
        post(
            self.machine,
            self.agent,
            &format!("/v1/queries/{}/{action}", query["id"].as_str().unwrap()),
            body,
        )
    }

    /// Claims the next query and returns it.
    fn claim(&mut self) -> Value {
        let query = self.next().unwrap();
        let (status, claim) = self.post(&query, "claim", &json!({}));
        assert_eq!(status, 200, "{claim}");
        validate_as("Claim", &claim);
        query
    }

    /// Claims and answers the next query, and returns it.
    fn answer(&mut self, answer: &Value) -> Value {
        let query = self.claim();
        assert_eq!(self.post(&query, "answer", answer), (200, json!({ "id": query["id"] })));
        query
    }
}

/// Starts `bruit query` at the agent `a`. Unless `line` has a timeout, no test reaches it.
fn ask(machine: &Machine, line: &str) -> Child {
    let mut command = machine.command(&["query", "--agent", "a"]);
    command.args(line.split(' ')).args((!line.contains("--timeout")).then_some("--timeout=1h"));
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

#[track_caller]
fn finish(query: Child, code: i32) -> Output {
    let out = query.wait_with_output().unwrap();
    assert_exit(&out, code);
    out
}

/// Waits for a query with `-o json`, and returns its events.
#[track_caller]
fn events(query: Child, code: i32) -> Vec<Value> {
    let events = json_lines(&finish(query, code));
    for event in &events {
        validate_as("QueryEvent", event);
    }
    events
}

#[track_caller]
fn assert_contains(output: &[u8], parts: &[&str]) {
    assert_contains_all(&text(output), parts);
}

#[test]
fn query_prints_each_outcome_and_exits_0_only_if_all_succeed() {
    let (machine, _agents) = start_three(&[]);
    let (mut a, mut b) = (Handler::register(&machine, "a"), Handler::register(&machine, "b"));
    let query = ask(&machine, "deploy v2");
    a.answer(&json!({ "exit_code": 0, "output": "one\n\u{1b}[2Jtwo\n" }));
    let received = b.answer(&json!({ "exit_code": 3, "output": "broken" }));
    assert_eq!([&received["name"], &received["payload"], &received["from"]], ["deploy", "v2", "a"]);
    let parts = [
        "a: ok in ",
        "\n  one\n  \\u{1b}[2Jtwo\n",
        "b: failed with exit code 3 in ",
        "\n  broken\n",
        "c: no handler\n",
    ];
    let out = finish(query, 5);
    assert_contains(&out.stdout, &parts);
    assert!(text(&out.stdout).ends_with("\n1 of 3 succeeded, 1 failed, 1 no handler\n"));

    let query = ask(&machine, "deploy --tag role=web -o json");
    assert!(b.answer(&json!({}))["ltime"].as_u64() > received["ltime"].as_u64());
    let [start, result, summary] = &events(query, 0)[..] else { panic!("three events") };
    assert_eq!(
        (&start["nodes"], &result["outcome"], &summary["counts"]["ok"]),
        (&json!(["b"]), &json!("ok"), &json!(1))
    );
    assert_contains(
        get(&machine, "/metrics").1.as_bytes(),
        &["bruit_query_handlers 1\n", "{outcome=\"no_handler\"} 1\n"],
    );
}

#[test]
fn largest_payload_arrives_intact_and_long_output_is_cut() {
    let (machine, _agents) = start_three(&[]);
    let mut b = Handler::register(&machine, "b");
    let with_input = |line, input: &[u8]| {
        let mut query = ask(&machine, line);
        query.stdin.take().unwrap().write_all(input).unwrap();
        query
    };
    let payload: Vec<u8> = (0..MAX_PAYLOAD).map(|i| i as u8).collect();
    let query = with_input("copy - --node b -o json", &payload);
    // JSON needs six bytes for each of these characters.
    assert_eq!(
        b.answer(&json!({ "output": "\u{1}".repeat(MAX_PAYLOAD + 1) }))["payload_base64"],
        to_base64(&payload)
    );
    let result = &events(query, 0)[1];
    assert_eq!(
        (result["output"].as_str().map(str::len), &result["truncated"]),
        (Some(MAX_PAYLOAD), &json!(true))
    );
    let query = ask(&machine, "copy --node b");
    b.answer(&json!({ "output_base64": to_base64(&"aé".as_bytes()[..2]), "truncated": true }));
    assert_contains(&finish(query, 0).stdout, &["\n  a\n  [output cut after 1 bytes]\n"]);
    assert_contains(
        &finish(with_input("copy -", &[0; MAX_PAYLOAD + 1]), 2).stderr,
        &["exceeds the limit"],
    );
}

#[test]
fn rolling_query_stops_at_the_first_failure() {
    let (machine, _agents) = start_three(&[]);
    let [mut a, mut b, mut c] = ["a", "b", "c"].map(|agent| Handler::register(&machine, agent));
    let query = ask(&machine, "deploy --parallel 1 --stop-on-failure -o json");
    a.answer(&json!({}));
    b.answer(&json!({ "error": "out of disk" }));
    let outcomes: Vec<Value> = events(query, 5)[1..4]
        .iter()
        .map(|x| json!([x["node"], x["outcome"], x["error"]]))
        .collect();
    assert_eq!(
        json!(outcomes),
        json!([["a", "ok", null], ["b", "failed", "out of disk"], ["c", "skipped", null]])
    );
    assert_next_query_is_new(&machine, &mut c);
}

/// Asserts that the handler has received no query that it has not read.
fn assert_next_query_is_new(machine: &Machine, handler: &mut Handler<'_>) {
    let query = ask(machine, &format!("new --node {}", handler.agent));
    assert_eq!(handler.answer(&json!({}))["name"], "new");
    finish(query, 0);
}

#[test]
fn query_is_claimed_once_and_refused_only_before_its_claim() {
    let (machine, _agent) = start_one(&[]);
    let mut a = Handler::register(&machine, "a");
    let code = |(status, problem): (u16, Value)| {
        (status, problem["code"].as_str().unwrap_or_default().to_owned())
    };
    let (query, busy) = (ask(&machine, "deploy"), json!({ "busy": true }));
    let refused = a.next().unwrap();
    assert_eq!(a.post(&refused, "answer", &busy).0, 200);
    assert_eq!(code(a.post(&refused, "claim", &json!({}))), (404, "unknown-query".into()));
    assert_contains(&finish(query, 5).stdout, &["a: busy"]);

    let query = ask(&machine, "deploy");
    let claimed = a.claim();
    assert_eq!(code(a.post(&claimed, "claim", &json!({}))), (409, "already-claimed".into()));
    assert_eq!(code(a.post(&claimed, "answer", &busy)), (409, "already-claimed".into()));
    assert_eq!(
        code(a.post(&claimed, "answer", &json!({ "output_base64": "?" }))),
        (400, "bad-request".into())
    );
    drop(a);
    assert_contains(
        &finish(query, 5).stdout,
        &["a: failed", "the handler disconnected while it ran the query"],
    );
    assert_contains(&finish(ask(&machine, "deploy"), 5).stdout, &["a: no handler"]);
}

#[test]
fn expired_query_cannot_be_claimed() {
    let (machine, _agent) = start_one(&[]);
    let _stalled = Handler::register(&machine, "a");
    let [start, result, _] = &events(ask(&machine, "deploy --timeout 200ms -o json"), 5)[..] else {
        panic!("three events")
    };
    // It is silent if the agent was not scheduled for the whole grace period.
    assert!(result["outcome"] == "busy" || result["outcome"] == "silent", "{result}");
    assert_eq!(
        post(
            &machine,
            "a",
            &format!("/v1/queries/{}/claim", start["id"].as_str().unwrap()),
            &json!({})
        )
        .0,
        404
    );
}

#[test]
fn member_that_returns_is_asked_and_its_restart_during_the_run_is_reported_at_once() {
    let (machine, [a, _b, c]) = start_three(&[]);
    let seed = machine.address_of("a");
    let address = machine.address_of("c");
    let mut b = Handler::register(&machine, "b");
    let query = ask(&machine, "deploy --node b --node c --parallel 1 -o json");
    let running = b.claim();
    c.stop("-TERM");
    machine.wait_for_status("a", "c", "left");

    assert_eq!(b.post(&running, "answer", &json!({})).0, 200);
    wait::until("the turn of c has started", || {
        get(&machine, "/metrics").1.contains("{outcome=\"ok\"} 1\n")
    });
    // The asker is paused until the handler has registered, so that a slow machine cannot cause
    // `no_handler`.
    a.signal("-STOP");
    let (c, _) = machine.start_at("c", &address, &["--join", &seed]);
    let mut handler = Handler::register(&machine, "c");
    a.signal("-CONT");
    assert_eq!(handler.claim()["name"], "deploy");

    drop(c);
    let _c = machine.start_at("c", &address, &["--join", &seed]);
    let results: Vec<Value> = events(query, 5)[1..3]
        .iter()
        .map(|x| json!([x["node"], x["outcome"], x["cause"]]))
        .collect();
    assert_eq!(json!(results), json!([["b", "ok", null], ["c", "silent", "restarted"]]));
}

#[test]
fn members_that_are_down_are_named_and_no_match_is_an_error() {
    let (machine, [_a, _b, c]) = start_three(&[]);
    drop(c);
    machine.wait_for_status("a", "c", "dead");
    let mut a = Handler::register(&machine, "a");
    let query = ask(&machine, "deploy --node a --node c");
    a.answer(&json!({}));
    assert_contains(
        &finish(query, 0).stdout,
        &["dead, not asked: c\n", "1 of 1 succeeded; 1 dead and not asked: c\n"],
    );
    assert_contains(
        &finish(ask(&machine, "deploy --node c"), 6).stderr,
        &["c matches but is dead"],
    );
    assert_contains(
        &finish(ask(&machine, "deploy --tag role=none"), 6).stderr,
        &["no live member matches"],
    );
}

/// Starts a query that takes turns. Returns once it has printed the result of `a`, and `b` runs it.
fn start_rolling(machine: &Machine, a: &mut Handler<'_>, b: &mut Handler<'_>) -> (Child, Value) {
    let mut query = ask(machine, "deploy --parallel 1");
    a.answer(&json!({}));
    let mut first = String::new();
    BufReader::new(query.stdout.as_mut().unwrap()).read_line(&mut first).unwrap();
    assert!(first.starts_with("a: ok"), "{first}");
    (query, b.claim())
}

#[test]
fn interrupt_stops_further_starts_and_names_the_members_without_a_result() {
    let (machine, _agents) = start_three(&[]);
    let [mut a, mut b, mut c] = ["a", "b", "c"].map(|agent| Handler::register(&machine, agent));
    let (query, running) = start_rolling(&machine, &mut a, &mut b);
    rustix::process::kill_process(
        rustix::process::Pid::from_child(&query),
        rustix::process::Signal::INT,
    )
    .unwrap();
    assert_contains(&finish(query, 130).stderr, &["interrupted", ": b, c\n"]);
    wait::until("only the handler's stream is open", || {
        get(&machine, "/metrics").1.contains("bruit_control_streams 1\n")
    });
    assert_eq!(b.post(&running, "answer", &json!({})).0, 200);
    assert_next_query_is_new(&machine, &mut b);
    assert_next_query_is_new(&machine, &mut c);
}

#[test]
fn stopped_agent_ends_its_streams_and_the_query_names_the_members_without_a_result() {
    for signal in ["-TERM", "-KILL"] {
        let (machine, [asking, _b, _c]) = start_three(&[]);
        let [mut a, mut b] = ["a", "b"].map(|agent| Handler::register(&machine, agent));
        let (query, _) = start_rolling(&machine, &mut a, &mut b);
        asking.signal(signal);
        assert_contains(&finish(query, 3).stderr, &["the agent has stopped", ": b, c\n"]);
        assert_eq!(a.next(), None);
        assert_eq!(asking.wait().0.success(), signal == "-TERM");
    }
}

#[test]
fn invalid_requests_are_refused() {
    let (machine, _agent) = start_one(&[]);
    for (body, status) in [
        (json!({ "name": "" }), 422),
        (json!({ "name": "q", "parallel": 0 }), 422),
        (json!({ "name": "q", "timeout_ms": u64::MAX }), 422),
        (json!({ "name": "q", "tags": ["role"] }), 400),
        (json!({ "name": "q", "payload": "", "payload_base64": "" }), 400),
        (json!({ "name": "q", "payload": "x".repeat(MAX_PAYLOAD + 1) }), 413),
    ] {
        let response = post(&machine, "a", "/v1/queries", &body);
        assert_eq!(response.0, status, "{}", response.1);
    }
    assert_eq!(post(&machine, "a", "/v1/query-handlers", &json!({ "names": [""] })).0, 422);
    for line in [
        "q --timeout 0s",
        "q --timeout 61m",
        "q --parallel 0",
        "q --stop-on-failure",
        "q --tag role",
    ] {
        finish(ask(&machine, line), 2);
    }
}

#[test]
fn handlers_are_limited() {
    let (machine, _agent) = start_one(&[]);
    let handlers: Vec<Handler<'_>> = (0..256).map(|_| Handler::register(&machine, "a")).collect();
    assert_eq!(post(&machine, "a", "/v1/query-handlers", &json!({})).1["code"], "too-many-streams");
    drop(handlers);
    wait::until("the handlers are gone", || {
        get(&machine, "/metrics").1.contains("bruit_query_handlers 0\n")
    });
}

#[test]
fn partial_membership_refuses_queries_with_the_reason() {
    let (machine, _agent) = start_one(&["--membership", "partial"]);
    assert_contains(&finish(ask(&machine, "deploy"), 7).stderr, &["full membership"]);
    assert_eq!(
        post(&machine, "a", "/v1/query-handlers", &json!({})).1["code"],
        "needs-all-members"
    );
}

#[test]
fn agent_without_the_route_is_reported_as_older() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        let (stream, _) = listener.accept().unwrap();
        let problem = r#"{"type":"urn:bruit:problem:no-such-route","code":"no-such-route"}"#;
        for _end_of_head in
            BufReader::new(&stream).lines().map_while(Result::ok).filter(String::is_empty)
        {
            write!(
                &stream,
                "HTTP/1.1 404 Not Found\r\nContent-Length: {}\r\n\r\n{problem}",
                problem.len()
            )
            .unwrap();
        }
    });
    let out = Machine::new().bruit(&["query", "deploy", "--agent", &address]);
    assert_exit(&out, 6);
    assert_contains(&out.stderr, &["the agent runs an older version"]);
}
