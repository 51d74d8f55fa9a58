//! `bruit lab check` and `bruit lab replay`: checks the invariants of simulated nodes, and replays
//! failing cases.

mod findings;
mod lifecycle;

use crate::cli::{Campaign, CheckOptions, Format, ReplayOptions};
use crate::files::UnusableFile;
use crate::lab::sweep::{self, table};
use crate::output::{self, progress};
use anyhow::{Context, Result};
use bruit_checker::case::Case;
use bruit_checker::check::{self, Failure, Report, Verdict};
use bruit_checker::lifecycle::fleet::Plan;
use bruit_checker::replay;
use findings::{Tally, classified};
use serde_json::json;
use std::io::{ErrorKind, Write, stdout};
use std::path::Path;
use std::process::ExitCode;

/// The maximum number of candidates to try when minimising a failing case.
const SHRINK_ATTEMPTS: u32 = 300;

/// Runs `lab check`.
pub(crate) fn run(options: &CheckOptions, format: Format) -> Result<ExitCode> {
    match (&options.lifecycle, options.mutants) {
        (Some(Campaign::Fleets), false) => {
            return lifecycle::run_fleets(options.seed, options.seed_count(), format);
        }
        (Some(Campaign::Scenarios(_)), _) if options.seeds.is_some() => {
            output::usage_error("scenarios run with one seed: use --seed, or --lifecycle fleet")
        }
        (Some(Campaign::Scenarios(selection)), false) => {
            return Ok(lifecycle::run(selection, options.seed, format));
        }
        (_, true) => return mutants(options, format),
        (None, false) => {}
    }
    let bar = progress(options.seed_count(), "cases");
    let setup = check::Options {
        seeds: options.seed_count(),
        first_seed: options.seed,
        threads: output::threads(),
        effort: SHRINK_ATTEMPTS,
    };
    if format == Format::Text {
        println!("{} cases from seed {}", options.seed_count(), options.seed);
    }
    let print_failure = |seed, verdict: &Verdict| {
        bar.inc(1);
        if let Some(violation) = &verdict.violation {
            bar.suspend(|| eprintln!("seed {seed}: {violation}"));
        }
    };
    let report = if options.partial {
        check::run_partial(&setup, print_failure)
    } else if options.ring {
        check::run_ring(&setup, print_failure)
    } else {
        check::run(&setup, print_failure)
    };
    bar.finish_and_clear();
    print_report(options, &report, format)?;
    Ok(output::exit_code(report.failures.is_empty() && report.missed().is_empty()))
}

fn print_report(options: &CheckOptions, report: &Report, format: Format) -> Result<()> {
    let (median, last) = report.agreed_after;
    let hours = report.virtual_time.as_secs_f64() / 3600.0;
    let mut failures = Vec::new();
    for Failure { seed, violation, original, case } in &report.failures {
        let file = write(case, &format!("bruit-case-{seed}.json"))?;
        if format == Format::Text {
            println!(
                "seed {seed}, with {} actions: {violation}\n  bruit lab replay {file}",
                case.script.len()
            );
        }
        let failure = json!({ "seed": seed, "violation": violation.to_string(), "file": file });
        failures.push(classified(failure, Some(original)));
    }
    let tally = Tally::of(report.failures.iter().map(|it| &it.original));
    match format {
        Format::Json => tally.print_json(json!({
            "cases": report.cases,
            "first_seed": options.seed,
            "virtual_hours": hours,
            "agreed_after_ms": {
                "median": median.as_millis() as u64,
                "max": last.as_millis() as u64,
            },
            "failures": failures,
            "marks": report.marks,
            "excused": report.excused,
        })),
        Format::Text => println!(
            "{} cases, {hours:.1} virtual hours, {tally}; convergence after the last fault: max \
             {:.1} s, median {:.1} s",
            report.cases,
            last.as_secs_f64(),
            median.as_secs_f64(),
        ),
    }
    if format == Format::Text {
        for mark in report.missed().iter() {
            println!("not covered by any case: {mark}");
        }
    }
    Ok(())
}

/// Writes a case to `file` in the current directory, and returns the file name.
fn write(case: &Case, file: &str) -> Result<String> {
    crate::files::overwrite(Path::new(file), &case.text())?;
    Ok(file.into())
}

