//! The life of a fleet: what an autoscaler and its operator do to 3 to 30 nodes, until none of the
//! first machines is left. The fleet then goes through further episodes with purges.
//!
//! A seed determines the size, the settings and every operation. These are recorded as a [`Plan`],
//! which runs without the generator. The clients and the checker are those of the scenarios.

mod actions;
mod broken_host;
mod episodes;
mod identity;
mod machines;
mod plan;
mod purge_actions;
mod purging;
mod sites;

use super::run::{Founding, Run, Step};
use super::scenario::SeedList;
use super::truth::{Agents, Setup};
use super::{Excuse, Verdict, finish};
use crate::case::Transports;
use crate::check::Violation;
use actions::Fleet;
use bruit_proto::{PeerId, Rng};
use bruit_sim::runner;
use plan::Settings;
use std::collections::BTreeMap;
use std::time::Duration;

pub use plan::Plan;

/// The word that selects fleets where the identifier of a scenario could stand.
pub const NAME: &str = "fleet";

/// The smallest fleet, which is also the number of fixed seeds.
const MIN_SIZE: u32 = 3;
/// How long nodes remember absent members and their state. An agent does for days.
const RETENTION: Duration = Duration::from_secs(300);

/// A fleet that failed.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Failure {
    /// Its seed.
    pub seed: u64,
    /// Its safety failure, or else its largest timing miss.
    pub violation: Violation,
    /// Its actions, which end at a safety failure.
    pub plan: Plan,
}

/// The results of many fleets.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Report {
    /// The number of fleets that were run.
    pub fleets: u64,
    /// Their total virtual time.
    pub virtual_time: Duration,
    /// The number of fleets that needed each excuse.
    pub excused: BTreeMap<Excuse, u64>,
    /// The number of purges that started a generation.
    pub purges: u64,
    /// The number of those that were made without knowledge of another.
    pub forks: u64,
    /// The fleets that failed, in the order of their seeds.
    pub failures: Vec<Failure>,
}

/// What one fleet adds to a [`Report`].
struct Outcome {
    verdict: Verdict,
    /// The plan, if the fleet has failed.
    plan: Option<Plan>,
    purges: u64,
    forks: u64,
}

/// Runs the fleet with this seed and checks its invariants.
pub fn verify(seed: u64) -> Verdict {
    let (mut run, mut plan) = prepare(seed);
    plan.extend(&mut run, |fleet| live(fleet, seed))
}

/// Runs a fleet like [`verify`], but only until its first machines are replaced.
#[cfg(feature = "mutants")]
pub(super) fn verify_without_purges(seed: u64) -> Verdict {
    let (mut run, mut plan) = prepare(seed);
    plan.extend(&mut run, |fleet| live_without_purges(fleet, seed))
}

/// Runs a fleet like [`verify`], and records its timeline.
pub fn replay(seed: u64) -> Verdict {
    record(seed).0
}

/// Runs a fleet like [`replay`], and also returns its plan.
pub fn record(seed: u64) -> (Verdict, Plan) {
    let (run, mut plan) = prepare(seed);
    (plan.extend(&mut run.with_timeline(), |fleet| live(fleet, seed)), plan)
}

fn live_without_purges(fleet: &mut Fleet<'_>, seed: u64) -> Step {
    let episodes = std::mem::replace(&mut fleet.run.rng, Rng::named(seed, PeerId(0), "site"));
    if fleet.one_in(2) {
        fleet.restart_site()?;
    }
    fleet.run.rng = Rng::named(seed, PeerId(0), "broken host");
    fleet.live_with_a_broken_host()?;
    fleet.run.rng = episodes;
    fleet.live()
}

fn live(fleet: &mut Fleet<'_>, seed: u64) -> Step {
    live_without_purges(fleet, seed)?;
    fleet.run.rng = Rng::named(seed, PeerId(0), "purges");
    fleet.live_with_purges()
}

impl Plan {
    /// Runs the plan and checks its invariants. An action that is impossible, such as a write on a
    /// stopped node, is reported as P1.
    pub fn verify(&self) -> Verdict {
        self.play(self.fleet.new_run(Rng::seeded(0)))
    }

