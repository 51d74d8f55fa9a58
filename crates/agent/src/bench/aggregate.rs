//! `bruit bench aggregate`: how fast a cluster's numbers are added up, and what it costs.

use super::bound::Bound;
use super::loopback::Loopback;
use super::print_spreads;
use crate::cli::{AggregateOptions, Format};
use crate::output::{self, progress};
use anyhow::Result;
use bruit::proto::Rng;
use bruit::{AggregateConfig, Filter, Question, Share};
use bruit_lab::bench::Spread;
use bruit_lab::bench::aggregate::{self as lab, Figures, NODES, Options};
use serde::Serialize;
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Nodes on sockets.
const LOOPBACK: u32 = 64;
/// A join, a question or an event that took longer has failed.
const PATIENCE: Duration = Duration::from_secs(60);
/// Between two that are timed, what was said before has ended.
const SILENCE: Duration = Duration::from_millis(300);

/// Figures of real sockets, in milliseconds.
#[derive(Debug, Serialize)]
struct Sockets {
    asked_ms: Spread,
    /// An event that waits until all have it, in the same run.
    event_wait_all_ms: Spread,
}

/// Figures, and whether they keep their bounds.
#[derive(Debug, Serialize)]
struct Report<F> {
    #[serde(flatten)]
    figures: F,
    bounds: Vec<Bound>,
}

/// `bench aggregate`; exits 1 if a bound is missed.
pub(crate) fn aggregate(options: &AggregateOptions, format: Format) -> Result<ExitCode> {
    if options.in_lab {
        let figures = in_lab(options);
        let bounds = bounds(&figures);
        return Ok(report(Report { figures, bounds }, format));
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let figures = runtime.block_on(on_sockets(options))?;
    // How long either takes depends on the machine; how they compare does not.
    let ratio = figures.asked_ms.median.zip(figures.event_wait_all_ms.median).map(|(asked, event)| asked / event);
    let bounds = vec![Bound::new("a question's time, as a share of an event's that waits for all", ratio, 0.5)];
    Ok(report(Report { figures, bounds }, format))
}

fn report<F: Serialize>(report: Report<F>, format: Format) -> ExitCode {
    match format {
        Format::Json => output::json(&report),
        Format::Text => {
            println!("{:<26} {:>12} {:>12} {:>12}", "", "min", "median", "max");
            print_spreads(&report.figures);
            report.bounds.iter().for_each(Bound::print);
        }
    }
    output::exit_code(report.bounds.iter().all(|bound| bound.kept))
}

fn in_lab(options: &AggregateOptions) -> Figures {
    let bar = progress(lab::STEPS, "steps");
    let options = Options { trials: options.trials, seed: options.seed, threads: output::threads() };
    let figures = lab::measure(&options, &|step| {
        bar.set_message(step);
        bar.inc(1);
    });
    bar.finish_and_clear();
    figures
}

fn bounds(figures: &Figures) -> Vec<Bound> {
    let Figures { once_ms, lossy_ms, exact, trials, kept_bytes_per_node_s, changed_all_ms, replaced_error } = figures;
    let mut bounds = vec![
        Bound::new(format!("asked once, {NODES} nodes, ms, median"), once_ms.median, 40.0),
        Bound::new("the same with 20 % lost, ms, slowest", lossy_ms.max, 2_000.0),
        Bound::new(format!("answers of {trials} with 20 % lost that were not exact"), Some(f64::from(trials - exact)), 0.0),
    ];
    let kept = |(nodes, bytes): &(u32, f64)| Bound::new(format!("kept, bytes/node/s, {nodes} nodes"), Some(*bytes), 120.0);
    bounds.extend(kept_bytes_per_node_s.iter().map(kept));
    bounds.push(Bound::new("all know a changed average, ms, slowest", changed_all_ms.max, 1_300.0));
    bounds.push(Bound::new("one node replaced a second: error of the average, percent", Some(*replaced_error), 0.5));
    bounds
}

async fn on_sockets(options: &AggregateOptions) -> Result<Sockets> {
    let bar = progress(u64::from(options.trials) + 1, "questions");
    let mut dice = Rng::seeded(options.seed);
    let cluster = Loopback::start(LOOPBACK, &mut dice, |node| node.aggregate(AggregateConfig::default())).await?;
    for node in &cluster.nodes {
        node.aggregate().set("load", f64::from(dice.below(800)) / 100.0).await?;
    }
    cluster.join(PATIENCE).await;
    let (mut asked, mut events) = (Vec::new(), Vec::new());
    for _ in 0..options.trials {
        bar.inc(1);
        let node = &cluster.nodes[dice.below(LOOPBACK) as usize];
        sleep(SILENCE).await;
        let start = Instant::now();
        let summary = node.aggregate().ask(Question::of("load")?, PATIENCE).await?;
        asked.push(if summary.answered == LOOPBACK { start.elapsed().as_secs_f64() * 1e3 } else { f64::INFINITY });
        sleep(SILENCE).await;
        let start = Instant::now();
        node.event_wait(Filter::all(), "bench", [], Share::All, PATIENCE).await?;
        events.push(start.elapsed().as_secs_f64() * 1e3);
    }
    bar.finish_and_clear();
    Ok(Sockets { asked_ms: Spread::of(asked), event_wait_all_ms: Spread::of(events) })
}
