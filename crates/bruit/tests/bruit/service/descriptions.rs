//! Instances that take several keys: how they change, how many fit, and what they cost.

use super::simulated::{current, lossy, observe, secs, settle};
use super::web;
use bruit::Endpoint;
use bruit::proto::mix;
use bruit::service::{MAX_SERVICES_PER_NODE, Service, ServiceError, Status, check_capacity};
use bruit::testkit::{Cluster, Links};
use std::time::Duration;

/// Returns an instance with `count` tags of 100 bytes, each of which names `version`.
fn tagged(id: &str, version: u64, count: u64) -> Service {
    let tags = (0..count).rev().map(|i| format!("{i:02}-{version:096}="));
    Service::verbatim("web", id, 0).unwrap().with_tag_list(tags).unwrap()
}

fn listed(cluster: &mut Cluster, i: u32) -> Vec<Service> {
    let catalog = cluster.node(i).services().catalog().unwrap();
    let mut all = Vec::from_iter(catalog.iter().map(|instance| instance.definition().clone()));
    all.sort_by(|a, b| a.id().cmp(b.id()));
    all
}

fn own_state(cluster: &mut Cluster) -> Endpoint {
    let stack = cluster.protocol(0);
    stack.state().unwrap().endpoint(stack.swim().me().id()).unwrap().clone()
}

fn pair() -> Cluster {
    let mut cluster = Cluster::new(2).services();
    settle(&mut cluster, 0..2, &current([]));
    cluster
}

#[track_caller]
fn wait_until_listed(cluster: &mut Cluster, expected: &[Service]) {
    cluster.wait_for(|cluster| listed(cluster, 1) == expected).expect("the peer lists them");
}

/// Node 0 changes `web` at random, adds and removes a sibling, and restarts. Its peers must always
/// list `web` once, with a description that was registered.
fn change_at_random(seed: u64) {
    let replay = format!("SERVICE_SEEDS={seed} cargo test -p bruit --all-features readers_never");
    let mut counter = mix(seed);
    let mut below = |limit: u64| {
        counter = counter.wrapping_add(1);
        mix(counter) % limit
    };
    let links = Links { reorder_ppm: 200_000, reorder_us: 5_000, ..lossy(20) };
    let mut cluster = Cluster::new(4).seed(seed).links(links).services();
    cluster.set_initial_services(0, [web()]);
    settle(&mut cluster, 0..4, &current([0]));
    let mut registered = vec![web()];
    for version in 0..40 {
        let description = match below(6) {
            0 | 1 => web().with_tag("version", format!("{version:0300}")).unwrap(),
            2 => web().with_meta("version", format!("{version:0500}")).unwrap(),
            3 => registered.last().unwrap().clone(),
            _ => tagged("web", version, below(80)),
        };
        registered.push(description.clone());
        let service = match below(6) {
            0 => description.with_status(Status::Warning),
            1 => description.with_status(Status::Failing),
            2 => description.drained("upgrade", ""),
            _ => description,
        };
        match below(8) {
            0 => {
                cluster.set_initial_services(0, [service.clone()]);
                cluster.restart(0);
            }
            1 => cluster.node(0).services().register(tagged("other", version, 20)).unwrap(),
            2 => cluster.node(0).services().register(web().with_id("other").unwrap()).unwrap(),
            3 => _ = cluster.node(0).services().deregister("other").unwrap(),
            _ => {}
        }
        cluster.node(0).services().register(service).unwrap();
        let pause = Duration::from_millis([0, 1, 20, 1500][below(4) as usize]);
        // The condition is evaluated after every event.
        cluster.world().run_until(pause, |world| {
            for reader in 1..4 {
                let catalog = world.protocol(reader).catalog().expect(&replay);
                let seen = catalog.instances("web").iter().filter(|one| one.id() == "web");
                let seen = seen.map(|one| one.definition().clone().with_status(Status::Passing));
                let seen = Vec::from_iter(seen);
                assert!(
                    seen.len() == 1 && registered.contains(&seen[0]),
                    "node {reader} lists {seen:?} at version {version}\nreplay: {replay}"
                );
            }
            false
        });
    }
    let agree = |cluster: &mut Cluster| {
        cluster.node(0).services().catalog().is_ok()
            && (1..4).all(|i| listed(cluster, i) == listed(cluster, 0))
    };
    cluster.wait_for(agree).expect(&replay);
}

/// `SERVICE_SEEDS` selects other seeds, separated by commas.
#[test]
fn readers_never_see_a_mixed_description_or_a_gap() {
    for seed in std::env::var("SERVICE_SEEDS").as_deref().unwrap_or("0,1,2,3,9,20").split(',') {
        change_at_random(seed.parse().expect("a seed"));
    }
}

