//! Workers announce where they serve and whether they are ready, and a router follows them.

use bruit::state::MemberState;
use bruit::{Builder, Node};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

pub(crate) type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The address of each ready worker, by its name.
pub(crate) type Pool = BTreeMap<String, String>;

/// Starts a worker that is not ready yet, whatever its previous process has published.
pub(crate) async fn start_worker(builder: Builder, address: &str) -> Result<Node> {
    Ok(builder.state_key("worker/address", address).start().await?)
}

/// Adds a worker that has warmed up to every pool.
pub(crate) async fn set_ready(worker: &Node) -> Result<()> {
    worker.state().set("worker/ready", "yes").await?;
    Ok(())
}

/// Takes a worker out of the pools, lets its requests finish, and leaves the cluster.
pub(crate) async fn stop_worker(worker: &Node) -> Result<()> {
    worker.state().set("worker/ready", "no").await?;
    sleep(Duration::from_millis(200)).await;
    Ok(worker.leave().await?)
}

/// Starts a router, and returns it with the current pool.
pub(crate) async fn start_router(builder: Builder) -> Result<(Node, watch::Receiver<Pool>)> {
    let node = builder.enable_state().start().await?;
    let (sender, pool) = watch::channel(Pool::new());
    let mut members = node.state().watch("worker/");
    node.spawn(async move {
        while let Some(members) = members.next().await {
            sender.send_replace(members.iter().filter_map(ready_worker).collect());
        }
    });
    Ok((node, pool))
}

fn ready_worker(member: &MemberState) -> Option<(String, String)> {
    let address = member.get("worker/address")?;
    let is_ready = member.get("worker/ready") == Some("yes");
    is_ready.then(|| (member.name().to_owned(), address.to_owned()))
}
