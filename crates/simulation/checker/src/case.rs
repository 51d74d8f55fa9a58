//! Test cases for the simulator. A case fully determines one run. It is generated from a seed, and
//! can be saved as JSON, replayed and shrunk.

mod offer;
mod transports;

pub use offer::Offer;
pub use transports::Transports;

use bruit_sim::{Bandwidth, Delay, Links, PathFault, PathMtu};
use bruit_stacks::Spread;
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::time::Duration;

/// The maximum packet size with the default settings, in bytes, which invariant M8 checks.
pub(crate) const MAX_PACKET_BYTES: usize = 1_200;
/// The number of events that each node retains. It is an eighth of the default, so that a stream of
/// events can evict those that a disconnected node has missed.
pub(crate) const EVENT_WINDOW: usize = 512;
/// The MTU of a typical tunnel, which passes every datagram of a node, but no full segment.
pub(crate) const TUNNEL_MTU: usize = 1_400;
/// The datagram rate that invariant M8 allows one node, averaged over ten seconds, with 41 nodes
/// and all faults active.
pub(crate) const MAX_PACKETS_PER_S: u64 = 200;
/// The longest processing time per event, in microseconds, at which a host keeps up with
/// `MAX_PACKETS_PER_S`. Its queue then stays short, so declaring it dead is a violation. A slower
/// host may be a full socket buffer behind when it is probed or suspected, and may be declared dead
/// before it has read the suspicion.
pub const MAX_TIMELY_SERVICE_US: u64 = 1_000_000 / MAX_PACKETS_PER_S;

/// A simulation scenario: cluster parameters, a script of timed actions and a seed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[doc(alias = "scenario")]
pub struct Case {
    /// The seed of all random number generators in the run.
    pub seed: u64,
    /// The number of hosts.
    pub nodes: u32,
    /// The hosts that nodes contact to join the cluster.
    pub seeds: Vec<u32>,
    /// The initial network conditions.
    pub links: Links,
    /// How long dead members are retained, in seconds; 0 selects the default.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tombstone_s: u64,
    /// Whether traffic is encrypted.
    #[serde(default, skip_serializing_if = "is_default")]
    pub sealed: bool,
    /// The dissemination protocol for events.
    #[serde(default, skip_serializing_if = "is_default")]
    pub carry: Dissemination,
    /// The number of network segments with IP multicast; 0 disables multicast. Host `i` is on
    /// segment `i % segments`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub segments: u32,
    /// The number of zones; 0 for nodes without the tag `zone`. Host `i` is in zone `i % zones`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub zones: u32,
    /// The hosts without UDP.
    #[serde(default, skip_serializing_if = "is_default")]
    pub transports: Transports,
    /// Whether nodes use partial membership, in which each tracks only its neighbours.
    #[serde(default, skip_serializing_if = "is_default")]
    pub partial: bool,
    /// Whether each node runs a replica of the key-value store.
    #[serde(default, skip_serializing_if = "is_default")]
    pub kv: bool,
    /// The crash policy of the hash ring, or `None` if the nodes run no ring.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ring: Option<CrashPolicy>,
    /// The start of the fault-free phase, in milliseconds. Partitions heal, links become reliable,
    /// and paused processes resume.
    pub calm_ms: u64,
    /// The end of the run, in milliseconds.
    pub end_ms: u64,
    /// The name of the mutant (injected bug) to enable, or empty for none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub mutant: String,
    /// The actions, in order of time.
    pub script: Vec<Entry>,
}

/// What happens to the ring slots of a node that crashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CrashPolicy {
    /// The slots are reassigned to other nodes.
    Move,
    /// The slots stay assigned to the crashed node.
    Hold,
}

/// The dissemination protocol for the events of a case.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Dissemination {
    /// The built-in retransmit queue of the event protocol.
    #[default]
    Backlog,
    /// Rumor mongering.
    Rumor,
    /// Direct mail.
    Mail,
    /// Tree multicast.
    Tree,
    /// Each of the four protocols on a quarter of the hosts, as during a rolling configuration
    /// change.
    Mixed,
}

