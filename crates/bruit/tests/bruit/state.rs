//! Endpoint state: propagation, removal and restarts.
#![cfg(feature = "state")]

use crate::nodes::{count_live, join, named};
use crate::simulation::in_simulation;
use crate::wait::{TIMEOUT, next_event, until};
use bruit::stacks::Event as CoreEvent;
use bruit::stacks::Stack;
use bruit::{
    CallError, CoreConfig, Driver, Event, Filter, Local, Node, NotRemoved, Notification, Partition,
    Profile, StartError, StateConfig,
};
use tokio::time::timeout;

/// Starts a converged cluster of three nodes.
async fn three() -> [Node; 3] {
    let start = async |name: &str| {
        named(name).profile(Profile::Local).state(StateConfig::default()).start().await.unwrap()
    };
    let nodes = [start("a").await, start("b").await, start("c").await];
    for node in &nodes[1..] {
        join(node, &nodes[0]).await;
    }
    for node in &nodes {
        until(async || count_live(node).await == 3).await;
    }
    nodes
}

async fn own(node: &Node, of: &str, key: &str) -> Option<String> {
    node.state().get(of, key).await.unwrap().map(|value| value.value.to_string())
}

async fn own_generation(node: &Node) -> u64 {
    let endpoint = node.state().endpoint(node.name()).await.unwrap();
    endpoint.expect("the local endpoint").heart_beat.generation
}

async fn shared(node: &Node, key: &str) -> Option<String> {
    node.state().get_in("bucket", key).await.unwrap().map(|shared| shared.value.value.to_string())
}

#[tokio::test]
async fn value_reaches_all_nodes() {
    let nodes = three().await;
    let mut events = nodes[2].events();
    nodes[1].state().set("load", "0.7").await.unwrap();
    for node in &nodes {
        until(async || own(node, "b", "load").await.as_deref() == Some("0.7")).await;
    }
    let select = |event: &Event| match event {
        Event::State { node, key, value } => Some((*node, key.to_string(), value.to_string())),
        _ => None,
    };
    let received = next_event(&mut events, select).await;
    assert_eq!(received, (nodes[1].handle().record().id(), "load".into(), "0.7".into()));
    assert_eq!(
        nodes[0].state().endpoint("b").await.unwrap().expect("the node is known").values().len(),
        1
    );
    until(async || nodes[0].state().nodes().await.unwrap().len() == 3).await;
    let refused = nodes[0].state().set("load", &"x".repeat(5000)).await;
    assert!(matches!(refused, Err(CallError::State(_))), "{refused:?}");
}

#[test]
fn removal_reaches_all_nodes() {
    in_simulation(async || {
        let nodes = three().await;
        nodes[1].state().set("load", "0.7").await.unwrap();
        nodes[1].state().set_in("bucket", "w", "2").await.unwrap();
        for node in &nodes {
            until(async || {
                own(node, "b", "load").await.is_some() && shared(node, "w").await.is_some()
            })
            .await;
        }
        let mut events = nodes[2].events();
        let elsewhere = nodes[0].state().remove_in("bucket", "w").await;
        assert!(
            matches!(elsewhere, Err(CallError::NotRemoved(NotRemoved::Elsewhere { .. }))),
            "{elsewhere:?}"
        );
        nodes[1].state().remove("load").await.unwrap();
        nodes[1].state().remove_in("bucket", "w").await.unwrap();
        for node in &nodes {
            until(async || {
                own(node, "b", "load").await.is_none() && shared(node, "w").await.is_none()
            })
            .await;
        }
        for expected in ["load", "bucket/w"] {
            let removed = |e: &Event| {
                if let Event::StateRemoved { key, .. } = e { Some(key.to_string()) } else { None }
            };
            assert_eq!(next_event(&mut events, removed).await, expected);
        }
    });
}

