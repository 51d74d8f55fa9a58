//! Blocking queries.

use super::{Api, Response};
use crate::machine::{Agent, Machine, assert_exit};
use crate::metrics::metric;
use crate::share;
use crate::wait::until;
use std::net::TcpStream;
use std::process::Command;

/// Opens a query that waits for a change of what `path` returns now.
pub(super) fn wait_on(api: &Api, path: &str) -> TcpStream {
    let index = api.send(&format!("GET {path}")).index();
    api.open(&format!("GET {path}&index={index}")).expect("a connection")
}

/// Waits until this many requests are waiting on the agent `a`.
#[track_caller]
pub(super) fn until_waiting(machine: &Machine, count: u64) {
    until(&format!("{count} requests wait"), || {
        metric(machine, "bruit_consul_waiting_requests") == count
    });
}

#[test]
fn a_change_ends_only_the_waits_that_it_concerns() {
    let machine = Machine::new();
    let api = Api::new();
    let (agent, _) = api.start(&machine, "a", &[]);
    for line in [
        "service add web --port 80",
        "service add db --port 1",
        "kv put app/a 1",
        "kv put other/a 1",
    ] {
        assert_exit(&machine.run(line), 0);
    }
    let unaffected = ["/v1/health/service/db?", "/v1/kv/other?recurse", "/v1/kv/app?"]
        .map(|path| wait_on(&api, path));
    assert_exit(&machine.run("kv put other/a 1"), 0);
    let pair = api.ok("GET /v1/kv/other/a");
    assert_eq!(pair.json()[0]["ModifyIndex"], pair.index());
    for (change, paths) in [
        (
            "service add web --port 81",
            ["/v1/health/service/web?passing", "/v1/health/state/any?", "/v1/catalog/services?"]
                .as_slice(),
        ),
        ("service add new --port 1", &["/v1/catalog/service/new?"]),
        ("kv put app/a 2", &["/v1/kv/app/a?raw", "/v1/kv/app/?recurse", "/v1/kv/empty/?recurse"]),
        ("kv rm app/a", &["/v1/kv/app/a?", "/v1/kv/?keys"]),
    ] {
        let before: Vec<u64> =
            paths.iter().map(|path| api.send(&format!("GET {path}")).index()).collect();
        let waiting: Vec<TcpStream> = paths.iter().map(|path| wait_on(&api, path)).collect();
        until_waiting(&machine, (unaffected.len() + paths.len()) as u64);
        assert_exit(&machine.run(change), 0);
        for (stream, before) in waiting.into_iter().zip(before) {
            assert!(Response::read(stream).expect(change).index() > before, "{change}");
        }
    }
    let [kept, _, _] = { unaffected };
    agent.terminate();
    assert_eq!(Response::read(kept).expect("a response").status, 503);
}

#[test]
fn an_index_of_the_catalog_is_valid_on_another_agent_and_after_a_restart() {
    let machine = Machine::new();
    let [first, second] = [Api::new(), Api::new()];
    let (_b, seed) = second.start(&machine, "b", &[]);
    let bind = share::address();
    let args = ["--consul", &first.0, "--join", &seed, "--data-dir", &machine.path("a")];
    let (agent, _) = machine.start_at("a", &bind, &args);
    for line in ["wait --members 2 --ready --agent a", "service add web --port 80 --agent b"] {
        assert_exit(&machine.run(line), 0);
    }
    assert_exit(&machine.run("service add web --port 81 --agent a"), 0);
    assert_exit(&machine.run("wait --service web --instances 2 --agent b"), 0);
    let paths = ["health/service/web?near=_agent", "health/state/any?", "catalog/services?"];
    let indexes = paths.map(|path| second.send(&format!("GET /v1/{path}")).index());
    let assert_valid = || {
        for (path, index) in paths.iter().zip(indexes) {
            let request = format!("GET /v1/{path}&index={index}&wait=10ms");
            until(path, || {
                first.send(&request).headers.get("X-Consul-Index") == Some(&index.to_string())
            });
        }
    };
    assert_valid();
    assert_eq!(second.ok("GET /v1/health/service/web?near=_agent").json()[0]["Node"]["Node"], "b");
    drop(agent);
    let _agent = machine.start_at("a", &bind, &args);
    assert_valid();
}

#[test]
fn waiting_requests_are_limited_and_end_with_their_connection() {
    const LIMIT: u64 = 30;
    let machine = Machine::new();
    let api = Api::new();
    let mut command = Command::new("sh");
    command.args([
        "-c",
        "ulimit -n 240 && exec \"$0\" agent --node a --bind 127.0.0.1:0 --consul \"$1\"",
    ]);
    let _agent = Agent::spawn(
        command.args([env!("CARGO_BIN_EXE_bruit"), &api.0]).env("XDG_RUNTIME_DIR", &machine.0),
    );
    assert_exit(&machine.run("wait"), 0);
    let waiting: Vec<TcpStream> =
        (0..LIMIT).map(|_| wait_on(&api, "/v1/health/service/web?")).collect();
    until_waiting(&machine, LIMIT);
    let refused = Response::read(wait_on(&api, "/v1/kv/key?")).expect("a response");
    assert!(refused.status == 429 && refused.body.contains("the limit is 30"), "{refused:?}");
    api.ok("PUT /v1/kv/key value");
    drop(waiting);
    until_waiting(&machine, 0);
}

#[test]
fn a_watcher_never_misses_the_checks_of_a_restarting_node() {
    let machine = Machine::new();
    let api = Api::new();
    let (_a, seed) = api.start(&machine, "a", &[]);
    let settings = machine.write("b.toml", "services.web.port = 80\nchecks.disk.ttl = '1h'");
    let bind = share::address();
    let args = ["--config", &settings, "--join", &seed, "--data-dir", &machine.path("b")];
    let (agent, _) = machine.start_at("b", &bind, &args);
    let path = "/v1/health/node/b?";
    until("a lists the check", || api.send(&format!("GET {path}")).body.contains("\"disk\""));
    let waiting = wait_on(&api, path);
    until_waiting(&machine, 1);
    drop(agent);
    let _agent = machine.start_at("b", &bind, &args);
    assert_exit(&machine.run("wait --members 2 --ready --agent b"), 0);
    assert_exit(&machine.run("service pass --check disk --agent b"), 0);
    let checks = Response::read(waiting).expect("a response").body;
    assert!(checks.contains("\"disk\""), "{checks}");
}
