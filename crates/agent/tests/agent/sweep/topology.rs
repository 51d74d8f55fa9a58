//! `--topology` in `lab run`, `lab compare` and `lab sweep`.

use crate::machine::{Machine, assert_contains};
use serde_json::{Value, json};
use std::fs;

const LINE: &str = "from,to\nOslo,Bern\nBern,Rome\nRome,New York\n";

#[test]
fn an_edge_list_sets_the_nodes_and_names_the_links() {
    let dir = Machine::new();
    dir.write("net,1.csv", format!("{LINE}Lima,Quito\n"));
    let json = dir.succeeds("run anti-entropy --topology net,1.csv --seed 0 --links -o json");
    let report: Value = serde_json::from_str(&json).expect("JSON");
    let topology = &report["topology"];
    assert_eq!(
        ["nodes", "components", "unreachable", "origin"].map(|key| topology[key].clone()),
        [json!(6), json!(2), json!(2), json!("Bern")]
    );
    let links = topology["link_traffic"].as_array().expect("a list");
    assert!(
        links.len() == 4 && links.iter().any(|link| link["nodes"] == json!(["New York", "Rome"])),
        "{json}"
    );
    assert_eq!(links[0]["messages"], report["messages_per_link"]["max"]);
    let replay = report["replay"]
        .as_str()
        .and_then(|command| command.strip_prefix("bruit lab "))
        .expect("a command");
    assert_eq!(dir.succeeds(&format!("{replay} -o json")), json);
    assert_contains(
        &dir.succeeds("compare push pull --topology net,1.csv -n 6"),
        "the graph is disconnected",
    );
    dir.write("net,1.csv", LINE);
    dir.refuses(replay, "the graph has changed");
}

#[test]
fn unusable_topologies_are_refused_with_the_cause() {
    let dir = Machine::new();
    dir.write("net.csv", LINE);
    dir.write("pair.csv", "a b");
    dir.write("bad.csv", "a,b\nc\n");
    fs::File::create(dir.0.join("huge.csv"))
        .and_then(|file| file.set_len(1 << 30))
        .expect("a sparse file");
    for (command, code, cause) in [
        ("run push --topology net.csv --nodes 1000", 2, "net.csv has 4 nodes, but --nodes is 1000"),
        (
            "sweep push --topology net.csv --vary nodes=4,5",
            2,
            "net.csv has 4 nodes, but --nodes is 5",
        ),
        (
            "compare push:topology=net.csv push:topology=pair.csv",
            2,
            "cannot compare edge lists of 4 and 2 nodes",
        ),
        ("compare push:topology=grid pull --topology ring", 2, "already has a topology"),
        ("compare push tree --topology ring", 2, "tree cannot run on a topology, because"),
        ("compare swim phi --topology ring", 2, "apply only to protocols, because"),
        ("run push --links", 2, "--links requires a topology"),
        (
            "run push --topology rign",
            78,
            "no such file, and it is not one of ring, grid, small-world, scale-free",
        ),
        ("sweep push --vary topology=ring,bad.csv", 78, "bad.csv: line 2: expected two nodes"),
        ("run push --topology huge.csv", 78, "larger than the limit of 256 MiB"),
    ] {
        let message = dir.fails(command, code);
        assert!(message.contains(cause), "{command}: {message}");
    }
}

#[test]
fn a_sweep_varies_the_topology_and_can_be_extended_and_replayed() {
    let dir = Machine::new();
    dir.write("net.csv", LINE);
    for file in ["csv", "jsonl"] {
        dir.succeeds(&format!("sweep push --vary topology=complete --runs 1 --to grown.{file}"));
        dir.succeeds(&format!(
            "sweep push --vary topology=complete,net.csv --runs 1 --to grown.{file}"
        ));
        for name in ["grown", "fresh"] {
            dir.succeeds(&format!(
                "sweep push --vary topology=complete,ring,net.csv --runs 2 --to {name}.{file}"
            ));
        }
        assert_eq!(dir.read(&format!("grown.{file}")), dir.read(&format!("fresh.{file}")));
        assert_contains(
            &dir.succeeds(&format!("replay grown.{file} --run 5")),
            "the results match the file",
        );
    }
    assert!(dir.read("grown.csv").contains(",replay,topology,link_mean,link_max,links_unused\n"));
    fs::remove_file(dir.0.join("net.csv")).expect("the file exists");
    let report = dir.succeeds("report grown.csv");
    assert!(report.contains("link_max") && report.contains("push:topology=net.csv@"), "{report}");
}

#[test]
fn a_changed_edge_list_is_another_experiment() {
    let (dir, sweep) = (Machine::new(), "sweep push --topology net.csv --to runs.csv --runs");
    dir.write("net.csv", LINE);
    dir.succeeds(&format!("{sweep} 1"));
    dir.write("net.csv", "# The same graph\nRome;New York\nBern;Oslo\nRome;Bern\n");
    dir.succeeds(&format!("{sweep} 2"));
    dir.write("net.csv", format!("{LINE}Oslo,Rome\n"));
    dir.refuses(&format!("{sweep} 2"), "belongs to another sweep: topology is net.csv@");
    dir.refuses("replay runs.csv --run 0", "the graph has changed");
}
