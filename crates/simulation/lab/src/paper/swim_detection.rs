//! Das, Gupta, Motivala 2002, sections 3.1 and 4.3: SWIM's time to detect a crash, and its message
//! load.

use super::{Mean, Paper, Runner, Verdict};
use crate::members::{published, solo};
use bruit_proto::Rng;
use bruit_swim::{Config, Event, Message, Profile};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

/// The size of the group whose probes are recorded.
const MEMBERS: u32 = 1000;
/// The number of protocol periods recorded.
const PERIODS: u32 = 80;
/// The final periods, in which no crash is placed so that long waits are not cut off. A fraction
/// e^-20 of crashes waits longer.
const TAIL: u32 = 20;
/// The number of steps per period, which is the resolution of probe times.
const STEPS: u32 = 200;
/// The number of steps between hypothetical crashes, chosen so that they fall on all phases of a
/// period.
const STRIDE: usize = 37;
/// The size of the group in which the gaps between round-robin passes are measured.
pub const SMALL_GROUP: u32 = 40;
/// The size of the groups in which a member crashes.
const CRASH_GROUP: u32 = 128;
const PERIOD: Duration = Duration::from_secs(1);
/// The number of crashes per probe order.
pub const RUNS: u64 = 400;

/// The pings recorded in a group without failures.
pub struct PingLog {
    /// For each member, the steps at which it was pinged.
    pinged: Vec<Vec<u32>>,
    /// The messages sent per member per period.
    load: f64,
}

/// The time from a crash to the first ping of the crashed member, in periods. The means are taken
/// over members.
pub struct Waits {
    /// The wait in whole periods, including the period of the ping.
    pub whole: Mean,
    /// The wait in fractional periods.
    pub time: Mean,
    /// The longest single wait.
    pub longest: f64,
}

/// Runs a group of `n` members without failures and records when each member is pinged.
pub fn record_pings(n: u32, config: Config, seed: u64) -> PingLog {
    let mut solo = solo(n, seed, config);
    solo.run(2 * PERIOD);
    let recorded = Rc::new(RefCell::new((0_u64, Vec::new())));
    let sink = recorded.clone();
    solo.tap(move |_, to, message| {
        let (messages, pings) = &mut *sink.borrow_mut();
        *messages += 1;
        if matches!(message, Message::Ping { .. }) {
            pings.push(to);
        }
    });
    let mut pinged = vec![Vec::new(); n as usize];
    for step in 0..PERIODS * STEPS {
        solo.run(PERIOD / STEPS);
        for to in recorded.borrow_mut().1.drain(..) {
            pinged[to as usize].push(step);
        }
    }
    let messages = recorded.borrow().0;
    PingLog { pinged, load: messages as f64 / f64::from(n * PERIODS) }
}

impl PingLog {
    /// Computes the waits for hypothetical crashes. A crash affects nothing before its first ping,
    /// so a run without failures suffices.
    pub fn waits(&self) -> Waits {
        let mut waits = Waits { whole: Mean::default(), time: Mean::default(), longest: 0.0 };
        for pings in &self.pinged {
            let mut whole = Mean::default();
            let mut time = Mean::default();
            for crash in (0..(PERIODS - TAIL) * STEPS).step_by(STRIDE) {
                let Some(first) = pings.get(pings.partition_point(|ping| *ping < crash)) else {
                    continue;
                };
                // Assume that the ping is in the middle of its step.
                let wait = (f64::from(first - crash) + 0.5) / f64::from(STEPS);
                whole.add(libm::ceil(wait));
                time.add(wait);
                waits.longest = waits.longest.max(wait);
            }
            waits.whole.add(whole.mean());
            waits.time.add(time.mean());
        }
        waits
    }
}

/// Returns the maximum number of periods between two pings from one member to the same target.
pub fn longest_gap(config: Config, seed: u64, periods: u32) -> u32 {
    let mut solo = solo(SMALL_GROUP, seed, config);
    solo.run(2 * PERIOD);
    let recorded = Rc::new(RefCell::new(Vec::new()));
    let sink = recorded.clone();
    solo.tap(move |from, to, message| {
        if matches!(message, Message::Ping { .. }) {
            sink.borrow_mut().push((from, to));
        }
    });
    let mut last = vec![None; (SMALL_GROUP * SMALL_GROUP) as usize];
    let mut longest = 0;
    for period in 0..periods {
        solo.run(PERIOD);
        for (from, to) in recorded.borrow_mut().drain(..) {
            let before = last[(from * SMALL_GROUP + to) as usize].replace(period);
            longest = longest.max(before.map_or(0, |before| period - before));
        }
    }
    longest
}

