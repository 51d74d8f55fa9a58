//! The key-value store under process, disk, network and clock faults. For each key, all nodes must
//! converge on the latest acknowledged write or a later one, and deleted keys must stay deleted.

use crate::cluster::Cluster;
use crate::debian::{require, require_root, run};
use crate::effort;
use crate::http::{request, try_http};
use crate::kv::{wait_for_absence, wait_for_value};
use crate::machine::{Agent, Machine, assert_contains_all, assert_exit, assert_stderr, text};
use crate::namespaces::two_hosts;
use crate::share::address;
use crate::wait::{self, Deadline, SetOnDrop};
use bruit::kv::Version;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::process::Command;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread;

const NAMES: [&str; 3] = ["a", "b", "c"];

/// Waits until `agent` reports this many other replicas.
#[track_caller]
fn wait_for_replicas(machine: &Machine, agent: &str, others: usize) {
    machine.until(&["kv", "status", "--agent", agent], |status| {
        status["members"].as_array().map_or(0, Vec::len) == others
    });
}

/// Starts three agents, each joining those before it. Setting one to `None` kills it with SIGKILL.
fn start_replicas() -> (Cluster, [Option<Agent>; 3]) {
    let cluster = Cluster::new("profile = 'local'");
    let agents = [0, 1, 2].map(|i| Some(cluster.start(NAMES[i], &NAMES[..i])));
    for name in NAMES {
        wait_for_replicas(&cluster.machine, name, 2);
    }
    (cluster, agents)
}

fn restart(cluster: &Cluster, i: usize) -> Agent {
    cluster.start(NAMES[i], &[&NAMES[..i], &NAMES[i + 1..]].concat())
}

/// An attempted write. `value` is `None` for a delete, and `version` is `None` if the write was not
/// acknowledged.
#[derive(Debug)]
struct Written {
    key: String,
    value: Option<String>,
    version: Option<Version>,
}

/// Writes to an agent that may crash during the request. Returns `None` if the agent was not
/// running or rejected the write.
fn write(machine: &Machine, agent: &str, key: &str, value: Option<&str>) -> Option<Written> {
    let method = if value.is_some() { "PUT" } else { "DELETE" };
    let version = match try_http(
        machine,
        agent,
        &request(method, &format!("/v1/kv/{key}"), "", value.unwrap_or_default()),
    ) {
        Ok((200, output)) => serde_json::from_str::<Value>(&output)
            .ok()
            .and_then(|output| output["version"].as_str()?.parse().ok()),
        Ok((404 | 429 | 503, _)) => return None,
        Err(why) if matches!(why.kind(), ErrorKind::ConnectionRefused | ErrorKind::NotFound) => {
            return None;
        }
        _ => None,
    };
    Some(Written { key: key.into(), value: value.map(str::to_owned), version })
}

/// Returns an endless sequence of writes to `agents` in turn. Every fifth is a delete, and all
/// writers share forty keys.
fn attempts<'a>(
    machine: &'a Machine,
    agents: &'a [&str],
    writer: usize,
) -> impl Iterator<Item = Option<Written>> + 'a {
    (0usize..).map(move |i| {
        let (key, value) = (format!("k{}", (i * 7 + writer) % 40), format!("{writer}-{i}"));
        write(machine, agents[(i + writer) % agents.len()], &key, (i % 5 != 4).then_some(&value))
    })
}

/// Writes until `count` writes have not been rejected, and returns those.
fn writes(machine: &Machine, agents: &[&str], writer: usize, count: usize) -> Vec<Written> {
    attempts(machine, agents, writer).flatten().take(count).collect()
}

/// Waits until all replicas have converged, then checks their contents against `written`.
#[track_caller]
fn check(machine: &Machine, written: &[Written]) {
    let deadline = Deadline::new();
    let status_of = |name: &str| machine.json(&["kv", "status", "--agent", name]);
    while let [a, b, c] = NAMES.map(status_of)
        && !(a["sum"] == b["sum"]
            && b["sum"] == c["sum"]
            && [a, b, c].iter().all(|status| status["stage"] == "whole"))
    {
        deadline
            .pause(format_args!("the replicas have not converged: {:#?}", NAMES.map(status_of)));
    }
    let all = NAMES.map(|name| {
        let Value::Array(all) = machine.json(&["kv", "ls", "--agent", name]) else {
            panic!("a list")
        };
        let text = |x: &Value| x.as_str().expect("UTF-8 text").to_owned();
        let entry = |x: &Value| {
            (text(&x["key"]), (text(&x["version"]).parse().expect("a version"), text(&x["value"])))
        };
        all.iter().map(entry).collect::<BTreeMap<String, (Version, String)>>()
    });
    assert!(
        all[0] == all[1] && all[1] == all[2],
        "equal checksums but different contents: {all:#?}"
    );
    let mut latest = BTreeMap::new();
    for one in written.iter().filter(|one| one.version.is_some()) {
        let newest = latest.entry(&one.key).or_insert(one);
        if one.version > newest.version {
            *newest = one;
        }
    }
    assert!(!latest.is_empty(), "nothing was acknowledged");
    for (key, last) in latest {
        let is_unacknowledged = |value: Option<&String>| {
            written
                .iter()
                .any(|one| one.key == *key && one.version.is_none() && one.value.as_ref() == value)
        };
        let is_explained = match all[0].get(key) {
            Some((version, value)) if Some(*version) == last.version => {
                Some(value) == last.value.as_ref()
            }
            Some((version, value)) => {
                Some(*version) > last.version && is_unacknowledged(Some(value))
            }
            None => last.value.is_none() || is_unacknowledged(None),
        };
        assert!(is_explained, "{last:?} was acknowledged, but the store has {:?}", all[0].get(key));
    }
}

