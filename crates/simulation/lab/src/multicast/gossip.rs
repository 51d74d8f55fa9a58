use super::Outcome;
use crate::epidemic::Epidemic;
use bruit_data_structures::Set;
use bruit_proto::{PeerId, Rng};
use bruit_rumor::{Config, Exchange, Stop};
use bruit_sim::cycles::{CYCLE, Complete};

/// Spreads one rumor among `n` nodes by push-then-pull, with packet loss. If `crash_ppm` is not
/// zero, the origin crashes after the first cycle, together with a random `crash_ppm` parts per
/// million of the other nodes.
///
/// In the outcome, time is a whole number of cycles, `origin_sent` and `max_items` count payloads,
/// and `control` counts all other messages.
pub fn gossip(n: u32, loss_ppm: u32, crash_ppm: u32, seed: u64) -> Outcome {
    // A pull goes unanswered if either packet is lost or the peer is down, at most one time in
    // four. With this counter, the expected number of nodes that give up too early is below 1/64.
    let stop = Stop::Counter { feedback: true, k: 3 + n.ilog2().div_ceil(2) };
    let exchange = Exchange::PushThenPull { copies: 4, hops: 2 };
    let config = Config { exchange, stop, minimize: true, ..Config::default() };
    let mut epidemic = Epidemic::new(&config, Complete(n), seed).expect("valid config");
    let origin = (seed % u64::from(n)) as u32;
    epidemic.cycles().set_loss(loss_ppm);
    epidemic.step();
    let mut rng = Rng::named(seed, PeerId::NONE, "crashes");
    let down: Vec<bool> =
        (0..n).map(|i| crash_ppm > 0 && (i == origin || rng.chance(crash_ppm))).collect();
    for (i, _) in (0..n).zip(&down).filter(|(_, down)| **down) {
        epidemic.cycles().set_up(i, false);
    }
    let missed = |epidemic: &mut Epidemic| {
        let nodes = epidemic.cycles().protocols().zip(&down);
        nodes.filter(|(rumor, down)| !**down && !rumor.set().has(())).count() as u64
    };
    // A crashed node's rumor stays hot forever and pull requests never stop, so run until all live
    // nodes have the rumor instead.
    let mut cycles = 1;
    let mut remaining = missed(&mut epidemic);
    while remaining > 0 && cycles < 100 {
        epidemic.step();
        cycles += 1;
        remaining = missed(&mut epidemic);
    }
    let sent: Vec<u64> = epidemic.cycles().protocols().map(|rumor| rumor.counters().told).collect();
    let items = sent.iter().sum::<u64>() as f64;
    let received = epidemic.cycles().delivered() as f64;
    Outcome {
        missed: remaining,
        last: CYCLE * cycles,
        origin_sent: sent[origin as usize],
        max_items: sent.iter().copied().max().unwrap_or(0),
        items: items / f64::from(n),
        control: (received - items).max(0.0) / f64::from(n),
        origin_received: 0,
    }
}
