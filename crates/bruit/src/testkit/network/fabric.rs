//! The state that all hosts of a simulation share, and the links between them.

use super::disk::Stored;
use super::socket::Port;
use bruit_proto::Rng;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::Waker;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep};

/// The address of the first host. A loopback address needs no encryption key.
const FIRST_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 1, 0, 1);
/// The bounds of TCP's retransmission timeout, which doubles with each loss.
const MIN_RETRANSMISSION: Duration = Duration::from_millis(200);
const MAX_RETRANSMISSION: Duration = Duration::from_secs(120);

pub(super) struct Fabric {
    state: Mutex<State>,
    pub(super) start: Instant,
    /// Notified when a partition ends, the time limit changes or a task fails.
    pub(super) changed: Notify,
}

pub(super) struct State {
    pub(super) rng: Rng,
    /// In the order of their addresses.
    pub(super) hosts: Vec<HostState>,
    pub(super) ports: BTreeMap<SocketAddr, Port>,
    pub(super) latency: Duration,
    pub(super) loss_ppm: u32,
    pub(super) time_limit: Duration,
    pub(super) failure: Option<String>,
}

#[derive(Default)]
pub(super) struct HostState {
    pub(super) name: String,
    pub(super) aliases: Vec<String>,
    /// Hosts on the same side of all partitions have the same number.
    side: usize,
    /// Whether any code has been run or spawned on the host.
    pub(super) is_used: bool,
    pub(super) tasks: Vec<AbortHandle>,
    /// The tasks that wait for the end of a pause, or `None` if the host is running.
    pub(super) paused: Option<Vec<Waker>>,
    pub(super) directories: BTreeMap<PathBuf, Stored>,
}

/// The ends of a path through the network.
#[derive(Clone, Copy)]
pub(super) struct Link {
    pub(super) from: IpAddr,
    pub(super) to: IpAddr,
}

impl Link {
    pub(super) fn reversed(self) -> Link {
        Link { from: self.to, to: self.from }
    }
}

pub(super) fn address_of(host: usize) -> IpAddr {
    Ipv4Addr::from_bits(FIRST_ADDRESS.to_bits() + host as u32).into()
}

impl State {
    fn side_of(&self, address: IpAddr) -> Option<usize> {
        let IpAddr::V4(address) = address else { return None };
        let index = address.to_bits().checked_sub(FIRST_ADDRESS.to_bits())?;
        Some(self.hosts.get(index as usize)?.side)
    }

    fn is_up(&self, link: Link) -> bool {
        self.side_of(link.from) == self.side_of(link.to)
    }

    /// Decides the fate of one packet: returns its delay, or `None` if it is lost.
    pub(super) fn transmit(&mut self, link: Link) -> Option<Duration> {
        let is_lost = !self.is_up(link) || (link.from != link.to && self.rng.chance(self.loss_ppm));
        let millis = u32::try_from(self.latency.as_millis()).unwrap_or(u32::MAX - 1);
        (!is_lost).then(|| self.latency + Duration::from_millis(self.rng.below(millis + 1).into()))
    }

    pub(super) fn find_host(&self, name: &str) -> Option<usize> {
        self.hosts.iter().position(|host| host.name == name)
    }

    /// Returns the addresses of the hosts that have this name or alias.
    pub(super) fn resolve(&self, name: &str) -> Vec<IpAddr> {
        let is_match = |known: &String| {
            known.trim_end_matches('.').eq_ignore_ascii_case(name.trim_end_matches('.'))
        };
        let hosts = self.hosts.iter().enumerate();
        hosts
            .filter(|(_, host)| is_match(&host.name) || host.aliases.iter().any(is_match))
            .map(|(i, _)| address_of(i))
            .collect()
    }
}

impl Fabric {
    pub(super) fn new(seed: u64, time_limit: Duration) -> Fabric {
        let state = State {
            rng: Rng::seeded(seed),
            hosts: Vec::new(),
            ports: BTreeMap::new(),
            latency: Duration::from_millis(1),
            loss_ppm: 0,
            time_limit,
            failure: None,
        };
        Fabric { state: Mutex::new(state), start: Instant::now(), changed: Notify::new() }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the name of a host that does not exist as the error.
    pub(super) fn partition<'a>(&self, names: &'a [String]) -> Result<(), &'a str> {
        let mut state = self.state();
        let hosts: Vec<usize> = names
            .iter()
            .map(|name| state.find_host(name).ok_or(name.as_str()))
            .collect::<Result<_, _>>()?;
        let side = state.hosts.iter().map(|host| host.side).max().unwrap_or(0) + 1;
        for host in hosts {
            state.hosts[host].side = side;
        }
        self.changed.notify_waiters();
        Ok(())
    }

    pub(super) fn heal(&self) {
        for host in &mut self.state().hosts {
            host.side = 0;
        }
        self.changed.notify_waiters();
    }

    /// Waits until a TCP segment has crossed the link, with as many retransmissions as that takes.
    pub(super) async fn carry(&self, link: Link) {
        let mut timeout = MIN_RETRANSMISSION;
        loop {
            let delay = self.state().transmit(link);
            if let Some(delay) = delay {
                return sleep(delay).await;
            }
            self.wait_until_up(link).await;
            sleep(timeout).await;
            timeout = MAX_RETRANSMISSION.min(timeout * 2);
        }
    }

    async fn wait_until_up(&self, link: Link) {
        loop {
            let changed = self.changed.notified();
            if self.state().is_up(link) {
                return;
            }
            changed.await;
        }
    }
}
