//! Runs rounds side by side and prints their results.

use crate::options::Options;
use crate::report::Report;
use crate::{EXIT_INTERNAL, EXIT_UNAVAILABLE, EXIT_VIOLATION, plan, round, sandbox};
use anyhow::{Context, Result, ensure};
use std::collections::BTreeMap;
use std::process::{Child, ChildStdin, ExitCode};
use std::sync::mpsc::{Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// With less time left than this, a new round would do little more than form its cluster.
const MIN_ROUND: Duration = Duration::from_secs(15);

/// A round in progress.
struct Running {
    /// Closing it ends the round.
    stdin: ChildStdin,
    waiter: JoinHandle<()>,
}

pub(crate) fn run(options: &Options) -> Result<ExitCode> {
    let mut options = options.clone();
    let mut missing = sandbox::missing_requirements(&options)?;
    let episodes = plan::usable_episodes(&options.selection);
    if missing.is_empty()
        && (episodes.contains(&plan::POWER_CUT) || episodes.contains(&plan::PURGE))
    {
        missing = sandbox::missing_for_power_cuts(&options)?;
        if !missing.is_empty() && episodes != [plan::POWER_CUT] {
            println!("skipped: power cuts: this machine lacks {}", missing.join(", "));
            options.skip_power_cuts = true;
            missing = Vec::new();
        }
    }
    if !missing.is_empty() {
        eprintln!("bruit-blackbox: this machine lacks:\n  {}", missing.join("\n  "));
        return Ok(ExitCode::from(EXIT_UNAVAILABLE));
    }
    run_rounds(&options)
}

fn run_rounds(options: &Options) -> Result<ExitCode> {
    eprintln!("testing {} from seed {}", options.bruit.display(), options.seed);
    let start = Instant::now();
    let max_rounds =
        options.rounds.unwrap_or(if options.duration.is_some() { u64::MAX } else { 1 });
    let (sender, results) = channel();
    let mut running = BTreeMap::new();
    // Repeated at the end, which is all that a truncated log shows.
    let mut findings = String::new();
    let mut started = 0;
    let mut total = Report::default();
    let mut passed = 0;
    let mut failed = Vec::new();
    let mut broken = Vec::new();
    while options.keep_going || (failed.is_empty() && broken.is_empty()) {
        let left = options.duration.map(|duration| duration.saturating_sub(start.elapsed()));
        let has_time = started == 0 || left.is_none_or(|left| left >= MIN_ROUND);
        while has_time && started < max_rounds && (running.len() as u64) < options.jobs {
            let seed = options.seed.wrapping_add(started);
            running.insert(seed, launch(options, seed, left, sender.clone())?);
            started += 1;
        }
        if running.is_empty() {
            break;
        }
        let (seed, result) = results.recv()?;
        running.remove(&seed);
        match result {
            Ok(report) => {
                total.merge(&report);
                print_round(options, seed, &report);
                if report.violations.is_empty() {
                    passed += 1
                } else {
                    failed.push(seed)
                }
                let headings = report.violations.iter().flat_map(|text| text.lines().take(2));
                findings.extend(headings.map(|line| format!("seed {seed}: {line}\n")));
            }
            Err(error) => {
                eprintln!("seed {seed}: the harness failed: {error:#}");
                broken.push(seed);
            }
        }
    }
    for Running { stdin, waiter } in running.into_values() {
        drop(stdin);
        let _ = waiter.join();
    }
    print!("\noperations: {}faults: {}checks: {}", total.operations, total.faults, total.checks);
    let seconds = start.elapsed().as_secs();
    Ok(if !failed.is_empty() {
        println!(
            "{findings}FAILED after {seconds} s: violations in seeds {failed:?}; rounds passed: \
             {passed}"
        );
        ExitCode::from(EXIT_VIOLATION)
    } else if !broken.is_empty() {
        println!(
            "ERROR after {seconds} s: the harness failed in seeds {broken:?}; rounds passed: \
             {passed}"
        );
        ExitCode::from(EXIT_INTERNAL)
    } else {
        println!("ok after {seconds} s: no violation; rounds passed: {passed}");
        ExitCode::SUCCESS
    })
}

fn launch(
    options: &Options,
    seed: u64,
    time_left: Option<Duration>,
    results: Sender<(u64, Result<Report>)>,
) -> Result<Running> {
    let mut launcher = sandbox::launcher(options, "round")?;
    launcher
        .arg(format!("--seed={seed}"))
        .args(time_left.map(|left| format!("--for={}ms", left.as_millis())));
    let mut child = launcher.spawn().context("cannot run unshare")?;
    let stdin = child.stdin.take().expect("piped");
    Ok(Running {
        stdin,
        waiter: thread::spawn(move || drop(results.send((seed, read_report(child))))),
    })
}

fn read_report(child: Child) -> Result<Report> {
    let output = child.wait_with_output()?;
    ensure!(output.status.success(), "the round ended with {}", output.status);
    serde_json::from_slice(&output.stdout)
        .and_then(Report::from_json)
        .context("cannot parse the round's report")
}

fn print_round(options: &Options, seed: u64, report: &Report) {
    let operations = report.operations.total();
    let faults = report.faults.total();
    let checks = report.checks.total();
    let result = if report.violations.is_empty() { "ok" } else { "FAILED" };
    println!("seed {seed}: {result} ({operations} operations, {faults} faults, {checks} checks)");
    if !report.violations.is_empty() {
        let program = std::env::args().next().unwrap_or_default();
        println!("\n{}", report.violations.join("\n"));
        println!("history, logs and data: {}", round::artifact_dir(options, seed).display());
        let selection: String =
            options.selection.arguments().iter().map(|argument| format!(" {argument}")).collect();
        println!(
            "replay: {program} --bruit {} --seed {seed}{selection}\n",
            options.bruit.display()
        );
    }
}
