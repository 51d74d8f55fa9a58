//! Key ownership in the hash ring.
#![cfg(feature = "ring")]

use crate::effort;
use crate::nodes::{join, named};
use crate::simulation::in_simulation;
use crate::wait::{TIMEOUT, until_event};
use bruit::ring::{Config, Health, OnCrash, RingSnapshot, RingStatus, Route, SLOTS};
use bruit::stacks::ring::control::Lifetime;
use bruit::{Builder, CallError, Event, Node, PeerId};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

async fn start(name: &str, seed: Option<&Node>) -> Node {
    let seeds = seed.map(|node| node.local_addr().to_string());
    let builder = named(name).tag("zone", &name[..1]).seeds(seeds);
    builder
        .ring(Config { serves: Some(([0, 0, 0, 0], 80).into()), ..Config::default() })
        .start()
        .await
        .unwrap()
}

/// Waits until each node's ring snapshot satisfies `condition`.
async fn wait_for_ring(nodes: &[&Node], condition: impl Fn(&RingSnapshot) -> bool) {
    for node in nodes {
        let mut watch = node.ring().watch().unwrap();
        let seen = async { while !condition(&watch.next().await.expect("the node is running")) {} };
        timeout(TIMEOUT, seen)
            .await
            .unwrap_or_else(|_| panic!("{}: {:?}", node.name(), node.ring().snapshot()));
    }
}

fn has_owners(names: &[&str]) -> impl Fn(&RingSnapshot) -> bool {
    let ids: Vec<PeerId> = names.iter().map(|name| PeerId::named(name)).collect();
    move |snapshot| {
        snapshot
            .ring()
            .is_ok_and(|ring| ring.len() == ids.len() && ids.iter().all(|id| ring.contains(*id)))
    }
}

fn owner(node: &Node, key: &str) -> String {
    match node.ring().route(key).unwrap() {
        Route::Here => node.name().into(),
        Route::To(member) => member.record.name().into(),
    }
}

fn agree(nodes: &[&Node]) -> Vec<String> {
    let keys = || (0..100).map(|key| format!("user-{key}"));
    let mut owners =
        nodes.iter().map(|node| keys().map(|key| owner(node, &key)).collect::<Vec<_>>());
    let first = owners.next().unwrap();
    assert!(owners.all(|owners| owners == first));
    first
}

#[test]
fn members_agree_on_owners_through_a_join_a_leave_and_a_crash() {
    in_simulation(async || {
        let a = start("a1", None).await;
        let error = a.ring().route("user-17").unwrap_err();
        assert!(matches!(error, CallError::Unowned(_)), "{error}");
        a.ring().set_status(RingStatus::Ready).await.unwrap();
        assert_eq!(a.ring().route("user-17").unwrap(), Route::Here);

        // A joining node sees the slots that it will receive, but owns none until it is ready.
        let b = start("b1", Some(&a)).await;
        let joins = |snapshot: &RingSnapshot| {
            snapshot
                .members()
                .iter()
                .any(|s| s.record.name() == "b1" && s.standing == RingStatus::Joining)
        };
        wait_for_ring(&[&a, &b], |snapshot| joins(snapshot) && snapshot.ring().is_ok()).await;
        let moves = a.ring().snapshot().unwrap().moves(1);
        assert!(moves.len().abs_diff(usize::from(SLOTS) / 2) < 1000, "{}", moves.len());
        assert!(
            moves
                .iter()
                .all(|m| (m.from, m.to) == (Some(PeerId::named("a1")), PeerId::named("b1")))
        );
        assert!(agree(&[&a, &b]).iter().all(|owner| owner == "a1"));
        b.ring().set_status(RingStatus::Ready).await.unwrap();
        let c = start("b2", Some(&a)).await;
        c.ring().set_status(RingStatus::Ready).await.unwrap();
        wait_for_ring(&[&a, &b, &c], has_owners(&["a1", "b1", "b2"])).await;
        let three = agree(&[&a, &b, &c]);
        let hash = |node: &Node| node.ring().snapshot().unwrap().ring().unwrap().hash();
        assert!(hash(&a) == hash(&b) && hash(&b) == hash(&c));
        let snapshot = c.ring().snapshot().unwrap();
        let owners = snapshot.owners("user-17", 2).unwrap();
        assert_ne!(owners[0].record.tags().get("zone"), owners[1].record.tags().get("zone"));
        let port = |snapshot: &RingSnapshot| {
            snapshot
                .members()
                .iter()
                .map(|s| s.serves.unwrap().to_string())
                .collect::<BTreeSet<_>>()
        };
        assert_eq!(
            port(&snapshot),
            BTreeSet::from([format!("{}:80", a.local_addr().ip())]),
            "an unspecified IP is the node's own"
        );

        // A leaving node owns its slots until it has handed them over.
        let handed = |snapshot: Arc<RingSnapshot>| async move {
            assert!(snapshot.ring().unwrap().contains(PeerId::named("b1")));
            assert!(snapshot.moves(1).iter().all(|m| m.from == Some(PeerId::named("b1"))));
        };
        b.ring().leave(TIMEOUT, handed).await.unwrap();
        wait_for_ring(&[&a, &b, &c], has_owners(&["a1", "b2"])).await;
        let two = agree(&[&a, &b, &c]);
        assert!(
            three.iter().zip(&two).all(|(before, after)| before == "b1" || before == after),
            "no other key has moved"
        );

        c.stop().await;
        wait_for_ring(&[&a, &b], has_owners(&["a1"])).await;
        assert!(agree(&[&a, &b]).iter().all(|owner| owner == "a1"));
    });
}