/// Node `b` advertises a proxy socket, which intercepts the packet that carries a value from `a`.
/// The test sends `b` one corrupted copy for each byte of the packet, and then the original.
#[tokio::test]
async fn a_flipped_bit_is_counted_and_changes_nothing() {
    let proxy = tokio::net::UdpSocket::bind("127.0.0.1:0").await.expect("a socket");
    let at = proxy.local_addr().expect("an address");
    // After a failed probe, the value would arrive over TCP.
    let mut config = CoreConfig::of(Profile::Local);
    std::sync::Arc::make_mut(&mut config.swim).probe_timeout = 2 * TIMEOUT;
    std::sync::Arc::make_mut(&mut config.swim).probe_every = 4 * TIMEOUT;
    let node = |name: &str| named(name).config(config.clone()).state(StateConfig::default());
    let a = node("a").start().await.expect("the node starts");
    let b = node("b").advertise(at).start().await.expect("the node starts");
    let to = b.local_addr();
    let mut packet = vec![0; 2048];
    let joined = async {
        join(&b, &a).await;
        // A member's endpoint is listed before its state arrives, and an update needs that state.
        let copy = async || b.state().endpoint("a").await.unwrap();
        until(async || copy().await.is_some_and(|it| it.heart_beat.generation > 0)).await;
    };
    let relay = async {
        loop {
            let (n, from) = proxy.recv_from(&mut packet).await.expect("a packet");
            if from == a.local_addr() {
                proxy.send_to(&packet[..n], to).await.expect("relayed");
            }
        }
    };
    tokio::select! { () = joined => {}, () = relay => {} }
    // Replies go to the source address of a request and would bypass the proxy, so block that path.
    a.faults().partition(Partition::These(vec![to])).await.expect("the node is running");
    // So would a sync over a connection that `b` opens.
    b.faults()
        .partition(Partition::These(vec![a.local_addr()]))
        .await
        .expect("the node is running");
    a.state().set("load", "a-value-to-be-seen").await.expect("it is set");
    // Other packets are not forwarded meanwhile, so `b` appears slow.
    let original = timeout(TIMEOUT, async {
        loop {
            let (n, _) = proxy.recv_from(&mut packet).await.expect("a packet");
            if packet[..n].windows(18).any(|part| part == b"a-value-to-be-seen") {
                return packet[..n].to_vec();
            }
        }
    });
    let original = original.await.expect("timed out");
    let refused = async || {
        b.counters().await.expect("the node is running").rejected().iter().map(|x| x.1).sum::<u64>()
    };
    for i in 0..original.len() {
        let before = refused().await;
        let mut flipped = original.clone();
        flipped[i] ^= 1 << (i % 8);
        proxy.send_to(&flipped, to).await.expect("sent");
        until(async || refused().await > before).await;
        assert_eq!((refused().await, own(&b, "a", "load").await), (before + 1, None), "byte {i}");
    }
    proxy.send_to(&original, to).await.expect("sent");
    until(async || own(&b, "a", "load").await.as_deref() == Some("a-value-to-be-seen")).await;
}

#[tokio::test]
async fn disabled_or_misconfigured_state_returns_an_error() {
    let node = named("a").start().await.expect("the node starts");
    assert!(matches!(node.state().set("load", "1").await, Err(CallError::NoState)));
    assert!(node.state().nodes().await.unwrap().is_empty());
    let wrong = StateConfig { nodes: 0, ..StateConfig::default() };
    assert!(matches!(
        Node::bind("127.0.0.1:0").state(wrong).start().await,
        Err(StartError::State(_))
    ));
}

/// Builds the stack of a node without endpoint state.
fn stateless(local: &Local) -> Stack {
    let config = CoreConfig::of(Profile::Local);
    Stack::new(local.seed, config.clone(), config.history(), local.record.clone(), &local.restored)
}

