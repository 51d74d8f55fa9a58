//! Whether anybody else is behind the seeds. It is looked up when somebody asks, and kept for a while.

use bruit::Node;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// An answer holds for so long: as long as a name server's records of pods.
const FRESH: Duration = Duration::from_secs(5);
/// Whoever asks waits so long for a name server, then takes the last answer: a probe of Kubernetes waits a second.
const PATIENCE: Duration = Duration::from_millis(500);

/// What is known of those behind the seeds.
#[derive(Default)]
pub(super) struct SeedLookup(watch::Sender<Cached>);

#[derive(Default)]
struct Cached {
    looking: bool,
    at: Option<Instant>,
    others: Option<bool>,
}

impl SeedLookup {
    /// Whether the seeds lead to an address that is not this node's own. One that cannot be looked up leads nowhere: a headless
    /// service of Kubernetes without a pod that is ready has no name. Nothing before the first answer.
    pub(super) async fn others(self: &Arc<SeedLookup>, node: &Node, seeds: &[String]) -> Option<bool> {
        if seeds.is_empty() {
            return Some(false);
        }
        let due = self.0.send_if_modified(|seen| {
            let due = !seen.looking && seen.at.is_none_or(|at| at.elapsed() > FRESH);
            seen.looking |= due;
            due
        });
        if due {
            let (seed_lookup, node, seeds) = (Arc::clone(self), node.clone(), seeds.to_vec());
            tokio::spawn(async move {
                let mut others = false;
                for seed in &seeds {
                    others |= bruit::resolve(seed).await.is_ok_and(|found| found.iter().any(|at| !is_own(&node, *at)));
                }
                seed_lookup.0.send_replace(Cached { looking: false, at: Some(Instant::now()), others: Some(others) });
            });
        }
        let mut seen = self.0.subscribe();
        let _ = timeout(PATIENCE, seen.wait_for(|seen| !seen.looking)).await;
        seen.borrow().others
    }
}

/// Whether this node is bound there. Bound to all interfaces, it is so at each address of this machine.
fn is_own(node: &Node, at: SocketAddr) -> bool {
    let bound = node.local_addr();
    let all = bound.ip().is_unspecified() && bound.port() == at.port();
    at == bound || node.advertised().contains(&at) || (all && is_local(at).unwrap_or(false))
}

/// Whether this machine has the address: then packets there leave from it. None is sent.
fn is_local(at: SocketAddr) -> std::io::Result<bool> {
    let any: IpAddr = if at.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let probe = UdpSocket::bind((any, 0))?;
    probe.connect(at)?;
    Ok(probe.local_addr()?.ip() == at.ip())
}
