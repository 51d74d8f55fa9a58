//! Benchmarks bruit's hash ring against ringpop-go's on the local machine.
//!
//! Trials are interleaved, so that background load affects both equally. Each runs in its own
//! process, so that no state carries over from the previous one.

mod ours;

use anyhow::{Context, Result, ensure};
use clap::Parser;
use serde_json::{Value, json};
use std::env::current_exe;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The ring sizes to measure.
const NODES: [usize; 2] = [100, 1000];

/// The metrics: CPU times and key distribution.
const FIGURES: [&str; 6] =
    ["lookup_ns", "three_owners_ns", "fullest", "moved_percent", "added_ms", "built_ms"];

/// Measures owner lookup time and key balance, and prints a table and a JSON object.
#[derive(Debug, Parser)]
struct Options {
    /// Number of trials per ring.
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u8).range(1..))]
    trials: u8,
    /// Number of keys to look up, starting at `user-0`.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(1..))]
    keys: u32,
    /// Runs trial number `--trials` with this many nodes in the current process.
    #[arg(long, hide = true)]
    nodes: Option<usize>,
}

fn main() -> Result<()> {
    let options = Options::parse();
    if let Some(nodes) = options.nodes {
        println!("{}", json!(ours::trial(nodes, &options)?));
        return Ok(());
    }
    let mut rings = vec![("bruit", current_exe()?)];
    match ringpop()? {
        Some(program) => rings.push(("ringpop", program)),
        None => eprintln!("skipping ringpop: `go` is not installed, so only bruit is measured"),
    }
    let mut report = json!({ "keys": options.keys, "trials": options.trials });
    for nodes in NODES {
        let mut trials = vec![Vec::new(); rings.len()];
        for i in 1..=options.trials {
            for ((name, program), trials) in rings.iter().zip(&mut trials) {
                let figures = in_child(program, nodes, i, options.keys)
                    .with_context(|| format!("{name}, trial {i}"))?;
                eprintln!("{nodes} nodes, {i}/{} {name}: {figures:.2?}", options.trials);
                trials.push(figures);
            }
        }
        report[format!("{nodes}_nodes")] = compare(nodes, &rings, &trials);
    }
    println!("{report:#}");
    Ok(())
}

/// Builds the ringpop-go benchmark next to this executable and returns its path, or `None` if Go is
/// not installed.
fn ringpop() -> Result<Option<PathBuf>> {
    let program = current_exe()?.with_file_name("ringpop");
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("ringpop");
    match Command::new("go").args(["build", "-o"]).arg(&program).current_dir(source).status() {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        built => {
            ensure!(built?.success(), "`go build` failed");
            Ok(Some(program))
        }
    }
}

fn in_child(program: &Path, nodes: usize, trial: u8, keys: u32) -> Result<[f64; FIGURES.len()]> {
    let numbers = [
        ("--nodes", nodes.to_string()),
        ("--trials", trial.to_string()),
        ("--keys", keys.to_string()),
    ];
    let child = Command::new(program)
        .args(numbers.map(|(name, n)| format!("{name}={n}")))
        .stderr(Stdio::inherit())
        .output()?;
    ensure!(child.status.success(), "the trial failed: {}", child.status);
    Ok(serde_json::from_slice(&child.stdout)?)
}

/// Prints a table of each ring's metrics, including bruit's median relative to the other's, and
/// returns the same as JSON.
fn compare(nodes: usize, rings: &[(&str, PathBuf)], trials: &[Vec<[f64; FIGURES.len()]>]) -> Value {
    let mut report = json!({});
    eprint!("\n{:<20}", format!("{nodes} nodes, median"));
    for (name, _) in rings.iter() {
        eprint!("{name:>12}");
    }
    eprintln!("{}", if rings.len() > 1 { "   bruit/ringpop" } else { "" });
    for (i, figure) in FIGURES.iter().enumerate() {
        let spreads: Vec<[f64; 3]> =
            trials.iter().map(|trials| spread(trials.iter().map(|trial| trial[i]))).collect();
        eprint!("{figure:<20}");
        for ((name, _), [min, median, max]) in rings.iter().zip(&spreads) {
            let [min, mid, max, ratio] = [*min, *median, *max, spreads[0][1] / median].map(rounded);
            report[name][figure] =
                json!({ "min": min, "median": mid, "max": max, "bruit_to_this": ratio });
            eprint!("{mid:>12}");
        }
        for theirs in spreads[1..].iter() {
            eprint!("{:>16}", rounded(spreads[0][1] / theirs[1]));
        }
        eprintln!();
    }
    eprintln!();
    report
}

/// Returns the minimum, median and maximum.
fn spread(values: impl Iterator<Item = f64>) -> [f64; 3] {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    let n = values.len();
    let last = values.len() - 1;
    [values[0], (values[last / 2] + values[n / 2]) / 2.0, values[last]]
}

/// Rounds to three significant digits.
fn rounded(x: f64) -> f64 {
    format!("{x:.2e}").parse().unwrap_or(x)
}
