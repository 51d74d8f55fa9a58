//! A mock node, for tests.

use super::codec::{
    Ack, Category, EndpointState, Framing, Initiate, MAX_VERSION, MIN_VERSION, Message, Syn,
};
use super::codec::{Value, VersionedValue, key, verb};
use super::link::{Inbound, Outbound};
use super::tls::Tls;
use super::{DEFAULT_PORT, TlsFiles};
use std::future::poll_fn;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// Cassandra sends a longer message on a separate connection.
const MAX_URGENT: usize = 65_515;

/// Returns the state of a running node with `tokens` tokens.
pub fn state(endpoint: SocketAddr, tokens: usize) -> EndpointState {
    let text = |text: &str| Value::Text(text.to_owned());
    let values = [
        (11, text("12")),
        (key::HOST_ID, text("6d194555-f6eb-41d0-c000-000000000001")),
        (16, text(&SocketAddr::new(endpoint.ip(), 9042).to_string())),
        (key::RELEASE_VERSION, text("5.0.9")),
        (18, text("big-nb")),
        (key::DC, text("dc1")),
        (key::RACK, text("rack1")),
        (key::SCHEMA, text("d03783d7-b468-3c1a-82f1-8e30b2edde8b")),
        (key::TOKENS, Value::Tokens(tokens)),
        (key::STATUS_WITH_PORT, text("NORMAL,-7046029254386353131")),
        (14, text("true")),
        (key::LOAD, text("1.2345678E7")),
    ];
    let values = values.into_iter().zip(1..).map(|((key, value), version)| VersionedValue {
        key,
        value,
        version,
    });
    EndpointState { endpoint, generation: 1_700_000_000, heartbeat: 100, values: values.collect() }
}

/// Returns the payload of an ACK with all states of a cluster. The endpoints have loopback
/// addresses from 127.1.0.1.
pub fn ack(endpoints: usize, tokens: usize) -> Vec<u8> {
    let addresses = (0x7f01_0001..)
        .take(endpoints)
        .map(|ip| SocketAddr::from((Ipv4Addr::from_bits(ip), DEFAULT_PORT)));
    Ack {
        requests: Vec::new(),
        states: addresses.map(|endpoint| state(endpoint, tokens)).collect(),
    }
    .encode()
}

/// Returns the reply to `syn` in a cluster in which every endpoint has raised its heartbeat.
pub fn heartbeats(syn: &Syn) -> Ack {
    let states = syn.digests.iter().map(|digest| EndpointState {
        endpoint: digest.endpoint,
        generation: digest.generation,
        heartbeat: digest.version.saturating_add(1),
        values: Vec::new(),
    });
    Ack { requests: Vec::new(), states: states.collect() }
}

/// Runs a node that accepts any cluster name, until the future is dropped. It answers a SYN without
/// digests with `ack`, and any other with [`heartbeats`].
pub async fn serve(listener: TcpListener, ack: Vec<u8>) {
    Node::default()
        .serve(listener, move |syn| {
            vec![if syn.digests.is_empty() { ack.clone() } else { heartbeats(syn).encode() }]
        })
        .await;
}

/// The settings of a mock node.
#[derive(Clone, Debug)]
pub struct Node {
    /// The framing of its replies.
    pub framing: Framing,
    /// The address that it announces, instead of the one on which it listens.
    pub broadcast_address: Option<SocketAddr>,
    /// Its files for accepting TLS. It also accepts connections without TLS.
    pub inbound_tls: Option<TlsFiles>,
    /// Its files for replying with TLS.
    pub outbound_tls: Option<TlsFiles>,
}

impl Default for Node {
    fn default() -> Node {
        Node {
            framing: Framing::Crc,
            broadcast_address: None,
            inbound_tls: None,
            outbound_tls: None,
        }
    }
}

impl Node {
    /// Runs the node until the future is dropped. For each SYN, it sends the ACK payloads that
    /// `reply` returns.
    pub async fn serve(
        self,
        listener: TcpListener,
        reply: impl Fn(&Syn) -> Vec<Vec<u8>> + Send + Sync + 'static,
    ) {
        let shared = Arc::new((self, reply));
        let mut clients = JoinSet::new();
        while let Ok((tcp, _)) = listener.accept().await {
            let shared = shared.clone();
            clients.spawn(async move { shared.0.answer(tcp, &shared.1).await });
        }
    }

    /// Answers the SYNs on one connection. Like Cassandra, it keeps that connection open if it
    /// cannot deliver a reply.
    async fn answer(&self, tcp: TcpStream, reply: &impl Fn(&Syn) -> Vec<Vec<u8>>) -> Option<()> {
        let load = |files: &Option<TlsFiles>| {
            files.as_ref().map(|files| Tls::load(files).expect("the mock's TLS files are valid"))
        };
        let from = self.broadcast_address.or(tcp.local_addr().ok())?;
        let mut inbound = Inbound::accept(tcp, load(&self.inbound_tls)).await.ok()?;
        let mut urgent = None;
        let mut large = None;
        loop {
            let message = poll_fn(|cx| inbound.poll_message(cx)).await?.ok()?;
            assert_eq!(message.verb, verb::SYN, "the client sends only SYNs");
            for payload in reply(&Syn::decode(&message.payload).ok()?) {
                let (category, outbound) = if payload.len() > MAX_URGENT {
                    (Category::Large, &mut large)
                } else {
                    (Category::Urgent, &mut urgent)
                };
                if outbound.is_none() {
                    let initiate = Initiate {
                        from,
                        category,
                        framing: self.framing,
                        min_version: MIN_VERSION,
                        max_version: MAX_VERSION,
                    };
                    *outbound =
                        Outbound::open(inbound.from, initiate, load(&self.outbound_tls)).await.ok();
                }
                if let Some(open) = outbound
                    && open.send(&Message { verb: verb::ACK, payload }).await.is_err()
                {
                    *outbound = None;
                }
            }
        }
    }
}
