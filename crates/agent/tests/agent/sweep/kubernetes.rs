//! Runs the commands of the Kubernetes sweep manifest locally.

use super::contrib;
use crate::machine::Machine;
use std::fs;
use yaml_rust2::{Yaml, YamlLoader};

/// Returns the arguments after `bruit lab` in the command of the job's container, with local paths.
fn command(job: &Yaml) -> String {
    let command = &job["spec"]["template"]["spec"]["containers"][0]["command"];
    let words: Vec<&str> = command
        .as_vec()
        .expect("a command")
        .iter()
        .map(|word| word.as_str().expect("a word"))
        .collect();
    words[2..].join(" ").replace("/sweep/", "")
}

#[test]
fn indexed_job_matches_single_process_sweep() {
    let text = fs::read_to_string(contrib("kubernetes/sweep.yaml")).expect("the file");
    let jobs = YamlLoader::load_from_str(&text).expect("YAML");
    let [shards, report] = &jobs[..] else { panic!("two jobs: {jobs:?}") };
    let folder = Machine::new();
    let sweep = command(shards);
    for index in 0..shards["spec"]["completions"].as_i64().expect("a number") {
        folder.succeeds(&sweep.replace("$(JOB_COMPLETION_INDEX)", &index.to_string()));
    }
    let (unsharded, _) = sweep.split_once(" --shard ").expect("a shard");
    folder.succeeds(&format!("{unsharded} --to whole.csv"));
    assert_eq!(folder.succeeds(&command(report)), folder.succeeds("report whole.csv"));
}