#[test]
fn acknowledged_writes_survive_sigkill() {
    let (cluster, mut agents) = start_replicas();
    let machine = &cluster.machine;
    let (done, acknowledged) = (AtomicBool::new(false), AtomicUsize::new(0));
    let written: Vec<Written> = thread::scope(|scope| {
        let load = |writer| {
            let (mut attempts, mut written) = (attempts(machine, &NAMES, writer), Vec::new());
            while !done.load(Relaxed) {
                let one = attempts.next().flatten();
                acknowledged.fetch_add(
                    usize::from(one.as_ref().is_some_and(|one| one.version.is_some())),
                    Relaxed,
                );
                written.extend(one);
            }
            written
        };
        let writers = [0, 1, 2].map(|writer| scope.spawn(move || load(writer)));
        let end = SetOnDrop(&done);
        for killed in [&[0][..], &[1], &[2], &[0, 1, 2], &[0, 2]] {
            let before = acknowledged.load(Relaxed);
            wait::until("more writes are acknowledged", || {
                acknowledged.load(Relaxed) >= before + effort::sample_or(20, 100)
            });
            for &i in killed {
                agents[i] = None;
            }
            for &i in killed {
                agents[i] = Some(restart(&cluster, i));
            }
        }
        drop(end);
        writers
            .into_iter()
            .flat_map(|writer| writer.join().expect("the writer does not panic"))
            .collect()
    });
    check(machine, &written);
}

#[test]
#[ignore = "needs root"]
fn both_sides_of_a_partition_write_and_delete() {
    let hosts = two_hosts(5);
    let machine = Machine::new();
    let start = |host, name: &str, port| {
        let args = ["--data-dir", &machine.path(name)];
        hosts.agent_at(&machine, host, name, &format!("10.77.0.{host}:{port}"), &args)
    };
    // Ignores the keys of `writes`, which `check` covers.
    let wait_for_keys = |name: &str, expected: &[&str]| {
        machine.until(&["kv", "ls", "--agent", name], |all| {
            let keys = all.as_array().into_iter().flatten().filter_map(|one| one["key"].as_str());
            keys.filter(|key| !key.starts_with('k')).eq(expected.iter().copied())
        });
    };
    let _b = start(2, "b", 7946);
    let c = start(2, "c", 7947);
    let _a = start(1, "a", 7946);
    let mut written = writes(&machine, &NAMES, 0, 100);
    check(&machine, &written);
    assert_exit(&machine.run("kv put old 1 --agent a"), 0);
    wait_for_keys("b", &["old"]);
    hosts.set_link("down");
    machine.wait_for_status("a", "c", "dead");
    machine.wait_for_status("a", "b", "dead");
    machine.wait_for_status("b", "a", "dead");
    for line in ["kv del old --agent b", "kv put of-b 1 --agent b", "kv put of-a 1 --agent a"] {
        assert_exit(&machine.run(line), 0);
    }
    wait_for_keys("a", &["of-a", "old"]);
    written.extend(writes(&machine, &["a"], 1, 100));
    written.extend(writes(&machine, &["b", "c"], 2, 100));
    drop(c);
    let _c = start(2, "c", 7947);
    written.extend(writes(&machine, &["c"], 3, 50));
    written.extend(writes(&machine, &["a"], 4, 50));
    hosts.set_link("up");
    for name in NAMES {
        wait_for_keys(name, &["of-a", "of-b"]);
    }
    check(&machine, &written);
}

/// Spawns an agent with the profile `local` and a wall clock shifted as by faketime(1).
pub(crate) fn spawn_with_clock_offset(command: &mut Command, offset: &str) -> Agent {
    static LIBRARY: LazyLock<String> = LazyLock::new(|| {
        require(&[("faketime", "faketime")]);
        run(Command::new("faketime").args(["-m", "-f", "+0", "printenv", "LD_PRELOAD"]))
            .expect("faketime runs")
    });
    command.args(["--profile", "local"]).env("LD_PRELOAD", LIBRARY.trim());
    Agent::spawn(command.env("FAKETIME", offset).env("FAKETIME_DONT_FAKE_MONOTONIC", "1"))
}

