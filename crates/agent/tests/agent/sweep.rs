//! `bruit lab sweep`: result files, resuming, shards, reports and replay.

mod extend;
mod kubernetes;
mod slurm;
mod spreadsheet;
mod topology;

use crate::machine::{Machine, assert_contains, assert_contains_all, text};
use crate::share::low_priority;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Output;

/// The sweep tests use a machine only as their working directory.
impl Machine {
    /// Runs `bruit lab` in this directory.
    fn lab(&self, words: &str) -> Output {
        let mut command = low_priority(env!("CARGO_BIN_EXE_bruit"));
        command
            .arg("lab")
            .args(words.split_whitespace())
            .current_dir(&self.0)
            .output()
            .expect("the command runs")
    }

    /// Runs `bruit lab`, asserts that it succeeds, and returns its standard output.
    #[track_caller]
    fn succeeds(&self, words: &str) -> String {
        let out = self.lab(words);
        assert_eq!(out.status.code(), Some(0), "{words}: {}", text(&out.stderr));
        assert!(
            out.stderr.is_empty(),
            "progress must not be written to a pipe: {}",
            text(&out.stderr)
        );
        text(&out.stdout)
    }

    /// Runs `bruit lab`, asserts that it exits with the code for a partial result, and returns its
    /// standard output.
    #[track_caller]
    fn partial(&self, words: &str) -> String {
        let out = self.lab(words);
        assert_eq!(out.status.code(), Some(5), "{words}: {}", text(&out.stderr));
        text(&out.stdout)
    }

    /// Runs `bruit lab`, asserts that it exits with `code`, and returns its standard error.
    #[track_caller]
    fn fails(&self, words: &str, code: i32) -> String {
        let out = self.lab(words);
        assert_eq!(
            out.status.code(),
            Some(code),
            "{words}: {}{}",
            text(&out.stdout),
            text(&out.stderr)
        );
        text(&out.stderr)
    }

    /// Runs `bruit lab`, and asserts that it rejects its input with this `reason`.
    #[track_caller]
    fn refuses(&self, words: &str, reason: &str) {
        assert_contains(&self.fails(words, 78), reason);
    }
}

/// Returns the path of a file in `contrib`.
fn contrib(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../contrib").join(path)
}

const SWEEP: &str =
    "sweep rumor rumor:exchange=pull --vary k=1..3 --vary loss=0,10 --nodes 100 --runs 4";

#[test]
fn sweep_is_independent_of_thread_count_and_resumes_after_truncation() {
    let folder = Machine::new();
    for (file, format) in [("whole.csv", ""), ("whole.jsonl", "-o json")] {
        let complete = folder.succeeds(&format!("{SWEEP} --threads 1 {format}"));
        assert_eq!(complete, folder.succeeds(&format!("{SWEEP} --threads 3 {format}")));
        assert_eq!(folder.succeeds(&format!("{SWEEP} --to {file}")), "");
        assert_eq!(folder.read(file), complete);
        // Truncate in the middle of a line, including the first line.
        for end in [complete.len() / 2, complete.len() - 1, 9, 0] {
            folder.write(file, &complete[..end]);
            folder.succeeds(&format!("{SWEEP} --to {file}"));
            assert_eq!(folder.read(file), complete, "truncated at {end}");
        }
    }
    let csv = folder.read("whole.csv");
    assert_eq!(csv.lines().count(), 49);
    let columns = "sweep,run,of,setup,nodes,loss,crash,churn,cut,latency,horizon,seed,residue,\
                   traffic,messages,wasted,found,t50,t99,last,";
    assert!(csv.starts_with(columns), "{csv}");
    assert!(csv.contains(",\"rumor:exchange=pull,k=3\",100,10.0,,0.0,,,1000,4,"), "{csv}");
    assert_eq!(folder.succeeds("report whole.csv"), folder.succeeds("report whole.jsonl"));
}