#[cfg(feature = "mutants")]
fn mutants(options: &CheckOptions, format: Format) -> Result<ExitCode> {
    use bruit_checker::check::Options;
    use bruit_checker::mutants::{ALL, Outcome, run};

    /// Each mutant must be caught within this many cases.
    const MAX_CASES: u64 = 500;

    // A mutant may panic, which is reported with its outcome.
    std::panic::set_hook(Box::new(|_| {}));
    if let Some(campaign) = &options.lifecycle {
        return lifecycle::mutants(campaign, options.seed, format);
    }
    let bar = progress(ALL.len() as u64, "mutants");
    // The cases are not saved, so they are not minimised.
    let setup = Options {
        seeds: MAX_CASES,
        first_seed: options.seed,
        threads: output::threads(),
        effort: 0,
    };
    let outcomes = run(&setup, |_| bar.inc(1));
    bar.finish_and_clear();
    let result = |Outcome { mutant, cases, caught }: &Outcome| MutantResult {
        mutant: mutant.name,
        scenario: None,
        cases: *cases,
        caught: caught.as_ref().map(|(_, violation)| violation.to_string()),
    };
    report_mutants(&outcomes.iter().map(result).collect::<Vec<_>>(), format)
}

/// Whether an injected bug was caught. The fields are in the order of the JSON output.
#[cfg(feature = "mutants")]
#[derive(serde::Serialize)]
struct MutantResult {
    cases: u64,
    /// The violation that revealed the bug.
    caught: Option<String>,
    mutant: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    scenario: Option<&'static str>,
}

/// Prints the result of each mutant. Fails if one survived.
#[cfg(feature = "mutants")]
fn report_mutants(results: &[MutantResult], format: Format) -> Result<ExitCode> {
    use crate::text::{Align, Table};

    let mut table = Table::new(&[Align::Left, Align::Right, Align::Left]);
    for result @ MutantResult { mutant, cases, caught, .. } in results {
        match format {
            Format::Json => output::json(result),
            Format::Text => table.row([
                mutant,
                &*format!("{cases} cases"),
                caught.as_deref().unwrap_or("SURVIVES"),
            ]),
        }
    }
    table.print();
    let survivors: Vec<&str> = results
        .iter()
        .filter(|result| result.caught.is_none())
        .map(|result| result.mutant)
        .collect();
    anyhow::ensure!(
        survivors.is_empty(),
        "{} mutants survived: {}",
        survivors.len(),
        survivors.join(", ")
    );
    Ok(ExitCode::SUCCESS)
}

#[cfg(not(feature = "mutants"))]
fn mutants(_: &CheckOptions, _: Format) -> Result<ExitCode> {
    anyhow::bail!("this build has no mutants: rebuild with `--features mutants`")
}

/// Runs `lab replay`.
pub(crate) fn replay(options: &ReplayOptions, format: Format) -> Result<ExitCode> {
    if table::Kind::of(&options.file).is_some() {
        return sweep::replay(options, format);
    }
    let case = match read(&options.file) {
        Ok(Stored::Case(case)) => case,
        Ok(Stored::Fleet(_)) if options.packets => {
            output::usage_error("a fleet records no packets: remove --packets")
        }
        Ok(Stored::Fleet(plan)) => return Ok(lifecycle::replay_fleet(&plan, format)),
        Err(error) => return Ok(sweep::bad_file(&error)),
    };
    let mut trace: Box<dyn Write> =
        if format == Format::Json { Box::new(std::io::sink()) } else { Box::new(stdout().lock()) };
    let settings = replay::Options { packets: options.packets, ..replay::Options::default() };
    let violation = match replay::run(&case, settings, &mut *trace) {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => return Ok(ExitCode::SUCCESS),
        result => output::checked(result),
    };
    if format == Format::Json {
        let text = violation.as_ref().map(ToString::to_string);
        let run = json!({ "seed": case.seed, "violation": text });
        output::json(&classified(run, violation.as_ref()));
    }
    Ok(output::exit_code(violation.is_none()))
}

/// The contents of a file that `lab check` has written.
enum Stored {
    Case(Box<Case>),
    Fleet(Plan),
}

fn read(file: &Path) -> Result<Stored> {
    let bytes = std::fs::read(file).with_context(|| format!("cannot read {}", file.display()))?;
    let text = &bruit::text::decode(&bytes).context(UnusableFile::new("read", file))?;
    let stored = if Plan::is_plan(text) {
        Plan::parse(text).map(Stored::Fleet)
    } else {
        Case::parse(text).map(Box::new).map(Stored::Case)
    };
    stored.map_err(|why| anyhow::anyhow!("{} is not a valid case file: {why}", file.display()))
}