impl Dissemination {
    /// Returns the protocol that `host` uses.
    pub(crate) fn for_host(self, host: u32) -> Spread {
        // An interval suited to a LAN.
        let interval = Duration::from_millis(100);
        match (self, host % 4) {
            (Dissemination::Backlog, _) | (Dissemination::Mixed, 0) => Spread::Backlog,
            (Dissemination::Rumor, _) | (Dissemination::Mixed, 1) => Spread::rumor(interval),
            (Dissemination::Mail, _) | (Dissemination::Mixed, 2) => Spread::mail(interval),
            (Dissemination::Tree, _) | (Dissemination::Mixed, _) => Spread::tree(interval),
        }
    }
}

/// What a broken path silently drops, in both directions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Drops {
    /// All TCP segments.
    Tcp,
    /// Full TCP segments, like a tunnel with a wrong MTU.
    LargePackets,
}

impl From<Drops> for PathFault {
    fn from(drops: Drops) -> PathFault {
        match drops {
            Drops::Tcp => PathFault::Tcp,
            Drops::LargePackets => PathFault::LargePackets(PathMtu::new(TUNNEL_MTU)),
        }
    }
}

/// A timed action in a script.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Entry {
    /// The time of the action, in milliseconds.
    pub at_ms: u64,
    /// The action.
    #[serde(flatten)]
    pub act: Act,
}

