//! Contracts that hold for every command and route. Commands are found through `--help` and routes
//! through OpenAPI, so a new one is covered without further work, unless it needs arguments in
//! [`EXAMPLES`].

use crate::http::post;
use crate::machine::{Agent, Machine, assert_exit, start_one, text};
use crate::{share, wait};
use serde_json::Value;
use std::fs::{self, File};
use std::process::{Command, Output, Stdio};
use std::sync::LazyLock;

/// The arguments with which a command succeeds quickly and prints something. `PEER` is the address
/// of the agent `b`.
const EXAMPLES: &[(&str, &str)] = &[
    ("agent", "--bind 127.0.0.1:0"),
    ("wait", "--key key"),
    ("handle", "member-join -- echo joined"),
    ("join", "PEER"),
    ("force-leave", "b --force"),
    ("event", "deploy"),
    ("query", "uptime"),
    ("why", "b"),
    ("ping", "b"),
    ("state set", "load 1"),
    ("state rm", "spare"),
    ("state get", "load"),
    ("state reset", "space --from-peers"),
    ("agg get", "jobs"),
    ("agg set", "jobs 1"),
    ("agg rm", "spare"),
    ("agg watch", "jobs"),
    ("counter take", "api key --limit 100 --per 1s"),
    ("counter add", "api key --limit 100 --per 1s"),
    ("counter get", "api key --limit 100 --per 1s"),
    ("ring lookup", "key"),
    ("ring owners", "key"),
    ("service add", "job --port 80 --check-ttl 1h"),
    ("service rm", "spare"),
    ("service drain", "job"),
    ("service resume", "job"),
    ("service pass", "job"),
    ("service fail", "job"),
    ("kv get", "key"),
    ("kv put", "key value"),
    ("kv del", "spare"),
    ("kv import", "export.jsonl"),
    ("kv mirror", "key --to=unix://bruit/other.sock --cursor mirror.cursor --force"),
    ("kv merge", "--yes"),
    ("keys ls", "cluster.key"),
    ("tokens generate", "ci --scope read"),
    ("demo", "--nodes 3 --play --http 127.0.0.1:0"),
    ("decode", "packets.hex"),
    ("completion", "bash"),
    ("bench stack", "--nodes 3 --events 0"),
    ("bench scale", "--nodes 3"),
    ("bench overlay", "--virtual --nodes 10 --settle 1"),
    ("lab check", "--seeds 1 --seed 5"),
    ("lab replay", "runs.csv --run 0"),
    ("lab run", "push -n 10"),
    ("lab compare", "push pull -n 10"),
    ("lab sweep", "push -n 10 --runs 1"),
    ("lab report", "runs.csv"),
    ("lab paper", "cassandra-wiki"),
    ("lab serve", "--http 127.0.0.1:0"),
];
/// The file arguments that every command accepts, but that only the clients of an agent use.
const CREDENTIALS: [&str; 2] = ["--token-file", "--ca-file"];
/// Commands that run until they are interrupted.
const ENDLESS: &[&str] =
    &["handle", "monitor", "state watch", "agg watch", "kv watch", "demo", "lab serve"];
/// Commands whose output is not checked here. An agent, a watch and a script check print nothing,
/// `kv merge` needs two databases, `keys rotate` encryption, `observe` a foreign cluster, `leave`
/// comes last, `init` needs a first start, and the others take seconds even at their smallest.
const NOT_RUN: &[&str] = &[
    "agent",
    "watch members",
    "watch kv",
    "watch ring",
    "watch service",
    "service check",
    "kv merge",
    "init",
    "keys rotate",
    "observe",
    "leave",
    "bench query",
    "bench requests",
    "bench serf",
    "bench services",
    "lab article",
];

/// A command that can be run, and its help text.
struct Leaf {
    name: String,
    help: String,
}

