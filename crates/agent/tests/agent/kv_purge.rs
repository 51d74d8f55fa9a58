//! `bruit kv purge`. Agents age their tombstones by restarting with their clocks set ahead.

use crate::cluster::Cluster;
use crate::http::{post, read_response, request};
use crate::kv::{wait_for_absence, wait_for_value};
use crate::kv_faults::spawn_with_clock_offset;
use crate::machine::{Agent, Machine, assert_exit, assert_stderr, start_one, text};
use crate::share::address;
use crate::wait::poll;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io::Write;
use std::net::TcpStream;
use std::ops::Range;

impl Cluster {
    /// Starts an agent whose clock is `days` ahead. The others join `a`.
    fn start_later(&self, name: &str, days: u32, extra_args: &[&str]) -> Agent {
        let mut command = self.command(name, if name == "a" { &[] } else { &["a"] });
        spawn_with_clock_offset(command.args(extra_args), &format!("+{days}d"))
    }

    /// Starts agents, and waits until each is synced and knows the others.
    fn start_all<const N: usize>(&self, names: [&str; N], days: u32) -> [Agent; N] {
        let agents = names.map(|name| self.start_later(name, days, &[]));
        for name in names {
            self.until_status(name, |status| {
                status["state"] == "synced"
                    && status["members"].as_array().is_some_and(|others| others.len() == N - 1)
            });
        }
        agents
    }

    #[track_caller]
    fn until_status(&self, name: &str, check: impl Fn(&Value) -> bool) -> Value {
        self.machine.until(&["kv", "status", "--agent", name], check)
    }

    /// Writes jobs on `a`, and waits until `nodes` have stored them.
    fn put_jobs(&self, ids: Range<u32>, nodes: u32) {
        let file = self.machine.write("jobs", ids.map(job).collect::<Vec<_>>().join("\n"));
        self.succeed("a", &format!("kv import {file} --ack {nodes} --wait 50s"));
    }

    fn delete_jobs(&self, nodes: u32) {
        self.succeed("a", &format!("kv del --prefix job/ --ack {nodes} --wait 50s"));
    }
}

fn job(id: u32) -> String {
    json!({ "key": format!("job/{id}"), "value": "1" }).to_string()
}

#[test]
fn young_tombstones_are_counted_and_kept() {
    let (machine, _agent) = start_one(&[]);
    for line in ["kv put key value", "kv del key"] {
        assert_exit(&machine.run(line), 0);
    }
    assert_eq!(
        text(&machine.run("kv purge --older-than 1h --yes").stdout),
        "nothing to purge: no tombstone is older than 1h\n1 tombstone is too young\n"
    );
    assert_stderr(&machine.run("kv purge --older-than 59m --yes"), 2, &["at least an hour"]);
    let status = text(&machine.run("kv status").stdout);
    assert!(status.contains("1 (64 B, 100 % of the size); `bruit kv purge`"), "{status}");
    assert!(!status.contains("horizon"), "{status}");
}

#[test]
fn an_import_skips_the_ring_holds_among_lost_writes() {
    let (machine, _agent) = start_one(&[]);
    let hold = json!({ "key": "state/ring-owners/41e0caa6db6efd5c", "value": "1" });
    let file = machine.write("kv-lost.jsonl", format!("{hold}\n{}\n", job(1)));
    assert_stderr(&machine.run(&format!("kv import {file}")), 0, &["skipped: 1"]);
    assert_eq!(text(&machine.run("kv ls").stdout), "job/1  1\n");
}

