//! Manual bootstrap: `bruit init`, and clusters that stay apart.

use crate::cluster::Cluster;
use crate::machine::{
    Agent, Machine, assert_contains, assert_contains_all, assert_exit, assert_stderr, text,
};
use crate::wait;
use std::fs::File;

const MANUAL: &str = "bootstrap = \"manual\"";

/// Creates a cluster on an agent, and returns its id.
#[track_caller]
fn init(cluster: &Cluster, name: &str, flags: &[&str]) -> String {
    let created = cluster.machine.json(&[&["init", "--agent", name], flags].concat());
    created["cluster"].as_str().expect("an id").to_owned()
}

#[test]
fn manual_bootstrap_checks_the_other_settings() {
    let machine = Machine::new();
    let validate =
        |flags: &str| machine.run(&format!("config validate --bootstrap manual {flags}"));
    assert_stderr(&validate("--membership partial"), 78, &["a data directory", "full membership"]);
    let flags = format!("--bootstrap-expect 3 --data-dir {}", machine.path("a"));
    assert_stderr(&validate(&flags), 0, &["`bootstrap_expect` is ignored"]);
}

#[test]
fn a_cluster_is_created_once_and_ends_with_its_last_replica() {
    let cluster = Cluster::new(MANUAL);
    let machine = &cluster.machine;
    let a = cluster.start("a", &["a", "b"]);
    assert_stderr(&cluster.run("a", "init"), 7, &[cluster.address("b"), "--force"]);
    assert_stderr(&cluster.run("a", "kv merge --yes"), 7, &["bruit init"]);
    let b = cluster.start("b", &["a", "b"]);
    cluster.until_problem("b", "joined", "first start");
    let health = text(&cluster.run("b", "health").stdout);
    assert_eq!(health.lines().filter(|line| line.contains('`')).count(), 1, "{health}");
    assert_stderr(&cluster.run("b", "wait --timeout 5s"), 8, &["bruit init"]);

    let id = init(&cluster, "a", &[]);
    cluster.succeed("b", "wait --ready --replicas 2 --timeout 2m");
    assert_contains_all(&cluster.succeed("b", "info"), &[&id, "manual"]);
    assert_stderr(&cluster.run("b", "init --force"), 7, &["already belongs to a cluster"]);
    cluster.succeed("a", "kv put colour blue --ack 2 --wait 50s");
    assert_eq!(cluster.succeed("a", "members --missing -o json").trim(), "[]");

    let (_, log) = b.stop("-KILL");
    assert!(!log.contains("join failed"), "{log}");
    machine.wait_for_status("a", "b", "dead");
    assert_stderr(&cluster.run("a", "leave"), 5, &["bruit members --missing"]);
    cluster.succeed("a", "force-leave b --prune");
    assert_stderr(&cluster.run("a", "leave"), 0, &["ends the cluster", &machine.path("a")]);
    assert_contains(&a.wait().1, "ends the cluster");
}

#[test]
fn two_clusters_stay_apart_and_report_both_ids() {
    let cluster = Cluster::new(MANUAL);
    let machine = &cluster.machine;
    let b = cluster.start("b", &["a"]);
    let second = init(&cluster, "b", &["--force"]);
    b.stop("-TERM");
    let _a = cluster.start("a", &[]);
    let first = init(&cluster, "a", &[]);
    let report = ["another cluster", &first, &second];

    let log = File::create(machine.path("b.log")).expect("a file");
    let _b = Agent::of(cluster.command("b", &["a"]).stderr(log).spawn().expect("a process"));
    wait::until("the refusal is logged", || machine.read("b.log").contains("exchange nothing"));
    assert_contains_all(&machine.read("b.log"), &report);
    cluster.until_problem("b", "connected", &first);
    cluster.until_problem("b", "no_split_brain", "although it is a seed");
    assert_stderr(&cluster.run("a", &format!("join {}", cluster.address("b"))), 1, &report);
    assert_stderr(&cluster.run("a", "kv merge --yes"), 7, &["auto"]);
    assert_exit(&cluster.run("a", "members b"), 6);
}

#[test]
fn a_seed_that_may_hide_a_cluster_is_reported_instead_of_init() {
    let cluster = Cluster::new(MANUAL);
    let _a = Agent::spawn(cluster.command("a", &[]).args(["--label", "other"]));
    let _b = cluster.start("b", &["a"]);
    let health = cluster.until_problem("b", "joined", "labels differ");
    assert!(!health.to_string().contains("bruit init"), "{health}");

    let elsewhere = Machine::new();
    let _namesake = elsewhere.start_at("c", cluster.address("d"), &[]);
    let _c = cluster.start("c", &["d"]);
    cluster.until_problem("c", "joined", "unless it belongs to another cluster");
    init(&cluster, "c", &["--force"]);
    cluster.succeed("c", "wait --timeout 2m");
}

#[test]
fn a_merge_without_confirmation_only_states_its_effect() {
    let cluster = Cluster::new("");
    assert_stderr(&cluster.run("a", "kv merge"), 2, &["--yes", "unknown"]);
    let _a = cluster.start("a", &["b"]);
    assert_stderr(&cluster.run("a", "kv merge"), 2, &["an empty database", "bruit init"]);
    init(&cluster, "a", &["--force"]);
    assert_stderr(&cluster.run("a", "kv merge"), 2, &["would be refused"]);
}
