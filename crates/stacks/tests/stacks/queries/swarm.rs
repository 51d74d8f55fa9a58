//! Checks the guarantees of queries under faults that are drawn from a seed. Mutants verify that
//! the checks work.

use super::applications::{Applications, STEP, Seen};
use crate::effort;
use bruit_cluster::name;
use bruit_proto::{Duration, Rng, plant};
use bruit_sim::Links;
use bruit_stacks::query::{ANSWER_GRACE, Answer, Cause, Outcome, Query, QueryId, Reply, Request};
use std::collections::{BTreeMap, BTreeSet};

const NODES: u32 = 6;
const SEEDS: u64 = 24;
const FAULTY_PERIOD: Duration = Duration::from_secs(20);
/// Enough for a query to time out on all members in turn, and for them to forget it.
const QUIET_PERIOD: Duration = Duration::from_secs(45);

const TWICE: &str = "a query ran twice";
const LATE: &str = "a query started after its deadline";
const TOO_PARALLEL: &str = "a query exceeded its parallelism";
const OUTCOMES: &str = "a member did not get exactly one outcome";
const WRONG_OUTCOME: &str = "an outcome contradicts what the member did";
const LEAK: &str = "a query is still in progress";

/// The broken guarantee, and the details.
type Violation = (&'static str, String);

fn ensure(
    holds: bool,
    guarantee: &'static str,
    details: impl FnOnce() -> String,
) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err((guarantee, details())) }
}

#[derive(Default)]
struct Asked {
    /// The asking host and the number of its process.
    process: (u32, u32),
    at: Duration,
    timeout: Duration,
    parallel: usize,
    addressed: Vec<String>,
    replies: Vec<Reply>,
    /// For each reply, the latest time at which the member's turn passes on, in ascending order.
    turn_ends: Vec<Duration>,
    is_finished: bool,
    /// The members that ran the query, and when their handlers end. A handler outlives a crash of
    /// its node.
    runs: BTreeMap<String, Duration>,
}

impl Asked {
    /// Returns the latest time at which the turn of `member` can have ended, or `None` if it has
    /// not started.
    fn deadline(&self, member: &str) -> Option<Duration> {
        let position = self.addressed.iter().position(|name| name == member)?;
        let start = position
            .checked_sub(self.parallel)
            .map_or(Some(self.at), |freed| self.turn_ends.get(freed).copied())?;
        // The asker's clock may be slow.
        Some(start + self.timeout + self.timeout / 1_000)
    }

    fn add_reply(&mut self, now: Duration, reply: Reply) {
        let length = self.timeout + ANSWER_GRACE;
        let rest = (length + length / 1_000).saturating_sub(reply.elapsed);
        self.turn_ends.push(if reply.cause == Some(Cause::Restarted) { now + rest } else { now });
        self.turn_ends.sort();
        self.replies.push(reply);
    }

    /// Records that the asker was paused from `start` to `end`, and so could not pass on a turn.
    fn add_pause(&mut self, start: Duration, end: Duration) {
        for turn_end in self.turn_ends.iter_mut().filter(|turn_end| (start..end).contains(turn_end))
        {
            *turn_end = end;
        }
    }

    fn check_outcomes(&self, id: QueryId) -> Result<(), Violation> {
        let mut replied: Vec<&String> = self.replies.iter().map(|reply| &reply.node).collect();
        replied.sort();
        ensure(self.is_finished && replied.iter().copied().eq(&self.addressed), OUTCOMES, || {
            format!("{id}: {replied:?}")
        })?;
        self.replies.iter().try_for_each(|reply| {
            let has_run = self.runs.contains_key(&reply.node);
            let is_true = match reply.outcome.answer() {
                Some(answer) => {
                    has_run && answer.output == format!("{id} {}", reply.node).as_bytes()
                }
                None => !has_run || reply.outcome == Outcome::Silent,
            };
            ensure(is_true, WRONG_OUTCOME, || format!("{id}: {reply:?}"))
        })
    }
}

struct Scenario {
    apps: Applications,
    rng: Rng,
    queries: BTreeMap<QueryId, Asked>,
    /// The answers of running handlers: when each is due, and the host and number of the process
    /// that receives it.
    answers: Vec<(Duration, (u32, u32), QueryId, Answer)>,
}

