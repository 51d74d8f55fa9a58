//! One round: a fresh cluster, the episodes of one plan, and a check of the history after each
//! episode.

use crate::binaries::Binaries;
use crate::check;
use crate::client::Client;
use crate::cluster::{self, Cluster};
use crate::faults::{Interrupt, Nemesis};
use crate::history::Recorder;
use crate::options::Options;
use crate::plan::Plan;
use crate::report::Report;
use crate::workload::{self, Context, Load, Workload};
use anyhow::{Context as _, Result};
use fastrand::Rng;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, SystemTime};

pub(crate) fn artifact_dir(options: &Options, seed: u64) -> PathBuf {
    options.out.join(format!("seed-{seed}"))
}

/// Runs the round of `options.seed`. Call it only inside a sandbox.
pub(crate) fn run(options: &Options) -> Result<Report> {
    let mut rng = Rng::with_seed(options.seed);
    let mut plan = Plan::generate(&mut rng, &options.selection);
    if options.skip_power_cuts {
        plan.remove_power_cuts();
    }
    let previous = options.selection.upgrade_from.as_deref();
    let binaries = Arc::new(Binaries::new(&options.bruit, previous));
    let cluster = Cluster::create(Arc::clone(&binaries), plan.layout)?;
    let began = SystemTime::now();
    let cx = Context::new(plan.layout, Client::new(binaries), Recorder::new(plan.layout.nodes));
    let workloads = workload::create(&options.selection.workloads, &plan.layout)?;
    let mut nemesis = Nemesis::new(cluster, &cx, &workloads, rng.fork());

    let outcome = thread::scope(|scope| {
        let _stop_clients = StopOnDrop(&cx);
        for workload in &workloads {
            for node in plan.layout.nodes.iter() {
                let cx = &cx;
                let workload: &dyn Workload = workload.as_ref();
                scope.spawn(move || workload.follow(cx, node));
                let Load { clients_per_node, max_think_time_ms } = workload.load();
                for mut rng in (0..clients_per_node).map(|_| rng.fork()) {
                    scope.spawn(move || {
                        while cx.run_operation(|| workload.operate(cx, node, &mut rng)) {
                            thread::sleep(Duration::from_millis(rng.u64(..max_think_time_ms)));
                        }
                    });
                }
            }
        }
        nemesis.form_cluster(plan.simultaneous_start)?;
        nemesis.prepare()?;
        let time_left = || {
            options.duration.map_or(Duration::MAX, |limit| limit.saturating_sub(cx.history.now()))
        };
        let is_time_up = || time_left().is_zero();
        for (index, episode) in plan.episodes.iter().enumerate() {
            if index > 0 && is_time_up() {
                break;
            }
            if plan.episodes.len() > 1 && time_left() < episode.reserved_time() {
                continue;
            }
            eprintln!(
                "seed {}: episode {} of {}: {}",
                options.seed,
                index + 1,
                plan.episodes.len(),
                episode.name
            );
            nemesis.run_episode(&episode.steps, is_time_up)?;
        }
        nemesis.finish()
    });
    drop(nemesis);

    let history = cx.history.into_history();
    let verdict = check::run(&history);
    if outcome.is_err() || !verdict.violations.is_empty() {
        let dir = artifact_dir(options, options.seed);
        let history = format!("time 0 is {}\n{history}", humantime::format_rfc3339_millis(began));
        save(&dir, &plan, &history)
            .with_context(|| format!("cannot save the round in {}", dir.display()))?;
    }
    if let Err(Interrupt::Error(error)) = outcome {
        return Err(error);
    }
    let (operations, faults) = history.counts();
    Ok(Report { operations, faults, violations: verdict.describe(), checks: verdict.checks })
}

fn save(dir: &Path, plan: &Plan, history: &str) -> Result<()> {
    if dir.exists() {
        fs::remove_dir_all(dir)?;
    }
    fs::create_dir_all(dir)?;
    fs::write(dir.join("plan.txt"), plan.to_string())?;
    fs::write(dir.join("history.txt"), history)?;
    cluster::save_files(&plan.layout, dir)
}

/// Ends the client threads on every path out of their scope.
struct StopOnDrop<'a>(&'a Context);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.stop();
    }
}
