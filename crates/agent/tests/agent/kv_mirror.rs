//! `bruit kv mirror` between two clusters. Its tokens and TLS are tested in `access::mirror`.

mod faults;
mod stuck_keys;
mod uplink;
mod versions;

use crate::http::{connect, http, read_response, request};
use crate::machine::{Agent, Machine, assert_contains_all, assert_exit, assert_stderr, text};
use crate::{share, wait};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use uplink::Uplink;

/// The clusters of the agents `a` and `b`. The prefix `p/` is mirrored from `a` to `b`.
struct Sites {
    machine: Machine,
    hosts: BTreeMap<&'static str, Host>,
}

struct Host {
    bind: String,
    http: String,
    uplink: Uplink,
    agent: Option<Agent>,
}

/// Where the mirror runs.
#[derive(Clone, Copy, Debug)]
enum Direction {
    Pull,
    Push,
}

/// The address of a mirror's `--metrics`.
struct Metrics(String);

impl Metrics {
    /// Waits until there are these numbers of keys in these states, and returns the page.
    #[track_caller]
    fn until(&self, keys: &[(&str, u64)]) -> String {
        let scrape = || {
            let mut stream = TcpStream::connect(&self.0)?;
            stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
            read_response(stream).map(|(_, page)| page)
        };
        let line = |(state, count): &(&str, u64)| {
            format!("bruit_mirror_keys{{state=\"{state}\"}} {count}\n")
        };
        let has_all = |page: &String| keys.iter().all(|one| page.contains(&line(one)));
        wait::poll("the mirror's metrics", || scrape().unwrap_or_default(), has_all)
    }
}

impl Sites {
    fn new() -> Sites {
        let mut sites = Sites { machine: Machine::new(), hosts: BTreeMap::new() };
        sites.start("a", &[]);
        sites.start("b", &[]);
        sites
    }

    /// Starts an agent, after killing its last process. It keeps its addresses and data directory.
    fn launch(&mut self, name: &'static str, extra_args: &[&str]) {
        let host = self.hosts.entry(name).or_insert_with(|| {
            let http = share::address();
            Host { bind: share::address(), uplink: Uplink::to(&http), http, agent: None }
        });
        host.agent = None;
        let args = ["--http", &host.http, "--data-dir", &self.machine.path(name)];
        host.agent = Some(self.machine.start_at(name, &host.bind, &[&args, extra_args].concat()).0);
    }

    fn start(&mut self, name: &'static str, extra_args: &[&str]) {
        self.launch(name, extra_args);
        self.machine.wait_until_ready(&[name]);
    }

    fn kill(&mut self, name: &str) {
        self.hosts.get_mut(name).unwrap().agent = None;
    }

    fn uplink(&self, direction: Direction) -> &Uplink {
        &self.hosts[if matches!(direction, Direction::Pull) { "a" } else { "b" }].uplink
    }

    /// Returns the command line of a mirror with this cursor.
    fn line(&self, direction: Direction, cursor: &str) -> String {
        let sides = match direction {
            Direction::Pull => "--agent b --from",
            Direction::Push => "--agent a --to",
        };
        let url = &self.uplink(direction).url;
        format!("kv mirror p/ --cursor {} {sides} {url}", self.machine.path(cursor))
    }

    /// Starts a command line, which appends to the file `log`.
    fn spawn(&self, line: &str) -> Agent {
        let log = File::options().create(true).append(true).open(self.machine.path("log"));
        let mut command = self.machine.command(&Vec::from_iter(line.split(' ')));
        Agent::of(command.stderr(log.unwrap()).spawn().unwrap())
    }

    fn mirror(&self, direction: Direction) -> Agent {
        self.spawn(&self.line(direction, "cursor"))
    }

    fn mirror_with_metrics(&self, direction: Direction) -> (Agent, Metrics) {
        let address = share::address();
        let line = format!("{} --metrics {address}", self.line(direction, "cursor"));
        (self.spawn(&line), Metrics(address))
    }

    /// Waits until the mirrors have logged `part` this often, and returns their log.
    #[track_caller]
    fn until_logged(&self, part: &str, times: usize) -> String {
        wait::poll(part, || self.machine.read("log"), |log| log.matches(part).count() >= times)
    }

