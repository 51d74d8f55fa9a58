//! Who owns a key, among nodes on real sockets.
#![cfg(feature = "ring")]

use crate::wait::TIMEOUT;
use bruit::ring::{Config, Health, OnCrash, Route, SLOTS, Shares, Standing};
use bruit::{CallError, Event, Node, PeerId};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

async fn start(name: &str, seed: Option<&Node>) -> Node {
    let seeds = seed.map(|node| node.local_addr().to_string());
    let builder = Node::bind("127.0.0.1:0").name(name).tag("zone", &name[..1]).seeds(seeds);
    builder.ring(Config { serves: Some(([0, 0, 0, 0], 80).into()), ..Config::default() }).start().await.unwrap()
}

/// Waits until the ring at each of these is what is asked for.
async fn see(nodes: &[&Node], what: impl Fn(&Shares) -> bool) {
    for node in nodes {
        let mut watch = node.ring().watch().unwrap();
        let seen = async { while !what(&watch.next().await.expect("it runs")) {} };
        timeout(TIMEOUT, seen).await.unwrap_or_else(|_| panic!("{}: {:?}", node.name(), node.ring().shares()));
    }
}

fn is_shared_by(names: &[&str]) -> impl Fn(&Shares) -> bool {
    let ids: Vec<PeerId> = names.iter().map(|name| PeerId::named(name)).collect();
    move |shares| shares.ring().is_ok_and(|ring| ring.len() == ids.len() && ids.iter().all(|id| ring.contains(*id)))
}

fn owner(node: &Node, key: &str) -> String {
    match node.ring().route(key).unwrap() {
        Route::Here => node.name().into(),
        Route::To(member) => member.record.name().into(),
    }
}

fn agree(nodes: &[&Node]) -> Vec<String> {
    let keys = || (0..100).map(|key| format!("user-{key}"));
    let mut owners = nodes.iter().map(|node| keys().map(|key| owner(node, &key)).collect::<Vec<_>>());
    let first = owners.next().unwrap();
    assert!(owners.all(|owners| owners == first));
    first
}

#[tokio::test]
async fn members_agree_on_owners_through_a_join_a_leave_and_a_crash() {
    let a = start("a1", None).await;
    let error = a.ring().route("user-17").unwrap_err();
    assert!(matches!(error, CallError::Unowned(_)), "{error}");
    a.ring().stand(Standing::Ready).await.unwrap();
    assert_eq!(a.ring().route("user-17").unwrap(), Route::Here);

    // Who joins is brought what will be its own, and owns nothing until it is ready.
    let b = start("b1", Some(&a)).await;
    let joins = |shares: &Shares| shares.sharers().iter().any(|s| s.record.name() == "b1" && s.standing == Standing::Joining);
    see(&[&a, &b], |shares| joins(shares) && shares.ring().is_ok()).await;
    let moves = a.ring().shares().unwrap().moves(1);
    assert!(moves.len().abs_diff(usize::from(SLOTS) / 2) < 1000, "{}", moves.len());
    assert!(moves.iter().all(|m| (m.from, m.to) == (Some(PeerId::named("a1")), PeerId::named("b1"))));
    assert!(agree(&[&a, &b]).iter().all(|owner| owner == "a1"));
    b.ring().stand(Standing::Ready).await.unwrap();
    let c = start("b2", Some(&a)).await;
    c.ring().stand(Standing::Ready).await.unwrap();
    see(&[&a, &b, &c], is_shared_by(&["a1", "b1", "b2"])).await;
    let three = agree(&[&a, &b, &c]);
    let hash = |node: &Node| node.ring().shares().unwrap().ring().unwrap().hash();
    assert!(hash(&a) == hash(&b) && hash(&b) == hash(&c));
    let shares = c.ring().shares().unwrap();
    let owners = shares.owners("user-17", 2).unwrap();
    assert_ne!(owners[0].record.tags().get("zone"), owners[1].record.tags().get("zone"));
    let port = |shares: &Shares| shares.sharers().iter().map(|s| s.serves.unwrap().to_string()).collect::<BTreeSet<_>>();
    assert_eq!(port(&shares), BTreeSet::from(["127.0.0.1:80".into()]), "an unspecified IP is the node's own");

    // Who leaves owns its slots until it has handed them over.
    let handed = |shares: Arc<Shares>| async move {
        assert!(shares.ring().unwrap().contains(PeerId::named("b1")));
        assert!(shares.moves(1).iter().all(|m| m.from == Some(PeerId::named("b1"))));
    };
    assert!(b.ring().leave(TIMEOUT, handed).await.unwrap());
    see(&[&a, &b, &c], is_shared_by(&["a1", "b2"])).await;
    let two = agree(&[&a, &b, &c]);
    assert!(three.iter().zip(&two).all(|(before, after)| before == "b1" || before == after), "no other key has moved");

    c.stop().await;
    see(&[&a, &b], is_shared_by(&["a1"])).await;
    assert!(agree(&[&a, &b]).iter().all(|owner| owner == "a1"));
}

