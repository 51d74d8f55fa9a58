//! The HTTP API: status codes, problem details, and conformance to the OpenAPI document.

use crate::http::{connect, get, post};
use crate::machine::{Machine, assert_exit, start_one};
use crate::schema::{validate, validate_as, validate_response};
use serde_json::Value;
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Write};

#[test]
fn routes_return_expected_statuses_and_problems() {
    let (machine, _a) = start_one(&["--tag", "role=web"]);
    assert_exit(&machine.bruit(&["wait", "--timeout", "2m", "--agent", "a"]), 0);
    for path in [
        "/v1/info",
        "/v1/members",
        "/v1/members?status=alive",
        "/v1/members/a",
        "/v1/health",
        "/livez",
        "/readyz",
        "/metrics",
    ] {
        assert_eq!(get(&machine, path).0, 200, "{path}");
    }
    let errors = [
        (get(&machine, "/v1/members/nobody"), 404, "unknown-member"),
        (get(&machine, "/v1/members?status=odd"), 400, "bad-request"),
        (get(&machine, "/v1/members?nonsense=1"), 400, "bad-request"),
        (get(&machine, "/v1/members/%ff"), 400, "bad-request"),
        (get(&machine, "/v1/members/%ff/why"), 400, "bad-request"),
        (post(&machine, "POST", "/v1/members/%ff/ping", ""), 400, "bad-request"),
        (get(&machine, "/v1/state/keys/%ff"), 400, "bad-request"),
        (get(&machine, "/v1/nodes/%ff"), 400, "bad-request"),
        (get(&machine, "/page/%ff"), 400, "bad-request"),
        (get(&machine, "/readyz?verbose=1&verbose=2"), 400, "bad-request"),
        (get(&machine, "/nonsense"), 404, "no-such-route"),
        (get(&machine, "/v1/join"), 405, "wrong-method"),
        (post(&machine, "POST", "/v1/events", "{"), 400, "bad-request"),
        (post(&machine, "POST", "/v1/events", "{\"name\":\"x\",\"odd\":1}"), 400, "bad-request"),
        (post(&machine, "POST", "/v1/events", "{\"name\":\"\"}"), 422, "out-of-bounds"),
        (
            post(&machine, "POST", "/v1/join", "{\"addresses\":[\"127.0.0.1:1\"]}"),
            502,
            "no-seed-answered",
        ),
        (
            post(&machine, "PUT", "/v1/tags", &format!("{{\"k\":\"{}\"}}", "v".repeat(600))),
            422,
            "out-of-bounds",
        ),
        (post(&machine, "POST", "/v1/events", &" ".repeat(70_000)), 413, "too-large"),
        (get(&machine, "/v1/state/keys/load"), 404, "unknown-key"),
        (get(&machine, "/v1/state?node=nobody"), 404, "unknown-member"),
        (get(&machine, "/v1/trace"), 404, "no-exchange"),
        (get(&machine, "/v1/aggregates/nothing"), 404, "unknown-number"),
        (get(&machine, "/v1/aggregates/nothing/stream"), 404, "unknown-number"),
        (get(&machine, "/v1/aggregates/load1?fn=most"), 400, "bad-request"),
        (get(&machine, "/v1/aggregates/load1?fn=avg&fn=max"), 400, "bad-request"),
        (get(&machine, "/v1/aggregates/load1?wait_ms=99999"), 400, "bad-request"),
        (get(&machine, "/v1/aggregates/load1?odd=1"), 400, "bad-request"),
        (get(&machine, "/v1/aggregates/two%20words"), 409, "refused-number"),
        (post(&machine, "PUT", "/v1/aggregates/x", "{\"value\":true}"), 409, "refused-number"),
        (post(&machine, "DELETE", "/v1/aggregates/x", ""), 404, "unknown-number"),
        (
            post(
                &machine,
                "PUT",
                "/v1/state/keys/load",
                &format!("{{\"value\":\"{}\"}}", "v".repeat(600)),
            ),
            422,
            "out-of-bounds",
        ),
    ];
    for ((status, body), expected, code) in errors {
        assert_eq!(status, expected, "{body}");
        let problem: Value = serde_json::from_str(&body).unwrap_or_else(|e| panic!("{e}: {body}"));
        assert_eq!(problem["type"], format!("urn:bruit:problem:{code}"));
        assert_eq!(problem["status"], expected);
        assert!(problem["detail"].as_str().is_some_and(|d| !d.is_empty()), "{body}");
    }
    assert_eq!(post(&machine, "PUT", "/v1/tags", "{\"k\":\"v\"}"), (200, "{\"k\":\"v\"}".into()));
    assert_eq!(machine.json(&["tags"]), serde_json::json!({ "k": "v" }));
    crate::wait::until("the agent is healthy", || machine.health(&[])["ok"] == true);
}

