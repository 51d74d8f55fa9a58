use super::precise::Precise;
use crate::heartbeats::joined;
use bruit_proto::{Context, PeerId, Protocol, Rng};
use bruit_sim::Solo;
use bruit_state::{Config, Order, Round, State};
use std::sync::Arc;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
/// The maximum time for the initial value of every key to reach all nodes, in seconds.
const SETTLE_TIMEOUT_SECS: usize = 600;

/// The size and the schedule of the experiment.
#[derive(Clone, Copy, Debug)]
pub struct Setup {
    /// The number of nodes.
    pub participants: u32,
    /// The number of keys that each participant owns.
    pub keys: u32,
    /// The maximum number of values per message.
    pub values: usize,
    /// The start and the end of the phase with a doubled update rate, in seconds.
    pub overload: (u32, u32),
    /// The second at which updates stop.
    pub end: u32,
}

impl Setup {
    /// The setup of figure 2.
    pub(super) const PUBLISHED: Setup =
        Setup { participants: 128, keys: 64, values: 100, overload: (25, 75), end: 120 };

    /// Returns the number of updates per participant during `second`.
    fn rate(self, second: u32) -> u32 {
        match second {
            s if s >= self.end => 0,
            s if s >= self.overload.0 && s < self.overload.1 => 2,
            _ => 1,
        }
    }
}

/// The staleness at one moment, averaged over participants.
#[derive(Clone, Copy, Debug, Default)]
pub struct Staleness {
    /// The maximum time since a held value was overwritten at its owner, in seconds.
    pub(super) longest: f64,
    /// The number of held values that have been overwritten at their owners.
    pub(super) count: f64,
}

/// A protocol that replicates each participant's keys to all others.
pub(super) trait Participant: Protocol + Sized {
    /// Writes a new value to the local key with index `key` and returns its version. `owner` is the
    /// index of the local node.
    fn write(&mut self, cx: &mut Context<'_, Self>, owner: u32, key: u32) -> u64;

    /// Returns the versions of all values that this node holds, ordered by owner and then by key.
    fn held(&self) -> impl Iterator<Item = u64>;
}

impl Participant for State {
    /// Writes in a per-owner namespace, because namespaced values carry the timestamps that the
    /// precise order sorts by.
    fn write(&mut self, cx: &mut Context<'_, Self>, owner: u32, key: u32) -> u64 {
        let text = |index: u32| format!("{index:03}");
        self.set_in(cx, &text(owner), &text(key), "x")
            .expect("key length and key count are within the limits")
    }

    fn held(&self) -> impl Iterator<Item = u64> {
        self.nodes().flat_map(|(_, endpoint)| endpoint.values().map(|(_, value)| value.version))
    }
}

impl Participant for Precise {
    fn write(&mut self, cx: &mut Context<'_, Self>, _: u32, key: u32) -> u64 {
        Precise::write(self, cx, key)
    }

    fn held(&self) -> impl Iterator<Item = u64> {
        self.versions()
    }
}

/// The simulated participants, with the time of every write.
pub(super) struct Cluster<P: Protocol> {
    setup: Setup,
    solo: Solo<P>,
    rng: Rng,
    /// The versions of each owner's keys, each with its write time in seconds.
    written: Vec<Vec<(u64, f64)>>,
    second: u32,
}

impl Cluster<State> {
    /// Creates a cluster of [`State`] nodes and runs it until every node has all peers and the
    /// initial value of every key. Returns `None` on timeout.
    pub(super) fn with_state(setup: Setup, order: Order, seed: u64) -> Option<Self> {
        // One exchange per second with a random live peer, and no eager push. The high threshold
        // prevents convictions.
        let config = Arc::new(Config {
            order,
            values: setup.values,
            packet: 8_192,
            spread: false,
            round: Round::DYNAMO,
            threshold: 100.0,
            trace: false,
            ..Config::phi()
        });
        let solo = joined(setup.participants, seed, &config)?;
        Cluster::settled(setup, solo, seed)
    }
}

impl Cluster<Precise> {
    /// Creates a cluster that uses precise reconciliation, newest first, and runs it until every
    /// node has the initial values.
    pub(super) fn precise(setup: Setup, seed: u64) -> Option<Self> {
        let node = |i| Precise::new(i, setup.participants, setup.keys, setup.values);
        let hosts = (0..setup.participants).map(node).collect();
        Cluster::settled(setup, Solo::new(seed, hosts), seed)
    }
}

impl<P: Participant> Cluster<P> {
    fn settled(setup: Setup, solo: Solo<P>, seed: u64) -> Option<Self> {
        let written = vec![Vec::new(); (setup.participants * setup.keys) as usize];
        let mut cluster = Cluster {
            setup,
            solo,
            rng: Rng::named(seed, PeerId::NONE, "writers"),
            written,
            second: 0,
        };
        for key in 0..setup.keys {
            for owner in 0..setup.participants {
                cluster.write(owner, key, 0.0);
            }
        }
        (0..SETTLE_TIMEOUT_SECS).find(|_| {
            cluster.solo.run(SECOND);
            cluster.is_fully_replicated() && cluster.stale().count == 0.0
        })?;
        Some(cluster)
    }

    fn is_fully_replicated(&self) -> bool {
        self.solo
            .protocols()
            .all(|node| node.held().filter(|version| *version > 0).count() == self.written.len())
    }

    /// Runs one second, in which every participant writes at random times.
    pub(super) fn run_second(&mut self) {
        let writes = self.setup.rate(self.second) * self.setup.participants;
        let micros = SECOND.as_micros() as u32;
        let mut moments: Vec<(u32, u32)> =
            (0..writes).map(|i| (self.rng.below(micros), i % self.setup.participants)).collect();
        moments.sort_unstable();
        let mut passed = 0;
        for (moment, owner) in moments {
            // The simulator advances in whole buckets of 500 microseconds.
            let until = moment / 500 * 500;
            self.solo.run(Duration::from_micros((until - passed).into()));
            passed = until;
            let key = self.rng.below(self.setup.keys);
            self.write(owner, key, f64::from(self.second) + f64::from(moment) / 1e6);
        }
        self.solo.run(Duration::from_micros((micros - passed).into()));
        self.second += 1;
    }

    fn write(&mut self, owner: u32, key: u32, at: f64) {
        let version = self.solo.command(owner, |node, cx| node.write(cx, owner, key));
        self.written[(owner * self.setup.keys + key) as usize].push((version, at));
    }

    /// Returns the current staleness.
    pub(super) fn stale(&self) -> Staleness {
        let now = f64::from(self.second);
        let mut sum = Staleness::default();
        for node in self.solo.protocols() {
            let mut longest = 0.0f64;
            for (version, written) in node.held().zip(&self.written) {
                let next = written.iter().rev().take_while(|(other, _)| *other > version).last();
                if let Some((_, overwritten)) = next {
                    sum.count += 1.0;
                    longest = longest.max(now - overwritten);
                }
            }
            sum.longest += longest;
        }
        let n = f64::from(self.setup.participants);
        Staleness { longest: sum.longest / n, count: sum.count / n }
    }
}