    #[track_caller]
    fn send(&self, name: &str, method: &str, path: &str, body: &str) -> Value {
        let (status, body) = http(&self.machine, name, &request(method, path, "", body));
        assert_eq!(status, 200, "{method} {path}: {body}");
        serde_json::from_str(&body).unwrap()
    }

    #[track_caller]
    fn put(&self, name: &str, key: &str, value: &str) {
        self.send(name, "PUT", &format!("/v1/kv/{key}"), value);
    }

    #[track_caller]
    fn delete(&self, name: &str, key: &str) {
        self.send(name, "DELETE", &format!("/v1/kv/{key}"), "");
    }

    /// Writes `count` keys with this prefix.
    fn fill(&self, name: &str, prefix: &str, count: usize, value: &str) {
        let change = |i| json!({ "key": format!("{prefix}{i:05}"), "value": value });
        for batch in Vec::from_iter((0..count).map(change)).chunks(1000) {
            self.send(name, "POST", "/v1/kv", &json!({ "changes": batch }).to_string());
        }
    }

    fn entry(&self, name: &str, key: &str) -> Value {
        self.send(name, "GET", &format!("/v1/kv/{key}?trace"), "")
    }

    /// Returns the keys under `p/` with their values, and whether they expire.
    fn keys(&self, name: &str) -> BTreeMap<String, (String, bool)> {
        let out = self.machine.run(&format!("kv export p/ --agent {name}"));
        let entry = |line: Value| {
            let value = line["value"].as_str().or(line["value_base64"].as_str()).unwrap();
            (line["key"].as_str().unwrap().into(), (value.into(), line["ttl"].is_string()))
        };
        assert_exit(&out, 0);
        crate::machine::json_lines(&out).into_iter().map(entry).collect()
    }

    #[track_caller]
    fn until_equal(&self) {
        let difference = || {
            let [a, b] = ["a", "b"].map(|name| self.keys(name));
            let key = a.keys().chain(b.keys()).find(|key| a.get(*key) != b.get(*key));
            key.map(|key| format!("{key}; {}", self.machine.read("log")))
        };
        wait::poll("the sides are equal", difference, Option::is_none);
    }
}

#[test]
fn values_deletes_and_ttls_arrive_and_edits_are_undone() {
    for direction in [Direction::Pull, Direction::Push] {
        let sites = Sites::new();
        sites.fill("a", "p/", 1200, "1");
        sites.put("a", "p/large", &"x".repeat(1 << 20));
        sites.put("a", "p/session?ttl=1h", "1");
        sites.put("a", "other", "1");
        let binary = r#"{"changes": [{"key": "p/binary é", "value_base64": "/wAH"}]}"#;
        sites.send("a", "POST", "/v1/kv", binary);
        let _mirror = sites.mirror(direction);
        sites.until_logged("compared the sides: copied 1203 keys, and deleted 0", 1);
        sites.until_equal();
        let left = sites.entry("b", "p/session")["left_ms"].as_u64().unwrap();
        assert!((3_400_000..=3_600_000).contains(&left), "{left}");
        assert_exit(&sites.machine.run("kv get other --agent b"), 6);

        sites.put("a", "p/00001", "1");
        sites.put("a", "p/00002", &"é".repeat(600));
        sites.put("a", "p/session", "1");
        sites.delete("a", "p/00003");
        sites.until_equal();
        // An equal value is copied too, or an older one could overtake it.
        let times = || ["a", "b"].map(|name| sites.entry(name, "p/00001")["at_ms"].take());
        wait::poll("the time of the rewrite", times, |[a, b]| a == b);

        sites.put("b", "p/00003", "deleted at the source");
        sites.put("b", "p/00004", "edited");
        sites.put("b", "p/00005?ttl=1h", "1");
        sites.delete("b", "p/00006");
        sites.put("b", "p/extra", "1");
        sites.until_logged(
            r#"kept 1 key that the source neither has nor has deleted: "p/extra""#,
            1,
        );
        sites.delete("b", "p/extra");
        sites.until_equal();
        sites.until_logged("that had been written at the destination", 1);
    }
}

