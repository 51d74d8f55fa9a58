use crate::paper::Verdict;
use bruit_proto::harness::{Harness, Links};
use bruit_proto::{Duration, PeerId, Time};
use bruit_state::{Config, State};
use std::sync::Arc;

const NODES: u32 = 8;
/// The node that crashes.
const VICTIM: u32 = 5;
/// A crash that is not detected within this time counts as undetected.
const DETECTION_TIMEOUT: Duration = Duration::from_secs(120);
/// The silence at which phi reaches 8, in mean inter-arrival times: 8 / log10(e).
const CONVICTION_INTERVALS: f64 = 8.0 * std::f64::consts::LN_10;

/// The heartbeats of the victim as observed by one node.
#[derive(Clone, Debug, Default)]
struct Observer {
    /// The observer's current version of the victim's state, and whether it considers the victim
    /// alive.
    victim_state: (u64, bool),
    last: Option<Time>,
    /// The sum of the inter-arrival times that enter the mean. `count` is their number.
    sum: Duration,
    count: u32,
    down: Option<Time>,
}

impl Observer {
    /// Records an arrival. The first one counts as an interval of two rounds, and longer intervals
    /// are ignored.
    fn record_arrival(&mut self, now: Time, every: Duration) {
        let gap = self.last.map_or(every * 2, |last| now.since(last));
        if gap <= every * 2 {
            self.sum += gap;
            self.count += 1;
        }
        self.last = Some(now);
    }

    /// Returns the number of rounds by which the silence exceeded 18.42 mean intervals when the
    /// victim was convicted.
    fn excess_rounds(&self, every: Duration) -> Option<f64> {
        let silence = self.down?.since(self.last?).as_secs_f64();
        let mean = self.sum.as_secs_f64() / f64::from(self.count);
        Some((silence - CONVICTION_INTERVALS * mean) / every.as_secs_f64())
    }
}

/// The observations of a crash by nodes that gossip once per second.
#[derive(Debug)]
pub struct Silence {
    observers: Vec<Observer>,
    crashed: Time,
    every: Duration,
}

impl Silence {
    /// Starts a cluster, lets it gossip for `gossip`, then crashes one node and records its
    /// detection.
    pub fn measure(gossip: Duration, seed: u64) -> Silence {
        let config = Arc::new(Config::phi());
        let every = config.every;
        let mut net = Harness::new(NODES, seed, Links::default(), |me| {
            let mut state: State = State::new(me, config.clone());
            state.set_seeds(&[PeerId(1)]);
            state
        });
        let mut observers = vec![Observer::default(); NODES as usize];
        observe(&mut net, &mut observers, gossip, every);
        let crashed = net.now();
        net.kill(VICTIM);
        observe(&mut net, &mut observers, DETECTION_TIMEOUT, every);
        observers.remove(VICTIM as usize - 1);
        Silence { observers, crashed, every }
    }

    /// Checks the measured silences against the 18.42 mean intervals at which phi reaches 8.
    pub fn verdicts(&self) -> [Verdict; 2] {
        let excess_rounds = self
            .observers
            .iter()
            .map(|observer| observer.excess_rounds(self.every).unwrap_or(f64::INFINITY));
        let (min, max) = excess_rounds
            .fold((f64::INFINITY, f64::NEG_INFINITY), |(a, b), x| (a.min(x), b.max(x)));
        let claim = |which: &str| {
            format!(
                "exponential, phi 8: rounds from 18.42 mean intervals to DOWN, {which} of {} nodes",
                NODES - 1
            )
        };
        [
            Verdict::range(claim("first"), min, 0.0, 1.0),
            Verdict::range(claim("last"), max, 0.0, 1.0),
        ]
    }

    pub(super) fn note(&self) -> String {
        let mut all: Vec<f64> = self
            .observers
            .iter()
            .filter_map(|node| Some(node.down?.since(self.crashed).as_secs_f64()))
            .collect();
        all.sort_by(f64::total_cmp);
        let span = all
            .first()
            .zip(all.last())
            .map_or("never".into(), |(a, b)| format!("{a:.1} to {b:.1} s"));
        format!(
            "measured from the crash instead of the last arrival, DOWN took {span}; on real nodes \
             it takes 18.5 to 20.5 s"
        )
    }
}

/// Runs the cluster for `span` and records the exact time of every change in a node's view of the
/// victim.
fn observe(net: &mut Harness<State>, observers: &mut [Observer], span: Duration, every: Duration) {
    let end = net.now() + span;
    let changed = |net: &Harness<State>, observers: &[Observer]| {
        (1..).zip(observers).any(|(i, observer)| victim_state(net, i) != observer.victim_state)
    };
    while net.run_until(end.since(net.now()), |net| changed(net, observers)).is_some() {
        for (i, observer) in (1..).zip(&mut *observers) {
            let now = victim_state(net, i);
            let before = std::mem::replace(&mut observer.victim_state, now);
            if before.1 && !now.1 {
                observer.down = Some(net.now());
            } else if before != now {
                // A new heartbeat and an echo reply both count as arrivals.
                observer.record_arrival(net.now(), every);
            }
        }
    }
}

/// Returns node `i`'s version of the victim's state, and whether it considers the victim alive.
fn victim_state(net: &Harness<State>, i: u32) -> (u64, bool) {
    let state = net.site(i);
    let victim = PeerId(VICTIM.into());
    (state.endpoint(victim).map_or(0, |endpoint| endpoint.max_version()), state.is_alive(victim))
}
