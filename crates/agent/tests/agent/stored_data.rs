//! Opens data directories and cursors that earlier commits have written, and checks their contents.
//! `stored_data/README.md` describes the archives.
//!
//! An agent runs alone unless the test says otherwise, so that no repair hides a loss. The members
//! and checks in the directories are on loopback at ports from 24,000 to 24,499, which neither
//! [`share`](crate::share) nor the kernel hands out. The agents also have a label of their own.

use crate::debian::run;
use crate::http::get_from;
use crate::machine::{Agent, Follower, Machine, assert_exit, json_lines};
use crate::share;
use crate::wait::{poll, until};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

const ARCHIVES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/agent/stored_data");
const RING_FLAGS: &str = "--key-file key --ring ready --ring-crash hold --tag";

/// Runs `test` on a copy of each archive that has this data directory.
fn for_each_archive(directory: &str, test: impl Fn(&Machine)) {
    let mut count = 0;
    for entry in fs::read_dir(ARCHIVES).expect("a directory") {
        let archive = entry.expect("an entry").path();
        if archive.extension().is_none_or(|extension| extension != "gz") {
            continue;
        }
        let machine = Machine::new();
        let mut tar = Command::new("tar");
        run(tar.args(["--no-same-owner", "-xzf"]).arg(&archive).current_dir(&machine.0)).unwrap();
        if machine.0.join(directory).exists() {
            println!("opening {directory} of {}", archive.display());
            test(&machine);
            count += 1;
        }
    }
    assert_ne!(count, 0, "no archive has {directory}");
}

/// An agent on a data directory of an archive.
struct Opened<'m> {
    machine: &'m Machine,
    name: &'m str,
    address: String,
    _agent: Agent,
}

/// Starts the agent after which the directory is named, on a new port.
fn open<'m>(machine: &'m Machine, directory: &'m str, flags: &str) -> Opened<'m> {
    let name = directory.rsplit('/').next().expect("a name");
    let address = share::address();
    let mut command = machine.command(&["agent", "--node", name, "--bind", &address]);
    command.args(["--profile", "local", "--label", "stored-data", "--data-dir", directory]);
    let agent = Agent::spawn(command.args(flags.split_whitespace()).current_dir(&machine.0));
    let damaged = fs::read_dir(machine.0.join(directory))
        .expect("a directory")
        .map(|entry| entry.expect("an entry").file_name())
        .find(|file| file.to_string_lossy().contains(".damaged"));
    assert_eq!(damaged, None, "a file was set aside");
    Opened { machine, name, address, _agent: agent }
}

impl Opened<'_> {
    fn command(&self, line: &str) -> Command {
        let mut command = self.machine.command(&line.split(' ').collect::<Vec<_>>());
        command.env("BRUIT_AGENT", self.name).current_dir(&self.machine.0);
        command
    }

    #[track_caller]
    fn run(&self, line: &str) -> Vec<Value> {
        let out = self.command(&format!("{line} -o jsonl")).output().expect("the command runs");
        assert_exit(&out, 0);
        json_lines(&out)
    }

    /// Returns the body of a route, once the agent has the data to answer it.
    #[track_caller]
    fn get(&self, path: &str) -> Value {
        let request = || get_from(self.machine, self.name, path);
        let (status, body) = poll(path, request, |(status, _)| *status != 503);
        assert_eq!(status, 200, "{path}: {body}");
        serde_json::from_str(&body).expect("JSON")
    }

    /// Returns the values of the store, with `null` for one that is not text.
    fn values(&self) -> BTreeMap<String, Value> {
        let rows = self.run("kv export").into_iter();
        rows.map(|row| (row["key"].as_str().expect("a key").into(), row["value"].clone())).collect()
    }

    /// Removes the other members, without which the agent would stay cut off.
    fn resume_alone(&self) {
        self.run("force-leave --dead");
    }

    fn instances(&self) -> Value {
        self.resume_alone();
        self.get("/v1/instances")["instances"].take()
    }
}

fn read_json(machine: &Machine, file: &str) -> Value {
    serde_json::from_str(&machine.read(file)).expect(file)
}

/// Returns whether the values are equal, except that an object of `actual` may have more fields.
fn includes(actual: &Value, expected: &Value) -> bool {
    match (actual, expected) {
        (Value::Object(_), Value::Object(fields)) => {
            fields.iter().all(|(name, field)| includes(&actual[name], field))
        }
        (Value::Array(actual), Value::Array(expected)) => {
            actual.len() == expected.len()
                && actual.iter().zip(expected).all(|(a, b)| includes(a, b))
        }
        _ => actual == expected,
    }
}