#[test]
#[ignore = "needs faketime"]
fn diverged_agents_name_both_remedies_and_an_empty_one_waits_for_their_merge() {
    let cluster = Cluster::new("");
    let agents = cluster.start_all(["a", "b"], 0);
    cluster.put_jobs(0..2, 2);
    drop(agents);
    for (id, name, other) in [(0, "a", "b"), (1, "b", "a")] {
        let agent = cluster.start_later(name, 0, &[]);
        cluster.machine.wait_for_status(name, other, "dead");
        cluster.succeed(name, &format!("force-leave {other}"));
        cluster.succeed(name, &format!("kv del job/{id}"));
        agent.terminate();
        let agent = cluster.start_all([name], 8);
        cluster.succeed(name, "kv purge --yes --force");
        drop(agent);
    }
    let _agents = ["a", "b"].map(|name| cluster.start_later(name, 8, &[]));
    cluster.until_problem("a", "no_split_brain", "empty their data directories");
    cluster.until_problem("b", "no_split_brain", "bruit kv merge --yes");
    cluster.until_problem("b", "no_split_brain", "the replicas have diverged");
    assert_eq!(cluster.succeed("a", "kv ls"), "job/1  1\n");
    assert_eq!(cluster.succeed("b", "kv ls"), "job/0  1\n");

    let _c = cluster.start_later("c", 8, &["--bootstrap", "manual"]);
    cluster.until_problem("c", "kv_synced", "(one side: a; another: b)");
    for line in ["kv merge --yes", "kv merge --yes --force"] {
        assert_stderr(&cluster.run("c", line), 7, &["on a complete replica such as a;"]);
    }
    assert_stderr(&cluster.run("a", "kv merge --yes"), 0, &["deleted keys may return"]);
    for name in ["a", "b", "c"] {
        cluster.until_status(name, |status| status["keys"] == 2 && status["diverged"] == json!([]));
    }
}

#[test]
fn a_malformed_request_starts_no_purge() {
    let (machine, _agent) = start_one(&[]);
    for body in ["", r#"{"dryrun":true}"#, r#"{"older_than":"7"}"#] {
        assert_eq!(post(&machine, "POST", "/v1/database/purge", body).0, 400, "{body}");
    }
    assert_eq!(post(&machine, "POST", "/v1/database/purge?dry_run=true", "{}").0, 400);
    assert_eq!(post(&machine, "GET", "/v1/database/purge", "").0, 404);
}

#[test]
fn a_sole_agent_that_cannot_reach_its_seed_needs_force() {
    let machine = Machine::new();
    let (a, seed) = machine.start("a", &[]);
    let _b = machine.start("b", &["--join", &seed]);
    assert_exit(&machine.run("wait --agent b"), 0);
    a.terminate();
    let refusal = || text(&machine.run("kv purge --yes --agent b").stderr);
    poll("the refusal", refusal, |refusal| refusal.contains("cannot reach a seed"));
    assert_exit(&machine.run("kv purge --yes --force --agent b"), 0);
}

#[test]
fn a_lost_member_must_be_removed_or_overridden() {
    let machine = Machine::new();
    let (_a, seed) = machine.start("a", &[]);
    let (b, _) = machine.start("b", &["--join", &seed]);
    assert_exit(&machine.run("kv put key value --ack 2 --wait 50s --agent b"), 0);
    drop(b);
    machine.wait_for_status("a", "b", "dead");
    for line in ["kv purge", "kv purge --yes"] {
        assert_stderr(&machine.run(line), 7, &["start b", "bruit force-leave", "--force"]);
        assert_stderr(&machine.run(&format!("{line} --force")), 0, &["1 missing member (b)"]);
    }
    assert_exit(&machine.run("force-leave b"), 0);
    assert_exit(&machine.run("kv purge --yes"), 0);
}