impl Scenario {
    fn run(seed: u64) -> Result<Scenario, Violation> {
        let apps = Applications::new(NODES, seed, &[NODES - 1]);
        let mut scenario = Scenario {
            apps,
            rng: Rng::seeded(seed),
            queries: BTreeMap::new(),
            answers: Vec::new(),
        };
        scenario.degrade_links_and_clocks();
        for _ in 0..FAULTY_PERIOD.as_micros() / STEP.as_micros() {
            scenario.step(STEP)?;
            scenario.act();
        }
        scenario.apps.cluster.heal();
        while scenario.apps.cluster.now() < FAULTY_PERIOD + QUIET_PERIOD {
            scenario.step(5 * STEP)?;
        }
        for (id, asked) in scenario
            .queries
            .iter()
            .filter(|(_, asked)| asked.is_finished || scenario.is_alive(asked.process))
        {
            asked.check_outcomes(*id)?;
        }
        let cluster = &scenario.apps.cluster;
        let leaking = (0..NODES)
            .find(|i| cluster.is_up(*i) && cluster.protocol(*i).queries_in_progress() > 0);
        ensure(leaking.is_none(), LEAK, || format!("on node {leaking:?}"))?;
        Ok(scenario)
    }

    fn degrade_links_and_clocks(&mut self) {
        let (rng, cluster) = (&mut self.rng, &mut self.apps.cluster);
        let loss_ppm = [0, 50_000, 200_000, 300_000][rng.below(4) as usize];
        let spread_us = [1_500, 60_000][rng.below(2) as usize];
        let (duplicate_ppm, reorder_ppm, reorder_us) = (100_000, rng.below(200_000), 2_000_000);
        cluster.set_links(Links {
            loss_ppm,
            spread_us,
            duplicate_ppm,
            reorder_ppm,
            reorder_us,
            ..Links::default()
        });
        (0..NODES).for_each(|i| cluster.drift(i, rng.below(1_001) as i32 - 500));
    }

    fn process(&self, host: u32) -> (u32, u32) {
        (host, self.apps.cluster.start_count(host))
    }

    fn is_alive(&self, process: (u32, u32)) -> bool {
        self.apps.cluster.is_up(process.0) && self.process(process.0) == process
    }

    /// Starts about four queries and two faults per second.
    fn act(&mut self) {
        let (host, other) = (self.rng.below(NODES), self.rng.below(NODES));
        let (span, cluster) =
            (self.rng.between(Duration::ZERO, Duration::from_secs(4)), &mut self.apps.cluster);
        let is_running = cluster.is_up(host) && !cluster.is_paused(host);
        match self.rng.below(3_000) {
            0..36 if is_running && host != NODES - 1 => self.ask(host),
            36 | 37 => cluster.pause(host, span),
            38 | 39 => cluster.clog(host, span),
            40 => cluster.partition(&[host, other]),
            41 => cluster.cut(host, other),
            42..46 => cluster.heal(),
            46 => cluster.step(host, span.as_millis() as i64 - 2_000),
            47 => cluster.kill(host),
            48 => cluster.unplug(host),
            49 => self.apps.start(host),
            50..70 if !cluster.is_up(host) => self.apps.start(host),
            70..74 if is_running => {
                if let Some((id, _)) =
                    self.queries.iter().rfind(|(_, asked)| asked.process.0 == host)
                {
                    cluster.command(host, |stack, cx| stack.cancel_query(cx, *id));
                }
            }
            _ => {}
        }
    }

    fn ask(&mut self, host: u32) {
        let timeout = Duration::from_millis([150, 1_000, 4_000][self.rng.below(3) as usize]);
        let parallel = [1, 2, NODES as usize][self.rng.below(3) as usize];
        let query = Query::new("run").timeout(timeout).parallel(parallel).payload(vec![
            0;
            self.rng.below(3_000)
                as usize
        ]);
        let started = self
            .apps
            .ask(host, if self.rng.chance(200_000) { query.stop_on_failure() } else { query });
        let (process, at, addressed) =
            (self.process(host), self.apps.cluster.now(), started.addressed);
        let asked = Asked { process, at, timeout, parallel, addressed, ..Asked::default() };
        self.queries.insert(started.id, asked);
    }

