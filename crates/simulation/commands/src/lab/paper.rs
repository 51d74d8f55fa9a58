//! `bruit lab paper`: reproduces published experiments.

use crate::cli::{Format, PaperOptions, Papers};
use crate::lab::{layout, verdicts};
use crate::output::{self, progress, threads};
use crate::text::{print_lines, wrap};
use anyhow::Result;
use bruit_daemon::process::cpu_of_thread;
use bruit_lab::paper::catalog::{Entry, PAPERS, Run};
use bruit_lab::paper::{Measurement, Paper, Seeds, Status, Verdict};
use serde::Serialize;
use serde_json::json;
use std::process::ExitCode;

/// The width of the column of names in a list of papers.
const NAME_WIDTH: usize = 22;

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
    let mut results = Vec::new();
    for entry @ Entry { name, .. } in PAPERS {
        bar.set_message(*name);
        let paper = paper(entry, papers, options.seed);
        ok &= paper.holds();
        bar.inc(1);
        bar.suspend(|| match format {
            Format::Json => json_with_seed(&summary(name, &paper), options.seed),
            Format::Text => print_lines(&summary_lines(name, &paper)),
        });
        results.extend(paper.verdicts);
    }
    bar.finish_and_clear();
    if format == Format::Text {
        println!("\n{} papers: {}", PAPERS.len(), verdicts::count(&results));
    }
    Ok(ok)
}

/// Returns a paper's JSON summary for `lab paper all`.
fn summary(name: &str, paper: &Paper) -> serde_json::Value {
    let missed: Vec<&Verdict> = paper.verdicts.iter().filter(|verdict| !verdict.ok).collect();
    json!({ "paper": name, "ok": paper.holds(), "claims": paper.verdicts.len(), "missed": missed })
}

fn summary_lines(name: &str, paper: &Paper) -> Vec<String> {
    let exceptions: Vec<Verdict> =
        paper.verdicts.iter().filter(|verdict| verdict.status() != Status::Ok).cloned().collect();
    let mut lines = vec![format!("{name:<NAME_WIDTH$}{}", verdicts::count(&paper.verdicts))];
    if !exceptions.is_empty() {
        lines.extend(verdicts::lines(&exceptions));
        lines.push(String::new());
    }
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
    for Entry { name, about, .. } in PAPERS {
        match format {
            Format::Json => output::json(&json!({ "paper": name, "about": about })),
            Format::Text => print_lines(&wrap(
                &format!("{name:<NAME_WIDTH$}{about}"),
                layout::width(),
                NAME_WIDTH,
            )),
        }
    }
}

fn print(paper: &Paper) {
    for paragraph in [&paper.source].into_iter().chain(paper.introduction) {
        layout::print_paragraph(paragraph);
        println!();
    }
    print_lines(&verdicts::lines(&paper.verdicts));
    println!();
    if !paper.drawing.is_empty() {
        print_lines(&paper.drawing);
        println!();
    }
    if paper.verdicts.iter().any(|verdict| matches!(verdict.seen, Measurement::Number(_))) {
        layout::print_paragraph(verdicts::LEGEND);
    }
    for note in &paper.notes {
        layout::print_item(&format!("note: {note}"));
    }
    println!("{}", verdicts::count(&paper.verdicts));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_lists_only_failed_claims() {
        let holds = Verdict::range("a", 1.0, 0.0, 2.0);
        let missed = Verdict::range("b", 3.0, 0.0, 2.0);
        let mut paper = Paper { source: "Author 2000", verdicts: vec![holds], ..Paper::default() };
        assert_eq!(summary_lines("it", &paper), ["it                    1 of 1 results ok"]);
        paper.verdicts.push(missed);
        let lines = summary_lines("it", &paper);
        assert!(lines[0].ends_with("1 of 2 results ok, 1 MISSED"), "{lines:?}");
        assert_eq!(lines[2..], ["b         3  at most 2  MISSED", ""]);
        assert_eq!(summary("it", &paper)["missed"][0]["claim"], "b");
    }
}
