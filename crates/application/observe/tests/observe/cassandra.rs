//! The Cassandra client: its codecs, its copy of a node's state, and its sessions with mock nodes.

mod codec;
mod endpoints;
mod session;
mod tls;
mod yaml;

use bruit_observe::cassandra::codec::{Ack, Syn};
use bruit_observe::cassandra::{Client, Config, NodeSession, fixture};
use bruit_observe::{CassandraDetails, Details, PollError, Session, Source, View};
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use tokio::net::TcpListener;

/// Only turns a hang into a failure.
const TIMEOUT: Duration = Duration::from_secs(120);

fn endpoint(index: u8) -> SocketAddr {
    SocketAddr::from(([127, 1, 0, index], 7000))
}

fn details(view: &View, endpoint: SocketAddr) -> &CassandraDetails {
    let Details::Cassandra(details) = &view.members[&endpoint.to_string()].details else {
        panic!("not a Cassandra endpoint")
    };
    details
}

async fn listen() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

/// Starts a mock node, which runs until the test ends.
async fn start(
    node: fixture::Node,
    reply: impl Fn(&Syn) -> Vec<Vec<u8>> + Send + Sync + 'static,
) -> SocketAddr {
    let (listener, address) = listen().await;
    tokio::spawn(node.serve(listener, reply));
    address
}

/// The replies of a node in a healthy cluster of two.
fn healthy(syn: &Syn) -> Vec<Vec<u8>> {
    vec![if syn.digests.is_empty() {
        fixture::ack(2, 1)
    } else {
        fixture::heartbeats(syn).encode()
    }]
}

fn all_states(endpoints: &[SocketAddr]) -> Vec<u8> {
    Ack {
        requests: Vec::new(),
        states: endpoints.iter().map(|endpoint| fixture::state(*endpoint, 1)).collect(),
    }
    .encode()
}

async fn session(config: Config, node: SocketAddr) -> NodeSession {
    Client::bind(config, node).await.unwrap().session(node)
}

/// Polls until the result is the expected one. On a slow machine, any poll can time out first.
async fn poll_until(
    session: &mut NodeSession,
    expected: impl Fn(&Result<View, PollError>) -> bool,
) -> Result<View, PollError> {
    let started = Instant::now();
    loop {
        let result = session.poll().await;
        if expected(&result) {
            return result;
        }
        assert!(started.elapsed() < TIMEOUT, "{result:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn view(session: &mut NodeSession) -> View {
    poll_until(session, Result::is_ok).await.unwrap()
}

/// Returns the first error that contains `text`. The node must not give a view before it.
async fn error(session: &mut NodeSession, text: &str) -> PollError {
    poll_until(session, |result| {
        result.as_ref().err().is_none_or(|error| error.to_string().contains(text))
    })
    .await
    .unwrap_err()
}