static COMMANDS: LazyLock<Vec<Leaf>> = LazyLock::new(|| {
    let (machine, mut found, mut pending) = (Machine::new(), Vec::new(), vec![String::new()]);
    while let Some(name) = pending.pop() {
        let help = machine.stdout(&name.split_whitespace().chain(["-h"]).collect::<Vec<_>>());
        // The top-level help has a section for each group of commands.
        let lists_commands = |section: &&str| {
            section.lines().next().is_some_and(|line| line.to_lowercase().ends_with("commands:"))
        };
        let entries = help.split("\n\n").filter(lists_commands).flat_map(str::lines);
        let children = entries.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
        // The subcommands of these two are a catalogue of experiments.
        if !["lab run", "lab paper"].contains(&name.as_str()) {
            let children = children.filter(|child| !["", "help"].contains(child));
            pending.extend(children.map(|child| format!("{name} {child}").trim().to_owned()));
        }
        if !help.lines().any(|line| line.starts_with("Usage:") && line.ends_with("<COMMAND>")) {
            found.push(Leaf { name, help });
        }
    }
    assert!(
        EXAMPLES.iter().all(|(name, _)| found.iter().any(|leaf| leaf.name == *name)),
        "an example has no command"
    );
    found
});

impl Leaf {
    fn example(&self) -> &'static str {
        EXAMPLES.iter().find(|(name, _)| *name == self.name).map_or("", |(_, arguments)| arguments)
    }

    /// Returns one command line for each file or directory argument of the command, with `path` as
    /// its value.
    fn with_path(&self, path: &str) -> Vec<String> {
        let is_path =
            |word: &str| ["FILE", "DIR"].contains(&word.trim_matches(['<', '>', '[', ']', '.']));
        let line = |line: &str| {
            let words: Vec<&str> = line.trim().split("  ").next()?.split(' ').collect();
            match words[..] {
                [value] if is_path(value) => Some(format!("{} {path}", self.name)),
                [flag, _] if CREDENTIALS.contains(&flag) => None,
                [flag, value] | [_, flag, value] if flag.starts_with("--") && is_path(value) => {
                    Some(format!("{} {} {flag} {path}", self.name, self.example()))
                }
                _ => None,
            }
        };
        self.help.lines().filter_map(line).collect()
    }
}

/// A directory with the files that the examples name. Commands run in it and talk to its agent `a`.
struct Fixture {
    machine: Machine,
    peer: String,
}

impl Fixture {
    fn new() -> Fixture {
        let fixture = Fixture { machine: Machine::new(), peer: String::new() };
        let packet = include_str!("../../../../docs/internals/wire.md")
            .split("$ echo ")
            .nth(1)
            .and_then(|rest| rest.split(' ').next());
        fixture.machine.write("packets.hex", packet.unwrap());
        fixture.machine.write("export.jsonl", "{\"key\":\"imported\",\"value\":\"1\"}\n");
        fixture.machine.key("cluster.key");
        assert_exit(&fixture.run("lab sweep push --vary nodes=10,20 --runs 1 --to runs.csv"), 0);
        fixture
    }

    fn command(&self, line: &str) -> Command {
        self.in_shell("", line)
    }

    /// Returns a command that runs `line` after the shell has run `setup`.
    fn in_shell(&self, setup: &str, line: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", &format!("{setup} exec \"$0\" \"$@\""), env!("CARGO_BIN_EXE_bruit")]);
        command
            .args(line.replace("PEER", &self.peer).split_whitespace())
            .current_dir(&self.machine.0)
            .stdin(Stdio::null());
        command
            .env("XDG_RUNTIME_DIR", &self.machine.0)
            .env("BRUIT_AGENT", self.machine.path("bruit/a.sock"));
        command
    }

    fn run(&self, line: &str) -> Output {
        self.command(line).output().unwrap()
    }

    /// Writes the values that the examples read or remove. This also gives every watch something to
    /// print.
    fn populate(&self) {
        let value = format!("{{\"value\":\"{}\"}}", share::port());
        for path in [
            "state/keys/load",
            "state/keys/spare",
            "aggregates/jobs",
            "aggregates/spare",
            "kv/key",
            "kv/spare",
        ] {
            wait::until(path, || {
                post(&self.machine, "PUT", &format!("/v1/{path}"), &value).0 == 200
            });
        }
        for path in ["/v1/services/job", "/v1/services/spare"] {
            post(&self.machine, "PUT", path, r#"{"port":80,"check_ttl_ms":3600000}"#);
        }
    }

    /// Runs every command in a new cluster, with standard output going to the file `stdout`, and
    /// passes its name and output to `check`.
    fn run_all(mut self, format: &str, stdout: &str, check: impl Fn(&str, Output)) {
        let options = [
            "--membership",
            "both",
            "--counters=true",
            "--ring",
            "ready",
            "--tag",
            "role=web",
            "--state-detector",
            "both",
            "--profile",
            "lan",
        ];
        let (_a, at) = self.machine.start("a", &options);
        let (_b, peer) = self.machine.start("b", &[&options[..], &["--join", &at]].concat());
        let _other_cluster = self.machine.start("other", &[]);
        self.peer = peer;
        for line in
            ["state set space/key 1", "agg ls", "ring lookup key", "state trace", "service ls"]
        {
            wait::until(line, || self.run(line).status.success());
        }
        let stdout = self.machine.0.join(stdout);
        let commands = COMMANDS.iter().filter(|leaf| !NOT_RUN.contains(&leaf.name.as_str()));
        let (last, first): (Vec<_>, Vec<_>) = commands.partition(|leaf| leaf.name == "force-leave");
        self.machine.wait_for_members(&["a"], 2);
        for leaf in
            first.into_iter().chain(last).chain(COMMANDS.iter().filter(|leaf| leaf.name == "leave"))
        {
            if ["state", "agg", "service", "kv", "wait"].iter().any(|it| leaf.name.starts_with(it))
            {
                self.populate();
            }
            let mut command =
                self.command(&format!("-o {format} {} {}", leaf.name, leaf.example()));
            let mut child = command
                .stdout(File::create(&stdout).unwrap())
                .stderr(Stdio::piped())
                .spawn()
                .unwrap();
            let printed = || if stdout.is_file() { fs::read(&stdout).unwrap() } else { Vec::new() };
            if ENDLESS.contains(&leaf.name.as_str()) {
                wait::until(&leaf.name, || {
                    self.populate();
                    child.try_wait().unwrap().is_some() || printed().ends_with(b"\n")
                });
                _ = child.kill();
            }
            let out = child.wait_with_output().unwrap();
            check(&leaf.name, Output { stdout: printed(), ..out });
        }
    }
}

