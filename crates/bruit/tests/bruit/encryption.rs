//! Encryption: admission by key, key rotation and key files.

use crate::nodes::named;
use crate::simulation::in_simulation;
use crate::wait::until_event;
use bruit::{
    CallError, Encrypt, Event, Events, JoinError, KeyFileError, KeyRing, Node, StartError,
    read_keys,
};
use std::path::PathBuf;

fn keys(bytes: &[u8]) -> KeyRing {
    let lines: Vec<String> = bytes.iter().map(|b| format!("{b:02x}").repeat(32)).collect();
    KeyRing::parse(&lines.join("\n")).unwrap()
}

async fn start(name: &str, ring: KeyRing) -> Node {
    named(name).keys(ring).start().await.expect("the node starts")
}

async fn join(node: &Node, through: &Node) -> Result<(), JoinError> {
    node.join([through.local_addr().to_string()]).await
}

async fn delivered(events: &mut Events<Event>, name: &str) {
    until_event(events, |e| matches!(e, Event::Delivered(event) if *event.name == *name)).await;
}

/// Writes a temporary file and returns its path.
fn file(name: &str, text: &str) -> PathBuf {
    let path = std::env::temp_dir().join(format!("bruit-{}-{name}", std::process::id()));
    std::fs::write(&path, text).unwrap();
    path
}

#[tokio::test]
async fn nodes_with_the_same_key_join_and_deliver_events() {
    let one = start("one", keys(&[7])).await;
    let two = start("two", keys(&[7])).await;
    join(&two, &one).await.expect("the same key");
    let mut events = two.events();
    one.event("deploy", b"v2").await.unwrap();
    delivered(&mut events, "deploy").await;
}

#[test]
fn only_nodes_with_the_key_can_join() {
    in_simulation(async || {
        let one = start("one", keys(&[7])).await;
        let two = start("two", keys(&[7])).await;
        join(&two, &one).await.expect("the same key");
        let outsider = start("outsider", keys(&[8])).await;
        let bare = named("bare").start().await.unwrap();
        for node in [&outsider, &bare] {
            assert!(matches!(join(node, &one).await, Err(JoinError::Unreachable { .. })));
            assert_eq!(node.members().await.unwrap().len(), 1);
        }
        assert_eq!(one.members().await.unwrap().len(), 2);
        let counters = one.counters().await.unwrap();
        let reasons: Vec<&str> = counters.rejected().iter().map(|r| r.0).collect();
        assert!(
            reasons.contains(&"plaintext stream, but encryption is required")
                && reasons.contains(
                    &"cannot decrypt the handshake: corrupt, or another key or cluster label"
                )
                || reasons.contains(&"encrypted with an unknown key"),
            "{reasons:?}"
        );
        assert!(counters.dropped().unspoken >= 2);
    });
}

#[test]
fn running_cluster_enables_encryption_and_rotates_keys() {
    in_simulation(async || {
        let mut nodes = Vec::new();
        for name in ["one", "two", "three"] {
            nodes.push(named(name).start().await.unwrap());
        }
        for node in &nodes[1..] {
            join(node, &nodes[0]).await.unwrap();
        }
        let mut events: Vec<_> = nodes.iter().map(Node::events).collect();
        let steps = [
            (Encrypt::Permissive, vec![7]),
            (Encrypt::Require, vec![7]),
            (Encrypt::Require, vec![7, 8]),
            (Encrypt::Require, vec![8, 7]),
            (Encrypt::Require, vec![8]),
        ];
        for (i, (encrypt, ring)) in steps.into_iter().enumerate() {
            for (j, node) in nodes.iter().enumerate() {
                node.set_encryption(encrypt, Some(keys(&ring))).await.unwrap();
                let name = format!("{i}-{j}");
                nodes[(j + 1) % 3].event(&name, b"").await.unwrap();
                for events in &mut events {
                    delivered(events, &name).await;
                }
            }
        }
        assert_eq!(nodes[0].key_ids().await.unwrap(), keys(&[8]).ids().collect::<Vec<_>>());
        let late = start("late", keys(&[7])).await;
        assert!(join(&late, &nodes[0]).await.is_err(), "the retired key is rejected");
        late.set_encryption(Encrypt::Require, Some(keys(&[8]))).await.unwrap();
        join(&late, &nodes[0]).await.unwrap();
        assert!(matches!(
            late.set_encryption(Encrypt::Permissive, None).await,
            Err(CallError::NoKey)
        ));
    });
}

#[tokio::test]
async fn non_loopback_node_needs_a_key_or_explicit_plaintext() {
    let bind = || Node::bind("0.0.0.0:0").name("one").advertise("127.0.0.1:0".parse().unwrap());
    let error = bind().start().await.unwrap_err();
    assert!(matches!(error, StartError::NoKey { .. }));
    for remedy in ["key file", "bruit keys generate", "encryption off"] {
        assert!(error.to_string().contains(remedy), "{error}");
    }
    drop(bind().encrypt(Encrypt::Off).start().await.expect("plaintext was requested"));
    let good = file("good.key", &format!("# ours\n{}\n", "07".repeat(32)));
    let node = bind().key_file(&good).start().await.expect("it has a key");
    assert_eq!(node.key_ids().await.unwrap().len(), 1);
    let required = Node::bind("127.0.0.1:0").encrypt(Encrypt::Require).start().await;
    assert!(
        matches!(required, Err(StartError::NoKey { .. })),
        "encryption needs a key on loopback too"
    );
    std::fs::remove_file(good).unwrap();
}

#[tokio::test]
async fn key_file_error_names_the_file_but_not_its_contents() {
    let secret = "0123456789abcdef";
    let bad = file("bad.key", &format!("\n{secret}\n"));
    let error = Node::bind("127.0.0.1:0").key_file(&bad).start().await.unwrap_err();
    let shown = format!("{error} {error:?}");
    assert!(
        shown.contains("line 2") && shown.contains("bad.key") && !shown.contains(secret),
        "{shown}"
    );
    let long = file("long.key", &"#\n".repeat(10_000));
    assert!(matches!(read_keys(&long), Err(KeyFileError::Bad { .. })));
    assert!(matches!(read_keys("/no/such/file"), Err(KeyFileError::Unreadable { .. })));
    let builder = format!("{:?}", Node::bind("127.0.0.1:0").keys(keys(&[0xAB])));
    assert!(!builder.to_lowercase().contains("abab"), "{builder}");
    [bad, long].iter().for_each(|path| std::fs::remove_file(path).unwrap());
}
