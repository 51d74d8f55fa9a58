//! `bruit lab paper`: reproduces published experiments.

use crate::cli::{Format, PaperOptions, Papers};
use crate::output::{self, progress, threads};
use crate::text::{Align, Table, print_lines};
use anyhow::Result;
use bruit_daemon::process::cpu_of_thread;
use bruit_lab::paper::catalog::{Entry, PAPERS, Run};
use bruit_lab::paper::{Bound, Measurement, Paper, Seeds, Verdict};
use serde::Serialize;
use serde_json::json;
use std::process::ExitCode;

/// The JSON output for one paper.
#[derive(Serialize)]
struct Report<'a> {
    #[serde(flatten)]
    paper: &'a Paper,
    ok: bool,
}

/// Runs `lab paper`.
pub(crate) fn run(options: &PaperOptions, format: Format) -> Result<ExitCode> {
    if options.which.is_some() {
        print_seed(options.seed, format);
    }
    let ok = match &options.which {
        None => {
            list(format);
            true
        }
        Some(papers @ Papers { one: Some(entry), .. }) => one(entry, papers, options, format)?,
        Some(papers) => all(papers, options, format)?,
    };
    Ok(output::exit_code(ok))
}

fn one(entry: &Entry, papers: &Papers, options: &PaperOptions, format: Format) -> Result<bool> {
    let paper = paper(entry, papers, options.seed);
    let ok = paper.holds();
    let picture = paper.picture(entry.about, &command_line());
    match format {
        Format::Json => json_with_seed(&Report { paper: &paper, ok }, options.seed),
        Format::Text => {
            print(&paper);
            if options.plot {
                println!();
                print_lines(&picture.text());
            }
        }
    }
    if let Some(file) = &options.svg {
        crate::files::overwrite(file, &picture.svg())?;
    }
    Ok(ok)
}

/// Prints the seed as text, unless it is the default.
pub(crate) fn print_seed(seed: u64, format: Format) {
    if format == Format::Text && seed != Seeds::DEFAULT_BASE {
        println!("seed {seed}");
    }
}

/// Prints a result as JSON, and adds the seed unless it is the default.
pub(crate) fn json_with_seed(result: &impl Serialize, seed: u64) {
    #[derive(Serialize)]
    struct Seeded<T> {
        #[serde(flatten)]
        result: T,
        #[serde(skip_serializing_if = "Option::is_none")]
        seed: Option<u64>,
    }
    output::json(&Seeded { result, seed: Some(seed).filter(|seed| *seed != Seeds::DEFAULT_BASE) });
}

/// Returns the current command line without its `--svg` option.
pub(crate) fn command_line() -> String {
    let words = std::env::args().skip(1);
    let mut kept = vec![String::from("bruit")];
    let mut to_file = false;
    for word in words {
        if !std::mem::replace(&mut to_file, word == "--svg") && !word.starts_with("--svg") {
            kept.push(word);
        }
    }
    kept.join(" ")
}

/// Runs all papers, and prints a summary and the failed claims of each. Returns whether all claims
/// hold.
fn all(papers: &Papers, options: &PaperOptions, format: Format) -> Result<bool> {
    anyhow::ensure!(
        options.svg.is_none() && !options.plot,
        "--svg and --plot require a single paper, not `all`"
    );
    let bar = progress(PAPERS.len() as u64, "papers");
    let mut ok = true;
    for entry @ Entry { name, .. } in PAPERS {
        bar.set_message(*name);
        let paper = paper(entry, papers, options.seed);
        ok &= paper.holds();
        bar.inc(1);
        bar.suspend(|| match format {
            Format::Json => json_with_seed(&summary(name, &paper), options.seed),
            Format::Text => print_lines(&summary_lines(name, &paper)),
        });
    }
    Ok(ok)
}

/// Returns a paper's JSON summary for `lab paper all`.
fn summary(name: &str, paper: &Paper) -> serde_json::Value {
    let missed: Vec<&Verdict> = paper.verdicts.iter().filter(|verdict| !verdict.ok).collect();
    json!({ "paper": name, "ok": paper.holds(), "claims": paper.verdicts.len(), "missed": missed })
}