/// A fault or a user operation. An action that does not apply at its time is ignored, so any subset
/// of a script is valid.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "kebab-case")]
pub enum Act {
    /// Starts the process of a host and joins the cluster through the seeds.
    Start {
        /// The host.
        node: u32,
        /// Whether the disk is erased first.
        #[serde(default, skip_serializing_if = "is_default")]
        wipe: bool,
        /// Whether the process listens on a different port than its predecessor.
        #[serde(default, skip_serializing_if = "is_default")]
        moved: bool,
    },
    /// Kills the process of a host, without a graceful leave.
    Kill {
        /// The host.
        node: u32,
        /// Whether the host loses power too.
        #[serde(default, skip_serializing_if = "is_default")]
        unplug: bool,
    },
    /// Starts a graceful leave. The process exits when the leave completes.
    Leave {
        /// The host.
        node: u32,
    },
    /// Pauses the process of a host.
    Pause {
        /// The host.
        node: u32,
        /// The length of the pause, in milliseconds.
        ms: u64,
    },
    /// Slows the CPU of a host. Each received datagram or stream segment, and each timer wake-up,
    /// takes a fixed time. Input that arrives meanwhile is queued, or dropped if the socket buffer
    /// is full.
    Slow {
        /// The host.
        node: u32,
        /// The processing time per event, in microseconds.
        service_us: u64,
        /// The capacity of the socket buffer, in datagrams.
        queue: u32,
        /// The length of the slowdown, in milliseconds.
        ms: u64,
    },
    /// Holds back all traffic to a host, then delivers it at once.
    Clog {
        /// The receiving host.
        node: u32,
        /// How long traffic is held back, in milliseconds.
        ms: u64,
    },
    /// Routes all traffic through one shared link, or removes that link.
    Bottleneck {
        /// The rate and queue size of the link, or `None` to remove it.
        #[serde(default, skip_serializing_if = "is_default")]
        link: Option<Bandwidth>,
    },
    /// Puts a set of hosts behind a limited link, or removes that link.
    SiteLink {
        /// The hosts behind the link.
        site: Vec<u32>,
        /// The rate and queue size in each direction, or `None` to remove the link.
        #[serde(default, skip_serializing_if = "is_default")]
        link: Option<Bandwidth>,
    },
    /// Partitions a set of hosts from all others, in both directions.
    Cut {
        /// The hosts on one side of the partition.
        side: Vec<u32>,
    },
    /// Blocks traffic in one direction.
    OneWay {
        /// The sending hosts.
        from: Vec<u32>,
        /// The receiving hosts.
        to: Vec<u32>,
    },
    /// Silently drops the large packets to and from a host, like a tunnel with a wrong MTU.
    Mtu {
        /// The host.
        node: u32,
        /// The size of the largest IP packet that passes; at least 68.
        bytes: usize,
    },
    /// Breaks the paths between one host and several others. Small datagrams still pass.
    BreakPaths {
        /// The host at one end of each path.
        node: u32,
        /// The hosts at the other ends.
        peers: Vec<u32>,
        /// What the paths drop.
        drops: Drops,
    },
    /// Ends all partitions, including one-way ones, wrong MTUs and broken paths.
    Heal,
    /// Changes the network conditions.
    Links {
        /// The new conditions.
        links: Links,
    },
    /// Sets the clock drift of a host and steps its wall clock.
    Clock {
        /// The host.
        node: u32,
        /// The drift, in microseconds gained per second.
        #[serde(default, skip_serializing_if = "is_default")]
        ppm: i32,
        /// The step of the wall clock, in milliseconds.
        #[serde(default, skip_serializing_if = "is_default")]
        jump_ms: i64,
    },
    /// Broadcasts one event.
    Event {
        /// The sending host.
        node: u32,
        /// The payload size, in bytes.
        bytes: u32,
    },
    /// Broadcasts events at a fixed interval.
    Stream {
        /// The sending host.
        node: u32,
        /// The payload size of each event, in bytes.
        bytes: u32,
        /// The interval between events, in milliseconds; at least 1.
        every_ms: u64,
        /// How long the host keeps sending, in milliseconds.
        ms: u64,
    },
    /// Appends an operator command to the cluster history.
    Ask {
        /// The host that receives the command.
        node: u32,
    },
    /// Queries the cluster-wide sum of a gauge.
    Sum {
        /// The querying host.
        node: u32,
        /// Whether to register a standing query, which is evaluated every second.
        #[serde(default, skip_serializing_if = "is_default")]
        keep: bool,
    },
    /// Replaces the tags of a node with a tag named `value`, and its zone.
    Tag {
        /// The host.
        node: u32,
        /// The value of the tag.
        value: u32,
    },
    /// Advances the ring status of a node in the cycle joining, ready, leaving, left.
    Step {
        /// The host.
        node: u32,
    },
    /// Sends a client request that the ring must route to the owner of a key.
    Request {
        /// The host that receives the request.
        node: u32,
        /// The key.
        key: u32,
    },
    /// Writes or deletes a batch of keys in the key-value store.
    Write {
        /// The host that receives the write.
        node: u32,
        /// The number of the first key.
        key: u32,
        /// The number of consecutive keys.
        keys: u32,
        /// The size of each value in bytes, or `None` to delete the keys.
        #[serde(default, skip_serializing_if = "is_default")]
        bytes: Option<u32>,
        /// The TTL of the values, in milliseconds; 0 for no expiry.
        #[serde(default, skip_serializing_if = "is_default")]
        ttl_ms: u64,
        /// Whether the write is conditional on the node having the latest version of each key that
        /// any node has written.
        #[serde(default, skip_serializing_if = "is_default")]
        if_last: bool,
        /// The number of nodes that must persist the write before it is acknowledged. 0 and 1 mean
        /// only the local node.
        #[serde(default, skip_serializing_if = "is_default")]
        disks: u32,
    },
    /// Offers a host the copy of a key from another cluster, as a mirror does.
    Copy(Offer),
    /// Makes the disk of a host reject writes, or accept them again.
    Disk {
        /// The host.
        node: u32,
        /// Whether the disk is full.
        full: bool,
    },
    /// Flips a bit on the disk of a host.
    Flip {
        /// The host.
        node: u32,
        /// The index of the bit, modulo the number of stored bits.
        bit: u32,
    },
    /// Starts a process under the node name of another host, which simulates a configuration
    /// mistake.
    Claim {
        /// The host to start on. It must not be running.
        node: u32,
        /// The host whose name is duplicated.
        of: u32,
    },
    /// Purges the tombstones of the key-value store, unless the database is in its first minute.
    Purge {
        /// The host that receives the command.
        node: u32,
        /// The minimum age of the tombstones, in milliseconds. It may be less than an hour.
        #[serde(default, skip_serializing_if = "is_default")]
        older_than_ms: u64,
        /// Whether to purge although members are lost.
        #[serde(default, skip_serializing_if = "is_default")]
        force: bool,
    },
    /// Takes a copy of the disk of a host.
    Backup {
        /// The host.
        node: u32,
    },
    /// Replaces the disk of a host with its latest copy.
    Restore {
        /// The host. It must not be running.
        node: u32,
    },
    /// Replaces the disk of a host with the latest copy of another host's, as a machine image does.
    Clone {
        /// The host, which keeps its name. It must not be running.
        node: u32,
        /// The host whose [backup](Act::Backup) is used.
        of: u32,
    },
    /// Registers, replaces or removes a service instance.
    Register {
        /// The host.
        node: u32,
        /// The number of the instance on that host.
        instance: u32,
        /// The size of its metadata in bytes, or `None` to remove the instance.
        #[serde(default, skip_serializing_if = "is_default")]
        bytes: Option<u16>,
        /// Whether its checks fail.
        #[serde(default, skip_serializing_if = "is_default")]
        failing: bool,
    },
    /// Sends a query to all members, which answer with its payload.
    Query {
        /// The asking host.
        node: u32,
        /// The payload size, in bytes.
        bytes: u16,
        /// The timeout, in milliseconds.
        ms: u64,
    },
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl Case {
    /// Returns the case as JSON, the format of case files.
    pub fn text(&self) -> String {
        serde_json::to_string_pretty(self).expect("a case serializes to JSON") + "\n"
    }

    /// Parses a case from JSON.
    ///
    /// # Errors
    /// Returns the position of a syntax error, or describes the value that is out of range.
    pub fn parse(text: &str) -> Result<Case, String> {
        let case: Case = serde_json::from_str(text).map_err(|error| error.to_string())?;
        case.validate()?;
        Ok(case)
    }

    fn validate(&self) -> Result<(), String> {
        if !(1..=1_000).contains(&self.nodes) {
            return Err(format!("invalid node count {}: must be between 1 and 1,000", self.nodes));
        }
        if self.links.floor_us < 100 {
            return Err(format!(
                "invalid link latency of {} µs: must be at least 100 µs",
                self.links.floor_us
            ));
        }
        for entry in &self.script {
            if let Act::Mtu { bytes: bytes @ ..PathMtu::MIN, .. } = entry.act {
                return Err(format!("invalid MTU {bytes}: must be at least {}", PathMtu::MIN));
            }
        }
        match self.last_host() {
            Some(host) if host >= self.nodes => Err(format!(
                "host {host} is out of range for {} nodes: hosts are numbered from 0",
                self.nodes
            )),
            _ => Ok(()),
        }
    }

    /// Returns the highest host number that the script or the seeds refer to.
    pub(crate) fn last_host(&self) -> Option<u32> {
        self.script.iter().flat_map(|e| e.act.hosts()).chain(self.seeds.iter().copied()).max()
    }

    /// Returns how long dead members are retained, if the case overrides the default.
    pub fn tombstone(&self) -> Option<Duration> {
        (self.tombstone_s > 0).then(|| Duration::from_secs(self.tombstone_s))
    }

    /// Returns the start of the fault-free phase.
    pub fn calm(&self) -> Duration {
        Duration::from_millis(self.calm_ms)
    }

    /// Returns the end of the run.
    pub fn end(&self) -> Duration {
        Duration::from_millis(self.end_ms)
    }

    /// Returns whether no fault can make a live node appear dead. A benign case has no packet loss,
    /// partition, pause, long delay or overloaded CPU, so any false positive of the failure
    /// detector is a bug.
    pub fn is_benign(&self) -> bool {
        is_reliable(&self.links) && !self.script.iter().any(|e| e.act.can_cause_false_death())
    }

    /// Makes the case [benign](Case::is_benign) by removing every fault that can make a live node
    /// appear dead.
    pub(crate) fn make_benign(&mut self) {
        self.links = without_loss_or_delay(&self.links);
        for entry in &mut self.script {
            if let Act::Links { links } = &mut entry.act {
                *links = without_loss_or_delay(links);
            }
        }
        self.script.retain(|e| !e.act.can_cause_false_death());
    }
}

/// Returns whether the links have neither packet loss nor long delays.
pub(crate) fn is_reliable(links: &Links) -> bool {
    let lossless = links.loss_ppm == 0
        && links.udp_loss_ppm == 0
        && links.burst.is_none()
        && links.bandwidth.is_none();
    lossless
        && (links.reorder_ppm == 0 || links.reorder_us <= 100_000)
        && links.delay == Delay::Uniform
}

/// Returns a copy of `links` without packet loss or long delays.
fn without_loss_or_delay(links: &Links) -> Links {
    let Links { floor_us, spread_us, duplicate_ppm, mtu, .. } = *links;
    Links { floor_us, spread_us, duplicate_ppm, mtu, ..Links::default() }
}

impl Act {
    /// Returns an unconditional write of small values without a TTL.
    pub(crate) fn put(node: u32, keys: Range<u32>) -> Act {
        Act::plain_write(node, keys, Some(8))
    }

