//! Sessions with mock nodes on loopback.

use super::{
    TIMEOUT, all_states, details, endpoint, error, healthy, listen, poll_until, session, start,
    view,
};
use bruit_observe::cassandra::codec::{Ack, Digest, Framing, Syn};
use bruit_observe::cassandra::fixture::{self, Node};
use bruit_observe::cassandra::{Client, Config, DEFAULT_PARTITIONER};
use bruit_observe::{PollError, Source, Status};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Instant;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

fn config() -> Config {
    Config { ports: 0..=0, ..Config::new("test") }
}

#[tokio::test]
async fn syns_list_only_the_versions_that_the_node_gave() {
    let syns = Arc::new(Mutex::new(Vec::new()));
    let log = syns.clone();
    let node = start(Node::default(), move |syn| {
        log.lock().unwrap().push(syn.clone());
        healthy(syn)
    });
    let (exchanges, mut received) = tokio::sync::mpsc::channel(1);
    let config = Config {
        partitioner: Some("Murmur3Partitioner".into()),
        exchanges: Some(exchanges),
        ..config()
    };
    let mut session = session(config, node.await).await;
    assert_eq!(view(&mut session).await.members["127.1.0.1:7000"].status, Status::Pending);
    poll_until(&mut session, |result| {
        result.as_ref().is_ok_and(|view| view.members["127.1.0.1:7000"].status == Status::Alive)
    })
    .await
    .unwrap();

    let syn =
        |digests| Syn { cluster: "test".into(), partitioner: DEFAULT_PARTITIONER.into(), digests };
    let digests = [1, 2].map(|index| Digest {
        endpoint: endpoint(index),
        generation: 1_700_000_000,
        version: 100,
    });
    let mut syns = syns.lock().unwrap().clone();
    syns.dedup();
    assert_eq!(syns[..2], [syn(Vec::new()), syn(digests.to_vec())]);
    let exchange = received.try_recv().unwrap();
    assert_eq!((exchange.syn.len(), exchange.ack.len()), (0, 2));
}

#[tokio::test]
async fn one_listener_receives_large_and_small_replies_in_every_framing() {
    let mut nodes = Vec::new();
    for (framing, count) in [(Framing::Unprotected, 30), (Framing::Lz4, 31), (Framing::Crc, 32)] {
        let reply = move |syn: &Syn| {
            if syn.digests.is_empty() { vec![fixture::ack(count, 256)] } else { healthy(syn) }
        };
        nodes.push((start(Node { framing, ..Node::default() }, reply).await, count));
    }
    let client = Client::bind(config(), nodes[0].0).await.unwrap();
    let mut sessions: Vec<_> =
        nodes.iter().map(|(node, count)| (client.session(*node), *count)).collect();
    for (session, count) in &mut sessions {
        let advanced = poll_until(session, |result| {
            result.as_ref().is_ok_and(|view| details(view, endpoint(30)).heartbeat > 100)
        });
        let view = advanced.await.unwrap();
        assert_eq!((view.members.len(), details(&view, endpoint(30)).tokens), (*count, 256));
    }
}

#[tokio::test]
async fn a_forgotten_endpoint_is_removed_and_a_late_delta_removes_nothing() {
    let (listener, own) = listen().await;
    let forgotten = AtomicBool::new(false);
    tokio::spawn(Node::default().serve(listener, move |syn| {
        match syn.digests.iter().find(|digest| digest.endpoint == endpoint(2)) {
            Some(digest) => {
                forgotten.store(true, Relaxed);
                vec![
                    Ack { requests: vec![Digest { version: 0, ..*digest }], states: Vec::new() }
                        .encode(),
                ]
            }
            // As in Cassandra 5.0.9, the late delta has the whole state of the node itself.
            None if forgotten.load(Relaxed) => {
                vec![all_states(&[own]), all_states(&[own, endpoint(1)])]
            }
            None => vec![all_states(&[own, endpoint(1), endpoint(2)])],
        }
    }));
    let mut session = session(config(), own).await;
    assert_eq!(view(&mut session).await.members.len(), 3);
    let view = poll_until(&mut session, |result| {
        result.as_ref().is_ok_and(|view| view.members.len() != 3)
    })
    .await
    .unwrap();
    assert_eq!(
        view.members.into_keys().collect::<Vec<_>>(),
        [own.to_string(), endpoint(1).to_string()]
    );
}

#[tokio::test]
async fn a_restarted_node_is_asked_for_all_states() {
    let (listener, node) = listen().await;
    // A second handle keeps the port while the node is down.
    let listener = listener.into_std().unwrap();
    let serve = |count| {
        let listener = tokio::net::TcpListener::from_std(listener.try_clone().unwrap()).unwrap();
        tokio::spawn(fixture::serve(listener, fixture::ack(count, 1)))
    };
    let first = serve(2);
    let mut session = session(config(), node).await;
    view(&mut session).await;
    first.abort();
    first.await.unwrap_err();
    serve(3);
    assert_eq!(view(&mut session).await.members.len(), 3);
}