/// Calls [`spawn_with_clock_offset`] for an agent on a free port.
pub(crate) fn start_with_clock_offset(
    machine: &Machine,
    name: &str,
    offset: &str,
    extra_args: &[&str],
) -> Agent {
    let mut command = machine.command(&["agent", "--node", name, "--bind", &address()]);
    spawn_with_clock_offset(command.args(extra_args), offset)
}

#[test]
#[ignore = "needs faketime"]
fn clocks_a_year_apart_lose_no_write() {
    let machine = Machine::new();
    let (_a, at) = machine.start("a", &[]);
    let dir = machine.path("data-c");
    let extra_args = ["--join", &at, "--data-dir", &dir];
    let _b = start_with_clock_offset(&machine, "b", "-365d", &extra_args[..2]);
    let c = start_with_clock_offset(&machine, "c", "+365d", &extra_args);
    let put = |agent: &str, value: &str| {
        assert_exit(&machine.bruit(&["kv", "put", "k", value, "--agent", agent]), 0)
    };
    let all_have = |value: &str| {
        NAMES.iter().for_each(|name| wait_for_value(&machine, name, "k", value.as_bytes()))
    };
    for (agent, value) in [("c", "1"), ("b", "2"), ("a", "3"), ("b", "4"), ("c", "5"), ("a", "6")] {
        put(agent, value);
        all_have(value);
    }
    let output = machine.stdout(&["health", "--agent", "a"]);
    assert_contains_all(&output, &["the clock of c was ", "correct the wrong clock"]);
    assert_exit(&machine.bruit(&["kv", "del", "k", "--agent", "b"]), 0);
    NAMES.iter().for_each(|name| wait_for_absence(&machine, name, "k"));
    // A TTL lasts equally long on every node, including one that restarts with a corrected clock.
    assert_exit(&machine.bruit(&["kv", "put", "ends", "1", "--ttl", "15s", "--agent", "b"]), 0);
    wait_for_value(&machine, "c", "ends", b"1");
    drop(c);
    let _c = machine.start("c", &extra_args);
    NAMES.iter().for_each(|name| wait_for_absence(&machine, name, "ends"));
    for (agent, value) in [("b", "7"), ("c", "8"), ("a", "9")] {
        put(agent, value);
        all_have(value);
    }
}

/// A 4 MiB tmpfs that is unmounted on drop.
pub(crate) struct Disk(pub(crate) String);

impl Disk {
    pub(crate) fn mount(machine: &Machine) -> Disk {
        require_root();
        let path = machine.path("disk");
        fs::create_dir(&path).expect("a directory");
        run(Command::new("mount").args(["-t", "tmpfs", "-o", "size=4m", "tmpfs", &path]))
            .expect("a mount");
        Disk(path)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = Command::new("umount").args(["--lazy", &self.0]).status();
    }
}

#[test]
#[ignore = "needs root"]
fn full_disk_rejects_puts_and_accepts_deletes() {
    let machine = Machine::new();
    let disk = Disk::mount(&machine);
    let (_a, at) = machine.start("a", &["--data-dir", &format!("{}/data", disk.0)]);
    let (_b, _) = machine.start("b", &["--join", &at]);
    wait_for_replicas(&machine, "b", 1);
    for key in ["old", "older"] {
        assert_exit(&machine.bruit(&["kv", "put", key, "1", "--agent", "a"]), 0);
        wait_for_value(&machine, "b", key, b"1");
    }
    let filler = format!("{}/filler", disk.0);
    let mut file = File::create(&filler).expect("a file");
    while file.write_all(&[0; 512]).is_ok() {}
    // Close the file, or removing it would not free its space.
    drop(file);
    // The first write finds the disk full. It is still replicated, and is persisted once there is
    // space.
    let large = "x".repeat(100_000);
    assert_exit(&machine.bruit(&["kv", "put", "first", &large, "--agent", "a"]), 5);
    assert_stderr(
        &machine.bruit(&["kv", "put", "second", "1", "--agent", "a"]),
        7,
        &["writing to disk failed"],
    );
    for key in ["old", "first"] {
        let out = machine.bruit(&["kv", "del", key, "--agent", "a"]);
        assert!([Some(0), Some(5)].contains(&out.status.code()), "{}", text(&out.stderr));
        NAMES[..2].iter().for_each(|name| wait_for_absence(&machine, name, key));
    }
    fs::remove_file(&filler).expect("the file is removed");
    wait::until("there is room again", || {
        machine.bruit(&["kv", "put", "second", "2", "--agent", "a"]).status.success()
    });
    wait_for_value(&machine, "b", "second", b"2");
    machine.until(&["kv", "status", "--agent", "a"], |status| {
        status["unsaved"] == 0 && status["failing"] == false
    });
}
