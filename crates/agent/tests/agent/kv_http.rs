//! The key-value store's HTTP routes: preconditions, parameters, limits and delete by prefix.

use crate::http::{connect, http, request};
use crate::machine::{Agent, Machine, assert_exit, assert_stderr, start_one, text};
use serde_json::{Value, json};
use std::io::{Read, Write};

fn start() -> (Machine, Agent) {
    let (machine, agent) = start_one(&[]);
    assert_exit(&machine.bruit(&["kv", "ls"]), 0);
    (machine, agent)
}

/// Sends a request and returns the status and the JSON body, or null if the body is not JSON.
fn send(machine: &Machine, method: &str, path: &str, headers: &str, body: &str) -> (u16, Value) {
    let (status, body) = http(machine, "a", &request(method, path, headers, body));
    (status, serde_json::from_str(&body).unwrap_or_default())
}

fn fill(machine: &Machine, prefix: &str, count: usize) {
    let changes: Vec<Value> =
        (0..count).map(|i| json!({ "key": format!("{prefix}{i:04}"), "value": "" })).collect();
    for batch in changes.chunks(1000) {
        assert_eq!(
            send(machine, "POST", "/v1/kv", "", &json!({ "changes": batch }).to_string()).0,
            200
        );
    }
}

#[test]
fn preconditions_follow_rfc_9110() {
    let (machine, _a) = start();
    // `@` is the current version. The statuses are those of a read and of a write.
    for (headers, read, write) in [
        ("If-Match: *", 200, 200),
        ("If-Match: \"@\"", 200, 200),
        ("If-Match: @", 200, 200),
        ("If-Match: \"x,y\", ,\t\"@\" ,", 200, 200),
        ("If-Match: \"x\"\r\nIf-Match: \"@\"", 200, 200),
        ("If-Match: \"x\", \"1-1\"", 412, 412),
        ("If-Match: W/\"@\"", 412, 412),
        ("If-Match: \"0@\"", 412, 412),
        ("If-Match: \"é\"", 412, 412),
        ("If-Match:", 412, 412),
        ("If-Match: \"x\", *", 400, 400),
        ("If-Match: \"@", 400, 400),
        ("If-None-Match: *", 304, 412),
        ("If-None-Match: W/\"@\"", 304, 412),
        ("If-None-Match: \"x\", \"@\"", 304, 412),
        ("If-None-Match: \"x\"\r\nIf-None-Match: \"@\"", 304, 412),
        ("If-None-Match: \"x\", W/\"1-1\"", 200, 200),
        ("If-None-Match: yesterday", 200, 400),
        ("If-Match: \"x\"\r\nIf-None-Match: \"@\"", 412, 412),
        ("If-Match: \"@\"\r\nIf-None-Match: \"@\"", 304, 412),
        ("If-Match: *\r\nIf-None-Match: \"x\"", 200, 200),
    ] {
        for (method, expected) in [("GET", read), ("HEAD", read), ("PUT", write), ("DELETE", write)]
        {
            let version = send(&machine, "PUT", "/v1/kv/k", "", "old").1["version"].take();
            let headers = headers.replace('@', version.as_str().expect("a version")) + "\r\n";
            assert_eq!(
                send(&machine, method, "/v1/kv/k", &headers, "").0,
                expected,
                "{method} {headers}"
            );
            let changed = send(&machine, "GET", "/v1/kv/k?trace", "", "").1["version"] != version;
            assert_eq!(
                changed,
                expected == 200 && ["PUT", "DELETE"].contains(&method),
                "{method} {headers}"
            );
        }
    }
    // Other errors take precedence.
    for (method, key, header, expected) in [
        ("GET", "missing", "If-Match: *", 404),
        ("DELETE", "missing", "If-Match: *", 404),
        ("DELETE", "missing", "If-None-Match: *", 404),
        ("PUT", "%07", "If-Match: *", 422),
        ("PUT", "missing", "If-Match: *", 412),
        ("PUT", "new", "If-None-Match: *", 200),
        ("PUT", "newer", "If-None-Match: \"x\"", 200),
    ] {
        assert_eq!(
            send(&machine, method, &format!("/v1/kv/{key}"), &format!("{header}\r\n"), "").0,
            expected,
            "{method} {key}"
        );
    }
    let mut stream = connect(&machine, "a");
    stream
        .write_all(request("GET", "/v1/kv/new", "If-None-Match: *\r\n", "").as_bytes())
        .expect("sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("a response");
    assert!(
        response.starts_with("HTTP/1.1 304") && response.contains("\r\netag: \""),
        "{response}"
    );
}

#[test]
fn preconditions_are_atomic_with_the_write() {
    let (machine, _a) = start();
    let successes = |header: &str| {
        let writer =
            || (0..25).filter(|_| send(&machine, "PUT", "/v1/kv/k", header, "").0 == 200).count();
        std::thread::scope(|scope| {
            [(); 8].map(|()| scope.spawn(writer)).map(|w| w.join().expect("no panic"))
        })
        .iter()
        .sum::<usize>()
    };
    assert_eq!(successes("If-None-Match: *\r\n"), 1);
    assert_eq!(successes("If-Match: *\r\n"), 200);
    let version = send(&machine, "GET", "/v1/kv/k?trace", "", "").1["version"].take();
    assert_eq!(successes(&format!("If-Match: \"x\", {version}\r\n")), 1);
}

#[test]
fn every_parameter_is_honoured_or_refused() {
    let (machine, _a) = start();
    let (batch, acked) = (
        r#"{"changes":[{"key":"k","value":""}]}"#,
        r#"{"changes":[{"key":"k","value":""}],"ack":2}"#,
    );
    for (method, path, headers, body, expected) in [
        ("POST", "/v1/kv?ack=2&wait=10ms", "", batch, 504),
        ("POST", "/v1/kv?wait=10ms", "", acked, 504),
        ("POST", "/v1/kv?ack=1", "", acked, 400),
        ("POST", "/v1/kv?ttl=1s", "", batch, 400),
        ("POST", "/v1/kv", "If-Match: \"x\"\r\n", batch, 400),
        ("POST", "/v1/kv", "", r#"{"changes":[{"key":"k","delete":true,"ttl":"1s"}]}"#, 400),
        ("POST", "/v1/kv", "", r#"{"changes":[{"key":"missing","delete":true}]}"#, 404),
        (
            "POST",
            "/v1/kv",
            "",
            r#"{"changes":[{"key":"missing","delete":true,"if_exists":true}]}"#,
            200,
        ),
        ("DELETE", "/v1/kv/k?ttl=1s", "", "", 400),
        ("DELETE", "/v1/kv?prefix=k", "If-Match: \"x\"\r\n", "", 400),
        ("GET", "/v1/kv/k?ack=2", "", "", 400),
        ("GET", "/v1/kv?ack=2", "", "", 400),
        ("GET", "/v1/database?ack=2", "", "", 400),
        ("GET", "/v1/database/stream?ack=2", "", "", 400),
        ("GET", "/v1/database/stream", "Last-Event-ID: é\r\n", "", 400),
        ("POST", "/v1/database/merge?ack=2", "", "", 400),
    ] {
        let (status, answer) = send(&machine, method, path, headers, body);
        assert_eq!(status, expected, "{method} {path} {headers}{body}: {answer}");
    }
}

#[test]
fn oversized_json_is_refused_in_bounded_memory() {
    let (machine, a) = start();
    let peak_mib = || a.memory_kib("VmHWM") / 1024;
    let before = peak_mib();
    // Error messages escape this character as six.
    let (long, legal) = ("\u{7f}".repeat(8_000_000), "\u{7f}".repeat(1_000_000));
    let many = |item: &str, bytes: usize| {
        format!("[{}{item}]", format!("{item},").repeat(bytes / (item.len() + 1)))
    };
    for (method, path, body, expected) in [
        ("POST", "/v1/kv", format!("{{\"changes\":{}}}", many("{}", 8_000_000)), 422),
        ("POST", "/v1/kv", format!("[{}]", many("[]", 8_000_000)), 422),
        ("POST", "/v1/kv", format!("{{\"changes\":\"{long}\"}}"), 413),
        ("POST", "/v1/kv", format!("{{\"{long}\":1}}"), 413),
        ("POST", "/v1/kv", format!("{{\"changes\":\"{legal}\"}}"), 400),
        ("POST", "/v1/kv", format!("{{\"changes\":[{{\"key\":\"{legal}\"}}]}}"), 400),
        ("PUT", "/v1/kv/k", long.clone(), 413),
        // All other routes take at most 64 KiB.
        ("POST", "/v1/join", format!("{{\"addresses\":{}}}", many("\"\"", 65_000)), 400),
        ("POST", "/v1/events", format!("{{\"name\":\"e\",\"to\":{}}}", many("\"\"", 65_000)), 400),
        ("PUT", "/v1/aggregates/x", format!("{{\"value\":{}}}", many("{\"\":0}", 65_000)), 409),
    ] {
        let (status, answer) = send(&machine, method, path, "", &body);
        let (length, grown) = (answer.to_string().len(), peak_mib() - before);
        assert!(
            length < 4096 && grown < 50,
            "{path} {}: {length} bytes answered, {grown} MiB used",
            &body[..16]
        );
        assert_eq!(status, expected, "{path}: {answer}");
    }
    fill(&machine, "k", 1000);
}

#[test]
fn keys_are_deleted_by_prefix_over_http() {
    let (machine, _a) = start();
    fill(&machine, "a/", 3500);
    fill(&machine, "b/", 2);
    let delete = |query: &str| send(&machine, "DELETE", &format!("/v1/kv{query}"), "", "");
    for query in
        ["", "?prefix=", "?all=false", "?all=true&prefix=a/", "?prefix=a/&limit=0", "?prefx=a/"]
    {
        assert_eq!(delete(query).0, 400, "{query}");
    }
    assert_eq!(
        delete("?prefix=a/&after=a/0000&limit=2"),
        (200, json!({ "deleted": 2, "next": "a/0002" }))
    );
    let (status, problem) = delete("?prefix=a/&ack=2&wait=10ms");
    assert_eq!(
        (status, &problem["code"], &problem["deleted"]),
        (504, &json!("not-safe"), &json!(1000))
    );
    assert_eq!(delete("?prefix=a/"), (200, json!({ "deleted": 2498, "next": null })));
    assert_eq!(delete("?all=true"), (200, json!({ "deleted": 2, "next": null })));
}

#[test]
fn keys_are_deleted_by_prefix_on_the_command_line() {
    let (machine, _a) = start();
    fill(&machine, "a &/", 3500);
    fill(&machine, "b/", 1);
    let delete = |args: &[&str]| machine.bruit(&[&["kv", "del"], args].concat());
    for args in [
        &[][..],
        &["--prefix", ""],
        &["--prefix", "a", "b/0000"],
        &["--prefix", "a", "--if", "none"],
        &["--all", "x"],
    ] {
        assert_exit(&delete(args), 2);
    }
    assert_stderr(
        &delete(&["--prefix", "a &/", "--ack", "2", "--wait", "10ms"]),
        5,
        &["deleted 3500 keys without confirmation"],
    );
    fill(&machine, "a &/", 2500);
    assert_eq!(machine.json(&["kv", "del", "--prefix", "a &/"]), json!({ "deleted": 2500 }));
    assert_eq!(text(&delete(&["--prefix", "a &/"]).stdout), "deleted 0 keys\n");
    assert_eq!(text(&delete(&["--all"]).stdout), "deleted 1 key\n");
}

#[test]
fn a_stream_is_refused_until_the_node_is_synced() {
    let machine = Machine::new();
    let silent = std::net::UdpSocket::bind("127.0.0.1:0").expect("a port");
    let _a = machine.start("a", &["--join", &silent.local_addr().expect("bound").to_string()]);
    let (status, problem) = send(&machine, "GET", "/v1/database/stream?from=0-0", "", "");
    assert_eq!((status, &problem["code"]), (503, &json!("not-whole")));
}

#[test]
fn delimiter_groups_keys_across_pages() {
    let (machine, _a) = start();
    fill(&machine, "b/many/", 2000);
    let keys = ["/x", "a", "b", "b/", "b//c", "b/d", "b/\u{10FFFF}\u{10FFFF}", "b0", "c::d"];
    let changes = keys.map(|key| json!({ "key": key, "value": "aé" }));
    assert_eq!(
        send(&machine, "POST", "/v1/kv", "", &json!({ "changes": changes }).to_string()).0,
        200
    );
    let list = |query: &str| send(&machine, "GET", &format!("/v1/kv?{query}"), "", "").1;
    let names = |query: &str| {
        let page = list(query);
        let keys: Vec<&Value> =
            page["keys"].as_array().expect("keys").iter().map(|entry| &entry["key"]).collect();
        json!([keys, page["prefixes"], page["next"]])
    };
    assert_eq!(names("delimiter=/"), json!([["a", "b", "b0", "c::d"], ["/", "b/"], "c::d"]));
    assert_eq!(names("delimiter=/&limit=4"), json!([["a", "b"], ["/", "b/"], "b/"]));
    assert_eq!(names("delimiter=/&after=b/"), json!([["b0", "c::d"], [], "c::d"]));
    assert_eq!(names("delimiter=/&after=c::d"), json!([[], [], null]));
    assert_eq!(
        names("delimiter=/&prefix=b/&limit=4"),
        json!([["b/", "b/d"], ["b//", "b/many/"], "b/many/"])
    );
    assert_eq!(names("delimiter=::&prefix=c"), json!([[], ["c::"], "c::"]));
    let entry = list("delimiter=/&prefix=a&cut=2")["keys"][0].take();
    assert_eq!((&entry["value"], &entry["size"]), (&json!("a"), &json!(3)));
    assert_eq!(list("delimiter=")["code"], "bad-request");
    assert_eq!(list("limit=1").get("prefixes"), None);
}