    /// Runs the plan like [`verify`](Plan::verify), and records its timeline.
    pub fn replay(&self) -> Verdict {
        self.play(self.fleet.new_run(Rng::seeded(0)).with_timeline())
    }

    fn play(&self, mut run: Run) -> Verdict {
        Plan { fleet: self.fleet, actions: Vec::new() }.extend(&mut run, |fleet| {
            for action in &self.actions {
                fleet.act(action.clone())?;
            }
            Ok(())
        })
    }

    /// Founds the fleet, and adds the actions that `life` takes.
    fn extend(&mut self, run: &mut Run, life: impl FnOnce(&mut Fleet<'_>) -> Step) -> Verdict {
        finish(run, |run| life(&mut Fleet::found(run, self.fleet, &mut self.actions)?))
    }
}

impl Settings {
    /// Prepares a run. Only the generator draws from `rng`.
    fn new_run(self, rng: Rng) -> Run {
        let setup = Setup {
            seeds: self.seeds,
            seed_count: MIN_SIZE,
            bootstrap_expect: if self.is_manual { 2 } else { self.bootstrap_expect },
            is_manual: self.is_manual,
            // Every machine may have a replacement beside it, and an episode adds fewer than ten.
            addresses: 2 * self.size + 20,
            retention: Some(RETENTION),
            agents: self.agents,
        };
        Run::new(setup, self.seed, rng)
    }
}

/// Draws the settings and the size. Most fleets are small, because those are cheap and have the
/// fewest witnesses and replicas.
fn prepare(seed: u64) -> (Run, Plan) {
    let mut rng = Rng::named(seed, PeerId(0), NAME);
    let size = match rng.below(16) {
        0 => 13 + rng.below(18),
        1..4 => 6 + rng.below(7),
        _ => MIN_SIZE + rng.below(3),
    };
    // The manual asks for `bootstrap_expect` if the seed is a name.
    let (seeds, bootstrap_expect) = match rng.below(6) {
        0 => (SeedList::All, 0),
        1 => (SeedList::All, MIN_SIZE),
        2 => (SeedList::Name, 2),
        _ => (SeedList::Name, MIN_SIZE),
    };
    let fleet = Settings {
        size,
        seeds,
        bootstrap_expect,
        is_manual: seed.is_multiple_of(2),
        agents: draw_agents(seed),
        seed: rng.bits(),
        founding: Founding::draw(&mut rng, size),
        image_seed: rng.bits(),
    };
    (fleet.new_run(rng), Plan { fleet, actions: Vec::new() })
}

fn draw_agents(seed: u64) -> Agents {
    let mut rng = Rng::named(seed, PeerId(0), "agents");
    Agents {
        zones: if rng.below(3) == 0 { 2 + rng.below(2) } else { 0 },
        wan: rng.below(8) == 0,
        phi: rng.below(8) == 0,
        transports: Transports::draw(seed),
    }
}

/// Verifies `count` fleets with the seeds from `first_seed` on, on `threads` threads. Calls
/// `progress` with each seed and verdict.
pub fn run(
    first_seed: u64,
    count: u64,
    threads: usize,
    mut progress: impl FnMut(u64, &Verdict),
) -> Report {
    let seed = |index| first_seed.wrapping_add(index);
    let verify = |index| {
        let (mut run, mut plan) = prepare(seed(index));
        let verdict = plan.extend(&mut run, |fleet| live(fleet, seed(index)));
        let plan = verdict.violation.is_some().then_some(plan);
        Outcome { verdict, plan, purges: run.purges.committed(), forks: run.purges.forks }
    };
    let outcomes = runner::each(0..count, threads, verify, |index, outcome| {
        progress(seed(index), &outcome.verdict);
        true
    });
    let mut report = Report { fleets: count, ..Report::default() };
    for (index, Outcome { verdict, plan, purges, forks }) in outcomes {
        report.purges += purges;
        report.forks += forks;
        report.virtual_time += verdict.virtual_time;
        for excuse in verdict.excuses {
            *report.excused.entry(excuse).or_default() += 1;
        }
        if let Some((violation, plan)) = verdict.violation.zip(plan) {
            report.failures.push(Failure { seed: seed(index), violation, plan });
        }
    }
    report
}
