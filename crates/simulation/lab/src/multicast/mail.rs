use super::{Cluster, Group, HOP, Items, Outcome};
use bruit_data_structures::Set;
use bruit_multicast::mail::{Ack, Config};
use bruit_multicast::{Mail, Pace};
use bruit_proto::{Duration, PeerId, Rng};
use std::sync::Arc;

/// The conditions under which an item is mailed.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum MailScenario {
    /// No failures and no acknowledgements.
    NoFailure,
    /// The sender crashes halfway through its send loop.
    Crash,
    /// The sender's view contains only a random fraction of the other nodes, in parts per million.
    PartialView(u32),
    /// A random fraction of the other nodes, in parts per million, is offline during the send loop
    /// and returns afterwards.
    Offline(u32),
    /// Receivers acknowledge the item.
    Acked,
}

/// Returns the time that the send loop takes for `peers` peers.
fn loop_duration(pace: Pace, peers: u32) -> Duration {
    pace.every * peers.div_ceil(pace.burst)
}

/// Sends one item by direct mail from node 0 in a cluster of `n` nodes. Returns the final outcome
/// and the expected number of missed nodes: those not yet served at the crash, missing from the
/// sender's view, or offline.
pub fn mail(n: u32, scenario: MailScenario, seed: u64) -> (Outcome, u64) {
    let ack = Ack { every: HOP * 100, tries: 20, audience: n as usize };
    let config = Arc::new(Config {
        ack: (scenario == MailScenario::Acked).then_some(ack),
        ..Config::default()
    });
    let mut rng = Rng::named(seed, PeerId::NONE, "mailing");
    let mut draw = |ppm| Group::random_subset(n, 0, ppm, &mut rng);
    let (known, offline) = match scenario {
        MailScenario::PartialView(ppm) => (Some(draw(ppm)), Vec::new()),
        MailScenario::Offline(ppm) => (None, draw(ppm)),
        _ => (None, Vec::new()),
    };
    let missed =
        known.as_ref().map_or(offline.len() as u64, |known| u64::from(n) - 1 - known.len() as u64);
    let group = known.map_or(Group::new(n), |known| Group::new(n).with_partial_view(0, known));
    let node = |_| Mail::new(Arc::clone(&config), Items::default()).expect("valid config");
    let mut cluster = Cluster::new(group, seed, 0, node);
    for id in offline.iter() {
        cluster.crash(id.0 as u32 - 1);
    }
    cluster.solo.command(0, |mail, cx| mail.send(cx, 0));

    let loop_time = loop_duration(config.pace, n - 1);
    let poll_interval = (loop_time / 200).max(HOP);
    let mut unserved = 0;
    if scenario == MailScenario::Crash {
        cluster.run(loop_time / 2, poll_interval);
        cluster.crash(0);
        unserved = u64::from(n) - 1 - cluster.solo.protocol(0).counters().data;
        cluster.run(HOP * 2, HOP);
        cluster.declare_down(&[0]);
    }
    cluster.run(loop_time + HOP * 10, poll_interval);
    for id in offline.iter() {
        cluster.solo.set_up(id.0 as u32 - 1, true);
    }
    // After at most a minute no node has anything left to send, so no further repair can happen.
    cluster.settle(Duration::from_secs(60));
    (cluster.outcome(0), missed + unserved)
}

/// Sends `items` items at once from node 0 in a cluster of `n` nodes, through a queue of capacity
/// `queue`. Returns the number of items dropped and the number that reached no node.
pub fn overflow(n: u32, items: u8, queue: usize, seed: u64) -> (u64, u64) {
    let config = Arc::new(Config { queue, ..Config::default() });
    let node = |_| Mail::new(Arc::clone(&config), Items::default()).expect("valid config");
    let mut cluster = Cluster::new(Group::new(n), seed, 0, node);
    for item in 0..items {
        cluster.solo.command(0, |mail, cx| mail.send(cx, item));
    }
    cluster.settle(loop_duration(config.pace, n - 1) * u32::from(items) + HOP * 1000);
    let undelivered =
        |item: &u8| cluster.solo.protocols().skip(1).all(|mail| !mail.set().has(*item));
    (cluster.solo.protocol(0).counters().dropped, (0..items).filter(undelivered).count() as u64)
}
