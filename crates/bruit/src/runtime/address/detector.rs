//! Detects the address of a node that is bound to all interfaces, and remembers it across restarts.

use super::choice::{Current, choose};
use super::host::{Destinations, Host};
use super::{CHECK_INTERVAL, LOG_TARGET, advertise};
use crate::runtime::disk::SmallFiles;
use crate::runtime::handle::CommandSender;
use crate::runtime::resolve::resolve_all;
use crate::runtime::watch;
use crate::types::error::{StartError, Stopped};
use bruit_stacks::Stack;
use bruit_stacks::swim::Unreachable;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tracing::warn;

/// How long startup waits for seed names to resolve. If they resolve later, a check corrects the
/// address.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// The file in the data directory that has the last routed IP address, as a line of text.
const FILE: &str = "address";

#[derive(Debug)]
pub(crate) struct Detector {
    bound: SocketAddr,
    seeds: Vec<String>,
    files: Option<SmallFiles>,
    /// The contents of [`FILE`] at the start.
    restored: Option<IpAddr>,
    /// The address at the start.
    pub(super) initial: SocketAddr,
    /// The last address that was chosen as the source of a route to the cluster.
    routed: watch::Sender<Option<IpAddr>>,
}

impl Detector {
    /// Makes the first choice.
    pub(super) async fn start(
        bound: SocketAddr,
        seeds: &[String],
        files: Option<SmallFiles>,
    ) -> Result<Detector, StartError> {
        let restored = restore(files.as_ref()).await;
        let mut to = Destinations::of(seeds);
        if Host::new(bound).sources(&to.seeds).is_empty() {
            let lookups = resolve_all(seeds, Instant::now() + LOOKUP_TIMEOUT).await;
            to.seeds.extend(lookups.into_iter().flat_map(|lookup| lookup.addresses));
        }
        let choice = Host::new(bound).first_choice(&to, restored);
        let ip = choice.ip().ok_or(StartError::NoAddress { bound })?;
        Ok(Detector {
            bound,
            seeds: seeds.to_vec(),
            files,
            restored,
            initial: SocketAddr::new(ip, bound.port()),
            routed: watch::Sender::new(choice.routed().or(restored)),
        })
    }

    /// Repeats the choice for as long as the node runs.
    pub(super) async fn follow(&self, node: &CommandSender<Stack>) -> Result<(), Stopped> {
        let repeat = async {
            loop {
                self.revise(node, Destinations::of(&self.seeds), Memory::Kept).await?;
                node.idle_for(CHECK_INTERVAL).await;
            }
        };
        // A slow disk does not delay the checks.
        tokio::select! {
            biased;
            stopped = repeat => stopped,
            Some(()) = self.keep_stored() => Ok(()),
        }
    }

    /// Chooses the address for a join through `contacts`, as a first start with these seeds would.
    /// A later correction may not reach them, since it goes to the addresses that they advertise.
    pub(super) async fn prepare_join(
        &self,
        node: &CommandSender<Stack>,
        contacts: &[SocketAddr],
    ) -> Result<(), Stopped> {
        // A node with peers has an address to lose, so for it only a completed join counts.
        if !node.call(|node, _| node.protocol().has_live_peers()).await? {
            let mut to = Destinations::of(&[]);
            to.seeds.extend(contacts);
            self.revise(node, to, Memory::Ignored).await?;
        }
        Ok(())
    }

    /// Makes the next choice, and advertises its result.
    async fn revise(
        &self,
        node: &CommandSender<Stack>,
        to: Destinations,
        memory: Memory,
    ) -> Result<(), Stopped> {
        let read = node.call(move |node, _| {
            let swim = node.protocol().swim();
            let is_unreachable = swim.diagnostics().unreachable() == Some(Unreachable::Address);
            (swim.me().record.addresses()[0].ip(), is_unreachable, to.extend(node.protocol()))
        });
        let (old, is_unreachable, to) = read.await?;
        let routed = if memory == Memory::Kept { *self.routed.borrow() } else { None };
        let choice = {
            let host = Host::new(self.bound);
            let current = match host.current(&to, routed, Some(old)) {
                current if is_unreachable && current.ip() == Some(old) => Current::Unreachable(old),
                current => current,
            };
            choose(current, &host.routes(&to, current))
        };
        if let Some(ip) = choice.routed() {
            self.routed.send_if_modified(|routed| routed.replace(ip) != Some(ip));
        }
        match choice.ip() {
            Some(ip) if ip != old => advertise(node, vec![(ip, self.bound.port()).into()]).await,
            _ => Ok(()),
        }
    }

    /// Writes each routed address to the data directory. Returns `None` if there is no directory.
    async fn keep_stored(&self) -> Option<()> {
        let files = self.files.as_ref()?;
        let mut routed = self.routed.subscribe();
        let mut stored = self.restored;
        let mut has_failed = false;
        loop {
            let ip = routed.wait_for(|ip| *ip != stored).await.ok()??;
            match files.replace(FILE, Box::new(format!("{ip}\n"))).await {
                Ok(()) => stored = Some(ip),
                Err(error) => {
                    if !std::mem::replace(&mut has_failed, true) {
                        warn!(target: LOG_TARGET, %error, "cannot store the address; retrying");
                    }
                    sleep(CHECK_INTERVAL).await;
                }
            }
        }
    }
}

/// Whether a choice starts from the last routed address.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Memory {
    Kept,
    Ignored,
}

/// Reads the stored address. A node can do without it, so a damaged file counts as none.
async fn restore(files: Option<&SmallFiles>) -> Option<IpAddr> {
    let contents = files?.read(FILE).await.ok()??;
    str::from_utf8(&contents).ok()?.trim().parse().ok()
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use crate::runtime::interfaces::Interfaces;
    use crate::runtime::platform;
    use crate::runtime::test_namespace::isolated;

    async fn initial(bound: &str, seeds: &[String]) -> Result<String, StartError> {
        Ok(Detector::start(bound.parse().unwrap(), seeds, None).await?.initial.to_string())
    }

    #[tokio::test]
    async fn a_damaged_file_counts_as_no_address() {
        let path = std::env::temp_dir().join(format!("bruit-address-{}", std::process::id()));
        let platform = platform::current();
        let directory = platform.lock(path.clone()).unwrap();
        let files = SmallFiles::new(&directory, platform);
        assert_eq!(restore(Some(&files)).await, None);
        let cases: [(&[u8], _); 4] = [
            (b"10.8.0.3\n", Some([10, 8, 0, 3].into())),
            (b"10.8.", None),
            (b"", None),
            (b"\xff\0", None),
        ];
        for (contents, expected) in cases {
            std::fs::write(path.join(FILE), contents).unwrap();
            assert_eq!(restore(Some(&files)).await, expected);
        }
        std::fs::remove_dir_all(path).unwrap();
    }

    #[tokio::test]
    #[ignore = "needs root"]
    async fn a_start_resolves_its_seeds_and_needs_no_default_route() {
        isolated("ip addr add fd00::2/64 dev eth0 nodad", async {
            assert!(matches!(initial("0.0.0.0:1", &[]).await, Err(StartError::NoAddress { .. })));
            let seeds = ["localhost:7".into()];
            assert_eq!(initial("0.0.0.0:1", &seeds).await.unwrap(), "127.0.0.1:1");
            // The kernel reports a new link as running only after a moment.
            while Interfaces::read().routable().next().is_none() {
                sleep(Duration::from_millis(20)).await;
            }
            assert_eq!(initial("[::]:1", &seeds).await.unwrap(), "[fd00::2]:1");
        })
        .await;
    }
}
