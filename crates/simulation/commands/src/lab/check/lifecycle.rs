//! `bruit lab check --lifecycle`: runs the scenarios or fleets of the lifecycle campaign, or prints
//! the timeline of one.

use super::findings::{Tally, classified};
use crate::cli::Format;
use crate::output::{self, progress};
use bruit_checker::check::Violation;
use bruit_checker::lifecycle::{self, Excuse, Failure, Report, Selection, Verdict, fleet};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;
use std::process::ExitCode;

/// The number of failures that are printed as text. One bug can fail thousands of scenarios.
const MAX_PRINTED: usize = 20;

pub(super) fn run(selection: &Selection, seed: u64, format: Format) -> ExitCode {
    if let Selection::One(scenario) = selection {
        return print_timeline(
            &scenario.to_string(),
            seed,
            &lifecycle::replay(scenario, seed),
            format,
        );
    }
    let scenarios = selection.scenarios();
    if format == Format::Text {
        println!("{} scenarios with seed {seed}", scenarios.len());
    }
    let bar = progress(scenarios.len() as u64, "scenarios");
    let report = lifecycle::run(&scenarios, seed, output::threads(), || bar.inc(1));
    bar.finish_and_clear();
    print_report(&report, seed, format);
    output::exit_code(report.failures.is_empty())
}

pub(super) fn run_fleets(first_seed: u64, count: u64, format: Format) -> anyhow::Result<ExitCode> {
    if count == 1 {
        if format == Format::Text {
            println!("1 fleet from seed {first_seed}");
        }
        let (verdict, plan) = fleet::record(first_seed);
        let code = print_timeline(fleet::NAME, first_seed, &verdict, format);
        if verdict.violation.is_some() {
            save_fleet(first_seed, &plan)?;
        }
        return Ok(code);
    }
    if format == Format::Text {
        println!("{count} fleets from seed {first_seed}");
    }
    let bar = progress(count, "fleets");
    let report = fleet::run(first_seed, count, output::threads(), |seed, verdict| {
        bar.inc(1);
        if let Some(violation) = &verdict.violation {
            bar.suspend(|| eprintln!("seed {seed}: {violation}"));
        }
    });
    bar.finish_and_clear();
    print_fleet_report(&report, first_seed, format);
    for failure in report.failures.iter().take(MAX_PRINTED) {
        save_fleet(failure.seed, &failure.plan)?;
    }
    Ok(output::exit_code(report.failures.is_empty()))
}

/// Writes a failing fleet to a file in the current directory.
fn save_fleet(seed: u64, plan: &fleet::Plan) -> anyhow::Result<()> {
    let file = format!("bruit-fleet-{seed}.json");
    crate::files::overwrite(Path::new(&file), &plan.text())?;
    eprintln!("seed {seed} is saved for `bruit lab replay {file}`");
    Ok(())
}

pub(super) fn replay_fleet(plan: &fleet::Plan, format: Format) -> ExitCode {
    print_timeline(fleet::NAME, plan.seed(), &plan.replay(), format)
}

fn by_name(excused: &BTreeMap<Excuse, u64>) -> BTreeMap<&'static str, u64> {
    excused.iter().map(|(excuse, count)| (excuse.name(), *count)).collect()
}

/// Prints violations, each with the arguments that replay it.
fn print_failures<'a>(failures: impl ExactSizeIterator<Item = (&'a Violation, String)>) {
    let omitted = failures.len().saturating_sub(MAX_PRINTED);
    for (violation, arguments) in failures.take(MAX_PRINTED) {
        println!("{violation}\n  bruit lab check --lifecycle {arguments}");
    }
    if omitted > 0 {
        println!("and {omitted} more, which `-o json` lists");
    }
}

fn print_fleet_report(report: &fleet::Report, first_seed: u64, format: Format) {
    let hours = report.virtual_time.as_secs_f64() / 3600.0;
    let tally = Tally::of(report.failures.iter().map(|it| &it.violation));
    if format == Format::Json {
        let failure = |failure: &fleet::Failure| {
            let run = json!({ "seed": failure.seed, "violation": failure.violation.to_string() });
            classified(run, Some(&failure.violation))
        };
        return tally.print_json(json!({
            "fleets": report.fleets,
            "first_seed": first_seed,
            "virtual_hours": hours,
            "excused": by_name(&report.excused),
            "failures": report.failures.iter().map(failure).collect::<Vec<_>>(),
        }));
    }
    print_failures(
        report
            .failures
            .iter()
            .map(|it| (&it.violation, format!("{} --seed {} --seeds 1", fleet::NAME, it.seed))),
    );
    println!("{} fleets, {hours:.1} virtual hours, {tally}", report.fleets);
}

fn print_report(report: &Report, seed: u64, format: Format) {
    let hours = report.virtual_time.as_secs_f64() / 3600.0;
    let tally = Tally::of(report.failures.iter().map(|it| &it.violation));
    if format == Format::Json {
        let failure = |Failure { scenario, violation }: &Failure| {
            let run = json!({
                "scenario": scenario.to_string(),
                "violation": violation.to_string(),
            });
            classified(run, Some(violation))
        };
        return tally.print_json(json!({
            "scenarios": report.scenarios,
            "seed": seed,
            "virtual_hours": hours,
            "excused": by_name(&report.excused),
            "failures": report.failures.iter().map(failure).collect::<Vec<_>>(),
        }));
    }
    print_failures(
        report.failures.iter().map(|it| (&it.violation, format!("{} --seed {seed}", it.scenario))),
    );
    println!("{} scenarios, {hours:.1} virtual hours, {tally}", report.scenarios);
}

fn print_timeline(scenario: &str, seed: u64, verdict: &Verdict, format: Format) -> ExitCode {
    let violation = verdict.violation.as_ref().map(ToString::to_string);
    if format == Format::Json {
        let timeline: Vec<Value> = verdict
            .timeline
            .iter()
            .map(|(at, text)| json!({ "at_ms": at.as_millis() as u64, "text": text }))
            .collect();
        let run = json!({
            "scenario": scenario,
            "seed": seed,
            "timeline": timeline,
            "excused": by_name(&verdict.excuses.iter().map(|excuse| (*excuse, 1)).collect()),
            "violation": violation,
        });
        output::json(&classified(run, verdict.violation.as_ref()));
    } else {
        for (at, text) in &verdict.timeline {
            println!("{:8.3}  {text}", at.as_secs_f64());
        }
        for miss in &verdict.other_misses {
            println!("{miss}");
        }
        println!("{}", violation.as_deref().unwrap_or("all invariants hold"));
    }
    output::exit_code(violation.is_none())
}

#[cfg(feature = "mutants")]
pub(super) fn mutants(
    campaign: &super::Campaign,
    seed: u64,
    format: Format,
) -> anyhow::Result<ExitCode> {
    use bruit_checker::lifecycle::mutants::{ALL, Outcome, run};

    if *campaign != super::Campaign::Scenarios(Selection::Pairs) {
        output::usage_error("each mutant has its own scenario: use --lifecycle without a value");
    }
    let bar = progress(ALL.len() as u64, "mutants");
    let outcomes = run(seed, output::threads(), || bar.inc(1));
    bar.finish_and_clear();
    let result = |Outcome { mutant, runs, caught }: &Outcome| super::MutantResult {
        mutant: mutant.name,
        scenario: Some(mutant.scenario),
        cases: *runs,
        caught: caught.as_ref().map(ToString::to_string),
    };
    super::report_mutants(&outcomes.iter().map(result).collect::<Vec<_>>(), format)
}