#[test]
fn shared_keys_are_skipped() {
    let sites = Sites::new();
    assert_exit(&sites.machine.run("state set app/colour blue --agent a"), 0);
    sites.put("a", "stock", "1");
    let line = sites.line(Direction::Pull, "cursor");
    assert_exit(&sites.machine.run(&(line.replace(" p/ ", " st ") + " --force")), 0);
    let keys = |name: &str| text(&sites.machine.run(&format!("kv export --agent {name}")).stdout);
    assert_eq!(
        (keys("a").lines().count(), &*keys("b")),
        (2, "{\"key\":\"stock\",\"value\":\"1\"}\n")
    );
    assert_stderr(&sites.machine.run(&line.replace(" p/ ", " state/app/ ")), 2, &["shared keys"]);
    assert_stderr(&sites.machine.run(&format!("{line} --except q/")), 2, &["is not under"]);
    assert_stderr(&sites.machine.run(&line), 78, &["belongs to the prefix \"st\""]);
}

#[test]
fn a_second_mirror_writes_nothing_more() {
    let sites = Sites::new();
    sites.fill("a", "p/", 10, "1");
    let _first = sites.mirror(Direction::Pull);
    sites.until_equal();
    let _second = sites.spawn(&sites.line(Direction::Push, "second"));
    sites.until_logged("compared the sides: copied 0 keys", 1);
    sites.put("a", "p/session?ttl=1h", "1");
    sites.fill("a", "p/", 10, "2");
    sites.until_equal();
    // Both mirrors report an extra key when they check the edits.
    let versions = [1, 2].map(|round| {
        sites.put("b", &format!("p/extra{round}"), "1");
        sites.until_logged(&format!("p/extra{round}"), 2);
        ["p/session", "p/00001"].map(|key| sites.entry("b", key)["version"].take())
    });
    assert_eq!(versions[0], versions[1]);
}

#[test]
fn a_first_run_overwrites_nothing_until_it_is_forced() {
    let sites = Sites::new();
    sites.fill("a", "p/", 1500, "source");
    sites.delete("a", "p/01400");
    for key in ["p/00001", "p/01300", "p/01400", "p/extra"] {
        sites.put("b", key, "destination");
    }
    sites.put("b", "p/00002", "source");
    let before = sites.keys("b");
    let line = sites.line(Direction::Pull, "cursor");
    assert_stderr(
        &sites.machine.run(&line),
        7,
        &[
            "3 keys",
            r#""p/00001", "p/01300", "p/01400""#,
            r#"also deletes 1 key that the source lacks: "p/extra""#,
        ],
    );
    assert_eq!(sites.keys("b"), before);

    let forced = sites.machine.run(&format!("{line} --force"));
    assert_exit(&forced, 0);
    // The equal value is copied as well, for its origin.
    assert_eq!(text(&forced.stdout), "copied 1499 keys, and deleted 2\n");
    assert_eq!(sites.keys("b"), sites.keys("a"));

    // The cursor of that pass spares the next run its check.
    sites.put("a", "p/00001", "new");
    let mirror = sites.mirror(Direction::Pull);
    sites.until_equal();
    mirror.signal("-USR1");
    mirror.signal("-USR2");
    mirror.terminate();
    let itself = line.replace("--agent b", "--agent a");
    assert_stderr(&sites.machine.run(&format!("{itself} --force")), 7, &["the same cluster"]);
}

#[test]
fn keep_alives_advance_the_cursor_and_state_the_replica() {
    let sites = Sites::new();
    sites.put("a", "first", "1");
    let mut streams = ["", "&replica=true"].map(|query| {
        let mut stream = connect(&sites.machine, "a");
        write!(stream, "GET /v1/database/stream?prefix=p/{query} HTTP/1.0\r\n\r\n").unwrap();
        BufReader::new(stream).lines().map(Result::unwrap)
    });
    let mut next =
        |index: usize, field| streams[index].find(|line| line.starts_with(field)).unwrap();
    let start = next(0, "id: ");
    let cluster = sites.send("a", "GET", "/v1/info", "")["cluster"].take();
    let replica = format!(r#""replica":{{"cluster":{cluster},"ready":true"#);
    assert_contains_all(&next(1, "data: "), &[r#""kind":"replica""#, &replica]);
    sites.put("a", "elsewhere", "1");
    let advanced = wait::poll("a new cursor", || next(0, "id: "), |id| *id != start);
    wait::poll("the same cursor", || next(1, "id: "), |id| *id == advanced);
    assert_contains_all(&next(1, "data: "), &[&replica]);
}
