//! The contents of the catalog, its limits and its cost.

use super::simulated::{
    answer, current, large_services, lossy, observe, secs, settle, web_cluster,
};
use super::web;
use crate::effort;
use bruit::proto::{Origin, Path, Protocol, mix};
use bruit::service::{MAX_INSTANCES, MAX_SERVICES_PER_NODE, Service, ServiceError, Status};
use bruit::stacks::Message;
use bruit::stacks::{state, swim};
use bruit::testkit::{Cluster, converged};
use bruit::{CallError, Endpoint, Key, Record, Schema, StateConfig, Tags, Value};
use std::sync::Arc;
use std::time::Duration;

fn numbered(i: usize) -> Service {
    Service::new(&format!("s{i}"), 80).unwrap()
}

/// Writes a key as a released agent would, which reserves none for services.
fn write_unchecked(cluster: &mut Cluster, i: u32, key: &str, value: &str) {
    cluster
        .command(i, |stack, cx| stack.in_state(cx, |state, cx| state.set(cx, key, value)))
        .unwrap()
        .unwrap();
}

#[test]
fn instant_restart_shows_no_gap() {
    for seed in effort::sample(0..6) {
        let mut cluster = Cluster::new(4).seed(seed).links(lossy(5)).services();
        cluster.set_initial_services(3, large_services(64));
        settle(&mut cluster, 0..4, &current([3]));
        cluster.run(secs(5));
        cluster.set_initial_services(3, large_services(63));
        cluster.restart(3);
        observe(&mut cluster, secs(12), 2, |cluster| {
            for i in 0..3 {
                assert_eq!(answer(cluster, i), current([3]), "seed {seed}");
                assert!(cluster.node(i).services().catalog().unwrap().len() >= 63, "seed {seed}");
            }
        });
        assert!(
            (0..4).all(|i| cluster.node(i).services().catalog().unwrap().len() == 63),
            "seed {seed}"
        );
    }
}

#[test]
fn removal_of_one_service_shows_no_gap_in_the_others() {
    let mut cluster = Cluster::new(3).services();
    cluster.set_initial_services(2, large_services(64));
    settle(&mut cluster, 0..3, &current([2]));
    assert_eq!(cluster.node(2).services().deregister("s1"), Ok(true));
    observe(&mut cluster, secs(5), 2, |cluster| {
        assert!(cluster.node(0).services().catalog().unwrap().len() >= 63)
    });
    assert_eq!(cluster.node(0).services().catalog().unwrap().instances("s1"), []);
}

#[test]
fn restart_does_not_resurrect_an_instance() {
    for seed in effort::sample(0..8) {
        let mut cluster = web_cluster(4, seed);
        if seed % 2 == 0 {
            cluster.leave(3)
        } else {
            cluster.kill(3)
        }
        settle(&mut cluster, 0..3, &current(0..3));
        cluster.kill(3);
        if seed >= 4 {
            cluster.wipe(3);
            cluster.world().step(3, -3_600_000);
        }
        cluster.set_initial_services(3, []);
        cluster.restart(3);
        observe(&mut cluster, secs(4), 1, |cluster| {
            assert!((0..3).all(|i| answer(cluster, i) == current(0..3)), "seed {seed}")
        });
        assert!(
            (0..4).all(|i| cluster.node(i).services().catalog().unwrap().len() == 3),
            "seed {seed}"
        );
    }
}

#[test]
fn instances_of_a_dead_member_are_unhealthy_and_then_expire() {
    let mut cluster = web_cluster(3, 1);
    cluster.kill(2);
    settle(&mut cluster, 0..2, &current(0..2));
    let catalog = cluster.node(0).services().catalog().unwrap();
    let dead = &catalog.instances("web")[2];
    assert_eq!(
        (dead.status(), dead.is_member_up(), catalog.node_address("node-002")),
        (Status::Failing, false, None)
    );
    assert_eq!(dead.definition().status(), Status::Passing);
    cluster.run(secs(3700));
    assert_eq!(cluster.node(0).services().catalog().unwrap().len(), 2);
}

/// The key of the instance with the id `web`.
const WEB_KEY: &str = "@:6bc029b2a5b07825";

#[test]
fn instance_keys_are_reserved_and_other_values_are_not() {
    let mut cluster = web_cluster(2, 1);
    let mut node = cluster.node(0);
    let value = node.state().get("node-000", WEB_KEY).unwrap().unwrap().value;
    assert!(matches!(node.state().set(WEB_KEY, "mine"), Err(CallError::ReservedKey(_))));
    assert!(matches!(node.state().remove(WEB_KEY), Err(CallError::ReservedKey(_))));
    for (key, value) in [("@:1", &*value), ("@db", "service/1 00000001 80 passing")] {
        assert!(matches!(node.state().set(key, value), Err(CallError::ReservedKey(_))));
    }

    assert_eq!(node.services().deregister("web"), Ok(true));
    node.state().set(WEB_KEY, "mine").unwrap();
    assert_eq!(node.services().register(web()), Err(ServiceError::KeyInUse(WEB_KEY.into())));
    assert_eq!(node.services().deregister("web"), Ok(false));
    node.state().remove(WEB_KEY).unwrap();
}

#[test]
fn garbage_from_a_peer_is_ignored() {
    let mut cluster = web_cluster(2, 1);
    let value = cluster.node(1).state().get("node-001", WEB_KEY).unwrap().unwrap().value;
    for (key, value) in [(WEB_KEY, "service/2 \u{1b}"), ("@:a", "mine"), ("@C", &value)] {
        write_unchecked(&mut cluster, 1, key, value);
    }
    settle(&mut cluster, [0], &current([0]));
    assert_eq!(Vec::from_iter(cluster.node(0).services().catalog().unwrap().names()), ["web"]);
}