#[tokio::test]
async fn a_handover_that_takes_too_long_is_not_waited_for() {
    let a = start("a1", None).await;
    a.ring().stand(Standing::Ready).await.unwrap();
    let leave = timeout(TIMEOUT, a.ring().leave(Duration::from_millis(50), |_| std::future::pending::<()>())).await;
    assert!(!leave.expect("it ends although the handover never does").unwrap());
    let error = a.ring().route("user-17").unwrap_err();
    assert_eq!(error.to_string(), "no member of the ring is ready (0 prepare): a node owns keys once it says so");
}

#[tokio::test]
async fn members_without_a_part_in_the_ring_own_nothing() {
    let a = start("a1", None).await;
    a.ring().stand(Standing::Ready).await.unwrap();
    let plain = Node::bind("127.0.0.1:0").name("plain").start().await.unwrap();
    plain.join([a.local_addr().to_string()]).await.unwrap();
    assert!(matches!(plain.ring().route("user-17"), Err(CallError::NoRing)));
    assert!(agree(&[&a]).iter().all(|owner| owner == "a1"));
}

#[tokio::test]
async fn a_node_says_that_it_is_alone_and_a_drain_ends_in_its_time() {
    let a = start("a1", None).await;
    let mut events = a.events();
    let mut tells = async |health: Health| {
        let told = async { while !matches!(events.next().await.unwrap(), Event::Ring(told) if told == health) {} };
        timeout(TIMEOUT, told).await.expect("it is told");
    };
    a.ring().stand(Standing::Ready).await.unwrap();
    tells(Health::Alone).await;
    let b = start("b1", Some(&a)).await;
    see(&[&a], |shares| shares.sharers().len() == 2).await;
    assert_eq!(a.ring().drain("b1", TIMEOUT).await.unwrap(), Standing::Left, "it gets no slots by leaving");
    b.ring().stand(Standing::Ready).await.unwrap();
    tells(Health::Well).await;
    a.ring().drain("b1", Duration::from_millis(200)).await.unwrap();
    see(&[&a, &b], is_shared_by(&["a1"])).await;
    assert!(matches!(a.set_tags([("zone", "z".repeat(129))]).await, Err(CallError::Zone(_))));
}

