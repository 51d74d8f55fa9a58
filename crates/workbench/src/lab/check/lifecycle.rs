//! `bruit lab check --lifecycle`: runs the scenarios of the lifecycle campaign, or prints the timeline of one.

use crate::cli::Format;
use crate::output::{self, progress};
use bruit_lab::lifecycle::{self, Failure, Report, Scenario, Selection};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::process::ExitCode;

/// The number of failures that are printed as text. One bug can fail thousands of scenarios.
const MAX_PRINTED: usize = 20;

pub(super) fn run(selection: &Selection, seed: u64, format: Format) -> ExitCode {
    if let Selection::One(scenario) = selection {
        return replay(scenario, seed, format);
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

fn replay_command(scenario: &Scenario, seed: u64) -> String {
    format!("bruit lab check --lifecycle {scenario} --seed {seed}")
}

fn print_report(report: &Report, seed: u64, format: Format) {
    let hours = report.virtual_time.as_secs_f64() / 3600.0;
    if format == Format::Json {
        let failure = |Failure { scenario, violation }: &Failure| json!({ "scenario": scenario.to_string(), "violation": violation.to_string() });
        let excused: BTreeMap<&str, u64> = report.excused.iter().map(|(excuse, count)| (excuse.name(), *count)).collect();
        return output::json(&json!({
            "scenarios": report.scenarios,
            "seed": seed,
            "virtual_hours": hours,
            "excused": excused,
            "failures": report.failures.iter().map(failure).collect::<Vec<_>>(),
        }));
    }
    for Failure { scenario, violation } in report.failures.iter().take(MAX_PRINTED) {
        println!("{violation}\n  {}", replay_command(scenario, seed));
    }
    if report.failures.len() > MAX_PRINTED {
        println!("and {} more, which `-o json` lists", report.failures.len() - MAX_PRINTED);
    }
    println!("{} scenarios, {hours:.1} virtual hours, {} failed", report.scenarios, report.failures.len());
}

fn replay(scenario: &Scenario, seed: u64, format: Format) -> ExitCode {
    let verdict = lifecycle::replay(scenario, seed);
    let violation = verdict.violation.as_ref().map(ToString::to_string);
    if format == Format::Json {
        let timeline: Vec<Value> =
            verdict.timeline.iter().map(|(at, text)| json!({ "at_ms": at.as_millis() as u64, "text": text })).collect();
        output::json(&json!({ "scenario": scenario.to_string(), "seed": seed, "timeline": timeline, "violation": violation }));
    } else {
        for (at, text) in &verdict.timeline {
            println!("{:8.3}  {text}", at.as_secs_f64());
        }
        println!("{}", violation.as_deref().unwrap_or("all invariants hold"));
    }
    output::exit_code(violation.is_none())
}

#[cfg(feature = "mutants")]
pub(super) fn mutants(selection: &Selection, seed: u64, format: Format) -> anyhow::Result<ExitCode> {
    use bruit_lab::lifecycle::mutants::{ALL, Outcome, run};

    if *selection != Selection::Pairs {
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