#[test]
#[ignore = "needs faketime"]
fn a_store_full_of_tombstones_names_the_purge_that_frees_it() {
    let cluster = Cluster::new("");
    let machine = &cluster.machine;
    let consul = address();
    let [a] = cluster.start_all(["a"], 0);
    cluster.put_jobs(0..16_384, 1);
    cluster.delete_jobs(1);
    drop(a);
    let a = cluster.start_later("a", 8, &["--kv-max", "1MiB", "--consul", &consul]);

    let remedy = "tombstones take 100 % of it; remove the old ones with `bruit kv purge`";
    assert_stderr(&machine.run("kv put key value"), 7, &[remedy]);
    assert_stderr(&machine.run("state set shared/key value"), 7, &["`bruit kv purge`"]);
    cluster.until_problem("a", "space", remedy);
    let mut stream = TcpStream::connect(&consul).expect("a connection");
    let put = request("PUT", "/v1/kv/key", "", "value").replace("Host: x", "Host: localhost");
    stream.write_all(put.as_bytes()).expect("a request");
    let (status, body) = read_response(stream).expect("a response");
    assert!(status == 507 && body.contains(remedy), "{status}: {body}");

    assert_eq!(
        cluster.succeed("a", "kv purge"),
        "would purge 16384 tombstones older than 7 days, and free 1.00 MiB on this replica\n\
         nothing has changed; add --yes to purge, which cannot be undone\n"
    );
    assert_exit(&machine.run("kv put key value"), 7);
    assert!(cluster.succeed("a", "kv purge --yes").starts_with("purged 16384 tombstones"));
    cluster.succeed("a", "kv put key value");
    assert!(cluster.succeed("a", "kv status").contains("\nhorizon "));
    assert!(cluster.succeed("a", "kv purge --yes").starts_with("nothing to purge"));
    assert!(a.terminate().contains("purge requested"));
}

#[test]
#[ignore = "needs faketime"]
fn a_member_that_missed_a_purge_saves_what_it_drops() {
    /// More than one batch of the file.
    const JOBS: u32 = 5000;
    let cluster = Cluster::new("");
    let machine = &cluster.machine;
    let [a, b, c] = cluster.start_all(["a", "b", "c"], 0);
    cluster.succeed("a", "kv put kept 1 --ack 3 --wait 50s");
    cluster.put_jobs(0..JOBS, 3);
    drop(c);
    cluster.delete_jobs(2);
    drop((a, b));

    let _agents = cluster.start_all(["a", "b"], 8);
    cluster.put_jobs(JOBS..JOBS + 2, 2);
    cluster.delete_jobs(2);
    let purge = machine.json(&["kv", "purge", "--yes", "--force", "--agent", "a"]);
    assert_eq!(purge["tombstones"], JOBS);
    assert_eq!(purge["too_young"], 2);
    let follower = machine.json(&["kv", "status", "--agent", "b"]);
    assert_eq!(follower["horizon_ms"], purge["horizon_ms"]);
    assert_eq!(follower["deleted"], 2);

    let c = cluster.start_later("c", 8, &[]);
    let file = machine.path("c/kv-lost.jsonl");
    let report = format!("a purge made this agent drop {JOBS} old values, saved in {file};");
    let health = cluster.until_problem("c", "no_split_brain", &report);
    assert!(health["problems"]["no_split_brain"].to_string().contains("can undo deletes"));
    drop(c);
    let _c = cluster.start_later("c", 8, &[]);
    cluster.until_problem("c", "no_split_brain", &report);
    cluster.until_status("c", |status| status["sum"] == follower["sum"]);
    let saved: BTreeSet<_> = machine.read("c/kv-lost.jsonl").lines().map(str::to_owned).collect();
    assert_eq!(saved, (0..JOBS).map(job).collect());
    for name in ["a", "b", "c"] {
        let keys = cluster.succeed(name, "kv ls");
        assert_eq!(keys, "kept  1\n");
    }
    std::fs::remove_file(file).expect("the file");
    poll(
        "no_split_brain",
        || machine.health(&["--agent", "c"]),
        |all| all["checks"]["no_split_brain"] == true,
    );
}