#[tokio::test]
async fn a_restart_moves_no_slot_that_is_held() {
    let start = async |name: &str, seed: Option<&Node>| {
        let node = Node::bind("127.0.0.1:0").name(name).seeds(seed.map(|node| node.local_addr().to_string()));
        node.ring(Config { on_crash: OnCrash::Hold, ..Config::default() }).start().await.unwrap()
    };
    let a = start("a", None).await;
    let b = start("b", Some(&a)).await;
    for node in [&a, &b] {
        node.ring().stand(Standing::Ready).await.unwrap();
    }
    see(&[&a, &b], is_shared_by(&["a", "b"])).await;
    let before = agree(&[&a, &b]);
    let held = |live: bool| {
        move |shares: &Shares| {
            shares.sharers().len() == 2 && shares.get(PeerId::named("b")).is_some_and(|b| b.held && b.is_live() == live)
        }
    };
    b.leave().await.unwrap();
    see(&[&a], held(false)).await;
    assert_eq!(agree(&[&a]), before);
    let shares = a.ring().shares().unwrap();
    assert!((0..100_u8).all(|key| shares.hops([key], 0).unwrap()[0].route == Route::Here), "the next owner stands in");
    let b = start("b", Some(&a)).await;
    see(&[&a, &b], held(true)).await;
    assert_eq!(agree(&[&a, &b]), before);
    b.leave().await.unwrap();
    see(&[&a], held(false)).await;
    assert_eq!(a.ring().drain("b", TIMEOUT).await.unwrap(), Standing::Left);
    see(&[&a], is_shared_by(&["a"])).await;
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
        let node = Node::bind("127.0.0.1:0").name(name).ring(config).start().await.unwrap();
        let app = Router::new().route("/", get(move || async move { name })).route("/slow", get(|| sleep(TIMEOUT)));
        let app = app.layer(Forward::new(&node).unwrap().timeout(Duration::from_secs(10)));
        tokio::spawn(axum::serve(listener, app.clone()).into_future());
        node.ring().stand(Standing::Ready).await.unwrap();
        (node, app)
    };
    let ((a, mut app), (b, _)) = (server("a").await, server("b").await);
    b.join([a.local_addr().to_string()]).await.unwrap();
    see(&[&a, &b], is_shared_by(&["a", "b"])).await;
    let mut ask = async |path: &str, headers: &[(&str, &str)]| {
        let request = headers.iter().fold(Request::get(path), |request, (name, value)| request.header(*name, *value));
        let answer = app.call(request.body(Body::empty()).unwrap()).await.unwrap();
        (answer.status().as_u16(), String::from_utf8(to_bytes(answer.into_body(), 999).await.unwrap().into()).unwrap())
    };
    let [ours, theirs] = ["a", "b"].map(|name| (0..99).map(|i| i.to_string()).find(|key| owner(&a, key) == name).unwrap());
    assert_eq!(ask("/", &[("ring-key", &ours)]).await, (200, "a".into()));
    assert_eq!(ask("/", &[("ring-key", &theirs)]).await, (200, "b".into()));
    assert_eq!(ask("/", &[("ring-key", &theirs), ("ring-passed", "2")]).await, (200, "a".into()), "never a loop");
    assert_eq!(ask("/", &[]).await.0, 400);
    let (status, why) = ask("/slow", &[("ring-key", &theirs)]).await;
    assert!(status == 504 && why.starts_with("b at "), "{status} {why}");
}

#[tokio::test]
async fn a_stopped_node_claims_no_keys() {
    let a = start("a1", None).await;
    a.ring().stand(Standing::Ready).await.unwrap();
    a.stop().await;
    assert!(matches!(a.ring().route("user-17"), Err(CallError::Stopped(_))));
    assert!(a.ring().shares().unwrap().ring().is_err());
}

#[cfg(feature = "testkit")]
#[test]
fn simulated_nodes_keep_their_role_across_restarts() {
    for seed in 0..5 {
        let config = Config { on_crash: OnCrash::Hold, ..Config::default() };
        let mut cluster = bruit::testkit::Cluster::new(3).seed(seed).ring(config, Standing::Ready);
        let restart = |cluster: &mut bruit::testkit::Cluster, seconds| {
            cluster.run(Duration::from_secs(5));
            cluster.restart(2);
            cluster.run(Duration::from_secs(seconds));
            let me = cluster.protocol(2).swim().me().id();
            cluster.protocol(2).sharer(me).unwrap().standing
        };
        assert_eq!(restart(&mut cluster, 5), Standing::Ready);
        cluster.command(2, |full, cx| full.command_ring(cx, Standing::Leaving, Some(Duration::from_secs(18)))).unwrap();
        assert_eq!(restart(&mut cluster, 5), Standing::Leaving);
        assert_eq!(restart(&mut cluster, 5), Standing::Left, "the drain keeps its deadline");
        assert_eq!(restart(&mut cluster, 5), Standing::Left);
        cluster.command(2, |full, cx| full.command_ring(cx, Standing::Ready, None)).unwrap();
        assert_eq!(restart(&mut cluster, 5), Standing::Ready);
        cluster.partition(&[2]);
        assert_eq!(restart(&mut cluster, 60), Standing::Joining, "it has not reached its seed");
        cluster.heal();
        cluster.run_until(|world| world.protocol(2).ring_control().unwrap().role().published == Standing::Ready).unwrap();
    }
}
