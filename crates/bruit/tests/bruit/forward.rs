//! Request forwarding with owners that are slow, unresponsive or at the wrong address.
#![cfg(feature = "forward")]

use crate::nodes::{named, on_reserved_port};
use crate::wait::TIMEOUT;
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use bruit::Node;
use bruit::ring::forward::{Forward, ForwardError};
use bruit::ring::{Config, RingStatus, Route};
use std::net::SocketAddr;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::timeout;

/// Node `a` with its program, and a node `b` that owns `key`.
struct Pair {
    a: Node,
    b: Node,
    forward: Forward,
    upstream: String,
    key: String,
}

impl Pair {
    async fn start(b_serves: SocketAddr) -> Pair {
        let a = named("a").ring(Config::default()).start().await.unwrap();
        let b = on_reserved_port("b").seeds([a.local_addr().to_string()]);
        let b =
            b.ring(Config { serves: Some(b_serves), ..Config::default() }).start().await.unwrap();
        for node in [&a, &b] {
            node.wait_for_cluster(TIMEOUT).await.unwrap();
            node.ring().set_status(RingStatus::Ready).await.unwrap();
        }
        let mut watch = a.ring().watch().unwrap();
        let both = async {
            while !watch.next().await.unwrap().ring().is_ok_and(|ring| ring.len() == 2) {}
        };
        timeout(TIMEOUT, both).await.unwrap();
        let key = (0..99)
            .map(|i| i.to_string())
            .find(|key| a.ring().route(key).unwrap() != Route::Here)
            .unwrap();
        let (listener, upstream) = listen().await;
        tokio::spawn(axum::serve(listener, Router::new().fallback(async || "a")).into_future());
        // After a stall, a node is slower to declare a member dead, and the default timeout could
        // expire first.
        let forward = Forward::new(&a).unwrap().timeout(2 * TIMEOUT);
        Pair { a, b, forward, upstream: upstream.to_string(), key }
    }

    /// Sends a request through `a`, in a task of its own.
    fn ask(&self, method: &str) -> tokio::task::JoinHandle<Result<String, ForwardError>> {
        let request = Request::builder()
            .method(method)
            .header("ring-key", &self.key)
            .body(Body::empty())
            .unwrap();
        let forward = self.forward.clone();
        let upstream = self.upstream.clone();
        tokio::spawn(async move {
            let body = to_bytes(forward.proxy(&upstream, request).await?.into_body(), 99).await;
            Ok(body.map_or("aborted".into(), |body| String::from_utf8_lossy(&body).into()))
        })
    }
}

async fn listen() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let at = listener.local_addr().unwrap();
    (listener, at)
}

/// Accepts a connection and reads the head of its request.
async fn accept_request(listener: &TcpListener) -> TcpStream {
    let (mut stream, mut head) =
        (timeout(TIMEOUT, listener.accept()).await.unwrap().unwrap().0, Vec::new());
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap());
    }
    stream
}

#[tokio::test]
async fn requests_end_when_their_silent_owner_is_declared_dead() {
    let (listener, at) = listen().await;
    let pair = Pair::start(at).await;
    let (get, _get) = (pair.ask("GET"), accept_request(&listener).await);
    let (post, _post) = (pair.ask("POST"), accept_request(&listener).await);
    let (download, mut stream) = (pair.ask("GET"), accept_request(&listener).await);
    stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nb").await.unwrap();
    pair.b.stop().await;
    assert_eq!(get.await.unwrap().unwrap(), "a");
    assert!(
        matches!(post.await.unwrap(), Err(ForwardError::Broken(..))),
        "a POST is never repeated"
    );
    assert_eq!(timeout(TIMEOUT, download).await.unwrap().unwrap().unwrap(), "aborted");
}

/// Returns whether a connection to `port` is still being opened, and has sent its SYN more than
/// once.
fn has_retransmitted_syn(port: u16) -> bool {
    const SYN_SENT: &str = "02";
    let port = format!(":{port:04X}");
    std::fs::read_to_string("/proc/net/tcp").unwrap().lines().any(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        matches!(
            fields[..],
            [_, _, remote, SYN_SENT, _, _, retries, ..]
                if remote.ends_with(&port) && retries != "00000000"
        )
    })
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn a_lost_syn_does_not_move_a_request() {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let listener = socket.listen(0).unwrap();
    let pair = Pair::start(listener.local_addr().unwrap()).await;
    // Linux drops SYNs while the listen queue is full.
    let _queued = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let post = pair.ask("POST");
    let port = listener.local_addr().unwrap().port();
    crate::wait::until_that("the SYN is retransmitted", async || has_retransmitted_syn(port)).await;
    listener.accept().await.unwrap();
    accept_request(&listener)
        .await
        .write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\nb")
        .await
        .unwrap();
    assert_eq!(post.await.unwrap().unwrap(), "b");
}

#[tokio::test]
async fn a_request_that_reaches_another_node_or_cluster_is_not_served() {
    for (name, label) in [("c", ""), ("b", "other")] {
        let (listener, at) = listen().await;
        let other = named(name).label(label).ring(Config::default()).start().await.unwrap();
        other.ring().set_status(RingStatus::Ready).await.unwrap();
        let app = Router::new().fallback(async || "other").layer(Forward::new(&other).unwrap());
        tokio::spawn(axum::serve(listener, app).into_future());
        let pair = Pair::start(at).await;
        let outcome = pair.ask("GET").await.unwrap();
        assert!(matches!(outcome, Err(ForwardError::Misdirected(..))), "{outcome:?}");
    }
}

#[tokio::test]
async fn a_get_is_repeated_at_its_owner_only_if_a_reused_connection_broke() {
    let (listener, at) = listen().await;
    let pair = Pair::start(at).await;
    let get = pair.ask("GET");
    drop(accept_request(&listener).await);
    assert_eq!(timeout(TIMEOUT, get).await.unwrap().unwrap().unwrap(), "a");

    let answer = async || {
        let mut stream = accept_request(&listener).await;
        stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\nb").await.unwrap();
        stream
    };
    let (get, mut kept) = (pair.ask("GET"), answer().await);
    assert_eq!(get.await.unwrap().unwrap(), "b");
    let get = pair.ask("GET");
    // After a stall, the kept connection has expired, and is closed instead of being reused.
    _ = kept.read_u8().await;
    drop(kept);
    answer().await;
    assert_eq!(get.await.unwrap().unwrap(), "b");
}

#[tokio::test]
async fn a_cancelled_request_closes_its_connection() {
    let (listener, at) = listen().await;
    let pair = Pair::start(at).await;
    let (get, mut stream) = (pair.ask("GET"), accept_request(&listener).await);
    get.abort();
    assert!(timeout(TIMEOUT, stream.read_u8()).await.unwrap().is_err());
}

#[tokio::test]
async fn a_stopped_node_forwards_its_former_keys() {
    let (listener, at) = listen().await;
    tokio::spawn(axum::serve(listener, Router::new().fallback(async || "b")).into_future());
    let mut pair = Pair::start(at).await;
    pair.key = (0..99)
        .map(|i| i.to_string())
        .find(|key| pair.a.ring().route(key).unwrap() == Route::Here)
        .unwrap();
    pair.a.stop().await;
    assert_eq!(pair.ask("GET").await.unwrap().unwrap(), "b");
}