#[test]
fn schemas_do_not_apply() {
    let schemas = [(Key::own(WEB_KEY), Schema::Text { max: 1 })].into();
    let mut cluster = Cluster::new(2).state(StateConfig { schemas, ..StateConfig::default() });
    cluster.node(1).services().register(web()).unwrap();
    settle(&mut cluster, 0..2, &current([1]));
}

#[test]
fn limits_of_a_node_are_enforced() {
    let mut cluster = Cluster::new(2).services();
    let mut node = cluster.node(0);
    (MAX_SERVICES_PER_NODE..Endpoint::MAX_VALUES)
        .for_each(|i| _ = node.state().set(&format!("k{i}"), "v").unwrap());
    (0..MAX_SERVICES_PER_NODE).for_each(|i| node.services().register(numbered(i)).unwrap());
    assert_eq!(node.services().register(web()), Err(ServiceError::TooManyServices));
    node.services().register(numbered(0).with_status(Status::Draining)).unwrap();
    node.services().deregister("s0").unwrap();
    node.state().set("last", "v").unwrap();
    assert_eq!(node.services().register(web()), Err(ServiceError::StateFull));
}

#[test]
fn failure_is_published_although_the_state_is_full() {
    let mut cluster = web_cluster(2, 1);
    let mut node = cluster.node(1);
    for size in [500, 20] {
        (0..)
            .take_while(|i| node.state().set(&format!("{size}-{i}"), &"v".repeat(size)).is_ok())
            .for_each(drop);
    }
    node.services()
        .register(web().with_status(Status::Failing).with_reason(&"x".repeat(60)))
        .unwrap();
    settle(&mut cluster, 0..2, &current([0]));
}

/// Makes node 0 receive the record and state of a member with `count` services. Simulating many
/// such members would be slow.
fn add_member(cluster: &mut Cluster, number: usize, count: usize) {
    let address = cluster.world().address(0);
    let record = Arc::new(
        Record::new(&format!("member-{number}"), 1, vec![address], Tags::default()).unwrap(),
    );
    let node = record.id();
    let instance = |i: u64| {
        let hash = format!("s{i}").bytes().fold(0, |hash, byte| mix(hash ^ u64::from(byte)));
        let value = format!("service/2 00000001 80 passing\ts{i}\ts{i}\t\t1").into();
        (Key::own(&format!("@:{hash:016x}")), Value { value, version: i + 1, stamp: None })
    };
    let values = (1..=count as u64).map(instance).collect();
    let delta = state::Delta {
        node,
        generation: 1,
        status: state::Status::Running,
        above: 0,
        heartbeat: 1,
        end: 0,
        age: 0,
        values,
    };
    let alive = swim::Message::Update(swim::Update::Alive { incarnation: 0, record });
    for message in [Message::Swim(alive), Message::State(state::Message::Push(delta))] {
        cluster.command(0, |stack, cx| {
            stack.on_message(cx, Origin { peer: Some(node), path: Path::new(0, None) }, message)
        });
    }
}

#[test]
fn cluster_limit_is_enforced_and_a_change_copies_only_its_service() {
    let mut cluster = Cluster::new(1).services();
    (0..MAX_INSTANCES / 50)
        .for_each(|number| add_member(&mut cluster, number, if number == 0 { 49 } else { 50 }));
    let mut node = cluster.node(0);
    node.services().register(web()).unwrap();
    assert_eq!(node.services().register(numbered(1)), Err(ServiceError::TooManyInstances));

    let before = node.services().catalog().unwrap();
    node.services().register(web().with_status(Status::Failing)).unwrap();
    let after = node.services().catalog().unwrap();
    let copied =
        after.names().filter(|name| !std::ptr::eq(before.instances(name), after.instances(name)));
    assert_eq!((after.len(), Vec::from_iter(copied)), (MAX_INSTANCES, vec!["web"]));

    cluster.command(0, |stack, cx| stack.force_leave(cx, "member-7", true)).unwrap();
    cluster.node(0).services().register(numbered(1)).unwrap();
}

#[test]
fn services_add_no_idle_traffic() {
    let idle_bytes = |services: Vec<Service>| {
        let mut cluster = Cluster::new(8).services();
        cluster.run_until(converged).expect("the cluster converges");
        let register = |cluster: &mut Cluster| {
            (0..8).for_each(|i| {
                services.iter().for_each(|service| {
                    cluster.node(i).services().register(service.clone()).unwrap()
                })
            });
        };
        register(&mut cluster);
        cluster.run(secs(60));
        let before = cluster.world().total_traffic().packet_bytes;
        observe(&mut cluster, secs(60), 10_000, register);
        cluster.world().total_traffic().packet_bytes - before
    };
    assert_eq!(idle_bytes((0..64).map(numbered).collect()), idle_bytes(Vec::new()));
}

#[test]
fn status_change_reaches_64_nodes_within_20_ms() {
    let mut cluster = web_cluster(64, 1);
    for failed in (56..64).rev() {
        cluster.node(failed).services().register(web().with_status(Status::Failing)).unwrap();
        let is_known = |stack: &bruit::stacks::Stack| {
            !stack.catalog().unwrap().instances("web")[failed as usize].is_healthy()
        };
        let elapsed = cluster
            .world()
            .run_until(secs(5), |world| (0..64).all(|i| is_known(world.protocol(i))));
        assert!(elapsed.is_some_and(|elapsed| elapsed <= Duration::from_millis(20)), "{elapsed:?}");
    }
}
