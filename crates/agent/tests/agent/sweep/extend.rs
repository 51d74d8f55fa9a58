//! Extending a sweep with more runs or values.

use crate::machine::Machine;
use serde_json::Value;
use std::fs;

/// The output of version 0.1.0 for `sweep rumor --vary k=1,2 --nodes 20 --runs 2`.
const OLD_FILE: &str = include_str!("old.csv");

const SMALL: &str = "sweep rumor --vary k=3,1 --vary loss=10 --nodes 30 --runs 2";
const LARGE: &str = "sweep rumor pull --vary loss=0,10.0% --vary k=1..3 --nodes 30 --runs 3";

/// Changes the traffic of the first row, so that running it again would be noticed.
fn mark_first_row(csv: &str) -> String {
    let mut lines: Vec<String> = csv.lines().map(str::to_owned).collect();
    let mut fields: Vec<&str> = lines[1].split(',').collect();
    fields[13] = "77.25";
    lines[1] = fields.join(",");
    lines.join("\n") + "\n"
}

#[test]
fn extended_file_equals_that_of_a_fresh_sweep() {
    let folder = Machine::new();
    for (file, format) in [("it.csv", ""), ("it.jsonl", "-o json")] {
        folder.succeeds(&format!("{SMALL} --to {file}"));
        folder.succeeds(&format!("{LARGE} --to {file}"));
        assert_eq!(folder.read(file), folder.succeeds(&format!("{LARGE} {format}")));
    }
}

#[test]
fn existing_rows_are_reused_however_their_numbers_are_spelled() {
    let folder = Machine::new();
    folder.write(
        "it.csv",
        mark_first_row(&folder.succeeds("sweep push-sum --vary accuracy=5 --nodes 20 --runs 1")),
    );
    folder.succeeds("sweep push-sum --vary accuracy=10,5.0% --nodes 20 --runs 2 --to it.csv");
    let csv = folder.read("it.csv");
    assert!(
        csv.lines().count() == 5 && csv.lines().nth(3).is_some_and(|line| line.contains(",77.25,")),
        "{csv}"
    );
}

#[test]
fn each_varied_setting_has_a_column_after_the_fixed_ones() {
    let folder = Machine::new();
    let csv = folder.succeeds("sweep pull:k=2 tree --vary loss=0,5 --nodes 20 --runs 1");
    let lines: Vec<&str> = csv.lines().collect();
    assert_eq!(
        lines[0],
        format!("{},protocol,exchange,k", OLD_FILE.lines().next().expect("a header"))
    );
    assert!(lines[1].ends_with(",rumor,pull,2") && lines[4].ends_with(",tree,,"), "{csv}");
    let row: Value =
        serde_json::from_str(&folder.succeeds("sweep rumor --vary k=4 -n 20 --runs 1 -o json"))
            .expect("JSON");
    assert_eq!(row["k"], 4);
}

#[test]
fn smaller_or_different_sweep_leaves_the_file_unchanged() {
    let folder = Machine::new();
    folder.succeeds(&format!("{SMALL} --to it.csv"));
    let before = folder.read("it.csv");
    for (options, code, message) in [
        ("rumor --vary k=1 --loss 10 -n 30 --runs 1", 0, "already has these runs and more"),
        (
            "rumor --vary k=1,2 --loss 10 -n 30 --runs 2",
            78,
            "k is 3 in the file, but 1, 2 in this command\n",
        ),
        (
            "rumor --vary k=1..3 --loss 10 -n 30 --runs 1",
            78,
            "seed is 2 in the file, but 1 to 1 in this command",
        ),
        (
            "rumor --vary k=1,3 --loss 10 -n 30 --runs 2 --seed 7",
            78,
            "seed is 1 in the file, but 7 to 8 in this command",
        ),
        (
            "rumor --vary k=1,3 --loss 5 -n 30 --runs 2",
            78,
            "loss is 10% in the file, but 5% in this command\n",
        ),
        (
            "rumor --vary k=1,3 --loss 10 -n 30 --runs 2 --cut 1..3",
            78,
            "cut is unset in the file, but 1..3 in this command\n",
        ),
        (
            "tree --loss 10 -n 30 --runs 2",
            78,
            "protocol is rumor in the file, but tree in this command\n",
        ),
    ] {
        let error = folder.fails(&format!("sweep {options} --to it.csv"), code);
        assert!(error.contains(message), "{options}: {error}");
        assert_eq!(folder.read("it.csv"), before);
    }
    let other = fs::File::open(folder.0.join("it.csv")).expect("the file");
    other.lock().expect("a lock");
    folder.refuses(&format!("{LARGE} --to it.csv"), "it.csv is in use by another sweep");
}