#[test]
fn every_command_prints_json_on_request() {
    Fixture::new().run_all("json", "stdout", |name, out| {
        let printed = text(&out.stdout);
        let is_json = |line| serde_json::from_str::<Value>(line).is_ok();
        assert!(
            !printed.is_empty() && printed.lines().all(is_json),
            "{name}: {printed:.300}{}",
            text(&out.stderr)
        );
    });
}

#[test]
fn every_command_reports_a_failed_write_to_standard_output() {
    let check = |name: &str, out: Output| {
        let error = text(&out.stderr);
        let is_reported = error.contains("bruit: cannot write to standard output: ")
            && !error.contains("panicked");
        assert!(is_reported && out.status.code() == Some(1), "{name}: {}: {error}", out.status);
    };
    let fixture = Fixture::new();
    let full = || File::create("/dev/full").unwrap();
    for line in ["--help", "--version"] {
        check(line, fixture.command(line).stdout(full()).output().unwrap());
    }
    assert_exit(&fixture.command("keys ls missing").stderr(full()).output().unwrap(), 78);
    fixture.run_all("text", "/dev/full", check);
}

#[test]
fn every_unusable_file_exits_78() {
    // Nothing can be read or created below a regular file.
    let (fixture, path) = (Fixture::new(), "cluster.key/file.csv");
    let _agent = fixture.machine.start("a", &[]);
    // The flags of these commands depend on each other.
    let special = ["handle", "observe", "kv mirror"];
    let commands = COMMANDS.iter().filter(|leaf| !special.contains(&leaf.name.as_str()));
    let mut lines: Vec<String> = commands.flat_map(|leaf| leaf.with_path(path)).collect();
    fixture.machine.write("handlers.toml", "handlers.a = { filter = 'user', command = ['true'] }");
    let handle =
        ["--file PATH", "--file handlers.toml --cursor-dir PATH", "user --cursor PATH -- true"];
    lines.extend(handle.map(|arguments| format!("handle {}", arguments.replace("PATH", path))));
    let observe = [
        "PATH",
        "serf://AT --key-file PATH",
        "cassandra://AT --cluster a --tls-cert PATH --tls-key PATH --tls-ca PATH",
    ];
    lines.extend(observe.map(|arguments| {
        format!("observe {}", arguments.replace("AT ", "127.0.0.1:1 ").replace("PATH", path))
    }));
    let mirror = ["", "c --remote-token-file", "c --remote-ca-file"];
    lines.extend(mirror.map(|flag| format!("kv mirror a --to https://a --cursor {flag} {path}")));
    assert!(lines.len() >= 20, "{lines:#?}");
    lines.push(format!("kv put key @{path}"));
    lines.extend(CREDENTIALS.map(|flag| format!("info {flag} {path}")));
    for line in lines {
        let out = fixture.run(&line);
        assert!(
            out.status.code() == Some(78) && text(&out.stderr).contains("cluster.key"),
            "{line}: {out:?}"
        );
    }
}

