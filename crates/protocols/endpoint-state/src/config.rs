use crate::{Delta, Key, Order, Round, Value};
use bruit_data_structures::ArrivalWindow;
use bruit_data_structures::Schema;
use bruit_proto::Duration;
use std::collections::BTreeMap;

/// The failure detector that decides which nodes are alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Detector {
    /// The membership protocol of the stack decides. Endpoint state uses no heartbeats, echoes or
    /// seeds.
    #[default]
    Swim,
    /// Heartbeats and phi accrual failure detection decide, as in Cassandra.
    Phi,
    /// The membership protocol decides. Phi is also computed, and disagreements between the two are
    /// recorded.
    Both,
}

/// The distribution that phi assumes for the intervals between heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum PhiDistribution {
    /// The exponential distribution, as in Cassandra.
    #[default]
    Exponential,
    /// The normal distribution, as in Hayashibara's paper.
    Normal,
}

/// The settings of endpoint state. All nodes of a cluster must use the same `detector`; the other
/// settings may differ.
#[derive(Clone, Debug)]
pub struct Config {
    /// The failure detector that decides which nodes are alive.
    pub detector: Detector,
    /// The length of a gossip round. The default is one second, as in Cassandra.
    pub every: Duration,
    /// How the peers of a round are selected.
    pub round: Round,
    /// Which updates are sent first when they do not all fit into a packet.
    pub order: Order,
    /// The maximum size of a message, in bytes. The default of 1,150 leaves 50 bytes of a
    /// 1,200-byte packet for the envelope and the checksum.
    pub packet: usize,
    /// The maximum number of values in a message, unlimited by default. It serves to reproduce
    /// papers that measure messages in values.
    #[doc(hidden)]
    pub values: usize,
    /// Whether changes are pushed to peers immediately, in addition to being picked up by the
    /// exchange.
    pub spread: bool,
    /// The phi above which a node is declared dead. Cassandra's default of 8 means one false
    /// positive in 10^8 intervals, if they were independent.
    pub threshold: f64,
    /// The distribution from which phi is computed.
    pub form: PhiDistribution,
    /// The number of heartbeat intervals kept per node, to within 5 %.
    pub window: usize,
    /// How long phi declares no node dead after the local node was paused. The default is 5 s, as
    /// in Cassandra.
    pub guard: Duration,
    /// The retry interval of the shadow round, in which a starting node looks up its previous
    /// generation. The default is 5 s, as in Cassandra.
    pub shadow_every: Duration,
    /// The timeout of the shadow round, after which the node starts alone. The default is 30 s,
    /// Cassandra's ring delay.
    pub shadow_limit: Duration,
    /// How long updates about a dropped node are ignored. The default is 60 s, as in Cassandra:
    /// twice the time that the drop may take to propagate.
    pub quarantine: Duration,
    /// How long after its last sign of life a node, or the tombstone of a removed node, is dropped.
    /// The default is three days, Cassandra's "very long time", which covers a weekend. A node that
    /// is partitioned for longer starts afresh. After more than a thousand departures in this time,
    /// the oldest nodes without shared values are dropped earlier.
    pub expire: Duration,
    /// The maximum length of a value in bytes, at most [`Value::MAX`].
    pub value: usize,
    /// The maximum number of nodes that are tracked, including the local node. At most
    /// [`Config::MAX_NODES`].
    pub nodes: usize,
    /// The schemas that restrict the values of keys.
    pub schemas: BTreeMap<Key, Schema>,
    /// Whether the last exchange is recorded for [`State::trace`](crate::State::trace).
    pub trace: bool,
}

