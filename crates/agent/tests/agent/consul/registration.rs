//! What was registered on one agent, as another one returns it.

use super::{Api, start_api};
use crate::http::post;
use crate::machine::Machine;
use crate::wait::poll;
use serde_json::json;
use std::io::{BufRead, BufReader};
use std::net::TcpListener;

#[test]
fn every_field_comes_back_as_it_was_sent() {
    let machine = Machine::new();
    let [own, other] = [Api::new(), Api::new()];
    let (_a, seed) = own.start(&machine, "a", &[]);
    let _b = other.start(&machine, "b", &["--join", &seed]);
    for address in ["", "DB.Example.org.", "https://example.org/a"] {
        let mut expected = json!({
            "ID": "Shop #1",
            "Address": address,
            "Port": 0,
            "Tags": ["z", "a=", "", "k=1", "k=2", "z", "x".repeat(2000)],
            "Meta": { "lines": "a\nb", "empty": "", "dotted.key": "a" },
            "TaggedAddresses": { "wan": { "Address": "a b", "Port": 9 } },
            "Weights": { "Passing": 3, "Warning": 0 },
            "EnableTagOverride": true,
        });
        let mut given = expected.clone();
        given["Name"] = "My Shop/v1".into();
        expected["Service"] = given["Name"].clone();
        own.register(&given);
        assert_eq!(own.ok("GET /v1/agent/service/Shop%20%231").json(), expected);
        let listed = || {
            let entries = other.send("GET /v1/health/service/My%20Shop/v1?tag=A=&tag=k=1").json();
            let mut service = entries[0]["Service"].as_object()?.clone();
            service.retain(|name, _| !name.ends_with("Index"));
            Some(service)
        };
        poll("the instance", listed, |service| service.as_ref() == expected.as_object());
    }
    assert_eq!(other.column("catalog/service/My%20Shop/v1?tag=a", "/Node"), json!([]));
}