#[test]
fn a_failed_write_of_a_file_does_not_block_a_retry() {
    let fixture = Fixture::new();
    let options = [
        "--key-file",
        &fixture.machine.path("cluster.key"),
        "--data-dir",
        &fixture.machine.path("data"),
    ];
    let _agent = fixture.machine.start("a", &options);
    let writes = |line: &String| {
        line.starts_with("man")
            || ["--out ", "--to ", "--svg "].iter().any(|flag| line.contains(flag))
    };
    let lines: Vec<String> =
        COMMANDS.iter().flat_map(|leaf| leaf.with_path("new.csv")).filter(writes).collect();
    assert!(lines.len() >= 5, "{lines:#?}");
    for line in lines {
        // A file size limit fails writes as a full disk does, and needs no privileges.
        let out = fixture.in_shell("trap '' XFSZ; ulimit -f 0;", &line).output().unwrap();
        assert!(
            out.status.code() == Some(78) && text(&out.stderr).contains("new.csv"),
            "{line}: {out:?}"
        );
        assert_exit(&fixture.run(&line), 0);
        let path = fixture.machine.path("new.csv");
        fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path)).unwrap();
    }
    assert!(
        fs::read_dir(&fixture.machine.0).unwrap().all(|entry| !entry
            .unwrap()
            .file_name()
            .to_string_lossy()
            .starts_with('.'))
    );
}

#[test]
fn an_agent_is_reached_by_url_or_by_its_longest_name() {
    let (machine, http, name) = (Machine::new(), share::address(), "n".repeat(128));
    let mut command =
        machine.command(&["agent", "--node", &name, "--bind", "127.0.0.1:0", "--http", &http]);
    let _agent = Agent::spawn(command.env("BRUIT_CONFIG", "").env("BRUIT_DATA_DIR", ""));
    for agent in [&name, &format!("http://{http}"), &format!("http://{http}/")] {
        assert_eq!(machine.json(&["info", "--agent", agent])["name"], name);
    }
    assert_exit(&machine.bruit(&["info", "--agent", &format!("https://{http}")]), 2);
}

#[test]
fn every_route_reads_or_refuses_each_query_parameter() {
    let (machine, _agent) = start_one(&["--ring", "ready"]);
    let document: Value = serde_json::from_str(bruit_api::OPENAPI).unwrap();
    for (path, item) in document["paths"].as_object().unwrap() {
        let target = path.replace("{file}", "icon.svg").replace(['{', '}'], "");
        for (method, operation) in
            item.as_object().unwrap().iter().filter(|(key, _)| *key != "parameters")
        {
            let send = |query: &str| {
                post(&machine, &method.to_uppercase(), &format!("{target}?{query}"), "")
            };
            let (status, body) = send("nonsense=1");
            let is_refused = status == 400 && body.contains("unknown query parameter `nonsense`");
            assert_eq!(is_refused, path.starts_with("/v1/"), "{method} {path}: {status} {body}");
            let parameters = [item, operation]
                .into_iter()
                .filter_map(|owner| owner["parameters"].as_array())
                .flatten();
            let parameters = parameters.map(|one| {
                one["$ref"].as_str().map_or(one, |to| document.pointer(&to[1..]).unwrap())
            });
            for parameter in parameters.filter(|one| one["in"] == "query") {
                // Only a handler that reads a parameter notices that it is repeated, or that `1` is
                // not a valid value.
                let name = parameter["name"].as_str().unwrap();
                // A list may be repeated, but takes no empty item.
                let value = if parameter["schema"]["type"] == "array" { "" } else { "1" };
                let (status, body) = send(&format!("{name}={value}&{name}={value}"));
                assert!(
                    status == 400 && !body.contains("unknown"),
                    "{method} {path}?{name}: {body}"
                );
            }
        }
    }
    assert_eq!(post(&machine, "POST", "/v1/leave?at=b", "").0, 404);
    for path in [
        "/v1/info?",
        "/v1/info?_=123",
        "/v1/members?_=1&status=alive",
        "/v1/ring?at=a",
        "/livez?verbose",
    ] {
        wait::until(path, || post(&machine, "GET", path, "").0 == 200);
    }
}