    /// Returns an unconditional delete.
    pub(crate) fn delete(node: u32, keys: Range<u32>) -> Act {
        Act::plain_write(node, keys, None)
    }

    /// Returns an unconditional write without a TTL, or a delete.
    pub(crate) fn plain_write(node: u32, keys: Range<u32>, bytes: Option<u32>) -> Act {
        let key = keys.start;
        Act::Write { node, key, keys: keys.end - key, bytes, ttl_ms: 0, if_last: false, disks: 0 }
    }

    /// Returns whether the action can delay or drop the messages of a live node for long enough
    /// that it appears dead.
    pub(crate) fn can_cause_false_death(&self) -> bool {
        match self {
            Act::Pause { .. } | Act::Clog { .. } | Act::Cut { .. } | Act::OneWay { .. } => true,
            // A stream of events can overload a slow host.
            Act::Stream { .. } => true,
            Act::Slow { service_us, .. } => *service_us > MAX_TIMELY_SERVICE_US,
            Act::Bottleneck { link } | Act::SiteLink { link, .. } => link.is_some(),
            Act::Mtu { bytes, .. } => PathMtu::new(*bytes).drops_datagram(MAX_PACKET_BYTES),
            Act::Links { links } => !is_reliable(links),
            _ => false,
        }
    }

