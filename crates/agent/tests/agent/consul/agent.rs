//! What an agent reports about itself and its cluster, and `filter`.

use super::{Api, start_api};
use crate::machine::{Machine, assert_exit};
use crate::wait::poll;
use serde_json::json;

#[test]
fn members_have_the_statuses_of_serf() {
    let machine = Machine::new();
    let api = Api::new();
    let (_a, seed) = api.start(&machine, "a", &["--tag", "role=web", "--tag", "zone=1"]);
    let (b, _) = machine.start("b", &["--join", &seed]);
    let statuses = || api.column("agent/members", "/Status");
    poll("the join", statuses, |all| *all == json!([1, 1]));
    poll("the sync", || api.ok("GET /v1/status/peers").json(), |all| *all == json!([seed]));
    b.terminate();
    poll("the leave", statuses, |all| *all == json!([1, 3]));
    assert_eq!(api.column("agent/members?segment=_all&filter=Tags.zone==1", "/Name"), json!(["a"]));
    assert_eq!(api.column("agent/members?wan=1", "/Name"), json!([]));

    let own = api.ok("GET /v1/agent/self").json();
    assert_eq!(own["Member"], api.ok("GET /v1/agent/members").json()[0]);
    assert_eq!([&own["Member"]["Tags"]["role"], &own["Meta"]["role"]], ["node", "web"]);
    assert_eq!(own["Stats"]["serf_lan"]["left"], "1");
    assert!(own["Config"]["Version"].is_string() && own["Config"]["Revision"].is_string());
}

#[test]
fn the_health_routes_answer_with_the_worst_check() {
    let (_machine, api, _agent) = start_api();
    api.register(&json!({ "Name": "web", "ID": "one", "Check": { "TTL": "1h" } }));
    api.register(&json!({ "Name": "web", "ID": "two" }));
    let health = |path: &str| api.send(&format!("GET /v1/agent/health/service/{path}"));
    for (change, status, codes) in [
        ("check/pass/service:one", "passing", [200, 200, 200]),
        ("check/warn/service:one", "warning", [429, 429, 200]),
        (r#"check/register {"Name":"disk","TTL":"1h"}"#, "critical", [503, 503, 503]),
        ("check/deregister/disk", "warning", [429, 429, 200]),
        ("service/maintenance/two?enable=true", "maintenance", [503, 429, 503]),
    ] {
        api.ok(&format!("PUT /v1/agent/{change}"));
        let found = ["name/web", "id/one", "id/two"].map(|path| health(path).status);
        assert_eq!(found, codes, "{change}");
        assert_eq!(health("name/web?format=text").body, status, "{change}");
    }
    assert_eq!(health("id/one").json()["AggregatedStatus"], "warning");
    assert_eq!(["name/one", "id/web"].map(|path| health(path).status), [404, 404]);
}

#[test]
fn every_listing_applies_its_filter() {
    let (_machine, api, _agent) = start_api();
    for id in ["kept", "omitted"] {
        api.register(&json!({ "Name": "web", "ID": id, "Tags": [id], "Check": { "TTL": "1h" } }));
    }
    for (path, field) in [
        ("agent/services", "ID"),
        ("agent/checks", "ServiceID"),
        ("catalog/node/a", "ID"),
        ("catalog/services", "ServiceID"),
        ("catalog/service/web", "ServiceID"),
        ("health/service/web", "Checks.ServiceID"),
        ("health/checks/web", "ServiceID"),
        ("health/node/a", "ServiceID"),
        ("health/state/any", "ServiceID"),
    ] {
        // Each filter has its own place in the cache.
        for (operator, expected) in [("==kept", [true, false]), ("!=none", [true, true])] {
            let body =
                api.ok(&format!("GET /v1/{path}?filter={field}{operator}")).json().to_string();
            assert_eq!(["kept", "omitted"].map(|id| body.contains(id)), expected, "{path}: {body}");
        }
        assert_eq!(api.send(&format!("GET /v1/{path}?filter=None==a")).status, 400, "{path}");
    }
    assert_eq!(api.column("catalog/nodes?filter=Node!=a", "/Node"), json!([]));
    assert_eq!(api.column("catalog/service/web?tag=", "/Node"), json!([]));
    let long = api.send(&format!("GET /v1/catalog/nodes?filter=Node=={}", "a".repeat(1024)));
    assert!(long.status == 400 && long.body.contains("limit is 1024"), "{long:?}");
}

#[test]
fn a_dead_node_without_instances_is_critical_until_it_is_removed() {
    let machine = Machine::new();
    let api = Api::new();
    let (_a, seed) = api.start(&machine, "a", &[]);
    let [_b, c] = ["b", "c"].map(|name| machine.start(name, &["--join", &seed]));
    let nodes = || api.column("catalog/nodes", "/Node");
    poll("all nodes", nodes, |all| *all == json!(["a", "b", "c"]));
    drop(c);
    poll("the death", || api.column("health/state/critical", "/Node"), |all| *all == json!(["c"]));
    assert_eq!(api.column("health/node/c", "/CheckID"), json!(["serfHealth"]));
    assert_eq!(nodes(), json!(["a", "b", "c"]));
    assert!(api.send("PUT /v1/agent/force-leave/c").body.contains("`bruit force-leave`"));
    assert_exit(&machine.run("force-leave c --prune --agent a"), 0);
    poll("the removal", nodes, |all| *all == json!(["a", "b"]));
}
