//! The addresses that a node advertises. They are [configured](Configured), or
//! [detected](Detector) from the routes of the machine, and in both cases follow its changes.

mod choice;
mod configured;
mod detector;
mod host;

use crate::runtime::disk::SmallFiles;
use crate::runtime::handle::CommandSender;
use crate::types::error::{StartError, Stopped};
use bruit_stacks::Stack;
pub(crate) use configured::Advertise;
use configured::Configured;
use detector::Detector;
use ipnet::IpNet;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::sleep;
use tracing::{info, warn};

const LOG_TARGET: &str = "bruit::address";
/// The interval between checks of the advertised address. A suspicion in a large cluster lasts
/// longer.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The interval between checks while a node waits for its first address.
const WAIT_INTERVAL: Duration = Duration::from_millis(250);

/// Where the advertised addresses of a node come from.
#[derive(Debug)]
pub(crate) enum Addresses {
    Configured(Configured),
    Detected(Detector),
}

impl Addresses {
    /// Without entries, a node advertises its bound address, or detects one if it is bound to all
    /// interfaces.
    pub(crate) async fn new(
        bound: SocketAddr,
        entries: &[Advertise],
        seeds: &[String],
        files: Option<SmallFiles>,
    ) -> Result<Addresses, StartError> {
        Ok(match entries {
            [] if bound.ip().is_unspecified() => {
                Addresses::Detected(Detector::start(bound, seeds, files).await?)
            }
            [] => Addresses::Configured(Configured::new(bound, &[Advertise::Address(bound)])?),
            _ => Addresses::Configured(Configured::new(bound, entries)?),
        })
    }

    /// Returns the addresses with which the node would start now. There are none if it has to wait
    /// for one.
    pub(crate) fn initial(&self) -> Vec<SocketAddr> {
        match self {
            Addresses::Configured(configured) => configured.resolve(),
            Addresses::Detected(detector) => vec![detector.initial],
        }
    }

    /// Waits until there are [initial](Addresses::initial) addresses.
    pub(crate) async fn wait(&self) -> Vec<SocketAddr> {
        let mut addresses = self.initial();
        if let Some(networks) = self.awaited() {
            warn!(target: LOG_TARGET, ?networks, "waiting for an address to advertise");
        }
        while addresses.is_empty() {
            sleep(WAIT_INTERVAL).await;
            addresses = self.initial();
        }
        addresses
    }

    /// Returns the configured networks if the last check found nothing to advertise.
    pub(crate) fn awaited(&self) -> Option<Vec<IpNet>> {
        match self {
            Addresses::Configured(configured) => configured.awaited(),
            Addresses::Detected(_) => None,
        }
    }

    /// Keeps the addresses of a running node current.
    pub(crate) async fn follow(&self, node: CommandSender<Stack>) {
        _ = match self {
            Addresses::Configured(configured) => configured.follow(&node).await,
            Addresses::Detected(detector) => detector.follow(&node).await,
        };
    }

    /// Chooses the address for a join through `contacts`, unless it is configured.
    pub(crate) async fn prepare_join(
        &self,
        node: &CommandSender<Stack>,
        contacts: &[SocketAddr],
    ) -> Result<(), Stopped> {
        match self {
            Addresses::Configured(_) => Ok(()),
            Addresses::Detected(detector) => detector.prepare_join(node, contacts).await,
        }
    }
}

/// Makes the node advertise these addresses, and logs a change.
async fn advertise(node: &CommandSender<Stack>, new: Vec<SocketAddr>) -> Result<(), Stopped> {
    let set = node.call(move |node, now| {
        let old = node.protocol().swim().me().record.addresses();
        // Setting the same addresses would discard the evidence that they are unreachable.
        if old != new {
            let before = list(old);
            let after = list(&new);
            if node.command(now, |stack, cx| stack.set_addresses(cx, new)).is_ok() {
                info!(
                    target: LOG_TARGET,
                    old = %before,
                    new = %after,
                    "the advertised address has changed"
                );
            }
        }
    });
    set.await
}

/// Joins addresses or networks for a message.
pub(crate) fn list(items: &[impl ToString]) -> String {
    items.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