#[track_caller]
fn assert_includes(actual: &Value, expected: Value) {
    assert!(includes(actual, &expected), "{actual}\ndoes not include\n{expected}");
}

/// Joins these fields of an object with spaces.
fn words(object: &Value, fields: &[&str]) -> String {
    let word = |value: &Value| value.as_str().map_or_else(|| value.to_string(), String::from);
    fields.iter().map(|field| word(&object[field])).collect::<Vec<_>>().join(" ")
}

/// Checks the store of `w1` against the rows in `then.json`: a key, its version and time, and
/// whether it has a TTL.
#[track_caller]
fn assert_recorded_store(agent: &Opened) {
    let then = read_json(agent.machine, "then.json");
    let status = agent.get("/v1/database");
    assert_eq!(status["id"], then["id"]);
    let values = agent.values();
    let listed = agent.run("kv ls");
    let describe = |row: &Value| {
        let has_ttl = if row["left_ms"].is_null() { "False" } else { "True" };
        format!("{} {has_ttl}", words(row, &["key", "version", "at_ms"]))
    };
    // Whether the two-minute TTLs have ended depends on the date.
    let is_recorded = |row: &String| {
        ["early/", "late/", "state/bucket/"].iter().any(|prefix| row.starts_with(prefix))
            && !row.contains("/expired ")
    };
    let rows: Vec<String> = listed.iter().map(describe).filter(is_recorded).collect();
    let recorded = then["rows"].as_array().expect("rows").iter();
    let recorded = recorded.filter_map(|row| Some(row.as_str()?.rsplit_once(' ')?.0));
    assert_eq!(rows, recorded.collect::<Vec<_>>());
    // The early keys went through a compaction, and the late ones were appended after it.
    for when in ["early", "late"] {
        let long_key = "k".repeat(1000);
        for (key, value) in [
            ("clé", "Füße"),
            ("empty", ""),
            ("changed", "fresh"),
            ("batch/19", "19"),
            (&long_key, "long key"),
        ] {
            assert_eq!(values[&format!("{when}/{key}")], value, "{when}/{key}");
        }
    }
    let bytes = |key| agent.command(&format!("kv get {key}")).output().expect("a value").stdout;
    assert_eq!(bytes("late/binary"), (0..=255).collect::<Vec<u8>>());
    assert!(bytes("early/large").into_iter().eq((0..251).cycle().take(1 << 20)));
}

#[test]
fn keys_and_ring_members() {
    for_each_archive("w1", |machine| {
        let start = || open(machine, "w1", &format!("{RING_FLAGS} zone=a"));
        assert_recorded_store(&start());
        // The second start reads what the first has made of the files.
        let w1 = start();
        assert_recorded_store(&w1);
        assert_includes(&w1.run("state get bucket/early")[0], json!({ "value": "3" }));
        let members = json!([
            { "name": "w1", "zone": "a" },
            { "name": "w2", "zone": "b", "held": true },
            { "name": "w3", "zone": "c", "held": true },
        ]);
        poll("the ring", || w1.get("/v1/ring"), |ring| includes(&ring["members"], &members));
    });
}

#[test]
fn tombstones_delete_the_values_of_a_stale_replica() {
    for_each_archive("w3", |machine| {
        let w3 = open(machine, "w3", &format!("{RING_FLAGS} zone=c"));
        let checksum = |agent: &Opened| agent.get("/v1/database")["sum"].take();
        let stale = checksum(&w3);
        assert_eq!(w3.values()["early/deleted"], "stale");
        let w1 = open(machine, "w1", &format!("{RING_FLAGS} zone=a --join {}", w3.address));
        until("w3 catches up", || checksum(&w3) != stale && checksum(&w3) == checksum(&w1));
        assert_recorded_store(&w3);
    });
}

#[test]
fn purged_database() {
    for_each_archive("g1", |machine| {
        for name in ["g1", "g4"] {
            let agent = open(machine, name, "");
            let status = agent.get("/v1/database");
            assert_includes(&status, read_json(machine, "purged.json")["database"].take());
            assert_eq!(status["deleted"], 1, "the tombstone above the horizon");
            let kept = json!({ "again": "new", "kept": "old", "later": "new" });
            assert_eq!(json!(agent.values()), kept);
        }
    });
}

