//! The cost of a single reconciliation between two nodes: bytes, messages and round trips.

use crate::antientropy::{EmptyValue, Name, item};
use bruit_antientropy::{AntiEntropy, Config, Database, Message, Retention};
use bruit_data_structures::{Ledger, Order, Set, Span};
use bruit_proto::{Duration, PeerId, Rng, Wire};
use bruit_sim::cycles::{Complete, Cycles};
use std::sync::Arc;

/// An interval longer than any run, so that no node starts a reconciliation on its timer.
const NEVER: Duration = Duration::from_secs(1 << 40);
/// The number of cycles that run before the reconciliation, to advance the clocks.
const CYCLES: u64 = 100;
/// The clock of both nodes when the reconciliation starts, in milliseconds. Replies are sent one
/// cycle later.
const NOW_MS: u64 = 1000 * CYCLES;
/// The upper limit of the timestamps of all items except recent ones, in milliseconds.
const OLD_END_MS: u64 = NOW_MS / 2;
/// The first timestamp of recent items, in milliseconds. They are still within [`RECENT_WINDOW`]
/// one cycle later.
const RECENT_START_MS: u64 = OLD_END_MS + 10_000;

/// The age of the differing items.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Age {
    /// Their timestamps are spread among those of the common items.
    Any,
    /// They are newer than all common items.
    Recent,
}

/// The parameters of a reconciliation.
#[derive(Clone, Copy, Debug)]
pub struct Setup {
    /// The number of items that both nodes hold.
    pub items: u64,
    /// The number of items that only one node holds. They alternate between the two nodes.
    pub differ: u64,
    /// The age of the differing items.
    pub age: Age,
    /// The seed for the timestamps of the differing items.
    pub seed: u64,
    /// Whether the cost includes the transfer of the items, or only the messages that find the
    /// difference.
    pub count_items: bool,
}

/// The cost of a reconciliation.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Cost {
    /// The bytes of all counted messages, excluding packet envelopes.
    pub bytes: u64,
    /// The number of messages.
    pub messages: u64,
    /// The round trips from the first message to the last counted one.
    pub round_trips: f64,
    /// Whether both nodes hold the same items afterwards.
    pub equal: bool,
    /// The number of common items that are newer than the oldest differing item.
    pub newer: u64,
}

/// The maximum age of a recent item, for [`Compare::Recent`](bruit_antientropy::Compare::Recent).
pub const RECENT_WINDOW: Duration = Duration::from_millis(NOW_MS - OLD_END_MS);

/// Builds the database of common items that both nodes start from, with keys of `8 + PADDING`
/// bytes.
pub fn common<const PADDING: usize>(items: u64) -> Database<Name<PADDING>, EmptyValue> {
    let mut database = Database::new(PeerId(1), Retention { sketch: true, ..Retention::default() });
    for i in 0..items {
        assert!(database.insert(item(i, timestamp(items, i))));
    }
    database
}

/// Returns the timestamp of common item `i`. These timestamps are even numbers, spread uniformly up
/// to [`OLD_END_MS`].
fn timestamp(items: u64, i: u64) -> u64 {
    let step = (OLD_END_MS << 16) / items / 2;
    2 * step * i + 2
}

/// Returns the size of `message` if it serves to find the difference, or zero if it carries items
/// or ends one side of a stream.
fn discovery_size<K: Wire, Item: Wire>(message: &Message<K, Item>) -> usize {
    match message {
        Message::Item(_)
        | Message::Items(_)
        | Message::Piece { .. }
        | Message::EndOfTurn
        | Message::EndOfStream => 0,
        message => message.size(),
    }
}

/// Reconciles two copies of `common` that differ as described by `setup`, once, initiated by the
/// first node. The differing items have odd timestamps and keys above those of the common items.
///
/// # Panics
/// Panics if `config` is invalid.
pub fn reconcile<const PADDING: usize>(
    config: &Config,
    common: &Database<Name<PADDING>, EmptyValue>,
    setup: Setup,
) -> Cost {
    let mut rng = Rng::seeded(setup.seed);
    let mut sides = [common.clone(), common.clone()];
    let mut first = u64::MAX;
    for k in 0..setup.differ {
        let at = match setup.age {
            Age::Any => timestamp(setup.items, u64::from(rng.below(setup.items as u32))) + 1,
            Age::Recent => (RECENT_START_MS << 16) + 2 * k + 1,
        };
        first = first.min(at);
        assert!(
            sides[(k % 2) as usize].insert(item(setup.items + k, at)),
            "differing item must have an unused key"
        );
    }
    let newer = common
        .versions(Order::Time, Span::ALL)
        .rev()
        .take_while(|version| version.at.0 > first)
        .count() as u64;
    let config = Arc::new(Config { every: NEVER, ..config.clone() });
    let mut sides = sides.into_iter();
    let make = |_| {
        AntiEntropy::new(Arc::clone(&config), sides.next().expect("one database per node"))
            .expect("valid config")
    };
    let mut cycles = Cycles::new(setup.seed, Complete(2), make);
    for _ in 0..CYCLES {
        cycles.step();
    }
    cycles.measure_bytes_with(if setup.count_items { Message::size } else { discovery_size });
    cycles.command(0, |node, cx| node.begin(cx, PeerId(2)));
    cycles.step();
    let sums: Vec<_> =
        cycles.protocols().map(|node| node.ledger().checksum(Order::KeyHash, Span::ALL)).collect();
    Cost {
        bytes: cycles.stats().bytes,
        messages: cycles.stats().delivered,
        round_trips: cycles.last_nonempty_wave() as f64 / 2.0,
        equal: sums[0] == sums[1] && sums[0].count == setup.items + setup.differ,
        newer,
    }
}
