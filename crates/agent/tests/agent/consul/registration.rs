//! What was registered on one agent, as another one returns it.

use super::Api;
use crate::machine::Machine;
use crate::wait::poll;
use serde_json::json;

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
    let machine = Machine::new();
    let api = Api::new();
    let _agent = api.start(&machine, "a", &[]);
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