#[test]
fn old_file_is_reported_resumed_and_extended() {
    let folder = Machine::new();
    let sweep = "sweep rumor --vary k=1,2 --nodes 20";
    folder.write("old.csv", OLD_FILE);
    folder.succeeds(&format!("{sweep} --runs 2 --to new.csv"));
    assert_eq!(folder.succeeds("report old.csv"), folder.succeeds("report new.csv"));
    for runs in [2, 3] {
        folder.write("old.csv", &OLD_FILE[..OLD_FILE.len() - 30]);
        folder.succeeds(&format!("{sweep} --runs {runs} --to old.csv"));
        assert_eq!(folder.read("old.csv"), folder.succeeds(&format!("{sweep} --runs {runs}")));
    }
    // One shard was written by the old version, and the other is written now.
    let even: Vec<&str> = OLD_FILE.split_inclusive('\n').collect();
    folder.write("0.csv", [even[0], even[1], even[3]].concat());
    folder.refuses(
        &format!("{sweep} --runs 2 --shard 1/2 --to 0.csv"),
        "run 0 is not part of shard 1/2",
    );
    folder.succeeds(&format!("{sweep} --runs 2 --shard 1/2 --to 1.csv"));
    assert_eq!(folder.succeeds("report 0.csv 1.csv"), folder.succeeds("report new.csv"));
}

#[test]
fn sweep_resumes_wherever_its_last_line_was_cut() {
    let folder = Machine::new();
    for options in
        ["--vary k=12 --nodes 4 --seed 10 --shard 0/16", "--vary k=1 --nodes 60 --topology ring"]
    {
        let sweep = format!("sweep rumor {options} --runs 1 --to it.csv");
        folder.write("it.csv", "");
        folder.succeeds(&sweep);
        let complete = folder.read("it.csv");
        let header = complete.find('\n').expect("a header");
        for end in (header - 9..header + 20).step_by(2).chain(complete.len() - 16..complete.len()) {
            folder.write("it.csv", &complete[..end]);
            folder.succeeds(&sweep);
            assert_eq!(folder.read("it.csv"), complete, "cut at {end}");
        }
    }
}

#[test]
fn unfinished_sweep_is_marked_and_completed_in_order() {
    let folder = Machine::new();
    let complete = folder.succeeds(LARGE);
    // An interrupted extension has gaps, and rows out of order.
    let lines: Vec<&str> = complete.split_inclusive('\n').collect();
    folder.write("it.csv", [lines[0], lines[7], lines[8], lines[1], &lines[2][..40]].concat());
    let report = folder.partial("report it.csv --svg it.svg");
    assert!(
        report.lines().count() == 4
            && report.contains("\nunfinished sweep: 33 of 36 runs are missing: 1, 2,"),
        "{report}"
    );
    assert!(folder.read("it.svg").contains("Unfinished sweep: 33 runs are missing."));
    assert!(folder.partial("report it.csv -o json").contains("\"missing_in_sweep\":33"));
    folder.succeeds(&format!("{LARGE} --to it.csv"));
    assert_eq!(folder.read("it.csv"), complete);
}

#[test]
fn shards_are_extended() {
    let folder = Machine::new();
    folder.succeeds(&format!("{LARGE} --to whole.csv"));
    // Shards find each other's files by number. With other names they repeat some runs, which count
    // once.
    for (files, are_found) in
        [(["s-00.csv", "s-01.csv", "s-02.csv"], true), (["a.csv", "b.csv", "c.csv"], false)]
    {
        for sweep in [SMALL, LARGE, LARGE] {
            for (index, file) in files.iter().enumerate() {
                folder.succeeds(&format!("{sweep} --shard {index}/3 --to {file}"));
            }
        }
        assert_eq!(
            folder.succeeds(&format!("report {}", files.join(" "))),
            folder.succeeds("report whole.csv")
        );
        let concatenated = files.map(|file| folder.read(file)).concat();
        assert_eq!(concatenated.lines().count() == 36 + 3, are_found);
        folder.write("all.csv", &concatenated);
        folder.succeeds(&format!("{LARGE} --to all.csv"));
        assert_eq!(folder.read("all.csv"), folder.read("whole.csv"));
    }
}

#[test]
fn runs_that_a_fixed_horizon_cut_off_are_completed_under_the_default() {
    let folder = Machine::new();
    let sweep = "sweep direct-mail:burst=1 --vary nodes=10,1100 --runs 1 --to it.csv";
    folder.fails(&format!("{sweep} --horizon 1000"), 0);
    assert!(folder.fails(sweep, 0).contains("repeating 1 runs"));
    let report = folder.succeeds("report it.csv");
    assert!(!report.contains("cut off") && !report.contains("horizon"), "{report}");
    folder.succeeds(sweep);
    assert!(folder.succeeds("replay it.csv --run 1").contains("the results match the file"));
    folder.refuses(&format!("{sweep} --horizon 1000"), "in the file, but 1000 in this command");
}