#[test]
fn leave_abandons_a_handover_after_its_timeout() {
    in_simulation(async || {
        let a = start("a1", None).await;
        a.ring().set_status(RingStatus::Ready).await.unwrap();
        let leave = timeout(
            TIMEOUT,
            a.ring().leave(Duration::from_millis(50), |_| std::future::pending::<()>()),
        )
        .await;
        let outcome = leave.expect("the leave returns although the handover hangs");
        assert!(matches!(outcome, Err(CallError::SlotsNotHandedOver { .. })));
        let error = a.ring().route("user-17").unwrap_err();
        assert_eq!(
            error.to_string(),
            "no member of the ring is ready (0 joining): a node owns keys once its status is ready"
        );
    });
}

#[test]
fn members_without_the_ring_own_nothing() {
    in_simulation(async || {
        let a = start("a1", None).await;
        a.ring().set_status(RingStatus::Ready).await.unwrap();
        let plain = named("plain").start().await.unwrap();
        join(&plain, &a).await;
        assert!(matches!(plain.ring().route("user-17"), Err(CallError::NoRing)));
        assert!(agree(&[&a]).iter().all(|owner| owner == "a1"));
    });
}

#[test]
fn lone_node_reports_its_health_and_drain_meets_its_deadline() {
    in_simulation(async || {
        let a = start("a1", None).await;
        let mut events = a.events();
        let mut expect_health = async |health: Health| {
            until_event(&mut events, |e| matches!(e, Event::Ring(reported) if *reported == health))
                .await
        };
        a.ring().set_status(RingStatus::Ready).await.unwrap();
        expect_health(Health::Alone).await;
        let b = start("b1", Some(&a)).await;
        wait_for_ring(&[&a], |snapshot| snapshot.members().len() == 2).await;
        assert_eq!(
            a.ring().drain("b1", TIMEOUT).await.unwrap(),
            RingStatus::Left,
            "a joining member is drained immediately"
        );
        b.ring().set_status(RingStatus::Ready).await.unwrap();
        expect_health(Health::Well).await;
        a.ring().drain("b1", Duration::from_millis(200)).await.unwrap();
        wait_for_ring(&[&a, &b], has_owners(&["a1"])).await;
        assert!(matches!(a.set_tags([("zone", "z".repeat(129))]).await, Err(CallError::Zone(_))));
    });
}

