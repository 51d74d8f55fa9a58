//! The indexes of keys, and the cost of waiting for keys.

use super::blocking::{until_waiting, wait_on};
use super::{Api, Response, start_api};
use crate::machine::{Machine, assert_exit};
use crate::metrics::metric;
use crate::wait::until;
use serde_json::json;
use std::fs;
use std::time::{Duration, Instant};

/// Returns the `CreateIndex` and the `ModifyIndex` of a key.
fn indexes(api: &Api, key: &str) -> [i32; 2] {
    let pair = api.ok(&format!("GET /v1/kv/{key}")).json()[0].take();
    ["CreateIndex", "ModifyIndex"].map(|name| serde_json::from_value(pair[name].clone()).unwrap())
}

#[test]
fn indexes_rise_with_writes_deletions_and_expiry() {
    let (machine, api, _agent) = start_api();
    assert_eq!(api.ok("GET /v1/kv/?keys").json(), json!([]));
    api.ok("PUT /v1/kv/app/a 1");
    let [created, modified] = indexes(&api, "app/a");
    assert_eq!(created, modified);
    let listing = || api.ok("GET /v1/kv/?keys&separator=/").index();
    let mut last = listing();
    for change in ["PUT /v1/kv/app/b", "PUT /v1/kv/app/a 2", "DELETE /v1/kv/app/b"] {
        api.ok(change);
        let index = api.ok("GET /v1/kv/app/?recurse").index();
        assert!(index > last && index == listing(), "{change}");
        last = index;
    }
    let changed = indexes(&api, "app/a");
    assert!(changed[0] == created && changed[1] > modified);
    api.ok("PUT /v1/kv/app/a 2");
    assert_eq!(listing(), last);

    // The same value with a TTL is no change, so only the expiry ends the wait.
    let waiting = wait_on(&api, "/v1/kv/app/a?");
    assert_exit(&machine.run("kv put app/a 2 --ttl 1s"), 0);
    let expired = Response::read(waiting).unwrap();
    assert!(expired.status == 404 && expired.index() > last, "{expired:?}");
    api.ok("PUT /v1/kv/app/a 2");
    assert!(indexes(&api, "app/a")[0] as u64 > expired.index());
}

#[test]
fn indexes_rise_across_crashes_and_reads_outlast_a_failing_disk() {
    let machine = Machine::new();
    let api = Api::new();
    let file = machine.path("data/consul-index");
    let start = || api.start(&machine, "a", &["--data-dir", &machine.path("data")]).0;
    fs::create_dir_all(&file).unwrap();
    let mut agent = start();
    api.ok("PUT /v1/kv/key");
    let [_, mut last] = indexes(&api, "key");
    fs::remove_dir(&file).unwrap();
    until("the counter is saved", || {
        fs::read_to_string(&file).is_ok_and(|text| text.trim().parse().unwrap_or(0) > last)
    });
    for _ in 0..2 {
        agent.stop("-KILL");
        agent = start();
        let [_, index] = indexes(&api, "key");
        assert!((last + 1..last + 200_000).contains(&index), "{index} after {last}");
        last = index;
    }
}

#[test]
fn a_foreign_index_neither_hides_a_value_nor_lets_a_client_spin() {
    let (_machine, api, _agent) = start_api();
    api.ok("PUT /v1/kv/key value");
    let own = api.ok("GET /v1/kv/key").index();
    for index in [own - 1, own + 1, 1 << 32 | own] {
        let sent = Instant::now();
        let response = api.ok(&format!("GET /v1/kv/key?raw&wait=10m&index={index}"));
        assert_eq!((response.index(), response.body.as_str()), (own, "value"));
        // A lower bound holds on any machine.
        assert!(index < own || sent.elapsed() > Duration::from_millis(500));
    }
}

#[test]
fn a_write_costs_one_rendering_for_all_who_wait() {
    const WAITERS: u64 = 50;
    let (machine, api, _agent) = start_api();
    api.ok(&format!("PUT /v1/kv/app/large {}", "v".repeat(50_000)));
    let waiting = Vec::from_iter((0..WAITERS).map(|_| wait_on(&api, "/v1/kv/app/?recurse")));
    until_waiting(&machine, WAITERS);
    let renderings = || metric(&machine, "bruit_responses_rendered_total");
    let before = renderings();
    api.ok("PUT /v1/kv/apple");
    api.ok("PUT /v1/kv/app/new");
    for stream in waiting {
        assert_eq!(Response::read(stream).unwrap().json()[1]["Key"], "app/new");
    }
    assert_eq!(renderings(), before + 1);
}

#[test]
fn a_read_with_repeated_slashes_is_redirected_unless_the_key_exists() {
    let (machine, api, _agent) = start_api();
    assert_exit(&machine.run("kv put old//key 1"), 0);
    for request in ["PUT /v1/kv/old//key 2", "GET /v1/kv/old//?keys", "DELETE /v1/kv/old//key"] {
        api.ok(request);
    }
    for (request, location) in [
        ("GET /v1/kv/old//key?raw", "/v1/kv/old/key?raw"),
        ("GET /v1/kv/a///b", "/v1/kv/a/b"),
        ("GET //v1/catalog//nodes", "/v1/catalog/nodes"),
    ] {
        let response = api.send(request);
        assert_eq!((response.status, response.headers["Location"].as_str()), (301, location));
    }
}

#[test]
fn a_change_with_repeated_slashes_reaches_only_the_keys_that_it_names() {
    let (_machine, api, _agent) = start_api();
    api.ok("PUT /v1/kv/a/b kept");
    for deletion in ["DELETE /v1/kv/a//b", "DELETE /v1/kv/a//?recurse"] {
        for (request, keys) in [("PUT /v1/kv/a//b 1", 2), (deletion, 1), (deletion, 1)] {
            api.ok(request);
            assert_eq!(api.ok("GET /v1/kv/?keys").json().as_array().unwrap().len(), keys);
            assert_eq!(api.ok("GET /v1/kv/a/b?raw").body, "kept", "{request}");
        }
    }
    for (request, location) in [
        ("DELETE //v1/kv/a//?recurse", "/v1/kv/a//?recurse"),
        ("PUT /v1///agent/service/deregister/a//b", "/v1/agent/service/deregister/a//b"),
    ] {
        assert_eq!(api.send(request).headers["Location"], location);
    }
}
