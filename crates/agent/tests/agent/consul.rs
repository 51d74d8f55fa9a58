//! Consul's HTTP API, and the DNS names that bruit shares with Consul.

mod agent;
mod blocking;
mod clients;
mod comparison;
mod differences;
mod differential;
mod events;
mod keys;
mod moving_in;
mod real;
mod registration;

use crate::machine::{Agent, Machine};
use crate::share;
use crate::wait::{TIMEOUT, poll};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;

/// The address of an HTTP server.
#[derive(Clone)]
struct Api(String);

#[derive(Debug)]
struct Response {
    status: u16,
    /// By name, as the server has spelled it.
    headers: BTreeMap<String, String>,
    body: String,
}

impl Api {
    fn new() -> Api {
        Api(share::address())
    }

    /// Starts an agent that serves this address.
    fn start(&self, machine: &Machine, name: &str, extra_args: &[&str]) -> (Agent, String) {
        machine.start(name, &[&["--consul", &self.0], extra_args].concat())
    }

    /// Sends `METHOD PATH [BODY]`. With HTTP/1.0, the response is not chunked and ends with the
    /// connection.
    fn open(&self, request: &str) -> io::Result<TcpStream> {
        let (method, rest) = request.split_once(' ').expect("a method");
        let (path, body) = rest.split_once(' ').unwrap_or((rest, ""));
        let mut stream = TcpStream::connect(&self.0)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        let text = format!(
            "{method} {path} HTTP/1.0\r\nHost: {}\r\nContent-Length: {}\r\n\r\n{body}",
            self.0,
            body.len()
        );
        stream.write_all(text.as_bytes())?;
        Ok(stream)
    }

    fn try_send(&self, request: &str) -> io::Result<Response> {
        Response::read(self.open(request)?)
    }

    #[track_caller]
    fn send(&self, request: &str) -> Response {
        self.try_send(request).expect(request)
    }

    /// Sends a request that must succeed.
    #[track_caller]
    fn ok(&self, request: &str) -> Response {
        let response = self.send(request);
        assert_eq!(response.status, 200, "{request}: {}", response.body);
        response
    }

    #[track_caller]
    fn register(&self, service: &Value) {
        self.ok(&format!("PUT /v1/agent/service/register {service}"));
    }

    /// Returns one field of each entry of a listing, or null if there is no listing.
    fn column(&self, path: &str, pointer: &str) -> Value {
        let field = |entry: &Value| entry.pointer(pointer).cloned();
        match self.send(&format!("GET /v1/{path}")).json() {
            Value::Array(entries) => entries.iter().map(field).collect(),
            Value::Object(entries) => entries.values().map(field).collect(),
            _ => Value::Null,
        }
    }
}

impl Response {
    fn read(mut stream: TcpStream) -> io::Result<Response> {
        let mut text = String::new();
        stream.read_to_string(&mut text)?;
        let (head, body) = text.split_once("\r\n\r\n").ok_or(ErrorKind::UnexpectedEof)?;
        let status = head
            .split(' ')
            .nth(1)
            .and_then(|code| code.parse().ok())
            .ok_or(ErrorKind::InvalidData)?;
        let headers = head
            .lines()
            .filter_map(|line| line.split_once(": "))
            .map(|(name, value)| (name.into(), value.into()));
        Ok(Response { status, headers: headers.collect(), body: body.into() })
    }

    fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_default()
    }

    /// Returns the names of the headers that lack Go's canonical form, which Consul uses.
    fn misspelled_headers(&self) -> Vec<&String> {
        let is_title = |word: &str| {
            word.char_indices()
                .all(|(i, c)| if i == 0 { !c.is_lowercase() } else { !c.is_uppercase() })
        };
        self.headers.keys().filter(|name| !name.split('-').all(is_title)).collect()
    }

    #[track_caller]
    fn index(&self) -> u64 {
        self.headers
            .get("X-Consul-Index")
            .and_then(|index| index.parse().ok())
            .unwrap_or_else(|| panic!("{self:?}"))
    }
}

/// Creates a machine and starts the agent `a` on it, which serves Consul's API.
fn start_api() -> (Machine, Api, Agent) {
    let machine = Machine::new();
    let api = Api::new();
    let (agent, _) = api.start(&machine, "a", &[]);
    (machine, api, agent)
}