/// A node without endpoint state still delivers an event that follows a state update in the same
/// packet.
#[test]
fn node_without_state_skips_state_messages_and_reads_the_rest() {
    in_simulation(async || {
        let nodes = three().await;
        let old =
            Driver::bind("127.0.0.1:0").name("old").run(stateless).await.expect("the node starts");
        let contact = old.contact(nodes[0].local_addr()).await.unwrap();
        old.command(move |mine, cx| mine.join(cx, &[contact])).await.unwrap();
        until(async || count_live(&nodes[0]).await == 4).await;
        // The node rejects digests from peers that are not in its member list yet.
        until(async || old.inspect(|mine| mine.swim().members().count()).await.unwrap() == 4).await;
        let rejected = old.counters().await.unwrap().rejections();
        let mut events = old.events();
        let both = nodes[0].handle().command(|stack, cx| {
            stack
                .in_state(cx, |state, cx| state.set(cx, "load", "1"))
                .expect("it has state")
                .expect("a short value");
            stack.event(cx, "deploy", b"v2", Filter::default()).expect("a short event")
        });
        both.await.unwrap();
        let delivered = async {
            while !matches!(
                events.next().await.expect("the node is running"),
                Notification::Event(CoreEvent::Delivered(_))
            ) {}
        };
        timeout(TIMEOUT, delivered).await.expect("timed out");
        until(async || own(&nodes[2], "a", "load").await.is_some()).await;
        let counters = old.counters().await.unwrap();
        assert!(counters.dropped().unknown_message > 0, "{counters:?}");
        assert_eq!(counters.rejections(), rejected, "{counters:?}");
    });
}

#[tokio::test]
async fn shared_keys_survive_restart_and_own_keys_do_not() {
    let dir = std::env::temp_dir().join(format!("bruit-state-{}", std::process::id()));
    let start = async || {
        named("a")
            .data_dir(&dir)
            .state(StateConfig::default())
            .start()
            .await
            .expect("the node starts")
    };
    let node = start().await;
    node.state().set_in("bucket", "n_val", "3").await.unwrap();
    node.state().set("load", "1").await.unwrap();
    until(async || {
        node.handle()
            .inspect(|stack| stack.state().expect("it has state").is_saved())
            .await
            .unwrap()
    })
    .await;
    let generation = own_generation(&node).await;
    node.stop().await;
    let node = start().await;
    assert_eq!(shared(&node, "n_val").await.as_deref(), Some("3"));
    assert_eq!(own(&node, "a", "load").await, None, "own keys belong to the previous generation");
    let next = own_generation(&node).await;
    assert!((generation + 1..=generation + (1 << 16)).contains(&next), "{generation}, then {next}");
    node.stop().await;
    let _ = std::fs::remove_dir_all(dir);
}

#[cfg(feature = "kv")]
#[test]
fn internal_keys_cannot_be_changed_and_their_names_stay_usable_elsewhere() {
    in_simulation(async || {
        let node = named("a").kv(bruit::kv::Config::default()).start().await.unwrap();
        let (state, claim) = (node.state(), "00000000000000ab");
        for (key, value) in [("kv", "up"), ("aggregate", "1"), ("ring", "ready 127.0.0.1:80")] {
            assert!(matches!(state.set(key, value).await, Err(CallError::ReservedKey(_))), "{key}");
        }
        assert!(matches!(state.remove("kv").await, Err(CallError::ReservedKey(_))));
        assert!(matches!(
            state.set_in("ring-owners", claim, "x").await,
            Err(CallError::ReservedKey(_))
        ));
        assert!(matches!(
            state.remove_in("ring-owners", claim).await,
            Err(CallError::ReservedKey(_))
        ));
        node.kv().ready(TIMEOUT).await.unwrap();
        assert!(
            node.kv()
                .write(bruit::kv::Write::new().put(format!("state/ring-owners/{claim}"), "x"))
                .await
                .is_err()
        );
        assert_eq!(own(&node, "a", "kv").await.as_deref(), Some("1"));
        for key in ["aggregate", "ring", "protocols"] {
            state.set(key, "blue").await.unwrap();
            state.remove(key).await.unwrap();
        }
    });
}
