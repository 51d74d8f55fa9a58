//! The bruit adapter.

use super::trial::{self, VALUE};
use anyhow::{Result, ensure};
use bruit::Node;
use bruit::kv::{Config, WatchEvent, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::sync::mpsc;

const READY_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct Cluster {
    nodes: Vec<Node>,
    dir: PathBuf,
}

impl Cluster {
    async fn add(&mut self) -> Result<()> {
        let name = format!("n{}", self.nodes.len());
        let seeds = self.nodes.first().map(|node| node.local_addr().to_string());
        let dir = self.dir.join(&name);
        let config = Config { max: 8 << 30, ..Config::default() };
        self.nodes.push(
            Node::bind("127.0.0.1:0")
                .name(name)
                .seeds(seeds)
                .data_dir(dir)
                .kv(config)
                .start()
                .await?,
        );
        Ok(())
    }
}

impl trial::Cluster for Cluster {
    const BATCH: u64 = 250;

    async fn start(dir: &Path) -> Result<Cluster> {
        let mut cluster = Cluster { nodes: Vec::new(), dir: dir.into() };
        for _ in 0..3 {
            cluster.add().await?;
        }
        for node in &cluster.nodes {
            node.kv().ready(READY_TIMEOUT).await?;
        }
        Ok(cluster)
    }

    async fn watch(&self) -> Result<mpsc::Receiver<String>> {
        let mut watch = self.nodes[1].kv().watch_from("timed/", self.nodes[1].kv().cursor().await?)?;
        let (sender, receiver) = mpsc::channel(1);
        tokio::spawn(async move {
            while let Some(event) = watch.next().await {
                if let WatchEvent::Put(entry) = event
                    && sender.send(entry.key).await.is_err()
                {
                    break;
                }
            }
        });
        Ok(receiver)
    }

    async fn put(&self, keys: Vec<String>) -> Result<()> {
        let write = keys.into_iter().fold(Write::new(), |write, key| write.put(key, VALUE));
        self.nodes[0].kv().write(write).await?;
        Ok(())
    }

    async fn grow(&mut self) -> Result<()> {
        self.add().await
    }

    async fn has_all(&self, node: usize) -> Result<bool> {
        let status = self.nodes[node].kv().status().await?;
        let is_durable = status.state.is_readable() && status.unsaved == 0;
        Ok(is_durable && status.sum == self.nodes[0].kv().status().await?.sum)
    }

    async fn count(&self, node: usize) -> Result<u64> {
        Ok(self.nodes[node].kv().status().await?.keys as u64)
    }

    fn processes(&self) -> Vec<u32> {
        vec![std::process::id()]
    }
}
