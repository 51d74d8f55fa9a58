//! The database while processes, disks, networks and clocks fail: of each key the latest write that was acknowledged holds, or a
//! later one, at all nodes; and what was deleted stays so.

#![cfg(target_os = "linux")]

use crate::debian::{have, run};
use crate::http::ask;
use crate::kv::{has, lacks, request};
use crate::machine::{Agent, Machine, ends, skipped, text};
use crate::partition::Hosts;
use crate::share::address;
use crate::wait::{self, Deadline, SetOnDrop};
use bruit::kv::Stamp;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread;

const NAMES: [&str; 3] = ["a", "b", "c"];

/// Waits until an agent shares the database with so many others.
#[track_caller]
fn shares(machine: &Machine, agent: &str, others: usize) {
    machine.until(&["kv", "status", "--agent", agent], |status| status["members"].as_array().map_or(0, Vec::len) == others);
}

/// Three agents with data directories, at addresses that they keep.
struct Cluster<'a> {
    machine: &'a Machine,
    agents: [Option<Agent>; 3],
    at: [String; 3],
}

impl<'a> Cluster<'a> {
    fn new(machine: &'a Machine) -> Cluster<'a> {
        let mut cluster = Cluster { machine, agents: [const { None }; 3], at: [const { String::new() }; 3] };
        (0..3).for_each(|i| cluster.start(i));
        NAMES.iter().for_each(|name| shares(machine, name, 2));
        cluster
    }

    fn start(&mut self, i: usize) {
        let dir = self.dir(i);
        let mut args = vec!["--data-dir", &dir];
        let others = self.at.iter().enumerate().filter(|(j, at)| *j != i && !at.is_empty());
        args.extend(others.flat_map(|(_, at)| ["--join", at]));
        let bind = &if self.at[i].is_empty() { address() } else { self.at[i].clone() };
        let (agent, at) = self.machine.named_at(NAMES[i], bind, &args);
        (self.agents[i], self.at[i]) = (Some(agent), at);
    }

    /// As `kill -9` does.
    fn kill(&mut self, i: usize) {
        self.agents[i] = None;
    }

    fn dir(&self, i: usize) -> String {
        self.machine.path(&format!("data-{}", NAMES[i]))
    }
}

/// What somebody wrote to a key; no value: it was deleted. Its version is known if it was acknowledged.
#[derive(Debug)]
struct Written {
    key: String,
    value: Option<String>,
    version: Option<Stamp>,
}

/// Writes at an agent that may end meanwhile; nothing if it was not there, or refused.
fn write(machine: &Machine, agent: &str, key: &str, value: Option<&str>) -> Option<Written> {
    let method = if value.is_some() { "PUT" } else { "DELETE" };
    let version = match ask(machine, agent, &request(method, &format!("/v1/kv/{key}"), "", value.unwrap_or_default())) {
        Ok((200, told)) => serde_json::from_str::<Value>(&told).ok().and_then(|told| told["version"].as_str()?.parse().ok()),
        Ok((404 | 429 | 503, _)) => return None,
        Err(why) if matches!(why.kind(), ErrorKind::ConnectionRefused | ErrorKind::NotFound) => return None,
        _ => None,
    };
    Some(Written { key: key.into(), value: value.map(str::to_owned), version })
}

/// Writes by this writer at these agents in turn, each fifth a delete, to forty keys that all writers share.
fn attempts<'a>(machine: &'a Machine, agents: &'a [&str], writer: usize) -> impl Iterator<Item = Option<Written>> + 'a {
    (0usize..).map(move |i| {
        let (key, value) = (format!("k{}", (i * 7 + writer) % 40), format!("{writer}-{i}"));
        write(machine, agents[(i + writer) % agents.len()], &key, (i % 5 != 4).then_some(&value))
    })
}

/// So many of them that were not refused.
fn writes(machine: &Machine, agents: &[&str], writer: usize, many: usize) -> Vec<Written> {
    attempts(machine, agents, writer).flatten().take(many).collect()
}

/// Waits until all have the same, and holds it against what was written.
#[track_caller]
fn check(machine: &Machine, written: &[Written]) {
    let deadline = Deadline::new();
    let of = |name: &str| machine.json(&["kv", "status", "--agent", name]);
    while let [a, b, c] = NAMES.map(of)
        && !(a["sum"] == b["sum"] && b["sum"] == c["sum"] && [a, b, c].iter().all(|status| status["stage"] == "whole"))
    {
        deadline.pause(format_args!("they do not agree: {:#?}", NAMES.map(of)));
    }
    let all = NAMES.map(|name| {
        let Value::Array(all) = machine.json(&["kv", "ls", "--agent", name]) else { panic!("a list") };
        let text = |x: &Value| x.as_str().expect("text").to_owned();
        let entry = |x: &Value| (text(&x["key"]), (text(&x["version"]).parse().expect("a version"), text(&x["value"])));
        all.iter().map(entry).collect::<BTreeMap<String, (Stamp, String)>>()
    });
    assert!(all[0] == all[1] && all[1] == all[2], "equal sums of {all:#?}");
    let mut latest = BTreeMap::new();
    for one in written.iter().filter(|one| one.version.is_some()) {
        let held = latest.entry(&one.key).or_insert(one);
        if one.version > held.version {
            *held = one;
        }
    }
    assert!(!latest.is_empty(), "nothing was acknowledged");
    for (key, last) in latest {
        let unanswered = |value: Option<&String>| {
            written.iter().any(|one| one.key == *key && one.version.is_none() && one.value.as_ref() == value)
        };
        let right = match all[0].get(key) {
            Some((version, value)) if Some(*version) == last.version => Some(value) == last.value.as_ref(),
            Some((version, value)) => Some(*version) > last.version && unanswered(Some(value)),
            None => last.value.is_none() || unanswered(None),
        };
        assert!(right, "{last:?} was acknowledged, and there is {:?}", all[0].get(key));
    }
}

#[test]
fn nothing_acknowledged_is_lost_by_kill_9() {
    let machine = Machine::new();
    let mut cluster = Cluster::new(&machine);
    let (over, acknowledged) = (AtomicBool::new(false), AtomicUsize::new(0));
    let written: Vec<Written> = thread::scope(|scope| {
        let load = |writer| {
            let (mut attempts, mut written) = (attempts(&machine, &NAMES, writer), Vec::new());
            while !over.load(Relaxed) {
                let one = attempts.next().flatten();
                acknowledged.fetch_add(usize::from(one.as_ref().is_some_and(|one| one.version.is_some())), Relaxed);
                written.extend(one);
            }
            written
        };
        let writers = [0, 1, 2].map(|writer| scope.spawn(move || load(writer)));
        let end = SetOnDrop(&over);
        for killed in [&[0][..], &[1], &[2], &[0, 1, 2], &[0, 2]] {
            let before = acknowledged.load(Relaxed);
            wait::until("100 more writes are acknowledged", || acknowledged.load(Relaxed) >= before + 100);
            killed.iter().for_each(|i| cluster.kill(*i));
            killed.iter().for_each(|i| cluster.start(*i));
        }
        drop(end);
        writers.into_iter().flat_map(|writer| writer.join().expect("it writes")).collect()
    });
    check(&machine, &written);
}

#[test]
fn both_sides_of_a_partition_write_and_delete() {
    let hosts = match Hosts::up(5) {
        Ok(hosts) => hosts,
        Err(why) => return skipped("network namespaces", &why),
    };
    let machine = Machine::new();
    let start = |host, name: &str, port| {
        let dir = machine.path(&format!("data-{name}"));
        hosts.agent_at(&machine, host, name, &format!("10.79.0.{host}:{port}"), &["--data-dir", &dir])
    };
    let (_b, c, _a) = (start(2, "b", 7946), start(2, "c", 7947), start(1, "a", 7946));
    let mut written = writes(&machine, &NAMES, 0, 100);
    check(&machine, &written);
    hosts.cable("down");
    machine.sees("a", "c", "dead");
    machine.sees("b", "a", "dead");
    written.extend(writes(&machine, &["a"], 1, 100));
    written.extend(writes(&machine, &["b", "c"], 2, 100));
    drop(c);
    let _c = start(2, "c", 7947);
    written.extend(writes(&machine, &["c"], 3, 50));
    written.extend(writes(&machine, &["a"], 4, 50));
    hosts.cable("up");
    check(&machine, &written);
}

/// Each loses its disk, one after the other: in the end nobody has what it had at first.
#[test]
fn a_node_with_a_wiped_disk_gets_all_again() {
    let machine = Machine::new();
    let mut cluster = Cluster::new(&machine);
    let mut written = writes(&machine, &NAMES, 0, 60);
    for (i, name) in NAMES.into_iter().enumerate() {
        check(&machine, &written);
        cluster.kill(i);
        fs::remove_dir_all(cluster.dir(i)).expect("it had one");
        let others: Vec<&str> = NAMES.into_iter().filter(|other| *other != name).collect();
        written.extend(writes(&machine, &others, i + 1, 60));
        cluster.start(i);
        // It waits until it has all.
        ends(&machine.bruit(&["kv", "put", "k0", "anew", "--agent", name]), 0);
        written.extend(write(&machine, name, "k0", Some("after it")));
    }
    check(&machine, &written);
}

fn copy(from: &str, to: &str) {
    fs::create_dir(to).expect("a directory");
    for entry in fs::read_dir(from).expect("a directory") {
        let entry = entry.expect("an entry");
        fs::copy(entry.path(), Path::new(to).join(entry.file_name())).expect("a copy");
    }
}

/// What its directory did not know any more, the others know; and it may be written before it has heard of them.
#[test]
fn an_old_backup_brings_nothing_back() {
    let machine = Machine::new();
    let mut cluster = Cluster::new(&machine);
    let mut written = writes(&machine, &NAMES, 0, 100);
    check(&machine, &written);
    let (dir, backup) = (cluster.dir(2), machine.path("backup"));
    cluster.kill(2);
    copy(&dir, &backup);
    cluster.start(2);
    written.extend(writes(&machine, &["c"], 1, 100));
    written.extend((0..20).filter_map(|i| write(&machine, "c", &format!("k{i}"), None)));
    check(&machine, &written);
    (0..3).for_each(|i| cluster.kill(i));
    fs::remove_dir_all(&dir).expect("it had one");
    fs::rename(&backup, &dir).expect("it is put back");
    cluster.start(2);
    written.extend(write(&machine, "c", "k39", Some("alone")));
    cluster.start(0);
    cluster.start(1);
    check(&machine, &written);
}

/// The library that gives a process another time of day, as the dynamic linker names it.
fn faketime() -> Result<String, String> {
    have(&[("faketime", "faketime")])?;
    run(Command::new("faketime").args(["-m", "-f", "+0", "printenv", "LD_PRELOAD"])).map(|path| path.trim().to_owned())
}

/// An agent whose clock is wrong by so much, as faketime(1) writes it.
fn wrong(machine: &Machine, name: &str, by: &str, library: &str, more: &[&str]) -> Agent {
    let bind = address();
    let args = [&["agent", "--node", name, "--bind", &bind, "--profile", "local"], more].concat();
    let mut command = machine.command(&args);
    Agent::of(command.env("LD_PRELOAD", library).env("FAKETIME", by).env("FAKETIME_DONT_FAKE_MONOTONIC", "1"))
}

#[test]
fn clocks_a_year_apart_lose_no_write() {
    let library = match faketime() {
        Ok(library) => library,
        Err(why) => return skipped("clocks a year apart", &why),
    };
    let machine = Machine::new();
    let (_a, at) = machine.named("a", &[]);
    let dir = machine.path("data-c");
    let more = ["--join", &at, "--data-dir", &dir];
    let _b = wrong(&machine, "b", "-365d", &library, &more[..2]);
    let c = wrong(&machine, "c", "+365d", &library, &more);
    let put = |agent: &str, value: &str| ends(&machine.bruit(&["kv", "put", "k", value, "--agent", agent]), 0);
    let all_have = |value: &str| NAMES.iter().for_each(|name| has(&machine, name, "k", value.as_bytes()));
    for (agent, value) in [("c", "1"), ("b", "2"), ("a", "3"), ("b", "4"), ("c", "5"), ("a", "6")] {
        put(agent, value);
        all_have(value);
    }
    let told = text(&machine.bruit(&["health", "--agent", "a"]).stdout);
    assert!(told.contains("the clock of c was ") && told.contains("correct the wrong clock"), "{told}");
    ends(&machine.bruit(&["kv", "del", "k", "--agent", "b"]), 0);
    NAMES.iter().for_each(|name| lacks(&machine, name, "k"));
    // A value with an end lasts as long everywhere, also on a disk whose node has the right time from now on.
    ends(&machine.bruit(&["kv", "put", "ends", "1", "--ttl", "15s", "--agent", "b"]), 0);
    has(&machine, "c", "ends", b"1");
    drop(c);
    let _c = machine.named("c", &more);
    NAMES.iter().for_each(|name| lacks(&machine, name, "ends"));
    for (agent, value) in [("b", "7"), ("c", "8"), ("a", "9")] {
        put(agent, value);
        all_have(value);
    }
}

/// A small disk of its own, which is gone with it.
pub(crate) struct Disk(pub(crate) String);

impl Disk {
    pub(crate) fn new(path: String) -> Result<Disk, String> {
        fs::create_dir(&path).expect("a directory");
        let out = Command::new("mount").args(["-t", "tmpfs", "-o", "size=4m", "tmpfs", &path]).output();
        let out = out.map_err(|e| format!("mount: {e}"))?;
        if out.status.success() { Ok(Disk(path)) } else { Err(text(&out.stderr)) }
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = Command::new("umount").args(["--lazy", &self.0]).status();
    }
}

#[test]
fn a_full_disk_takes_no_value_and_deletes_go_on() {
    let machine = Machine::new();
    let disk = match Disk::new(machine.path("disk")) {
        Ok(disk) => disk,
        Err(why) => return skipped("a full disk", &why),
    };
    let (_a, at) = machine.named("a", &["--data-dir", &format!("{}/data", disk.0)]);
    let (_b, _) = machine.named("b", &["--join", &at]);
    shares(&machine, "b", 1);
    for key in ["old", "older"] {
        ends(&machine.bruit(&["kv", "put", key, "1", "--agent", "a"]), 0);
        has(&machine, "b", key, b"1");
    }
    let filler = format!("{}/filler", disk.0);
    let mut file = File::create(&filler).expect("a file");
    while file.write_all(&[0; 512]).is_ok() {}
    // An open file would keep its room when it is removed.
    drop(file);
    // The first finds it full. Others hear of it, and it is on the disk when there is room.
    let large = "x".repeat(100_000);
    ends(&machine.bruit(&["kv", "put", "first", &large, "--agent", "a"]), 5);
    let refused = machine.bruit(&["kv", "put", "second", "1", "--agent", "a"]);
    ends(&refused, 7);
    assert!(text(&refused.stderr).contains("the disk does not take what is written"), "{}", text(&refused.stderr));
    for key in ["old", "first"] {
        let out = machine.bruit(&["kv", "del", key, "--agent", "a"]);
        assert!([Some(0), Some(5)].contains(&out.status.code()), "{}", text(&out.stderr));
        NAMES[..2].iter().for_each(|name| lacks(&machine, name, key));
    }
    fs::remove_file(&filler).expect("it was there");
    wait::until("there is room again", || machine.bruit(&["kv", "put", "second", "2", "--agent", "a"]).status.success());
    has(&machine, "b", "second", b"2");
    machine.until(&["kv", "status", "--agent", "a"], |status| status["unsaved"] == 0 && status["failing"] == false);
}
