//! The etcd adapter: one process of the installed `etcd` per member, accessed over gRPC.

mod api;

use super::trial::{self, VALUE};
use anyhow::{Context, Result, ensure};
use api::{
    Event, IgnoredResponse, MemberAdd, Put, Range, RangeResponse, Txn, TxnResponse, WatchCreate,
    WatchRequest, WatchResponse, Write, call,
};
use futures_util::{StreamExt, stream};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tonic::transport::{Channel, Endpoint};

const STARTUP_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Returns the version of the installed etcd, or an error if it cannot be run.
pub(crate) fn version() -> Result<String> {
    let out = Command::new("etcd").arg("--version").output().context("cannot run `etcd`")?;
    ensure!(out.status.success(), "`etcd --version` failed: {}", out.status);
    Ok(String::from_utf8_lossy(&out.stdout).lines().next().unwrap_or_default().into())
}

/// An etcd process, which is killed on drop.
struct Member {
    process: Child,
    name: String,
    /// The member's peer URL.
    url: String,
    channel: Channel,
}

impl Drop for Member {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

pub(crate) struct Cluster {
    members: Vec<Member>,
    dir: PathBuf,
    /// The revision of the last write.
    revision: AtomicI64,
}

/// Returns a URL with a port that is currently free.
fn url() -> Result<String> {
    Ok(format!("http://{}", TcpListener::bind("127.0.0.1:0")?.local_addr()?))
}

impl Cluster {
    /// Starts the next member in `all`, which lists the name and peer URL of every member.
    fn add(&mut self, all: &[(String, String)], state: &str) -> Result<()> {
        let (name, peers) = all[self.members.len()].clone();
        let clients = url()?;
        let list =
            all.iter().map(|(name, url)| format!("{name}={url}")).collect::<Vec<_>>().join(",");
        let process = Command::new("etcd")
            .args(["--name", &name, "--initial-cluster", &list, "--initial-cluster-state", state])
            .args(["--listen-client-urls", &clients, "--advertise-client-urls", &clients])
            .args(["--listen-peer-urls", &peers, "--initial-advertise-peer-urls", &peers])
            // The default quota of 2 GB is too small for large values of `--entries`.
            .args([
                "--quota-backend-bytes",
                "8589934592",
                "--logger",
                "zap",
                "--log-level",
                "fatal",
            ])
            .arg("--data-dir")
            .arg(self.dir.join(&name))
            .stdout(Stdio::null())
            .spawn()?;
        let channel = Endpoint::from_shared(clients)?.connect_lazy();
        self.members.push(Member { process, name, url: peers, channel });
        Ok(())
    }

    async fn revision(&self, member: usize) -> Result<i64> {
        let range = Range { key: b"key".into(), serializable: true, ..Range::default() };
        let response: RangeResponse =
            call(&self.members[member].channel, "/etcdserverpb.KV/Range", range).await?;
        Ok(response.header.unwrap_or_default().revision)
    }
}

impl trial::Cluster for Cluster {
    /// etcd's default limit on operations per transaction.
    const BATCH: u64 = 128;

    async fn start(dir: &Path) -> Result<Cluster> {
        let mut cluster =
            Cluster { members: Vec::new(), dir: dir.into(), revision: AtomicI64::new(0) };
        let all = (0..3).map(|i| Ok((format!("n{i}"), url()?))).collect::<Result<Vec<_>>>()?;
        for _ in 0..3 {
            cluster.add(&all, "new")?;
        }
        // The members accept writes once they have elected a leader.
        let begun = Instant::now();
        for member in &cluster.members {
            let range = || Range { key: b"key".into(), ..Range::default() };
            while let Err(error) =
                call::<_, RangeResponse>(&member.channel, "/etcdserverpb.KV/Range", range()).await
            {
                ensure!(begun.elapsed() < STARTUP_TIMEOUT, "etcd did not respond: {error}");
                sleep(RETRY_INTERVAL).await;
            }
        }
        Ok(cluster)
    }

    async fn watch(&self) -> Result<mpsc::Receiver<String>> {
        let create = WatchCreate { key: b"timed/".into(), range_end: b"timed0".into() };
        let requests =
            stream::iter([WatchRequest { create: Some(create) }]).chain(stream::pending());
        let mut responses = api::open::<_, WatchResponse>(
            &self.members[1].channel,
            "/etcdserverpb.Watch/Watch",
            requests,
        )
        .await?;
        ensure!(
            responses.message().await?.is_some_and(|first| first.created),
            "etcd refused the watch"
        );
        let (sender, receiver) = mpsc::channel(1);
        tokio::spawn(async move {
            while let Ok(Some(response)) = responses.message().await {
                for Event { kv } in response.events {
                    let key = String::from_utf8_lossy(&kv.unwrap_or_default().key).into_owned();
                    if sender.send(key).await.is_err() {
                        return;
                    }
                }
            }
        });
        Ok(receiver)
    }

    async fn put(&self, keys: Vec<String>) -> Result<()> {
        let put = |key: String| Write { put: Some(Put { key: key.into(), value: VALUE.into() }) };
        let txn = Txn { success: keys.into_iter().map(put).collect() };
        let response: TxnResponse =
            call(&self.members[0].channel, "/etcdserverpb.KV/Txn", txn).await?;
        self.revision.fetch_max(response.header.unwrap_or_default().revision, Relaxed);
        Ok(())
    }

    async fn grow(&mut self) -> Result<()> {
        let mut all: Vec<_> =
            self.members.iter().map(|member| (member.name.clone(), member.url.clone())).collect();
        all.push((format!("n{}", all.len()), url()?));
        let add = MemberAdd { urls: all.last().map(|last| last.1.clone()).into_iter().collect() };
        // etcd refuses to add a member during a cluster's first seconds.
        let begun = Instant::now();
        while let Err(error) = call::<_, IgnoredResponse>(
            &self.members[0].channel,
            "/etcdserverpb.Cluster/MemberAdd",
            add.clone(),
        )
        .await
        {
            ensure!(begun.elapsed() < STARTUP_TIMEOUT, "cannot add an etcd member: {error}");
            sleep(RETRY_INTERVAL).await;
        }
        self.add(&all, "existing")
    }

    async fn has_all(&self, node: usize) -> Result<bool> {
        // A member that has just started does not respond yet.
        Ok(self.revision(node).await.unwrap_or(0) >= self.revision.load(Relaxed))
    }

    async fn count(&self, node: usize) -> Result<u64> {
        let range =
            Range { key: vec![0], range_end: vec![0], serializable: true, count_only: true };
        let response: RangeResponse =
            call(&self.members[node].channel, "/etcdserverpb.KV/Range", range).await?;
        Ok(response.count as u64)
    }

    fn processes(&self) -> Vec<u32> {
        self.members.iter().map(|member| member.process.id()).collect()
    }
}