#[test]
fn headers_have_the_spelling_of_consul_only_on_its_listener() {
    let machine = Machine::new();
    let [api, native] = [Api::new(), Api::new()];
    let _agent = api.start(&machine, "a", &["--http", &native.0]);
    for path in ["catalog/nodes", "kv/absent", "kv//a", "agent/self", "session/list"] {
        let response = api.send(&format!("GET /v1/{path}"));
        assert!(response.misspelled_headers().is_empty(), "{path}: {response:?}");
    }
    assert!(native.ok("GET /v1/members").headers.contains_key("content-type"));
}

#[test]
fn read_only_lets_only_trusted_networks_write() {
    for (network, status) in [("", 403), ("10.0.0.0/8", 403), ("127.0.0.1", 200)] {
        let (machine, api) = (Machine::new(), Api::new());
        let args = ["--http-auth", "read-only", "--consul-trusted-network", network];
        let _agent = api.start(&machine, "a", &args);
        // Without tokens, one that a client sends is ignored.
        api.ok("GET /v1/catalog/services?token=anonymous");
        for path in ["kv/key", "event/fire/deploy"] {
            assert_eq!(api.send(&format!("PUT /v1/{path}")).status, status, "{network} {path}");
        }
    }
}

#[test]
fn a_reader_gets_the_reason_of_a_check_in_place_of_its_output() {
    let machine = Machine::new();
    let [api, native] = [Api::new(), Api::new()];
    // On a wildcard address, a local client can only read.
    let [consul, http] = [&api, &native].map(|api| api.0.replace("127.0.0.1", "0.0.0.0"));
    let _agent = machine.start("a", &["--consul", &consul, "--http", &http, "--http-auth", "off"]);
    machine.stdout(&["service", "add", "web", "--port", "80", "--check-ttl", "1h"]);
    let _script =
        machine.follow(&["service", "check", "web", "--", "sh", "-c", "echo sesame; exit 2"]);
    let listing = || machine.stdout(&["service", "ls", "--checks"]);
    poll("the output on the control socket", listing, |text| text.contains("sesame"));
    for (api, path) in [
        (&native, "checks"),
        (&api, "agent/checks"),
        (&api, "agent/health/service/id/web"),
        (&api, "agent/health/service/name/web"),
    ] {
        let body = api.send(&format!("GET /v1/{path}")).body;
        assert!(
            !body.contains("sesame") && body.contains("utput\":\"the script"),
            "{path}: {body}"
        );
    }
    assert_eq!(api.ok("GET /v1/agent/checks?filter=sesame+in+Output").body.trim(), "{}");

    let url = format!("http://{}/open-sesame", Api::new().0);
    machine.stdout(&["service", "add", "hook", "--port", "80", "--check-http", &url]);
    assert!(machine.stdout(&["service", "ls", "--checks", "-o", "json"]).contains("open-sesame"));
    assert!(!native.ok("GET /v1/checks").body.contains("open-sesame"));
}

#[test]
fn what_needs_consensus_or_is_missing_is_refused_with_501() {
    let (_machine, api, _agent) = start_api();
    for (request, reason) in [
        ("PUT /v1/kv/key?cas=0 value", "consensus"),
        ("DELETE /v1/kv/key?cas=1", "consensus"),
        ("PUT /v1/kv/key?acquire=session value", "consensus"),
        ("PUT /v1/kv/key?flags=1 value", "flags"),
        ("PUT /v1/session/create", "consensus"),
        ("PUT /v1/txn []", "consensus"),
        ("PUT /v1/catalog/register {}", "belongs to its agent"),
        ("PUT /v1/agent/check/register {\"Name\":\"a\",\"Args\":[\"true\"]}", "Args"),
        ("GET /v1/agent/service/web?hash=1", "hash"),
        ("GET /v1/catalog/services?ns=other", "namespace"),
        ("GET /v1/health/connect/web", "not supported"),
        ("GET /ui/", "not supported"),
    ] {
        let response = api.send(request);
        assert!(
            response.status == 501 && response.body.contains(reason),
            "{request}: {response:?}"
        );
    }
    assert_eq!(api.send("GET /v1/kv/key").status, 404);
}