#[tokio::test]
async fn silence_names_its_three_causes_and_the_syn_is_repeated_with_backoff() {
    let count = Arc::new(AtomicUsize::new(0));
    let counter = count.clone();
    let node = start(Node::default(), move |_| {
        counter.fetch_add(1, Relaxed);
        Vec::new()
    });
    let (mut session, started) = (session(config(), node.await).await, Instant::now());
    for _ in 0..3 {
        let text = error(&mut session, "did not connect back").await.to_string();
        assert!(
            ["--advertise", "\"test\"", "partitioner", "certificate"]
                .iter()
                .all(|cause| text.contains(cause)),
            "{text}"
        );
    }
    // The SYNs are due after 0, 4, 12 and 28 seconds, and then every 30.
    let allowed = [0, 4, 12, 28, 58, 88, 118]
        .iter()
        .filter(|due| **due <= started.elapsed().as_secs())
        .count();
    assert!(count.load(Relaxed) <= allowed);
}

#[tokio::test]
async fn silence_after_a_reply_does_not_blame_the_settings() {
    let node =
        start(
            Node::default(),
            |syn| if syn.digests.is_empty() { healthy(syn) } else { Vec::new() },
        )
        .await;
    let mut session = session(config(), node).await;
    view(&mut session).await;
    assert!(matches!(
        error(&mut session, "it has connected back before").await,
        PollError::Unreachable(_)
    ));
}

#[tokio::test]
async fn a_starting_node_has_no_view() {
    let node = start(Node::default(), |_| vec![Ack::default().encode()]).await;
    error(&mut session(config(), node).await, "it is starting").await;
}

#[tokio::test]
async fn a_reply_from_an_address_that_was_not_asked_is_ignored() {
    let node =
        start(Node { broadcast_address: Some(endpoint(9)), ..Node::default() }, healthy).await;
    error(&mut session(config(), node).await, "connected back as 127.1.0.9:7000").await;
}

#[tokio::test]
async fn a_malformed_reply_is_a_protocol_error() {
    let node = start(Node::default(), |_| vec![vec![0, 0, 0, 0, 0, 0, 0x27, 0x11]]).await;
    let error =
        error(&mut session(config(), node).await, "10001 endpoints exceed the limit of 10000")
            .await;
    assert!(matches!(error, PollError::Protocol(_)));
}

#[tokio::test]
async fn other_protocols_and_versions_are_named() {
    for (answer, cause) in [
        (&b"HTTP/1.1 400"[..], "storage_port"),
        (&[0, 0, 0, 11], "messaging version 11"),
        (&[], "requires TLS"),
    ] {
        let (listener, node) = listen().await;
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                stream.read_exact(&mut [0; 19]).await.unwrap();
                stream.write_all(answer).await.unwrap();
            }
        });
        error(&mut session(config(), node).await, cause).await;
    }
}

#[tokio::test]
async fn idle_connections_are_bounded_and_do_not_keep_nodes_out() {
    let node = start(Node::default(), healthy).await;
    let client = Client::bind(config(), node).await.unwrap();
    let mut idle = Vec::new();
    for _ in 0..70 {
        idle.push(TcpStream::connect(client.advertised()).await.unwrap());
    }
    view(&mut client.session(node)).await;
    assert_eq!(tokio::time::timeout(TIMEOUT, idle[0].read(&mut [0])).await.unwrap().unwrap(), 0);
}

#[tokio::test]
async fn the_advertised_address_is_completed_and_checked() {
    let (_listener, node) = listen().await;
    let bind = |advertise| Client::bind(Config { advertise: Some(advertise), ..config() }, node);
    let advertised = bind("0.0.0.0:0".parse().unwrap()).await.unwrap().advertised();
    assert!(advertised.ip() == node.ip() && advertised.port() != 0, "{advertised}");
    assert!(bind(node).await.err().unwrap().to_string().contains("the node's own address"));
    let (_other, taken) = listen().await;
    assert!(bind(taken).await.err().unwrap().to_string().contains("--advertise"));
    assert!(Client::bind(Config::new("x".repeat(70_000)), node).await.is_err());
}

#[tokio::test]
async fn successive_clients_announce_one_address_and_concurrent_ones_the_next() {
    let bind =
        async || Client::bind(Config::new("test"), ([127, 0, 0, 1], 7000).into()).await.unwrap();
    let first = bind().await;
    let address = first.advertised();
    assert!((address.port() + 1..address.port() + 16).contains(&bind().await.advertised().port()));
    drop(first);
    // The listener closes when its task has been cancelled.
    tokio::task::yield_now().await;
    assert_eq!(bind().await.advertised(), address);
}