/// Crashes one member and returns the number of periods until it is first suspected.
pub fn suspected_after(config: &Config, seed: u64) -> f64 {
    let mut solo = solo(CRASH_GROUP, seed, config.clone());
    let phase = Rng::seeded(seed).between(Duration::ZERO, PERIOD);
    solo.run(2 * PERIOD + phase);
    let crash = solo.now();
    let first = Rc::new(Cell::new(None));
    let sink = first.clone();
    solo.listen(move |at, _, event| {
        if matches!(event, Event::Suspected { .. }) {
            sink.set(sink.get().or(Some(at)));
        }
    });
    solo.set_up((seed % u64::from(CRASH_GROUP)) as u32, false);
    loop {
        solo.run(PERIOD / 10);
        if let Some(first) = first.get() {
            return first.since(crash).as_secs_f64() / PERIOD.as_secs_f64();
        }
    }
}

/// Records groups without failures, then times `runs` crashes for each probe order.
pub fn paper(runs: u64, runner: &Runner<'_>) -> Paper {
    runner.plan(2 * runs);
    let seeds = runner.seeds;
    let source = "Das, Gupta, Motivala 2002, SWIM: a crash is detected after e/(e-1) periods, at \
                  constant load per member";
    let mut paper = Paper { source, ..Paper::default() };
    let ours = Config::of(Profile::Lan);
    let e = libm::exp(1.0);
    let expected_periods = e / (e - 1.0);
    let groups =
        [("independent orders", published(), 1.0), ("shared order", ours.clone(), 7.0 / 12.0)];
    for (name, config, expected) in groups {
        let log = record_pings(MEMBERS, config.clone(), seeds.get(1));
        let waits = log.waits();
        if name == "independent orders" {
            let claim = format!("{name}: whole periods from crash to first ping, e/(e-1)");
            paper.verdicts.push(
                Verdict::range(
                    claim,
                    waits.whole.mean(),
                    expected_periods - 0.02,
                    expected_periods + 0.02,
                )
                .published(expected_periods),
            );
        } else {
            paper.verdicts.push(Verdict::range(
                format!("{name}: maximum time from crash to first ping, in periods"),
                waits.longest,
                0.0,
                2.0,
            ));
        }
        let claim = format!("{name}: mean time from crash to first ping, in periods");
        paper.verdicts.push(Verdict::range(
            claim,
            waits.time.mean(),
            expected - 0.02,
            expected + 0.02,
        ));
        paper.verdicts.push(Verdict::range(
            format!("{name}: messages per member per period, {MEMBERS} members"),
            log.load,
            1.95,
            2.05,
        ));
        let first =
            Mean::of(&runner.seeded(runs, |seed| suspected_after(&config, seed)), |wait| *wait);
        // An unanswered probe fails at the end of its period.
        let slack = 4.0 * first.error();
        let claim = format!("{name}: periods from crash to first suspicion, {CRASH_GROUP} members");
        paper.verdicts.push(Verdict::range(claim, first.mean(), 0.0, expected + 1.0 + slack));
    }
    let small = record_pings(10, published(), seeds.get(1)).load;
    paper.verdicts.push(Verdict::range(
        String::from("independent orders: messages per member per period, 10 members"),
        small,
        1.95,
        2.05,
    ));
    let bound = f64::from(2 * (SMALL_GROUP - 1) - 1);
    let claim = format!(
        "independent orders: periods between pings of one target, {SMALL_GROUP} members, at most \
         2(N-1)-1"
    );
    // With an independent order for each pass, the longest gap comes close to the bound.
    paper.verdicts.push(Verdict::range(
        claim,
        longest_gap(published(), seeds.get(1), 6 * SMALL_GROUP).into(),
        0.8 * bound,
        bound,
    ));
    paper.notes = NOTES.map(Into::into).to_vec();
    paper
}

const NOTES: [&str; 2] = [
    "independent orders: SWIM as published, as far as the settings allow; shared order: bruit's \
     default, in which all nodes agree on the probe targets of a period. Time is measured from a \
     random moment; e/(e-1) counts whole periods, including that of the ping",
    "with a shared order each member is pinged once per period, at the phase of the prober: gaps \
     of 1 + u - v periods give a mean wait of 7/12 of a period and a maximum of two",
];