    fn step(&mut self, span: Duration) -> Result<(), Violation> {
        let before = self.apps.cluster.now();
        for asked in
            self.queries.values_mut().filter(|asked| self.apps.cluster.is_paused(asked.process.0))
        {
            asked.add_pause(before, before + span);
        }
        let (log, now, mut started) = (self.apps.run(span), self.apps.cluster.now(), Vec::new());
        for (host, seen) in log {
            match seen {
                Seen::Request(request) => started.push((host, request)),
                Seen::Reply(id, reply) => self.queries.get_mut(&id).unwrap().add_reply(now, reply),
                Seen::Finished(id) => self.queries.get_mut(&id).unwrap().is_finished = true,
            }
        }
        started
            .iter()
            .try_for_each(|(host, request)| self.start_handler(*host, request, before))?;
        // A crash just after the start is the one that is most likely to cause a second run.
        for (host, _) in started {
            if now < FAULTY_PERIOD && self.rng.chance(20_000) {
                self.apps.start(host);
            }
        }
        let cluster = &self.apps.cluster;
        let due: Vec<_> = self
            .answers
            .extract_if(.., |(due, (host, _), ..)| *due <= now && !cluster.is_paused(*host))
            .collect();
        for (_, process, id, answer) in due {
            if self.is_alive(process) {
                self.apps
                    .cluster
                    .command(process.0, |stack, cx| stack.answer_query(cx, id, answer.into()));
            }
        }
        Ok(())
    }

    /// Starts a handler that is stopped at its deadline. The request has arrived since the time
    /// `earliest`.
    fn start_handler(
        &mut self,
        host: u32,
        request: &Request,
        earliest: Duration,
    ) -> Result<(), Violation> {
        let (id, member, now) = (request.id, name(host), self.apps.cluster.now());
        let remaining =
            self.apps.cluster.command(host, |_, cx| request.deadline.remaining(cx.now, cx.wall));
        let needed = Duration::from_millis([0, 0, 300, 2_000][self.rng.below(4) as usize]);
        let (end, output) = (now + needed.min(remaining), format!("{id} {member}"));
        let answer =
            if needed < remaining { Answer::ok(output) } else { Answer::failed(124, output) };
        self.answers.push((end, self.process(host), id, answer));

        let (asked, details) =
            (self.queries.get_mut(&id).unwrap(), || format!("{id} on {member} at {now:?}"));
        ensure(asked.runs.insert(member.clone(), end).is_none(), TWICE, details)?;
        let running =
            asked.runs.iter().filter(|(other, end)| **other != member && **end > now).count();
        let deadline = asked
            .deadline(&member)
            .filter(|_| running < asked.parallel)
            .ok_or_else(|| (TOO_PARALLEL, details()))?;
        ensure(earliest <= deadline, LATE, details)
    }
}

/// Set `QUERY_SEEDS` to a seed, or to a range such as `0..1000`, to run other scenarios.
#[test]
fn guarantees_hold_under_faults() {
    let chosen = option_env!("QUERY_SEEDS").map(|text| {
        let number = |text: &str| text.parse::<u64>().expect("QUERY_SEEDS is a number or a range");
        text.split_once("..")
            .map_or_else(|| number(text)..number(text) + 1, |(from, to)| number(from)..number(to))
    });
    let mut outcomes = BTreeSet::new();
    for seed in chosen.clone().unwrap_or(0..effort::sample_or(4, SEEDS)) {
        let scenario = Scenario::run(seed).unwrap_or_else(|(guarantee, details)| {
            panic!(
                "{guarantee}: {details}\nreplay: QUERY_SEEDS={seed} cargo test -p bruit-stacks \
                 guarantees_hold_under_faults"
            )
        });
        let replies = scenario.queries.values().flat_map(|asked| &asked.replies);
        outcomes.extend(replies.map(|reply| reply.outcome.name()));
    }
    let expected = ["ok", "failed", "unsupported", "silent", "skipped"];
    assert!(
        chosen.is_some()
            || !effort::is_exhaustive()
            || expected.iter().all(|name| outcomes.contains(name)),
        "the scenarios miss an outcome"
    );
}

#[test]
fn every_mutant_is_detected() {
    for (mutant, guarantee) in effort::sample([
        ("a skipped member is not reported", OUTCOMES),
        ("one member too many runs a query", TOO_PARALLEL),
        ("answered queries are forgotten", TWICE),
        ("queries are repeated after a restart", TWICE),
        ("expired queries are accepted", LATE),
        ("a restarted member gives up its turn", TOO_PARALLEL),
        ("an unacknowledged request counts as unsent", WRONG_OUTCOME),
    ]) {
        plant(mutant);
        let seed = (0..SEEDS)
            .find(|seed| Scenario::run(*seed).is_err_and(|(broken, _)| broken == guarantee));
        plant("");
        assert!(seed.is_some(), "{mutant}: not detected");
    }
}
