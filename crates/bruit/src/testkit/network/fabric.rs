//! The state that all hosts of a simulation share, and the links between them.

use super::disk::Stored;
use super::socket::Port;
use bruit_proto::Rng;
use bruit_sim::PathMtu;
use std::collections::{BTreeMap, BTreeSet};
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
    /// Notified when the faults or the time limit change, or a task fails.
    pub(super) changed: Notify,
}

pub(super) struct State {
    pub(super) rng: Rng,
    /// In the order of their addresses.
    pub(super) hosts: Vec<HostState>,
    pub(super) ports: BTreeMap<SocketAddr, Port>,
    /// The links that one-way partitions have cut.
    cuts: BTreeSet<Link>,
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
    pub(super) path_mtu: Option<PathMtu>,
    /// Whether any code has been run or spawned on the host.
    pub(super) is_used: bool,
    pub(super) tasks: Vec<AbortHandle>,
    /// The tasks that wait for the end of a pause, or `None` if the host is running.
    pub(super) paused: Option<Vec<Waker>>,
    /// The start of the current suspend, during which the host is also paused.
    pub(super) suspended_at: Option<Instant>,
    /// The total length of the suspends that have ended.
    pub(super) suspended_time: Duration,
    /// How far the host's wall clock is ahead, in milliseconds.
    pub(super) clock_offset: i64,
    pub(super) directories: BTreeMap<PathBuf, Stored>,
}

/// What crosses a link at once, with the size of its payload.
#[derive(Clone, Copy)]
pub(super) enum Packet {
    Datagram(usize),
    Segments(usize),
}

/// The ends of a path through the network.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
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
    fn host_at(&self, address: IpAddr) -> Option<&HostState> {
        let IpAddr::V4(address) = address else { return None };
        self.hosts.get(address.to_bits().checked_sub(FIRST_ADDRESS.to_bits())? as usize)
    }

    pub(super) fn is_suspended(&self, address: IpAddr) -> bool {
        self.host_at(address).is_some_and(|host| host.suspended_at.is_some())
    }

    /// Returns whether a packet can cross the link, apart from random loss.
    fn passes(&self, link: Link, packet: Packet) -> bool {
        let (Some(from), Some(to)) = (self.host_at(link.from), self.host_at(link.to)) else {
            return false;
        };
        let mtu = from.path_mtu.into_iter().chain(to.path_mtu).min();
        let is_dropped = match packet {
            Packet::Datagram(bytes) => mtu.is_some_and(|mtu| mtu.drops_datagram(bytes)),
            // Segments need their acknowledgements.
            Packet::Segments(bytes) => {
                mtu.is_some_and(|mtu| mtu.stalls_write(bytes))
                    || self.cuts.contains(&link.reversed())
            }
        };
        let is_cut = from.side != to.side || self.cuts.contains(&link);
        let is_suspended = from.suspended_at.is_some() || to.suspended_at.is_some();
        link.from == link.to || !(is_dropped || is_cut || is_suspended)
    }

    pub(super) fn partition(&mut self, hosts: &[usize]) {
        let side = self.hosts.iter().map(|host| host.side).max().unwrap_or(0) + 1;
        for host in hosts {
            self.hosts[*host].side = side;
        }
    }

    pub(super) fn partition_one_way(&mut self, from: &[usize], to: &[usize]) {
        for from in from.iter().copied().map(address_of) {
            self.cuts.extend(to.iter().map(|to| Link { from, to: address_of(*to) }));
        }
    }

    pub(super) fn heal(&mut self) {
        self.cuts.clear();
        for host in &mut self.hosts {
            host.side = 0;
            host.path_mtu = None;
        }
    }

    /// Decides the fate of one packet: returns its delay, or `None` if it is lost.
    pub(super) fn transmit(&mut self, link: Link, packet: Packet) -> Option<Duration> {
        let is_lost =
            !self.passes(link, packet) || (link.from != link.to && self.rng.chance(self.loss_ppm));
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
            cuts: BTreeSet::new(),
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

    /// Changes the state, and wakes the tasks that wait for a change.
    pub(super) fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.state());
        self.changed.notify_waiters();
    }

    /// Waits until TCP has carried a payload of `bytes` across the link, with as many
    /// retransmissions as that takes.
    pub(super) async fn carry(&self, link: Link, bytes: usize) {
        let packet = Packet::Segments(bytes);
        let mut timeout = MIN_RETRANSMISSION;
        loop {
            let delay = self.state().transmit(link, packet);
            if let Some(delay) = delay {
                return sleep(delay).await;
            }
            self.wait_until_passes(link, packet).await;
            sleep(timeout).await;
            timeout = MAX_RETRANSMISSION.min(timeout * 2);
        }
    }

    async fn wait_until_passes(&self, link: Link, packet: Packet) {
        loop {
            let changed = self.changed.notified();
            if self.state().passes(link, packet) {
                return;
            }
            changed.await;
        }
    }
}