#[test]
fn registering_again_adds_to_the_checks_and_keeps_their_results() {
    let (_machine, api, _agent) = start_api();
    api.register(&json!({ "Name": "web", "Port": 80, "Check": { "TTL": "8760h" } }));
    api.ok("PUT /v1/agent/check/pass/service:web?note=fine");
    let separate = json!({ "Name": "a", "ServiceID": "web", "TTL": "1h", "Status": "warning" });
    api.ok(&format!("PUT /v1/agent/check/register {separate}"));
    let added = json!({ "CheckID": "b", "Name": "beat", "Notes": "note", "TTL": "1h" });
    api.register(&json!({ "Name": "web", "Port": 81, "Check": added }));
    let column = |field| api.column("agent/checks", field);
    assert_eq!(column("/Name"), json!(["a", "beat", "Service 'web' check"]));
    assert_eq!(column("/Status"), json!(["warning", "critical", "passing"]));
    assert_eq!(column("/Notes"), json!(["", "note", ""]));
    assert_eq!(column("/Output"), json!(["", "", "fine"]));
    for (body, status) in [
        (r#"{"Name":"c","TTL":"1h","ServiceID":"none"}"#, 404),
        (r#"{"ID":"c","TTL":"1h"}"#, 400),
        (r#"{"Name":"serfHealth","TTL":"1h"}"#, 400),
    ] {
        assert_eq!(api.send(&format!("PUT /v1/agent/check/register {body}")).status, status);
    }
    api.ok("PUT /v1/agent/service/maintenance/web?enable=true");
    api.ok(r#"PUT /v1/agent/service/register?replace-existing-checks {"Name":"web"}"#);
    assert_eq!(column("/Name"), json!([]));
}

#[test]
fn warnings_and_maintenance_reach_other_agents() {
    let machine = Machine::new();
    let [own, other] = [Api::new(), Api::new()];
    let (_a, seed) = own.start(&machine, "a", &[]);
    let _b = other.start(&machine, "b", &["--join", &seed]);
    own.register(&json!({ "Name": "web", "Check": { "TTL": "1h" } }));
    own.ok("PUT /v1/agent/check/warn/service:web?note=slow");
    let warnings = || other.column("health/state/warning", "/Output");
    poll("the warning", warnings, |outputs| *outputs == json!(["slow"]));
    for (change, reasons) in [
        ("maintenance?enable=true&reason=kernel", json!(["kernel"])),
        ("maintenance?enable=true&reason=again", json!(["kernel"])),
        ("service/maintenance/web?enable=true&reason=deploy", json!(["kernel", "deploy"])),
        ("check/deregister/_node_maintenance", json!(["deploy"])),
        ("check/deregister/_service_maintenance:web", json!([])),
    ] {
        own.ok(&format!("PUT /v1/agent/{change}"));
        poll(change, || other.column("health/state/critical", "/Notes"), |all| *all == reasons);
        assert_eq!(warnings(), json!(["slow"]), "{change}");
        assert_eq!(other.column("health/service/web?passing", "/Service"), json!([]), "{change}");
    }
}

#[test]
fn native_and_stored_instances_keep_their_checks_and_are_matched_by_exact_ids() {
    let machine = Machine::new();
    let api = Api::new();
    let checks = json!([{ "id": "health", "ttl_ms": 3_600_000 }]);
    // Release 0.3.0 saved a registration of the name `Old` like this.
    let old = json!({ "id": "Old", "port": 80, "checks": checks });
    let saved = json!({ "Old": { "name": "old", "registration": old, "draining": false } });
    let start = || api.start(&machine, "a", &["--data-dir", &machine.path("data")]);
    drop(start());
    machine.write("data/services.json", json!({ "services": saved }).to_string());
    let agent = start();
    let native = json!({ "port": 80, "checks": checks }).to_string();
    assert_eq!(post(&machine, "PUT", "/v1/services/web", &native).0, 200);
    let check = json!({ "CheckID": "health", "TTL": "1h" });
    api.register(&json!({ "Name": "a", "Check": check }));
    drop(agent);

    let _agent = start();
    let health = |id| api.send(&format!("GET /v1/agent/health/service/id/{id}")).status;
    api.register(&json!({ "Name": "b", "Check": check }));
    assert_eq!(["a", "b"].map(health), [200, 503]);
    for (request, status) in [
        (r#"check/register {"Name":"health","TTL":"1h","ServiceID":"a"}"#, 200),
        (r#"check/register {"Name":"health","TTL":"1h"}"#, 409),
        ("check/deregister/health", 200),
        ("check/deregister/health", 409),
        ("service/deregister/WEB", 404),
        ("service/deregister/old", 404),
        ("service/maintenance/WEB?enable=true", 404),
        ("check/deregister/_service_maintenance:WEB", 404),
        (r#"check/register {"Name":"c","TTL":"1h","ServiceID":"WEB"}"#, 404),
    ] {
        assert_eq!(api.send(&format!("PUT /v1/agent/{request}")).status, status, "{request}");
        assert_eq!(["Old", "web"].map(health), [503; 2], "{request}");
    }
    api.ok("PUT /v1/agent/service/deregister/Old");
    assert_eq!(post(&machine, "DELETE", "/v1/services/WEB", "").0, 200);
}

#[test]
fn an_instance_cannot_take_the_id_of_a_check_of_the_node() {
    let machine = Machine::new();
    let api = Api::new();
    machine.write("bruit.toml", "checks.disk.ttl = '1h'");
    let _agent = api.start(&machine, "a", &["-c", &machine.path("bruit.toml")]);
    assert_eq!(post(&machine, "PUT", "/v1/checks/fan", r#"{"ttl_ms":1000}"#).0, 200);
    for id in ["disk", "fan"] {
        let service = json!({ "Name": "web", "Check": { "CheckID": id, "TTL": "1h" } });
        assert_eq!(api.send(&format!("PUT /v1/agent/service/register {service}")).status, 409);
        let native = json!({ "port": 80, "checks": [{ "id": id, "ttl_ms": 1000 }] });
        assert_eq!(post(&machine, "PUT", "/v1/services/web", &native.to_string()).0, 409);
    }
    assert_eq!(api.ok("GET /v1/agent/services").json(), json!({}));
}

#[test]
fn a_check_sends_its_method_as_written_and_a_line_for_each_value_of_a_header() {
    let (_machine, api, _agent) = start_api();
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let check = json!({
        "HTTP": format!("http://{}", server.local_addr().unwrap()),
        "Interval": "1s",
        "Method": "post",
        "Header": { "Host": ["a", "b"], "X-A": ["1", "2"], "X-B": [] },
    });
    api.register(&json!({ "Name": "web", "Check": check }));
    let lines = BufReader::new(server.accept().unwrap().0).lines().map_while(Result::ok);
    let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
    assert_eq!(head[0], "post / HTTP/1.1");
    assert_eq!(
        head[head.len() - 4..],
        ["Host: a", "User-Agent: Consul Health Check", "X-A: 1", "X-A: 2"]
    );
}

#[test]
fn the_defaults_of_checks_survive_a_restart() {
    let machine = Machine::new();
    let api = Api::new();
    let start = || api.start(&machine, "a", &["--data-dir", &machine.path("data")]);
    let saved = || std::fs::read_to_string(machine.path("data/services.json")).unwrap();
    let agent = start();
    let url = format!("http://{}", crate::share::address());
    let checks = json!([{ "TTL": "1h" }, { "HTTP": url, "Interval": "1h", "Method": "GET" }]);
    api.register(&json!({ "Name": "web", "Port": 80, "Checks": checks }));
    let before = saved();
    for field in ["name", "movable", "follow_redirects", "warn_on_429", "verbatim_method"] {
        assert!(before.contains(&format!("{field:?}")), "{before}");
    }
    drop(agent);

    let _agent = start();
    let output = || api.column("agent/checks", "/Output")[0].clone();
    assert_eq!(output(), "not checked yet");
    api.ok("PUT /v1/agent/check/pass/service:web:1");
    let update = json!({ "Status": "critical", "Output": "x".repeat(70_000) });
    api.ok(&format!("PUT /v1/agent/check/update/service:web:1 {update}"));
    let excess = json!({ "Status": "passing", "Output": "y".repeat(1 << 20) });
    assert_eq!(api.send(&format!("PUT /v1/agent/check/update/service:web:1 {excess}")).status, 413);
    assert_eq!(output(), "x".repeat(4096));
    assert_eq!(saved().trim_end(), before);
}

#[test]
fn a_report_that_cannot_be_saved_is_applied_and_returns_504() {
    let machine = Machine::new();
    let api = Api::new();
    let _agent = api.start(&machine, "a", &["--data-dir", &machine.path("data")]);
    api.register(&json!({ "Name": "web", "Check": { "TTL": "1h", "Status": "passing" } }));
    // A directory in the place of the spare makes every write fail.
    std::fs::remove_file(machine.path("data/services.json.new")).unwrap();
    std::fs::create_dir(machine.path("data/services.json.new")).unwrap();
    assert_eq!(api.send("PUT /v1/agent/check/fail/service:web").status, 504);
    assert_eq!(api.column("agent/checks", "/Status")[0], "critical");
}

#[test]
fn the_output_of_a_report_is_limited_and_never_becomes_the_reason() {
    let (machine, api, _agent) = start_api();
    for (limit, kept) in [(0, ""), (4096, "secret")] {
        let check = json!({ "id": "q", "ttl_ms": 3_600_000, "max_output_bytes": limit });
        let service = json!({ "port": 80, "checks": [check] });
        assert_eq!(post(&machine, "PUT", "/v1/services/web", &service.to_string()).0, 200);
        for (status, reason) in
            [("critical", "reported as failing"), ("warning", "reported with a warning")]
        {
            let update = json!({ "Status": status, "Output": "secret" });
            api.ok(&format!("PUT /v1/agent/check/update/q {update}"));
            assert_eq!(api.column("health/checks/web", "/Output"), json!([reason]));
            assert_eq!(api.column("agent/checks", "/Output"), json!([kept]));
        }
    }
    for (bytes, code, status) in [(70_000, 413, "warning"), (65_000, 200, "passing")] {
        let report = json!({ "status": "passing", "output": "x".repeat(bytes) });
        assert_eq!(post(&machine, "POST", "/v1/checks/q/report", &report.to_string()).0, code);
        assert_eq!(api.column("agent/checks", "/Status"), json!([status]));
    }
}

#[test]
fn the_worst_of_the_checks_that_share_an_id_is_listed() {
    let (machine, api, _agent) = start_api();
    let native = json!({ "port": 80, "checks": [{ "id": "q", "ttl_ms": 3_600_000 }] });
    assert_eq!(post(&machine, "PUT", "/v1/services/native", &native.to_string()).0, 200);
    for name in ["before", "past"] {
        let check = json!({ "CheckID": "q", "TTL": "1h", "Status": "warning" });
        api.register(&json!({ "Name": name, "Check": check }));
        assert_eq!(api.column("agent/checks", "/ServiceID"), json!(["native"]));
        assert_eq!(
            api.column("agent/checks?filter=ServiceID!=native", "/ServiceID"),
            json!([name])
        );
    }
}
