//! The adapter for the `reconcile` crate, with its defaults, set up as in its documentation.

use super::trial::{self, VALUE};
use anyhow::Result;
use reconcile::ReplicatedMap;
use reconcile::replicated_map::Config;
use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::path::Path;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// A cluster whose nodes share a port and differ by IP address.
pub(crate) struct Cluster {
    nodes: Vec<ReplicatedMap<String, Vec<u8>>>,
    port: u16,
}

fn address(node: usize) -> IpAddr {
    IpAddr::V4(Ipv4Addr::new(127, 0, 0, 1 + node as u8))
}

impl Cluster {
    async fn add(&mut self) -> Result<()> {
        let me = self.nodes.len();
        // A node probes its network for peers, so the network must contain only the benchmark's
        // nodes.
        let config = Config::new(self.port)
            .with_listen_addr(address(me))
            .with_net("127.0.0.0/29".parse()?)?;
        let node = ReplicatedMap::new(config.with_insecure_no_key()).await?;
        for other in 0..me {
            node.seed_peer(address(other));
        }
        tokio::spawn(node.clone().run(CancellationToken::new()));
        self.nodes.push(node);
        Ok(())
    }
}

impl trial::Cluster for Cluster {
    const BATCH: u64 = 250;

    async fn start(_: &Path) -> Result<Cluster> {
        let port = UdpSocket::bind("127.0.0.1:0")?.local_addr()?.port();
        let mut cluster = Cluster { nodes: Vec::new(), port };
        for _ in 0..3 {
            cluster.add().await?;
        }
        for (i, node) in cluster.nodes.iter().enumerate() {
            for other in (0..3).filter(|other| *other != i) {
                node.seed_peer(address(other));
            }
        }
        Ok(cluster)
    }

    async fn watch(&self) -> Result<mpsc::Receiver<String>> {
        let (sender, receiver) = mpsc::channel(16);
        self.nodes[1].set_pre_insert(move |key, _| _ = sender.try_send(key.clone()));
        Ok(receiver)
    }

    async fn put(&self, keys: Vec<String>) -> Result<()> {
        let entries: Vec<_> = keys.into_iter().map(|key| (key, VALUE.to_vec())).collect();
        self.nodes[0].insert_bulk(&entries);
        // `insert_bulk` never awaits, so yield to the other tasks here.
        tokio::task::yield_now().await;
        Ok(())
    }

    async fn grow(&mut self) -> Result<()> {
        self.add().await
    }

    async fn has_all(&self, node: usize) -> Result<bool> {
        Ok(self.nodes[node].fingerprint(..) == self.nodes[0].fingerprint(..))
    }

    async fn count(&self, node: usize) -> Result<u64> {
        Ok(self.nodes[node].len() as u64)
    }

    fn processes(&self) -> Vec<u32> {
        vec![std::process::id()]
    }
}