#[test]
fn every_response_matches_openapi() {
    let machine = Machine::new();
    let schemas = machine.write(
        "bruit.toml",
        "[state.schema.load]\ntype = \"f64\"\nmax = 100\n[services.db]\nport = 5432\n\
         [counters]\nenabled = true\n",
    );
    let options =
        ["--state-detector", "both", "--membership", "both", "--ring", "ready", "-c", &schemas];
    let (_a, at) = machine.start("a", &[&options[..], &["--tag", "role=web"]].concat());
    let (_b, other) = machine.start("b", &[&options[..], &["--join", &at]].concat());
    machine.wait_for_members(&["a"], 2);
    machine
        .until(&["state", "ls", "--phi", "--agent", "a"], |all| all["nodes"][0]["phi"].is_number());
    crate::wait::until("the catalog is synced", || get(&machine, "/v1/services").0 == 200);
    let (status, document) = get(&machine, "/v1/openapi.json");
    assert_eq!(status, 200);
    let document: Value = serde_json::from_str(&document).expect("JSON");
    let mut stream = connect(&machine, "a");
    stream
        .write_all(b"GET /v1/stream?packets=20 HTTP/1.1\r\nHost: x\r\nLast-Event-ID: 1.1\r\n\r\n")
        .expect("sent");
    // Read concurrently: on a slow machine, the packet records would fill the socket's buffer
    // before the agent leaves.
    let stream = std::thread::spawn(|| {
        BufReader::new(stream).lines().map_while(Result::ok).collect::<Vec<_>>()
    });

    let reads = [
        "/v1/info",
        "/v1/access",
        "/v1/config",
        "/v1/health",
        "/v1/members",
        "/v1/peers",
        "/v1/history",
        "/v1/keys",
        "/v1/keys/members",
        "/v1/log",
        "/v1/state",
        "/v1/aggregates",
        "/v1/database",
        "/v1/ring",
        "/v1/ring/plan",
        "/v1/services",
        "/v1/instances",
        "/v1/sd/prometheus",
        "/v1/phi",
        "/v1/trace",
        "/",
        "/v1/picture",
        "/v1/overview",
        "/v1/overview/services",
        "/v1/changes",
        "/v1/openapi.json",
        "/metrics",
        "/livez",
        "/readyz",
    ];
    let mut covered: BTreeSet<(&str, &str)> = BTreeSet::from([("get", "/v1/stream")]);
    for path in reads {
        validate_response(&document, "GET", path, get(&machine, path));
        covered.insert(("get", path));
    }
    let offer =
        |key| serde_json::json!({ "key": key, "version": "1-8000000000000000", "value": "" });
    machine.wait_until_ready(&["a"]);
    let cluster = machine.json(&["kv", "status", "--agent", "a"])["id"].take();
    let copies = serde_json::json!({ "cluster": cluster, "keys": [offer("copy"), offer("")] });
    let copies = copies.to_string();
    let call = r#"{"name":"api","key":"k","limit":1,"window":"1s"}"#;
    let requests = [
        ("POST", "/v1/counters/take", "/v1/counters/take", call),
        ("POST", "/v1/counters/add", "/v1/counters/add", call),
        ("POST", "/v1/counters/get", "/v1/counters/get", call),
        ("GET", "/v1/members/{name}", "/v1/members/b", ""),
        ("GET", "/v1/members/{name}", "/v1/members/nobody", ""),
        ("GET", "/v1/members/{name}/why", "/v1/members/b/why", ""),
        ("GET", "/v1/members/{name}/why", "/v1/members/nobody/why", ""),
        ("POST", "/v1/members/{name}/ping", "/v1/members/b/ping", ""),
        ("POST", "/v1/members/{name}/ping", "/v1/members/a/ping", ""),
        ("GET", "/v1/nodes/{name}", "/v1/nodes/a", ""),
        ("GET", "/v1/nodes/{name}", "/v1/nodes/b", ""),
        ("GET", "/page/{file}", "/page/icon.svg", ""),
        ("GET", "/page/{file}", "/page/none.js", ""),
        ("POST", "/v1/keys/rotation", "/v1/keys/rotation", "{}"),
        ("POST", "/v1/keys/export", "/v1/keys/export", "{\"key\":\"00000000\"}"),
        ("POST", "/v1/reachability", "/v1/reachability", ""),
        ("POST", "/v1/join", "/v1/join", &format!("{{\"addresses\":[{other:?}]}}")),
        ("POST", "/v1/join", "/v1/join", "{\"addresses\":[]}"),
        (
            "POST",
            "/v1/events",
            "/v1/events",
            "{\"name\":\"e\",\"payload\":\"x\",\"to\":[\"role=web\"]}",
        ),
        (
            "POST",
            "/v1/events",
            "/v1/events",
            "{\"name\":\"e\",\"node\":\"*\",\"wait\":\"all\",\"timeout_ms\":5000}",
        ),
        ("POST", "/v1/events", "/v1/events", "{\"name\":\"e\",\"wait\":\"most\"}"),
        (
            "POST",
            "/v1/events",
            "/v1/events",
            "{\"name\":\"e\",\"wait\":\"all\",\"timeout_ms\":99999}",
        ),
        ("GET", "/v1/events", "/v1/events", ""),
        ("GET", "/v1/events/tree", "/v1/events/tree", ""),
        ("GET", "/v1/events/tree", "/v1/events/tree?id=1.1", ""),
        ("POST", "/v1/queries", "/v1/queries", "{\"name\":\"q\",\"nodes\":[\"nobody\"]}"),
        ("POST", "/v1/query-handlers", "/v1/query-handlers", "{\"names\":[\"\"]}"),
        ("POST", "/v1/queries/{id}/claim", "/v1/queries/1.1/claim", ""),
        ("POST", "/v1/queries/{id}/answer", "/v1/queries/1.1/answer", "{}"),
        (
            "PUT",
            "/v1/services/{name}",
            "/v1/services/job",
            "{\"port\":80,\"tags\":{\"k\":\"v\"},\"check_ttl_ms\":1000}",
        ),
        ("GET", "/v1/services/{name}", "/v1/services/job", ""),
        ("POST", "/v1/services/{name}/drain", "/v1/services/job/drain", ""),
        ("POST", "/v1/services/{name}/resume", "/v1/services/job/resume", ""),
        ("POST", "/v1/instances/drain", "/v1/instances/drain", ""),
        ("POST", "/v1/instances/resume", "/v1/instances/resume", ""),
        ("POST", "/v1/services/{name}/pass", "/v1/services/job/pass", ""),
        ("POST", "/v1/services/{name}/fail", "/v1/services/job/fail", ""),
        ("PUT", "/v1/checks/{id}", "/v1/checks/c?instance=job", "{\"ttl_ms\":1000}"),
        (
            "POST",
            "/v1/services/{name}/report",
            "/v1/services/job/report",
            "{\"status\":\"passing\"}",
        ),
        ("POST", "/v1/checks/{id}/report", "/v1/checks/c/report", "{\"status\":\"warning\"}"),
        ("GET", "/v1/checks", "/v1/checks", ""),
        ("DELETE", "/v1/checks/{id}", "/v1/checks/c", ""),
        ("DELETE", "/v1/services/{name}", "/v1/services/job", ""),
        ("DELETE", "/v1/services/{name}", "/v1/services/job", ""),
        ("POST", "/v1/force-leave/unlisted", "/v1/force-leave/unlisted", "{}"),
        ("POST", "/v1/force-leave/left", "/v1/force-leave/left", ""),
        ("POST", "/v1/force-leave", "/v1/force-leave", "{\"name\":\"nobody\"}"),
        ("POST", "/v1/force-leave", "/v1/force-leave", "{\"name\":\"b\"}"),
        ("POST", "/v1/force-leave", "/v1/force-leave", "{\"name\":\"b\",\"force\":true}"),
        ("GET", "/v1/members/{name}/why", "/v1/members/b/why", ""),
        ("PUT", "/v1/tags", "/v1/tags", "{\"k\":\"v\"}"),
        ("PATCH", "/v1/tags", "/v1/tags", "{\"k\":null,\"l\":\"w\"}"),
        ("PUT", "/v1/state/keys/{key}", "/v1/state/keys/load", "{\"value\":\"0.7\"}"),
        ("PUT", "/v1/state/keys/{key}", "/v1/state/keys/load", "{\"valve\":1}"),
        ("GET", "/v1/state/keys/{key}", "/v1/state/keys/load", ""),
        ("GET", "/v1/state/keys/{key}", "/v1/state/keys/load?node=nobody", ""),
        (
            "PUT",
            "/v1/state/namespaces/{namespace}/{key}",
            "/v1/state/namespaces/bucket/n_val",
            "{\"value\":\"3\"}",
        ),
        ("GET", "/v1/state/namespaces/{namespace}/{key}", "/v1/state/namespaces/bucket/n_val", ""),
        ("PUT", "/v1/state/keys/{key}", "/v1/state/keys/load", "{\"value\":\"9e99\"}"),
        (
            "POST",
            "/v1/state/namespaces/{namespace}",
            "/v1/state/namespaces/bucket",
            "{\"from_peers\":true}",
        ),
        (
            "POST",
            "/v1/state/namespaces/{namespace}",
            "/v1/state/namespaces/bucket",
            "{\"from_peers\":false}",
        ),
        ("GET", "/v1/state/namespaces/{namespace}", "/v1/state/namespaces/bucket", ""),
        ("GET", "/v1/state/namespaces/{namespace}", "/v1/state/namespaces/nothing", ""),
        ("PUT", "/v1/aggregates/{name}", "/v1/aggregates/x", "{\"value\":1.5}"),
        ("PUT", "/v1/aggregates/{name}", "/v1/aggregates/x", "{\"value\":\"1,5\"}"),
        ("GET", "/v1/aggregates/{name}", "/v1/aggregates/x", ""),
        (
            "GET",
            "/v1/aggregates/{name}",
            "/v1/aggregates/x?fn=top:2&tag=role=*&tag=role=web&node=a",
            "",
        ),
        ("GET", "/v1/aggregates/{name}", "/v1/aggregates/x?fn=p50&node=nobody", ""),
        ("GET", "/v1/aggregates/{name}", "/v1/aggregates/x?fn=most", ""),
        ("DELETE", "/v1/aggregates/{name}", "/v1/aggregates/x", ""),
        ("DELETE", "/v1/aggregates/{name}", "/v1/aggregates/x", ""),
        ("GET", "/v1/aggregates/{name}/stream", "/v1/aggregates/x/stream", ""),
        ("PUT", "/v1/kv/{key}", "/v1/kv/a/b?ttl=1h", "one"),
        ("PUT", "/v1/kv/{key}", "/v1/kv/a/b?ttl=1", "one"),
        ("GET", "/v1/kv/{key}", "/v1/kv/a/b?trace", ""),
        ("GET", "/v1/kv/{key}", "/v1/kv/nothing", ""),
        ("POST", "/v1/kv", "/v1/kv", "{\"changes\":[{\"key\":\"c\",\"value_base64\":\"/w==\"}]}"),
        ("POST", "/v1/kv", "/v1/kv", "{\"changes\":[]}"),
        ("GET", "/v1/kv", "/v1/kv?prefix=&limit=2", ""),
        ("GET", "/v1/kv", "/v1/kv?delimiter=/", ""),
        ("GET", "/v1/kv", "/v1/kv?limit=0", ""),
        ("DELETE", "/v1/kv/{key}", "/v1/kv/c", ""),
        ("DELETE", "/v1/kv/{key}", "/v1/kv/c", ""),
        ("DELETE", "/v1/kv", "/v1/kv?prefix=a/&ack=9&wait=1ms", ""),
        ("DELETE", "/v1/kv", "/v1/kv?prefix=a/", ""),
        ("GET", "/v1/database/stream", "/v1/database/stream?from=here", ""),
        ("PUT", "/v1/kv/{key}", "/v1/kv/d?ttl=1h", "1"),
        ("GET", "/v1/database/digests", "/v1/database/digests?prefix=d", ""),
        ("POST", "/v1/database/lookup", "/v1/database/lookup", r#"{"keys":["c","d","e"]}"#),
        ("GET", "/v1/database/digests", "/v1/database/digests?origins=true&except=c&limit=1", ""),
        ("POST", "/v1/database/copy", "/v1/database/copy", r#"{"cluster":"","keys":[]}"#),
        ("POST", "/v1/database/copy", "/v1/database/copy", &copies),
        ("POST", "/v1/init", "/v1/init", ""),
        ("GET", "/v1/members", "/v1/members?missing=true", ""),
        ("GET", "/v1/database/merge", "/v1/database/merge", ""),
        ("POST", "/v1/database/merge", "/v1/database/merge", ""),
        ("GET", "/v1/database/purge", "/v1/database/purge", ""),
        ("POST", "/v1/database/purge", "/v1/database/purge", "{\"older_than\":\"1m\"}"),
        ("POST", "/v1/database/purge", "/v1/database/purge", "{\"dry_run\":true}"),
        ("GET", "/v1/database/purge", "/v1/database/purge", ""),
        ("GET", "/v1/ring/keys/{key}", "/v1/ring/keys/a/b?n=2", ""),
        ("GET", "/v1/ring/keys/{key}", "/v1/ring/keys/a?n=few", ""),
        ("GET", "/v1/ring/plan", "/v1/ring/plan?n=17", ""),
        ("PUT", "/v1/ring", "/v1/ring", "{\"standing\":\"ready\"}"),
        ("GET", "/v1/ring", "/v1/ring?compare=true", ""),
        ("POST", "/v1/ring/drain", "/v1/ring/drain", "{\"within_ms\":60000}"),
        ("POST", "/v1/ring/drain", "/v1/ring/drain", "{\"name\":\"nobody\"}"),
        ("GET", "/v1/ring/plan", "/v1/ring/plan?n=2&list=true", ""),
        ("PUT", "/v1/ring", "/v1/ring", "{\"standing\":\"gone\"}"),
        ("GET", "/v1/phi", "/v1/phi?node=nobody", ""),
        ("GET", "/v1/state", "/v1/state?node=a", ""),
        ("GET", "/v1/state", "/v1/state?node=nobody", ""),
        ("DELETE", "/v1/state/keys/{key}", "/v1/state/keys/load", ""),
        ("DELETE", "/v1/state/keys/{key}", "/v1/state/keys/load", ""),
        (
            "DELETE",
            "/v1/state/namespaces/{namespace}/{key}",
            "/v1/state/namespaces/bucket/n_val",
            "",
        ),
        ("PUT", "/v1/log", "/v1/log", "{\"filter\":\"debug\"}"),
        ("PUT", "/v1/log", "/v1/log", "{\"filter\":\"loud\"}"),
        ("POST", "/v1/reload", "/v1/reload", ""),
        ("POST", "/v1/leave", "/v1/leave", ""),
    ];
    for (method, path, request, body) in &requests {
        let response = post(&machine, method, request, body);
        if request.ends_with("?trace") {
            validate_as("Entry", &serde_json::from_str(&response.1).expect("JSON"));
        }
        validate_response(&document, method, path, response);
    }
    let methods: Vec<String> = requests.iter().map(|x| x.0.to_lowercase()).collect();
    covered.extend(requests.iter().zip(&methods).map(|(x, method)| (method.as_str(), x.1)));
    let described = document["paths"].as_object().expect("paths").iter();
    let described = described.flat_map(|(path, operations)| {
        operations.as_object().expect("methods").keys().map(move |m| (m.as_str(), path.as_str()))
    });
    let missed: Vec<_> =
        described.filter(|x| x.0 != "parameters" && !covered.contains(x)).collect();
    assert!(missed.is_empty(), "routes that were not requested: {missed:?}");

    // The agent has left, so the stream ends.
    let stream_response = &document["paths"]["/v1/stream"]["get"]["responses"]["200"];
    let event_schema = &stream_response["content"]["text/event-stream"]["x-data-schema"];
    let mut kinds = BTreeSet::new();
    for line in stream.join().expect("the reader does not panic") {
        if let Some(data) = line.strip_prefix("data: ") {
            let data: Value = serde_json::from_str(data).expect("JSON");
            validate(&document, event_schema, &data);
            kinds.insert(data["kind"].as_str().expect("a kind").to_owned());
        }
    }
    assert!(
        ["lagged", "up", "event", "state", "joined"].iter().all(|kind| kinds.contains(*kind)),
        "{kinds:?}"
    );
}