    fn hosts(&self) -> Vec<u32> {
        match self {
            Act::Start { node, .. }
            | Act::Kill { node, .. }
            | Act::Leave { node }
            | Act::Pause { node, .. }
            | Act::Slow { node, .. }
            | Act::Clog { node, .. }
            | Act::Mtu { node, .. }
            | Act::Clock { node, .. }
            | Act::Event { node, .. }
            | Act::Stream { node, .. }
            | Act::Ask { node }
            | Act::Step { node }
            | Act::Request { node, .. }
            | Act::Sum { node, .. }
            | Act::Write { node, .. }
            | Act::Copy(Offer { node, .. })
            | Act::Disk { node, .. }
            | Act::Flip { node, .. }
            | Act::Purge { node, .. }
            | Act::Backup { node }
            | Act::Restore { node }
            | Act::Register { node, .. }
            | Act::Query { node, .. }
            | Act::Tag { node, .. } => vec![*node],
            Act::Claim { node, of } | Act::Clone { node, of } => vec![*node, *of],
            Act::BreakPaths { node, peers, .. } => [&[*node], peers.as_slice()].concat(),
            Act::Cut { side } | Act::SiteLink { site: side, .. } => side.clone(),
            Act::OneWay { from, to } => [from.as_slice(), to].concat(),
            Act::Heal | Act::Links { .. } | Act::Bottleneck { .. } => vec![],
        }
    }
}