#[test]
fn a_restart_moves_no_slot_that_is_held() {
    in_simulation(async || {
        let start = async |builder: Builder, seed: Option<&Node>| {
            let node = builder.seeds(seed.map(|node| node.local_addr().to_string()));
            node.ring(Config { on_crash: OnCrash::Hold, ..Config::default() })
                .start()
                .await
                .unwrap()
        };
        let a = start(named("a"), None).await;
        let b = start(named("b"), Some(&a)).await;
        for node in [&a, &b] {
            node.ring().set_status(RingStatus::Ready).await.unwrap();
        }
        wait_for_ring(&[&a, &b], has_owners(&["a", "b"])).await;
        let before = agree(&[&a, &b]);
        let held = |live: bool| {
            move |snapshot: &RingSnapshot| {
                snapshot.members().len() == 2
                    && snapshot
                        .get(PeerId::named("b"))
                        .is_some_and(|b| b.held && b.is_live() == live)
            }
        };
        b.leave().await.unwrap();
        wait_for_ring(&[&a], held(false)).await;
        assert_eq!(agree(&[&a]), before);
        let snapshot = a.ring().snapshot().unwrap();
        assert!(
            (0..100_u8).all(|key| snapshot.hops([key], 0).unwrap()[0].route == Route::Here),
            "the next owner takes the requests"
        );
        let on_another_port = Node::bind("127.0.0.1:7000").name("b");
        let b = start(on_another_port, Some(&a)).await;
        wait_for_ring(&[&a, &b], held(true)).await;
        assert_eq!(agree(&[&a, &b]), before);
        b.leave().await.unwrap();
        wait_for_ring(&[&a], held(false)).await;
        assert_eq!(a.ring().drain("b", TIMEOUT).await.unwrap(), RingStatus::Left);
        wait_for_ring(&[&a], has_owners(&["a"])).await;
    });
}

#[cfg(feature = "forward")]
#[tokio::test]
async fn a_layer_handles_its_own_keys_and_forwards_the_others() {
    use axum::body::{Body, to_bytes};
    use axum::{Router, extract::Request, routing::get};
    use bruit::ring::forward::Forward;
    use tower_service::Service;

    let server = async |name: &'static str| {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let config = Config { serves: listener.local_addr().ok(), ..Config::default() };
        let node = named(name).ring(config).start().await.unwrap();
        let app = Router::new()
            .route("/", get(move || async move { name }))
            .layer(Forward::new(&node).unwrap().timeout(TIMEOUT));
        // Only the route that never responds has a timeout that can expire.
        let short_timeout = Forward::new(&node).unwrap().timeout(Duration::from_millis(200));
        let app = app.route("/slow", get(std::future::pending::<()>).layer(short_timeout));
        tokio::spawn(axum::serve(listener, app.clone()).into_future());
        node.ring().set_status(RingStatus::Ready).await.unwrap();
        (node, app)
    };
    let ((a, mut app), (b, _)) = (server("a").await, server("b").await);
    join(&b, &a).await;
    wait_for_ring(&[&a, &b], has_owners(&["a", "b"])).await;
    let mut ask = async |path: &str, headers: &[(&str, &str)]| {
        let request = headers
            .iter()
            .fold(Request::get(path), |request, (name, value)| request.header(*name, *value));
        let answer = app.call(request.body(Body::empty()).unwrap()).await.unwrap();
        (
            answer.status().as_u16(),
            String::from_utf8(to_bytes(answer.into_body(), 999).await.unwrap().into()).unwrap(),
        )
    };
    let [ours, theirs] = ["a", "b"]
        .map(|name| (0..99).map(|i| i.to_string()).find(|key| owner(&a, key) == name).unwrap());
    assert_eq!(ask("/", &[("ring-key", &ours)]).await, (200, "a".into()));
    assert_eq!(ask("/", &[("ring-key", &theirs)]).await, (200, "b".into()));
    assert_eq!(
        ask("/", &[("ring-key", &theirs), ("ring-passed", "2")]).await,
        (200, "a".into()),
        "the hop limit prevents a loop"
    );
    assert_eq!(ask("/", &[]).await.0, 400);
    let (status, why) = ask("/slow", &[("ring-key", &theirs)]).await;
    assert!(status == 504 && why.starts_with("b at "), "{status} {why}");
}

