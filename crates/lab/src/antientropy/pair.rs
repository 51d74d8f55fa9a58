//! Two nodes that reconcile once: bytes, messages, round trips.

use crate::antientropy::{Name, Nothing, item};
use bruit_antientropy::{AntiEntropy, Config, Database, Message, Retention};
use bruit_kit::{Ledger, Order, Set, Span};
use bruit_proto::{Duration, PeerId, Rng, Wire};
use bruit_sim::cycles::{Complete, Cycles};
use std::sync::Arc;

/// Longer than any run: nobody begins of itself.
const NEVER: Duration = Duration::from_secs(1 << 40);
/// Cycles until they reconcile, in which their clocks run.
const CYCLES: u64 = 100;
/// What the clocks of both show then, in milliseconds; what is answered is answered a cycle later.
const NOW: u64 = 1000 * CYCLES;
/// Stamps lie in front of this millisecond, but for those of what is young.
const OLD: u64 = NOW / 2;
/// Stamps of what is young begin here: also a cycle later it is as young as [`WITHIN`] says.
const YOUNG: u64 = OLD + 10_000;

/// Where in time that which differs was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Age {
    /// Anywhere among all items.
    Any,
    /// After all of them.
    Young,
}

/// What to reconcile.
#[derive(Clone, Copy, Debug)]
pub struct Setup {
    /// Items that both hold.
    pub items: u64,
    /// Items that one of them lacks, in turn.
    pub differ: u64,
    /// When these were written.
    pub age: Age,
    /// Seed of where they lie.
    pub seed: u64,
    /// Whether items that are given count, too, or only what it takes to find them.
    pub given: bool,
}

/// What it took.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Cost {
    /// Bytes of all messages that count, without envelopes.
    pub bytes: u64,
    /// Messages.
    pub messages: u64,
    /// From the first word to the last that counts.
    pub round_trips: f64,
    /// Whether both hold the same then.
    pub equal: bool,
    /// Of the items that both held, how many were written after the first that differs.
    pub newer: u64,
}

/// How old what is young may be: for [`Compare::Recent`](bruit_antientropy::Compare::Recent).
pub const WITHIN: Duration = Duration::from_millis(NOW - OLD);

/// What both hold, to be copied: with keys of `8 + MORE` bytes.
pub fn common<const MORE: usize>(items: u64) -> Database<Name<MORE>, Nothing> {
    let mut held = Database::new(PeerId(1), Retention { sketch: true, ..Retention::default() });
    (0..items).for_each(|i| assert!(held.insert(item(i, stamp(items, i)))));
    held
}

/// Stamps of common items are even, and spread over the time before what is young.
fn stamp(items: u64, i: u64) -> u64 {
    let step = (OLD << 16) / items / 2;
    2 * step * i + 2
}

/// The size of a message, if it says what differs: no item, and not that a side of a stream has no more to say.
fn finding<K: Wire, Item: Wire>(message: &Message<K, Item>) -> usize {
    match message {
        Message::Give(_) | Message::Items(_) | Message::Piece { .. } | Message::Over(_) => 0,
        message => message.size(),
    }
}

/// Reconciles two copies of `common` that differ as `setup` says, once, begun by the first. What differs lies among the keys
/// above the common ones, at odd stamps.
///
/// # Panics
/// If `config` is out of its bounds.
pub fn reconcile<const MORE: usize>(config: &Config, common: &Database<Name<MORE>, Nothing>, setup: Setup) -> Cost {
    let mut dice = Rng::seeded(setup.seed);
    let mut sides = [common.clone(), common.clone()];
    let mut first = u64::MAX;
    for k in 0..setup.differ {
        let at = match setup.age {
            Age::Any => stamp(setup.items, u64::from(dice.below(setup.items as u32))) + 1,
            Age::Young => (YOUNG << 16) + 2 * k + 1,
        };
        first = first.min(at);
        assert!(sides[(k % 2) as usize].insert(item(setup.items + k, at)), "a name of its own");
    }
    let newer = common.versions(Order::Time, Span::ALL).rev().take_while(|version| version.at.0 > first).count() as u64;
    let config = Arc::new(Config { every: NEVER, ..config.clone() });
    let mut sides = sides.into_iter();
    let make = |_| AntiEntropy::new(Arc::clone(&config), sides.next().expect("two of them")).expect("settings in their bounds");
    let mut cycles = Cycles::new(setup.seed, Complete(2), make);
    (0..CYCLES).for_each(|_| cycles.step());
    cycles.weigh_by(if setup.given { Message::size } else { finding });
    cycles.command(0, |node, cx| node.begin(cx, PeerId(2)));
    cycles.step();
    let sums: Vec<_> = cycles.protocols().map(|node| node.ledger().sum(Order::Place, Span::ALL)).collect();
    Cost {
        bytes: cycles.tally().bytes,
        messages: cycles.tally().heard,
        round_trips: cycles.last_weighed() as f64 / 2.0,
        equal: sums[0] == sums[1] && sums[0].count == setup.items + setup.differ,
        newer,
    }
}