/// Without its stored refusal of the purge, `d1` would copy the store again, with the new write.
#[test]
fn diverged_replicas() {
    for_each_archive("d1", |machine| {
        let d3 = open(machine, "d3", "--bootstrap manual");
        d3.run("kv put theirs 1");
        let d1 = open(machine, "d1", &format!("--bootstrap manual --join {}", d3.address));
        for (agent, other) in [(&d1, "d3"), (&d3, "d1")] {
            let status = || agent.get("/v1/database");
            poll("the divergence", status, |status| status["diverged"] == json!([other]));
        }
        assert_eq!(json!(d1.values()), json!({ "gone": "1", "ours": "1" }));
    });
}

#[test]
fn merged_database() {
    for_each_archive("x1", |machine| {
        let x1 = open(machine, "x1", "");
        assert_includes(&x1.get("/v1/database"), read_json(machine, "merged.json"));
        assert_eq!(json!(x1.values()), json!({ "both": "x2", "x1": "1", "x2": "1" }));
        x1.run("kv import x1/kv-overwritten.jsonl");
        assert_eq!(x1.values()["both"], "x1");
    });
}

#[test]
fn cluster_id_without_the_database() {
    for_each_archive("m5", |machine| {
        fs::remove_file(machine.path("m5/kv")).expect("the database");
        let m5 = open(machine, "m5", "--bootstrap manual");
        assert_includes(&m5.get("/v1/info"), read_json(machine, "clusters.json")[0].take());
    });
}

#[test]
fn members_and_history_of_the_first_format() {
    for_each_archive("data/w1", |machine| {
        let w1 = open(machine, "data/w1", "--key-file data/key");
        let w2 = json!({ "name": "w2", "addresses": ["127.0.0.1:24102"] });
        assert_includes(&w1.get("/v1/members/w2"), w2);
        assert_includes(&w1.get("/v1/members/w1"), json!({ "incarnation": 2 }));
        assert_includes(&w1.get("/v1/history"), read_json(machine, "data/history.json"));
    });
}

#[test]
fn partial_view() {
    for_each_archive("p1", |machine| {
        let p1 = open(machine, "p1", "--membership partial");
        let reserve = json!([{ "name": "p2", "addresses": ["127.0.0.1:24407"] }]);
        poll("the view", || p1.get("/v1/peers"), |view| includes(&view["reserve"], &reserve));
    });
}

#[test]
fn key_ring_tags_and_services() {
    for_each_archive("s1", |machine| {
        let settings = "tags = { role = 'web', rack = 'a7', kept = '1' }\n\
                        services.configured = { port = 81 }\n";
        machine.write("s1.toml", settings);
        let s1 = open(machine, "s1", "--key-file retired.key -c s1.toml");
        let rotated = machine.json(&["keys", "ls", &machine.path("rotated.key")]);
        assert_eq!(s1.run("keys ls")[0]["keys"], rotated["keys"]);
        assert_eq!(s1.run("tags"), [json!({ "added": "1", "kept": "1", "role": "db" })]);
        let checks = json!([
            { "instance": "checked", "target": "http://127.0.0.1:24482/livez", "interval_ms": 200 },
            { "instance": "worker", "ttl_ms": 3_600_000 },
        ]);
        assert_includes(&s1.get("/v1/checks")["checks"], checks);
        let instances = json!([
            { "service": "checked", "port": 82 },
            { "service": "configured", "port": 81, "status": "draining" },
            { "service": "drained", "port": 83, "status": "draining" },
            { "service": "web", "port": 80, "tags": { "clé": "Füße", "version": "2" } },
            { "service": "worker", "port": 84 },
        ]);
        assert_includes(&s1.instances(), instances);
    });
}

#[test]
fn history_and_instances_with_several_checks() {
    for_each_archive("i1", |machine| {
        let i1 = open(machine, "i1", "");
        let entries = i1.run("history");
        let fields = ["what", "node", "by", "at_ms", "ltime"];
        let history: Vec<String> = entries.iter().map(|entry| words(entry, &fields)).collect();
        assert_eq!(json!(history), read_json(machine, "history.json"));

        // This instance removes itself five seconds after its check begins to fail.
        i1.command("service rm brief").output().expect("the command runs");
        let checks = json!([
            { "id": "beat", "instance": "Shop-1", "ttl_ms": 3_600_000 },
            { "instance": "checked", "kind": "tcp", "target": "127.0.0.1:24499" },
            { "instance": "checked", "target": "http://127.0.0.1:24499/checked" },
            { "instance": "checked", "ttl_ms": 3_600_000 },
            { "id": "queue", "instance": "checked", "ttl_ms": 3_600_000 },
        ]);
        assert_includes(&i1.get("/v1/checks")["checks"], checks);
        let instances = json!([
            { "id": "Shop-1", "service": "shop", "address": "192.0.2.9", "port": 90, "weight": 3 },
            {
                "id": "A/b:1", "address": "2001:db8::7", "port": 81, "weight": 65_535,
                "tags": { "canary": "", "clé": "a=ü" }, "meta": { "owner": "Füße" },
            },
            { "id": "checked", "address": "192.0.2.3", "port": 83 },
            { "id": "named", "address": "web.example", "port": 82, "status": "draining" },
        ]);
        assert_includes(&i1.instances(), instances);
    });
}

