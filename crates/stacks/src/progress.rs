//! Reports the differences that repair fails to close, with their likely cause and remedy.

use crate::Protocols;
use bruit_data_structures::Stall;
use bruit_proto::{Duration, PeerId, Peers, Time, mutant};
use std::fmt;

pub use bruit_data_structures::{STALL_AFTER, StallCause};

/// The maximum number of members that a message names.
const MAX_NAMES: usize = 5;
/// A round trip that only a full queue explains. A wrong MTU does not delay probes.
const SLOW_ROUND_TRIP: Duration = Duration::from_secs(1);

/// A kind of replicated data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum DataSet {
    /// The key-value store.
    Keys,
    /// Endpoint state, which carries the service catalog.
    Services,
    /// The window of recent user events.
    Events,
}

impl DataSet {
    /// All kinds.
    pub const ALL: &[DataSet] = &[DataSet::Keys, DataSet::Services, DataSet::Events];

    /// Returns the name that logs and metrics use.
    pub fn name(self) -> &'static str {
        match self {
            DataSet::Keys => "keys",
            DataSet::Services => "services",
            DataSet::Events => "events",
        }
    }
}

/// A known difference from other members that repair is failing to close. Its `Display` form gives
/// the likely cause and the remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StalledRepair {
    /// The data that differs.
    pub data: DataSet,
    /// The sorted names of the members that have confirmed the difference. In a large cluster,
    /// these are a sample.
    pub peers: Vec<String>,
    /// For how long there has been no progress.
    pub duration: Duration,
    /// The likely cause.
    pub cause: StallCause,
}

impl fmt::Display for StalledRepair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let data = match self.data {
            DataSet::Keys => "key-value entries",
            DataSet::Services => "services and endpoint state",
            DataSet::Events => "events",
        };
        let (named, others) = self.peers.split_at(self.peers.len().min(MAX_NAMES));
        write!(f, "this node's {data} differ from those of {}", named.join(", "))?;
        if !others.is_empty() {
            write!(f, " and {} more", others.len())?;
        }
        write!(f, ", and repair has made no progress for {}s: ", self.duration.as_secs())?;
        let location = match named {
            [peer] => format!(
                "the fault is probably at {peer}, the only member named (or here, if several \
                 members name this node)"
            ),
            _ => "the fault is probably at this node, since several members are named".into(),
        };
        match self.cause {
            StallCause::TransfersStall => write!(
                f,
                "connections open but large transfers stall, as on a link that drops large \
                 packets; {location}: lower the MTU of that machine's interface to that of the \
                 path, or clamp the TCP MSS"
            ),
            StallCause::ConnectionsTimeOut => write!(
                f,
                "TCP connections time out or find no route; {location}: open the gossip port for \
                 TCP and UDP in that machine's firewall"
            ),
            StallCause::ConnectionsRefused => write!(
                f,
                "TCP connections are refused; {location}: open or forward the gossip port for TCP \
                 and UDP in that machine's firewall"
            ),
            StallCause::DatagramsLost => write!(
                f,
                "small datagrams arrive but those with the data do not, as on a link that drops \
                 large packets; {location}: raise the MTU of that machine's link to at least 1280"
            ),
            StallCause::SlowLink => f.write_str(
                "round trips take more than a second, so the link is too slow for its traffic; \
                 reduce its load, or set `profile = \"wan\"` on all nodes",
            ),
            StallCause::Full if self.data == DataSet::Keys => f.write_str(
                "this node's store is full; raise kv.max or the memory limit, and restart the node",
            ),
            StallCause::Full => f.write_str(
                "this node tracks as many nodes as it may; raise the node limit of endpoint state",
            ),
            StallCause::ClockSkew => f.write_str(
                "a member has restarted with a clock that is far ahead; correct that clock",
            ),
            _ => write!(f, "{location}: check that machine's load, log and network"),
        }
    }
}

impl Protocols {
    /// Returns the data whose repair has made no progress for [`STALL_AFTER`], although members
    /// keep confirming that it differs.
    pub fn stalled_repairs(&self, now: Time) -> Vec<StalledRepair> {
        if mutant("stalled repair is not reported") {
            return Vec::new();
        }
        let stalls = [
            (DataSet::Keys, self.kv().and_then(|kv| kv.stall(now))),
            (DataSet::Services, self.state().and_then(|state| state.stall(now))),
            (DataSet::Events, self.events().stall(now, |peer| self.swim().is_member(peer))),
        ];
        stalls
            .into_iter()
            .filter_map(|(data, stall)| Some(self.report_stall(data, stall?)))
            .collect()
    }

    fn report_stall(&self, data: DataSet, stall: Stall) -> StalledRepair {
        let name = |peer| match self.swim().member(peer) {
            Some(member) => member.record.name().to_owned(),
            None => format!("{peer}"),
        };
        let is_slow = |peer: &&PeerId| Peers::round_trip(self.swim(), **peer) > SLOW_ROUND_TRIP;
        let cause = match stall.cause {
            Some(
                cause @ (StallCause::Full | StallCause::ClockSkew | StallCause::ConnectionsRefused),
            ) => cause,
            _ if 2 * stall.peers.iter().filter(is_slow).count() >= stall.peers.len() => {
                StallCause::SlowLink
            }
            cause => cause.unwrap_or(StallCause::Unknown),
        };
        let mut peers: Vec<String> = stall.peers.into_iter().map(name).collect();
        peers.sort_unstable();
        StalledRepair { data, peers, duration: stall.duration, cause }
    }
}