#[test]
fn an_agent_without_its_cluster_answers_503_and_accepts_registrations() {
    let machine = Machine::new();
    let api = Api::new();
    let _agent = api.start(&machine, "a", &["--join", &share::address()]);
    for path in [
        "catalog/services",
        "catalog/nodes",
        "health/service/web",
        "health/state/any?index=1",
        "kv/key",
        "kv/?keys",
    ] {
        assert_eq!(api.send(&format!("GET /v1/{path}")).status, 503, "{path}");
    }
    assert_eq!(api.ok("GET /v1/status/leader").json(), "");
    api.ok(r#"PUT /v1/agent/service/register {"name":"web","id":"a/b:c","port":80,"check":{"ttl":"1h"}}"#);
    api.ok("PUT /v1/agent/check/pass/service%3Aa%2Fb%3Ac");
    assert_eq!(api.ok("GET /v1/agent/checks").json()["service:a/b:c"]["Status"], "passing");
}

#[test]
fn an_agent_that_is_cut_off_says_for_how_long_and_refuses_consistent_reads() {
    let machine = Machine::new();
    let api = Api::new();
    let (_a, seed) = api.start(&machine, "a", &[]);
    let others = ["b", "c"].map(|name| machine.start(name, &["--join", &seed]));
    machine.wait_for_members(&["a"], 3);
    let contact = || {
        let headers = api.send("GET /v1/catalog/nodes").headers;
        Some((
            headers.get("X-Consul-Knownleader")? == "true",
            headers["X-Consul-Lastcontact"].parse::<u64>().expect("a number"),
        ))
    };
    poll("contact", contact, |contact| *contact == Some((true, 0)));
    poll("a write", || api.send("PUT /v1/kv/key old").status, |status| *status == 200);
    let index = api.ok("GET /v1/kv/key?consistent").index();
    let waiting = api.open(&format!("GET /v1/kv/key?consistent&index={index}")).expect("a request");
    for (agent, _) in &others {
        agent.signal("-STOP");
    }
    poll("the loss of contact", contact, |contact| matches!(contact, Some((false, 100..))));
    assert_eq!(Response::read(waiting).expect("a response").status, 503);
    for path in ["kv/key", "catalog/nodes"] {
        assert_eq!(api.send(&format!("GET /v1/{path}?consistent")).status, 503, "{path}");
        api.ok(&format!("GET /v1/{path}?stale"));
    }
    for (agent, _) in &others {
        agent.signal("-CONT");
    }
    poll("contact again", contact, |contact| *contact == Some((true, 0)));
}

#[test]
fn oversized_bodies_and_listings_are_refused() {
    let (_machine, api, _agent) = start_api();
    let value = "v".repeat(1 << 20);
    assert_eq!(api.send(&format!("PUT /v1/kv/large/0 {value}v")).status, 413);
    for i in 0..25 {
        api.ok(&format!("PUT /v1/kv/large/{i} {value}"));
    }
    let refused = api.send("GET /v1/kv/large?recurse");
    assert!(refused.status == 413 && refused.body.contains("32 MiB"), "{}", refused.status);
    assert_eq!(api.ok("GET /v1/kv/large?keys").json().as_array().map(Vec::len), Some(25));
    let refused = api.send(&format!(
        r#"PUT /v1/agent/service/register {{"Name":"web","Port":1,"Meta":{{"k":"{}"}}}}"#,
        &value[..8192]
    ));
    assert!(refused.status == 400 && refused.body.contains("limit is 8192"), "{refused:?}");
}

#[test]
fn registering_again_without_checks_keeps_them_unless_they_are_replaced() {
    let (_machine, api, _agent) = start_api();
    let passing = || api.ok("GET /v1/health/service/web?passing").body;
    api.ok(r#"PUT /v1/agent/service/register {"Name": "web", "Port": 80, "Check": {"TTL": "1h", "DeregisterCriticalServiceAfter": "720h"}}"#);
    api.ok(r#"PUT /v1/agent/service/register {"Name": "web", "Port": 80, "Tags": ["new"]}"#);
    assert_eq!(passing().trim(), "[]");
    api.ok("PUT /v1/agent/check/pass/service:web");
    assert!(passing().contains("\"new\""));
    api.ok(r#"PUT /v1/agent/service/register?replace-existing-checks=true {"Name": "web", "Port": 80}"#);
    assert_eq!(api.send("PUT /v1/agent/check/pass/service:web").status, 404);
}

#[test]
fn the_log_has_the_reason_of_each_refused_write_once_and_no_idle_heartbeat() {
    let (_machine, api, agent) = start_api();
    api.register(&json!({ "Name": "web", "Check": { "TTL": "1h", "Status": "passing" } }));
    let remote = json!({ "Name": "db", "Check": { "TCP": "192.0.2.1:1", "Interval": "1s" } });
    for _ in 0..3 {
        api.ok("PUT /v1/agent/check/pass/service:web");
        assert_eq!(api.send(&format!("PUT /v1/agent/service/register {remote}")).status, 403);
    }
    api.ok("PUT /v1/agent/check/fail/service:web");
    let log = agent.terminate();
    let counts = ["check_networks", "/check/pass/", "/check/fail/"].map(|x| log.matches(x).count());
    assert_eq!(counts, [1, 0, 1], "{log}");
}