#[test]
fn shards_merge_and_inconsistent_files_are_rejected() {
    let folder = Machine::new();
    folder.succeeds(&format!("{SWEEP} --to whole.csv"));
    let complete = folder.succeeds("report whole.csv");
    for i in 0..5 {
        folder.succeeds(&format!("{SWEEP} --shard {i}/5 --to {i}.csv"));
    }
    assert_eq!(folder.succeeds("report 3.csv 0.csv 4.csv 1.csv 2.csv"), complete);
    assert!(
        complete.lines().count() == 13 && complete.starts_with("set-up") && complete.contains(" ±"),
        "{complete}"
    );
    let cells: Vec<Value> = folder
        .succeeds("report whole.csv -o json")
        .lines()
        .map(|l| serde_json::from_str(l).expect("JSON"))
        .collect();
    assert!(
        cells.len() == 12
            && cells.iter().all(|cell| cell["runs"] == 4 && cell["traffic"]["error"].is_f64()),
        "{cells:?}"
    );
    let missing = folder.partial("report 0.csv 1.csv 2.csv 4.csv");
    assert_contains(
        &missing,
        "unfinished sweep: 9 of 48 runs are missing: 3, 8, 13, 18, 23, 28, 33, 38, ...",
    );
    folder.refuses("report whole.csv --svg ./whole.csv", "would overwrite");
    let duplicated = folder.fails("report whole.csv 4.csv", 78);
    assert!(duplicated.contains("9 of 48 runs are duplicated: 4, 9,"), "{duplicated}");
    let other = folder.fails("sweep rumor --runs 2 --to whole.csv", 78);
    assert_contains(
        &other,
        "whole.csv belongs to another sweep: k is 1 in the file, but unset in this command; \
         nodes",
    );
    let shard = folder.fails(&format!("{SWEEP} --shard 1/5 --to 0.csv"), 78);
    assert_contains(&shard, "0.csv belongs to another shard: it was written with --shard 0/5");
    folder.succeeds("sweep rumor --runs 2 --to other.csv");
    folder.refuses("report whole.csv other.csv", "the rows belong to two different sweeps");
    folder.write("notes.csv", "some notes");
    folder.refuses(&format!("{SWEEP} --to notes.csv"), "notes.csv is not a sweep file");
    assert_eq!(folder.read("notes.csv"), "some notes");
    folder.write("case.jsonl", "{\"seed\": 1}");
    folder.refuses(&format!("{SWEEP} --to case.jsonl"), "case.jsonl is not a sweep file");
    let warning = folder.fails("sweep rumor --vary horizon=2,50 --runs 2 --to short.csv", 0);
    assert!(warning.contains("2 runs were cut off by the horizon"), "{warning}");
    let short = folder.succeeds("report short.csv");
    assert!(
        short.starts_with("set-up  nodes  loss  horizon  runs")
            && short.contains("  2        2, 2 cut off  "),
        "{short}"
    );
    assert!(short.contains("\n2 runs were cut off by the horizon"), "{short}");
    folder.write("notes.jsonl", "{\"run\": 1}\n");
    folder.refuses("report notes.jsonl", "notes.jsonl is not a sweep file: line 1: missing field");
    folder.refuses(
        &format!("{SWEEP} --to it.txt"),
        "it.txt: the file name must end in .csv or .jsonl",
    );
    for invalid in [
        "sweep",
        "sweep rumor --vary x=1",
        "sweep rumor --vary k",
        "sweep rumor --shard 4/4",
        "sweep rumor --runs 0",
    ] {
        folder.fails(invalid, 2);
    }
}

#[test]
fn sweep_is_plotted() {
    let folder = Machine::new();
    folder.succeeds(&format!("{SWEEP} --to it.csv"));
    let output = folder.succeeds("report it.csv --plot --svg it.svg");
    assert!(output.contains("residue") && output.contains("traffic, per node"), "{output}");
    let svg = folder.read("it.svg");
    assert_contains_all(&svg, &["Over k: residue, traffic, t99", "exchange=pull loss=10"]);
    folder.succeeds("report it.csv --x loss --svg it.svg");
    assert!(folder.read("it.svg").contains("Over loss: "));
    assert!(folder.fails("report it.csv --x nodes --plot", 1).contains("cannot plot over nodes"));
}

#[test]
fn a_run_of_a_sweep_is_replayed() {
    let folder = Machine::new();
    folder.succeeds(&format!("{SWEEP} --crash 20%@3 --to it.jsonl"));
    folder.succeeds(&format!("{SWEEP} --crash 20%@3 --to it.csv"));
    let rows = folder.read("it.jsonl");
    let line = rows.lines().nth(30).expect("a row");
    let row: Value = serde_json::from_str(line).expect("JSON");
    let output = folder.succeeds("replay it.csv --run 30");
    assert!(
        output.contains("  messages\n    1  ") && output.contains("\nthe results match the file\n"),
        "{output}"
    );
    folder.write("one.jsonl", format!("{line}\n"));
    assert_eq!(folder.succeeds("replay one.jsonl"), output);
    // The row's replay command gives the same results.
    let command =
        row["replay"].as_str().and_then(|line| line.strip_prefix("bruit lab ")).expect("a command");
    let replayed: Value =
        serde_json::from_str(&folder.succeeds(&format!("{command} -o json"))).expect("JSON");
    assert!(
        ["residue", "traffic", "t50", "t99", "last"]
            .iter()
            .all(|column| replayed[column] == row[column]),
        "{replayed} {row}"
    );
    let forged = line.replace("\"over\":true", "\"over\":false");
    folder.write("forged.jsonl", format!("{forged}\n"));
    folder.fails("replay forged.jsonl", 1);
    folder.refuses("replay it.csv", "it.csv has 48 runs: choose one with --run");
    folder.refuses("replay it.csv --run 48", "it.csv has no run 48");
}