#[test]
fn a_node_holds_200_small_instances_or_100_with_300_bytes_of_tags() {
    let small = |i| Service::new(&format!("s{i}"), 80).unwrap().with_id(&format!("{i:036}"));
    let small = Vec::from_iter((0..MAX_SERVICES_PER_NODE).map(|i| small(i).unwrap()));
    let larger = Vec::from_iter((0..100).map(|i| tagged(&format!("{i:036}"), 0, 3)));
    for services in [small, larger] {
        let mut cluster = pair();
        for service in &services {
            cluster.node(0).services().register(service.clone()).unwrap();
        }
        wait_until_listed(&mut cluster, &services);
        cluster.node(0).state().set("mine", "value").expect("room is left for other keys");

        // These reasons do not all fit, and must displace no instance.
        let reason = "r".repeat(255);
        let drained = |one: &Service| one.clone().with_reason(&reason).drained("", &reason);
        cluster.set_initial_services(0, services.iter().map(drained));
        cluster.restart(0);
        observe(&mut cluster, secs(15), 100, |cluster| {
            assert_eq!(cluster.node(1).services().catalog().unwrap().len(), services.len());
        });
        assert!(listed(&mut cluster, 1).iter().all(|one| one.status() == Status::Draining));
    }
}

#[test]
fn a_refused_registration_changes_nothing() {
    let refusal = |cluster: &mut Cluster, service: Service| {
        let before = own_state(cluster);
        let error = cluster.node(0).services().register(service).unwrap_err();
        assert_eq!(own_state(cluster), before);
        error
    };
    let mut cluster = pair();
    cluster.node(0).services().register(web()).unwrap();
    let with_copy = Service::new("db", 1).unwrap().with_id("db-1").unwrap();
    cluster.node(0).services().register(with_copy).unwrap();
    for i in 0..115 {
        cluster.node(0).state().set(&format!("k{i}"), &"v".repeat(500)).unwrap();
    }
    for id in ["web", "sibling", "db-1"] {
        assert_eq!(refusal(&mut cluster, tagged(id, 0, 80)), ServiceError::StateFull);
    }

    let mut cluster = pair();
    let all = Vec::from_iter((0..7).map(|i| tagged(&i.to_string(), 0, 80)));
    for service in &all[..6] {
        cluster.node(0).services().register(service.clone()).unwrap();
    }
    let error = refusal(&mut cluster, all[6].clone());
    assert!(error.to_string().contains("the limit is 57344 bytes in 240 keys"), "{error}");
    assert_eq!(check_capacity(&all), Err(error));
}

#[test]
fn a_change_of_health_is_one_datagram_and_no_key_is_left_behind() {
    let mut cluster = pair();
    let other_keys = own_state(&mut cluster).values().len();
    let large = tagged("web", 0, 80).with_warning_weight(0);
    cluster.node(0).services().register(web()).unwrap();
    cluster.node(0).services().register(large.clone()).unwrap();
    cluster.run(secs(30));
    let warning = large.clone().with_status(Status::Warning).with_reason("HTTP 429");
    for (service, is_healthy, weight) in [
        (warning.clone(), true, 0),
        (warning.drained("new disk", "reboot"), false, 1),
        (large.with_status(Status::Failing), false, 1),
    ] {
        let before = cluster.world().traffic(0).packet_bytes;
        let version = own_state(&mut cluster).max_version();
        cluster.node(0).services().register(service.clone()).unwrap();
        cluster.run(Duration::from_millis(10));
        assert_eq!(listed(&mut cluster, 1), [service]);
        let sent = cluster.world().traffic(0).packet_bytes - before;
        assert!(sent < 500, "{sent} bytes");
        assert_eq!(own_state(&mut cluster).max_version(), version + 1);
        let catalog = cluster.node(1).services().catalog().unwrap();
        let instance = &catalog.instances("web")[0];
        assert_eq!((instance.is_healthy(), instance.weight()), (is_healthy, weight));
    }
    cluster.node(0).services().register(tagged("web", 1, 20)).unwrap();
    assert_eq!(cluster.node(0).services().deregister("web"), Ok(true));
    assert_eq!(own_state(&mut cluster).values().len(), other_keys);
    wait_until_listed(&mut cluster, &[]);
}

#[cfg(feature = "serde")]
#[test]
fn serde_keeps_every_field() {
    let verbatim = tagged("a", 0, 2).with_verbatim_address("http://A").unwrap();
    let warning = web().with_warning_weight(0).with_status(Status::Warning).with_reason("slow");
    for service in [web(), verbatim, warning.clone(), warning.drained("a", "b")] {
        let json = serde_json::to_string(&service).unwrap();
        assert_eq!(serde_json::from_str::<Service>(&json).unwrap(), service);
    }
}

#[cfg(feature = "serde")]
#[test]
fn a_plain_service_is_serialized_as_in_release_0_3() {
    let plain = Service::new("web", 80).unwrap();
    let json = serde_json::json!({
        "name": "web", "port": 80, "tags": {}, "status": "passing", "reason": null, "id": "web",
        "address": null, "weight": 1, "meta": {},
    });
    assert_eq!(serde_json::to_value(&plain).unwrap(), json);
    assert_eq!(serde_json::from_value::<Service>(json).unwrap(), plain);

    let buffer = &mut [0; 256];
    assert_eq!(
        postcard::to_slice(&plain, buffer).unwrap(),
        b"\x03web\x50\0\0\0\x01\x03web\0\x01\x01\0"
    );
    let verbatim = Service::verbatim("a b", "A", 0).unwrap().with_weight(7).unwrap();
    let all = [plain.clone(), verbatim, plain];
    let bytes = postcard::to_slice(&all, buffer).unwrap();
    assert_eq!(postcard::from_bytes::<[Service; 3]>(bytes).unwrap(), all);
}
