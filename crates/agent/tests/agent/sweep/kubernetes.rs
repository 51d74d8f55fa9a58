//! The commands in the file for Kubernetes, run here.

use super::{Folder, contrib};
use std::fs;
use yaml_rust2::{Yaml, YamlLoader};

/// The words of the one container's command.
fn command(job: &Yaml) -> String {
    let command = &job["spec"]["template"]["spec"]["containers"][0]["command"];
    let words: Vec<&str> = command.as_vec().expect("a command").iter().map(|word| word.as_str().expect("a word")).collect();
    words[2..].join(" ").replace("/sweep/", "")
}

#[test]
fn the_pods_of_the_indexed_job_make_one_sweep() {
    let text = fs::read_to_string(contrib("kubernetes/sweep.yaml")).expect("the file");
    let jobs = YamlLoader::load_from_str(&text).expect("YAML");
    let [shards, report] = &jobs[..] else { panic!("two jobs: {jobs:?}") };
    let folder = Folder::new();
    let sweep = command(shards);
    for index in 0..shards["spec"]["completions"].as_i64().expect("a number") {
        folder.told(&sweep.replace("$(JOB_COMPLETION_INDEX)", &index.to_string()));
    }
    let (alone, _) = sweep.split_once(" --shard ").expect("a shard");
    folder.told(&format!("{alone} --to whole.csv"));
    assert_eq!(folder.told(&command(report)), folder.told("report whole.csv"));
}
