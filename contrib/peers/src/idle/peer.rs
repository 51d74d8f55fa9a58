//! The implementations under test, each with its default LAN settings.

use super::counted::{Counted, Meter};
use anyhow::Result;
use clap::ValueEnum;
use kinship::{Cluster, Key, State, TokioTransport};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

const LOOPBACK: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Peer {
    /// bruit, without encryption.
    Bruit,
    /// kinship, encrypted with XChaCha20-Poly1305, as it requires by default.
    Kinship,
    /// kinship, with encryption disabled.
    KinshipOpen,
}

pub(crate) enum Node {
    Bruit(bruit::Node),
    Kinship(Cluster, Arc<Meter>),
}

impl Node {
    pub(crate) async fn start(peer: Peer, name: String, seed: Option<SocketAddr>) -> Result<Node> {
        let config = kinship::Config::lan().with_name(&name).with_seeds(seed);
        let config = match peer {
            Peer::Bruit => {
                let seeds = seed.map(|s| s.to_string());
                return Ok(Node::Bruit(
                    bruit::Node::bind(LOOPBACK.to_string()).name(name).seeds(seeds).start().await?,
                ));
            }
            Peer::Kinship => config.with_keys([Key::from_bytes([7; 32])]),
            Peer::KinshipOpen => config.with_insecure_plaintext(true),
        };
        let meter = Arc::new(Meter::default());
        let transport =
            Counted { sockets: TokioTransport::bind(LOOPBACK).await?, meter: Arc::clone(&meter) };
        Ok(Node::Kinship(Cluster::start_with(config, transport).await?, meter))
    }

    pub(crate) fn local_addr(&self) -> SocketAddr {
        match self {
            Node::Bruit(node) => node.local_addr(),
            Node::Kinship(cluster, _) => cluster.local_addr(),
        }
    }

    /// Returns the number of members that the node considers alive, including itself.
    pub(crate) async fn alive(&self) -> Result<usize> {
        Ok(match self {
            Node::Bruit(node) => {
                node.members().await?.iter().filter(|m| m.status == bruit::Status::Alive).count()
            }
            Node::Kinship(cluster, _) => {
                cluster.members().iter().filter(|m| m.state == State::Alive).count()
            }
        })
    }

    /// Returns the bytes and packets sent since the node started.
    pub(crate) fn sent(&self) -> [u64; 2] {
        match self {
            Node::Bruit(node) => [node.traffic().bytes_out(), node.traffic().packets_out],
            Node::Kinship(_, meter) => [meter.bytes.load(Relaxed), meter.packets.load(Relaxed)],
        }
    }
}
