//! The life of a fleet: what an autoscaler and its operator do to 3 to 30 nodes, until none of the
//! first machines is left. The fleet then goes through further episodes with purges.
//!
//! A seed determines the size, the settings and every operation. The clients and the checker are
//! those of the scenarios.

mod episodes;
mod machines;
mod purging;

use super::run::Run;
use super::scenario::SeedList;
use super::truth::Setup;
use super::{Excuse, Verdict, finish};
use crate::check::Violation;
use bruit_proto::{PeerId, Rng};
use bruit_sim::runner;
use machines::Fleet;
use std::collections::BTreeMap;
use std::time::Duration;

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
    /// Its first violation.
    pub violation: Violation,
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
    purges: u64,
    forks: u64,
}

/// Runs the fleet with this seed and checks its invariants.
pub fn verify(seed: u64) -> Verdict {
    let (mut run, size) = prepare(seed);
    play(&mut run, size, seed)
}

/// Runs a fleet like [`verify`], but only until its first machines are replaced.
#[cfg(feature = "mutants")]
pub(super) fn verify_without_purges(seed: u64) -> Verdict {
    let (mut run, size) = prepare(seed);
    finish(&mut run, |run| Fleet::found(run, size)?.live())
}

/// Runs a fleet like [`verify`], and records its timeline.
pub fn replay(seed: u64) -> Verdict {
    let (run, size) = prepare(seed);
    play(&mut run.with_timeline(), size, seed)
}

fn play(run: &mut Run, size: u32, seed: u64) -> Verdict {
    finish(run, |run| {
        let mut fleet = Fleet::found(run, size)?;
        fleet.live()?;
        fleet.run.rng = Rng::named(seed, PeerId(0), "purges");
        fleet.live_with_purges()
    })
}

/// Draws the settings and the size. Most fleets are small, because those are cheap and have the
/// fewest witnesses and replicas.
fn prepare(seed: u64) -> (Run, u32) {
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
    // Every machine may have a replacement beside it, and an episode adds fewer than ten more.
    let addresses = 2 * size + 20;
    (
        Run::new(
            Setup {
                seeds,
                seed_count: MIN_SIZE,
                bootstrap_expect,
                addresses,
                retention: Some(RETENTION),
            },
            rng,
        ),
        size,
    )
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
        let (mut run, size) = prepare(seed(index));
        let verdict = play(&mut run, size, seed(index));
        Outcome { verdict, purges: run.purges.committed(), forks: run.purges.forks }
    };
    let outcomes = runner::each(0..count, threads, verify, |index, outcome| {
        progress(seed(index), &outcome.verdict);
        true
    });
    let mut report = Report { fleets: count, ..Report::default() };
    for (index, Outcome { verdict, purges, forks }) in outcomes {
        report.purges += purges;
        report.forks += forks;
        report.virtual_time += verdict.virtual_time;
        for excuse in verdict.excuses {
            *report.excused.entry(excuse).or_default() += 1;
        }
        report
            .failures
            .extend(verdict.violation.map(|violation| Failure { seed: seed(index), violation }));
    }
    report
}