#[test]
fn verbatim_instances_and_separate_checks() {
    for_each_archive("v1", |machine| {
        let v1 = open(machine, "v1", "");
        let checks = json!([
            { "id": "disk", "instance": null, "name": "Disk", "notes": "Füße", "kind": "ttl" },
            { "id": "service:Job 1", "name": "Service 'Jobs' check", "interval_ms": 1000 },
            { "id": "queue", "instance": "a/b", "ttl_ms": 3_600_000 },
            { "id": "moved", "instance": "a/b", "target": "http://127.0.0.1:24498/moved" },
            { "id": "rpc", "kind": "grpc", "target": "127.0.0.1:24497/shop" },
        ]);
        assert_includes(&v1.get("/v1/checks")["checks"], checks);
        let instances = json!([
            { "service": "a/b", "port": 0, "tag_list": ["q=2", "q=1", "e="] },
            { "id": "Job 1", "address": "https://jobs.example/a", "meta": { "owner": "a\tb" } },
            { "service": "rpc", "status": "draining", "drain_reason": "repair" },
        ]);
        assert_includes(&v1.instances(), instances);
    });
}

#[test]
fn listed_checks_with_their_options() {
    for_each_archive("c1", |machine| {
        let c1 = open(machine, "c1", "");
        let name = "Service 'web' check";
        let checks = json!([
            { "id": "service:web:1", "name": name, "ttl_ms": 3_600_000 },
            { "id": "service:web:2", "name": name, "target": "http://127.0.0.1:24496/ready" },
        ]);
        assert_includes(&c1.get("/v1/checks")["checks"], checks);
    });
}

/// The copies of 0.8.0 look like edits, which a mirror without its cursor would not overwrite.
#[test]
fn the_cursor_of_a_mirror() {
    for_each_archive("n1", |machine| {
        let [office, shop] = ["o1", "n1"].map(|name| open(machine, name, ""));
        office.run("kv put prices/tea 4.00");
        let line = "kv mirror prices/ --from unix://bruit/o1.sock --cursor mirror.cursor";
        let _mirror = Agent::spawn_until(&mut shop.command(line), "compared the sides: copied 2");
        assert_eq!(shop.values(), office.values());
    });
}

/// A command without its cursor would miss the event, which is sent before it starts.
#[test]
fn cursors_and_the_write_ahead_file() {
    for_each_archive("s1", |machine| {
        let s1 = open(machine, "s1", "--key-file retired.key");
        s1.resume_alone();
        s1.run("event later");
        let mut monitor =
            Follower::spawn(&mut s1.command("monitor --cursor monitor.cursor -o jsonl"));
        let event = monitor.until_json(|line| line["kind"] == "event");
        assert_eq!(event["name"], "later");
        // Only the write-ahead file has the five earlier events.
        assert!(event["ltime"].as_u64() > Some(5), "{event}");
        let handle = "handle member-join,user --cursor handler.cursor --allow-unauthenticated -o \
                      jsonl -- true";
        let first_run = Follower::spawn(&mut s1.command(handle)).until_json(|_| true);
        assert_includes(&first_run, json!({ "event": "user", "name": "later" }));
    });
}

#[test]
fn cursors_of_a_file_of_handlers() {
    for_each_archive("h1", |machine| {
        let h1 = open(machine, "h1", "");
        h1.resume_alone();
        h1.run("event deploy later");
        let handle = "handle --file handlers.toml --cursor-dir cursors --allow-unauthenticated -o \
                      jsonl";
        let first_run = Follower::spawn(&mut h1.command(handle)).until_json(|_| true);
        assert_includes(&first_run, json!({ "event": "user", "output": "later\n" }));
    });
}
