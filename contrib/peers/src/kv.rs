//! Compares fully replicated key-value stores: bruit, etcd and the `reconcile` crate.

mod etcd;
mod ours;
mod reconcile;
mod trial;

use crate::idle::spread;
use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum};
use serde_json::{Value, json};
use std::env::{current_exe, temp_dir};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use trial::{FIGURES, Figures};

#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Number of entries to write, with 24-byte keys and 100-byte values.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1000..))]
    entries: u64,
    /// Number of trials per store.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    trials: u32,
    /// Directory for the stores' data; it should be on the disk to be measured.
    #[arg(long, value_name = "DIRECTORY")]
    dir: Option<PathBuf>,
    /// Runs one trial of this store in the current process, in `--dir`.
    #[arg(long, hide = true)]
    child: Option<Store>,
}

/// The stores under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Store {
    Bruit,
    Etcd,
    Reconcile,
}

impl Store {
    const ALL: [Store; 3] = [Store::Bruit, Store::Etcd, Store::Reconcile];

    fn name(self) -> &'static str {
        match self {
            Store::Bruit => "bruit",
            Store::Etcd => "etcd",
            Store::Reconcile => "reconcile",
        }
    }

    /// Describes the conditions under which the store is measured.
    fn conditions(self) -> &'static str {
        match self {
            Store::Bruit => {
                "durable: an acknowledged write is on the disk of one node; three nodes in one \
                 process"
            }
            Store::Etcd => {
                "durable: an acknowledged write is on the disks of two members; a process each"
            }
            Store::Reconcile => "not durable: all is in memory; three nodes in one process",
        }
    }
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let dir = options.dir.clone().unwrap_or_else(temp_dir);
    if let Some(store) = options.child {
        let figures = match store {
            Store::Bruit => trial::run::<ours::Cluster>(options.entries, &dir),
            Store::Etcd => trial::run::<etcd::Cluster>(options.entries, &dir),
            Store::Reconcile => trial::run::<reconcile::Cluster>(options.entries, &dir),
        };
        println!("{}", serde_json::to_string(&figures?)?);
        return Ok(());
    }
    let mut stores = Store::ALL.to_vec();
    if let Err(error) = etcd::version() {
        eprintln!(
            "skipping etcd: {error}; on Debian, install it with `apt-get install etcd-server`"
        );
        stores.retain(|store| *store != Store::Etcd);
    }
    let mut trials = vec![Vec::new(); stores.len()];
    for i in 1..=options.trials {
        for (store, trials) in stores.iter().zip(&mut trials) {
            let name = store.name();
            let figures = in_child(*store, &dir, options.entries)
                .with_context(|| format!("{name}, trial {i}"))?;
            eprintln!("{i}/{} {name}: {figures:.2?}", options.trials);
            trials.push(figures);
        }
    }
    let stores: Vec<(Store, Vec<Figures>)> = stores.into_iter().zip(trials).collect();
    print_table(&stores);
    let mut report = json!({ "entries": options.entries, "trials": options.trials });
    for (store, trials) in &stores {
        report[store.name()] = compare(*store, trials, &stores[0].1);
    }
    println!("{report:#}");
    Ok(())
}

fn in_child(store: Store, dir: &Path, entries: u64) -> Result<Figures> {
    let dir = dir.join(format!("peers-{}", std::process::id()));
    fs::create_dir_all(&dir)
        .with_context(|| format!("cannot create directory {}", dir.display()))?;
    let child = Command::new(current_exe()?)
        .args(["kv", "--child", store.name(), "--entries", &entries.to_string(), "--dir"])
        .arg(&dir)
        .stderr(Stdio::inherit())
        .output();
    fs::remove_dir_all(&dir)?;
    let child = child?;
    ensure!(child.status.success(), "the trial failed: {}", child.status);
    Ok(serde_json::from_slice(&child.stdout)?)
}

/// Summarises each metric of a store, including bruit's median relative to the store's.
fn compare(store: Store, theirs: &[Figures], ours: &[Figures]) -> Value {
    let mut report = json!({ "conditions": store.conditions() });
    for (i, name) in FIGURES.iter().enumerate() {
        let [min, median, max] = spread(theirs, i);
        let [_, base, _] = spread(ours, i);
        let [min, mid, max, ratio] = [min, median, max, base / median].map(rounded);
        report[name] = json!({ "min": min, "median": mid, "max": max, "bruit_to_this": ratio });
    }
    report
}

/// Rounds to three significant digits.
fn rounded(x: f64) -> f64 {
    format!("{x:.2e}").parse().unwrap_or(x)
}

/// Prints the medians as a table.
fn print_table(stores: &[(Store, Vec<Figures>)]) {
    let (_, ours) = &stores[0];
    eprint!("\n{:<20}", "median");
    for (store, _) in stores {
        eprint!("{:>12}", store.name());
    }
    for (store, _) in &stores[1..] {
        eprint!("{:>18}", format!("bruit/{}", store.name()));
    }
    eprintln!();
    for (i, name) in FIGURES.iter().enumerate() {
        let medians: Vec<f64> = stores.iter().map(|(_, trials)| spread(trials, i)[1]).collect();
        eprint!("{name:<20}");
        for median in medians.iter() {
            eprint!("{:>12}", rounded(*median));
        }
        for median in medians[1..].iter() {
            eprint!("{:>18}", rounded(spread(ours, i)[1] / median));
        }
        eprintln!();
    }
    for (store, _) in stores {
        eprintln!("{}: {}", store.name(), store.conditions());
    }
}