#[test]
fn a_stopped_node_claims_no_keys() {
    in_simulation(async || {
        let a = start("a1", None).await;
        a.ring().set_status(RingStatus::Ready).await.unwrap();
        a.stop().await;
        assert!(matches!(a.ring().route("user-17"), Err(CallError::Stopped(_))));
        assert!(a.ring().snapshot().unwrap().ring().is_err());
    });
}

#[test]
fn simulated_nodes_keep_their_role_across_restarts() {
    for seed in effort::sample(0..5) {
        let config = Config { on_crash: OnCrash::Hold, ..Config::default() };
        let mut cluster =
            bruit::testkit::Cluster::new(3).seed(seed).ring(config, RingStatus::Ready);
        let restart = |cluster: &mut bruit::testkit::Cluster, seconds| {
            cluster.run(Duration::from_secs(5));
            cluster.restart(2);
            cluster.run(Duration::from_secs(seconds));
            let me = cluster.protocol(2).swim().me().id();
            cluster.protocol(2).ring_member(me).unwrap().standing
        };
        assert_eq!(restart(&mut cluster, 5), RingStatus::Ready);
        cluster
            .command(2, |stack, cx| {
                stack.command_ring(
                    cx,
                    RingStatus::Leaving,
                    Some(Duration::from_secs(18)),
                    Lifetime::Stored,
                )
            })
            .unwrap();
        assert_eq!(restart(&mut cluster, 5), RingStatus::Leaving);
        assert_eq!(restart(&mut cluster, 5), RingStatus::Left, "the drain keeps its deadline");
        assert_eq!(restart(&mut cluster, 5), RingStatus::Left);
        cluster
            .command(2, |stack, cx| {
                stack.command_ring(cx, RingStatus::Ready, None, Lifetime::Stored)
            })
            .unwrap();
        assert_eq!(restart(&mut cluster, 5), RingStatus::Ready);
        cluster.partition(&[2]);
        assert_eq!(restart(&mut cluster, 60), RingStatus::Joining, "it has not reached its seed");
        cluster.heal();
        cluster
            .run_until(|world| {
                world.protocol(2).ring_control().unwrap().role().published == RingStatus::Ready
            })
            .unwrap();
    }
}

#[test]
#[cfg(feature = "kv")]
fn a_new_node_takes_no_slots_until_its_store_has_the_held_members() {
    use crate::network::{SECOND, start_all};
    use tokio::time::sleep;

    fn holding(builder: Builder) -> Builder {
        let ring = Config { on_crash: OnCrash::Hold, ..Config::default() };
        builder.kv(bruit::kv::Config::default()).ring(ring)
    }

    bruit::testkit::simulate(1, async |network| {
        let [a, b] = start_all(&network, holding).await;
        for node in [&a, &b] {
            node.ring().set_status(RingStatus::Ready).await.unwrap();
        }
        wait_for_ring(&[&a, &b], has_owners(&["a", "b"])).await;
        a.kv().put("large", vec![7; 10_000]).await.unwrap();
        sleep(20 * SECOND).await;
        b.leave().await.unwrap();

        let host = network.host("c");
        network.set_path_mtu("c", 1_400);
        let builder = holding(Node::bind("0.0.0.0:7946").name("c").seeds(["a"]));
        let c = host.run(builder.start()).await.unwrap();
        c.ring().set_status(RingStatus::Ready).await.unwrap();
        sleep(30 * SECOND).await;
        assert!(has_owners(&["a", "b"])(&a.ring().snapshot().unwrap()));
        network.heal();
        sleep(60 * SECOND).await;
        wait_for_ring(&[&a, &c], has_owners(&["a", "b", "c"])).await;
    });
}