fn summary_lines(name: &str, paper: &Paper) -> Vec<String> {
    let missed: Vec<Verdict> =
        paper.verdicts.iter().filter(|verdict| !verdict.ok).cloned().collect();
    let all = paper.verdicts.len();
    let ok = if paper.holds() { "ok" } else { "MISSED" };
    let mut lines = vec![format!(
        "{name:<20} {:>3} of {all:>3}  {ok:<6}  {}",
        all - missed.len(),
        paper.source
    )];
    lines.extend(verdict_lines(&missed, "  ", None));
    lines
}

fn paper(entry: &Entry, &Papers { quick, rounds, rules, .. }: &Papers, seed: u64) -> Paper {
    let bar = progress(0, "runs");
    let progress = &|done, runs| {
        bar.set_length(runs);
        bar.set_position(done);
    };
    (entry.run)(&Run {
        quick,
        rounds,
        rules,
        threads: threads(),
        seeds: Seeds::new(seed),
        cpu: cpu_of_thread,
        progress,
    })
}

fn list(format: Format) {
    let mut table = Table::new(&[Align::Left]);
    for Entry { name, about, .. } in PAPERS {
        match format {
            Format::Json => output::json(&json!({ "paper": name, "about": about })),
            Format::Text => table.row([*name, *about]),
        }
    }
    table.print();
}

fn print(paper: &Paper) {
    println!("{}", paper.source);
    let has_numbers =
        paper.verdicts.iter().any(|verdict| matches!(verdict.seen, Measurement::Number(_)));
    print_lines(&verdict_lines(
        &paper.verdicts,
        "",
        has_numbers.then_some(["claim", "measured", "bound"]),
    ));
    print_lines(&paper.drawing);
    for note in &paper.notes {
        println!("note: {note}");
    }
}

/// Formats verdicts. Numeric results are rows of a table, and a textual result goes on separate
/// lines below its claim.
pub(crate) fn verdict_lines(
    verdicts: &[Verdict],
    indent: &str,
    header: Option<[&str; 3]>,
) -> Vec<String> {
    let mut table = Table::new(&[Align::Left, Align::Right, Align::Right, Align::Left]);
    let mut texts = Vec::new();
    if let Some(header) = header {
        table.row(header);
    }
    for Verdict { claim, seen, bound, ok, known_deviation } in verdicts {
        let status = match (ok, known_deviation) {
            (true, _) => "ok",
            (false, true) => "known deviation",
            (false, false) => "MISSED",
        };
        match (seen, bound) {
            (Measurement::Number(seen), Bound::Range([low, high])) => {
                table.row([
                    format!("{indent}{claim}"),
                    format!("{seen:.5}"),
                    format!("{low:.5}..{high:.5}"),
                    status.into(),
                ]);
            }
            (Measurement::Text(seen), Bound::Text(published)) => {
                texts.push(format!(
                    "{indent}{claim}: {status}\n  seen   {seen}\n  bound  {published}"
                ));
            }
            _ => {}
        }
    }
    [table.lines(), texts].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_lists_only_failed_claims() {
        let holds = Verdict::range("a", 1.0, 0.0, 2.0);
        let missed = Verdict::range("b", 3.0, 0.0, 2.0);
        let mut paper = Paper { source: "Author 2000", verdicts: vec![holds], ..Paper::default() };
        assert_eq!(
            summary_lines("it", &paper),
            ["it                     1 of   1  ok      Author 2000"]
        );
        paper.verdicts.push(missed);
        let lines = summary_lines("it", &paper);
        assert!(
            lines.len() == 2
                && lines[0].contains("1 of   2  MISSED")
                && lines[1].contains("b")
                && lines[1].contains("3.00000")
        );
        assert_eq!(summary("it", &paper)["missed"][0]["claim"], "b");
    }
}