#[test]
#[ignore = "needs faketime"]
fn a_member_that_exits_at_once_saves_what_it_has_dropped() {
    let cluster = Cluster::new("");
    let [a, b] = cluster.start_all(["a", "b"], 0);
    cluster.put_jobs(0..1, 2);
    drop(b);
    cluster.delete_jobs(1);
    cluster.machine.wait_for_status("a", "b", "dead");
    cluster.succeed("a", "force-leave b");
    a.terminate();

    let _a = cluster.start_all(["a"], 8);
    let purge = cluster.machine.run("kv purge --yes --agent a");
    assert_stderr(&purge, 0, &["no other replica takes part"]);
    let b = cluster.start_later("b", 8, &[]);
    cluster.until_status("b", |status| status["horizon_ms"].is_u64());
    assert_stderr(&cluster.machine.run("leave --agent b"), 0, &["kv-lost.jsonl"]);
    b.wait();
    assert_eq!(cluster.machine.read("b/kv-lost.jsonl").trim_end(), job(0));
}

#[test]
#[ignore = "needs faketime"]
fn a_wrong_clock_refuses_the_purge() {
    let cluster = Cluster::new("");
    let [a, _b] = cluster.start_all(["a", "b"], 0);
    cluster.put_jobs(0..3, 2);
    cluster.delete_jobs(2);
    drop(a);
    let _a = cluster.start_later("a", 8, &[]);
    cluster.until_status("a", |status| status["members"] == json!(["b"]));
    let out = cluster.machine.run("kv purge --yes --force --agent a");
    assert_stderr(&out, 7, &["the time on b differs", "correct the wrong clock"]);
    assert_eq!(cluster.machine.json(&["kv", "status", "--agent", "a"])["deleted"], 3);
}

#[test]
#[ignore = "needs faketime"]
fn accepting_a_damaged_purged_copy_states_its_cost_first() {
    let cluster = Cluster::new("");
    let machine = &cluster.machine;
    let [a, b] = cluster.start_all(["a", "b"], 0);
    cluster.succeed("a", "kv put fragile to-be-damaged --ack 2 --wait 50s");
    cluster.succeed("a", "kv put kept 1 --ack 2 --wait 50s");
    cluster.put_jobs(0..3, 2);
    cluster.delete_jobs(2);
    drop((a, b));
    let a = cluster.start_later("a", 8, &[]);
    machine.wait_for_status("a", "b", "dead");
    cluster.succeed("a", "force-leave b");
    cluster.succeed("a", "kv purge --yes");
    drop(a);
    let mut log = std::fs::read(machine.path("a/kv")).expect("the log");
    let value = log.windows(13).rposition(|bytes| bytes == b"to-be-damaged").expect("the value");
    log[value] ^= 1;
    machine.write("a/kv", log);

    let _agents = ["a", "b"].map(|name| cluster.start_later(name, 8, &[]));
    cluster.until_problem("a", "kv_synced", "missed its last purge");
    assert_stderr(&machine.run("kv merge --yes --agent a"), 7, &["--force", "the others may drop"]);
    cluster.succeed("a", "kv merge --yes --force");
    cluster.until_problem("b", "no_split_brain", "drop 1 old value, saved in");
    wait_for_absence(machine, "b", "fragile");
    cluster.succeed("b", &format!("kv import {}", machine.path("b/kv-lost.jsonl")));
    wait_for_value(machine, "a", "fragile", b"to-be-damaged");
}

#[test]
#[ignore = "needs faketime"]
fn a_member_that_died_long_ago_is_listed_as_missing() {
    let cluster = Cluster::new("");
    let machine = &cluster.machine;
    let [a, b, c] = cluster.start_all(["a", "b", "c"], 0);
    drop(c);
    for name in ["a", "b"] {
        machine.wait_for_status(name, "c", "dead");
    }
    a.stop("-TERM");
    drop(b);
    std::fs::remove_dir_all(machine.path("b")).expect("a data directory");
    let _agents = cluster.start_all(["a", "b"], 8);
    machine.until(&["members", "--status", "dead", "--agent", "a"], |all| *all == json!([]));
    assert_stderr(&cluster.run("a", "kv purge --yes"), 7, &["bruit members --missing"]);
    let missing = machine.json(&["members", "--missing", "--agent", "a"]);
    assert!(missing[0]["name"] == "c" && missing[1].is_null(), "{missing}");
}
