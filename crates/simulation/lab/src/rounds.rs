//! Traces how a value spreads through endpoint state exchanges alone, round by round:
//! `bruit lab run state`.
//!
//! This uses Dynamo's round (DeCandia et al. 2007, section 4.8.1): every second, each node
//! reconciles with a random peer. The nodes run only endpoint state.

use crate::heartbeats::{id, joined};
use bruit_state::{Config, Message, Round};
use serde::Serialize;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

/// The round limit of a run. For comparison, 1,000 nodes need about log2(1,000) = 10 rounds.
const MAX_ROUNDS: u32 = 60;

/// The parameters of a run.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The number of nodes, at least 2.
    pub nodes: u32,
    /// The number of live peers that each node contacts per round: 1, 2 or 3.
    pub peers: u32,
    /// The seed of all RNGs.
    pub seed: u64,
}

/// The record of one round, which lasts a second.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RoundRecord {
    /// The number of the round, starting at 1.
    pub round: u32,
    /// The number of nodes that have the value at the end of the round.
    pub know: u32,
    /// The exchanges of the round as (initiator, peer), in chronological order.
    pub picks: Vec<(u32, u32)>,
}

/// Forms a cluster, sets a value on node 0 and records each round until all nodes have it. Returns
/// `None` if the cluster fails to form.
pub fn run(options: Options) -> Option<Vec<RoundRecord>> {
    let round = Round { live: options.peers, ..Round::DYNAMO };
    let config = Arc::new(Config { round, spread: false, trace: false, ..Config::phi() });
    let mut solo = joined(options.nodes, options.seed, &config)?;
    let picks = Rc::new(RefCell::new(Vec::new()));
    let recorded = picks.clone();
    solo.tap(move |from, to, message| {
        // In a large cluster the digests span several messages to the same peer. Count those as one
        // exchange.
        if matches!(message, Message::Syn(_)) && recorded.borrow().last() != Some(&(from, to)) {
            recorded.borrow_mut().push((from, to));
        }
    });
    solo.command(0, |state, cx| state.set(cx, "said", "1")).ok()?;
    let mut rounds: Vec<RoundRecord> = Vec::new();
    while rounds.len() < MAX_ROUNDS as usize
        && rounds.last().is_none_or(|last| last.know < options.nodes)
    {
        solo.run(config.every);
        let know = solo.protocols().filter(|state| state.get(id(0), "said").is_some()).count();
        rounds.push(RoundRecord {
            round: rounds.len() as u32 + 1,
            know: know as u32,
            picks: picks.take(),
        });
    }
    Some(rounds)
}