/// The error for a setting of [`Config`] that is out of range.
#[derive(Clone, Copy, Debug, PartialEq, thiserror::Error)]
pub enum BadConfig {
    /// `every` is below 10 ms.
    #[error("invalid state round interval {0:?}: must be at least 10 ms")]
    Every(Duration),
    /// `round.live` is not 1, 2 or 3.
    #[error("invalid number of live peers per round {0}: must be 1, 2 or 3")]
    Live(u32),
    /// `packet` is too small for the largest value and its header, or is above 8 KiB.
    #[error(
        "invalid state message size {0}: must be {min} to 8192 bytes", min = Config::MIN_PACKET
    )]
    Packet(usize),
    /// `threshold` is not between 0.1 and 100.
    #[error("invalid phi threshold {0}: must be between 0.1 and 100")]
    Threshold(f64),
    /// `window` is not between 1 and 10,000.
    #[error("invalid heartbeat window {0}: must be between 1 and 10000")]
    Window(usize),
    /// `value` is above [`Value::MAX`].
    #[error("invalid state value limit {0}: must be at most {max} bytes", max = Value::MAX)]
    Value(usize),
    /// `nodes` is zero or above [`Config::MAX_NODES`].
    #[error("invalid state node limit {0}: must be between 1 and {max}", max = Config::MAX_NODES)]
    Nodes(usize),
}

impl Config {
    /// The upper bound of [`Config::nodes`]. The digests of 10,000 nodes fill 130 packets.
    pub const MAX_NODES: usize = 10_000;
    /// The lower bound of [`Config::packet`]: the message header (26 bytes), a delta header, the
    /// largest value (947 bytes) and the end of a piece.
    pub const MIN_PACKET: usize = 26 + Delta::HEADER + 947 + Delta::END_SIZE;

    /// Validates the settings.
    ///
    /// # Errors
    /// Returns [`BadConfig`] for the first setting that is out of range.
    pub fn check(&self) -> Result<(), BadConfig> {
        let bounds = [
            (self.every >= Duration::from_millis(10), BadConfig::Every(self.every)),
            ((1..=3).contains(&self.round.live), BadConfig::Live(self.round.live)),
            ((Config::MIN_PACKET..=8192).contains(&self.packet), BadConfig::Packet(self.packet)),
            ((0.1..=100.0).contains(&self.threshold), BadConfig::Threshold(self.threshold)),
            ((1..=10_000).contains(&self.window), BadConfig::Window(self.window)),
            (self.value <= Value::MAX, BadConfig::Value(self.value)),
            ((1..=Config::MAX_NODES).contains(&self.nodes), BadConfig::Nodes(self.nodes)),
        ];
        bounds.into_iter().find(|(is_valid, _)| !is_valid).map_or(Ok(()), |(_, bad)| Err(bad))
    }

    /// Returns the default settings with heartbeats and phi as the failure detector, as in
    /// Cassandra.
    pub fn phi() -> Config {
        Config { detector: Detector::Phi, ..Config::default() }
    }
}

impl Default for Config {
    fn default() -> Self {
        Config {
            detector: Detector::default(),
            every: Duration::from_secs(1),
            round: Round::CASSANDRA,
            order: Order::default(),
            packet: bruit_proto::MAX_MESSAGE,
            values: usize::MAX,
            spread: true,
            threshold: 8.0,
            form: PhiDistribution::default(),
            window: ArrivalWindow::WINDOW,
            guard: Duration::from_secs(5),
            shadow_every: Duration::from_secs(5),
            shadow_limit: Duration::from_secs(30),
            quarantine: Duration::from_secs(60),
            expire: Duration::from_secs(3 * 24 * 3600),
            value: 512,
            nodes: Config::MAX_NODES,
            schemas: BTreeMap::new(),
            trace: true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_valid_and_invalid_settings_are_rejected() {
        assert_eq!(Config::default().check(), Ok(()));
        assert_eq!(
            Config { packet: 900, ..Config::default() }.check(),
            Err(BadConfig::Packet(900))
        );
        assert_eq!(Config { value: 801, ..Config::default() }.check(), Err(BadConfig::Value(801)));
        assert!(Config { threshold: f64::NAN, ..Config::default() }.check().is_err());
        assert_eq!(Config { nodes: 0, ..Config::default() }.check(), Err(BadConfig::Nodes(0)));
        let dozen = Round { live: 12, others: true };
        assert_eq!(Config { round: dozen, ..Config::default() }.check(), Err(BadConfig::Live(12)));
    }
}
