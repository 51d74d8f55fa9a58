//! `bruit keys rotate` and `bruit keys ls --cluster`.

mod absent;
mod library_nodes;
mod load;

use crate::cluster::Cluster;
use crate::encryption::first_key;
use crate::http::post;
use crate::machine::{Agent, Machine, assert_exit, assert_stderr, text};
use crate::{share, wait};
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Output;

/// Encrypted agents with data directories. Their profile makes false suspicions, which stop a
/// rotation, unlikely.
impl Cluster {
    fn encrypted() -> Cluster {
        let cluster = Cluster::new("");
        cluster.machine.key("cluster.key");
        cluster
    }

    fn key_file(&self) -> String {
        self.machine.path("cluster.key")
    }

    /// Starts or restarts an agent, without a data directory unless `args` has one.
    fn join_with(&self, name: &str, args: &[&str]) -> Agent {
        let common =
            ["--profile", "wan", "--join", self.address("a"), "--key-file", &self.key_file()];
        self.machine.start_at(name, self.address(name), &[&common, args].concat()).0
    }

    fn join(&self, name: &str) -> Agent {
        self.join_with(name, &["--data-dir", &self.machine.path(name), "--log", "trace"])
    }

    /// Configures a library node that joins `a`.
    fn library_node(&self, name: &str) -> bruit::Builder {
        let node = bruit::Node::bind(share::address()).name(name).profile(bruit::Profile::Wan);
        node.seeds([self.address("a")]).key_file(self.key_file())
    }

    /// Waits until each of these agents is synced, and has the key ids of `count` live members.
    fn await_members(&self, names: &[&str], count: usize) {
        let is_known = |member: &&Value| member["status"] == "alive" && member["keys"] != json!([]);
        for name in names {
            let known =
                |all: &Value| all.as_array().unwrap().iter().filter(is_known).count() == count;
            self.machine.until(&["keys", "ls", "--cluster", "--agent", name], known);
            wait::until("the agent is synced", || {
                self.machine.health(&["--agent", name])["synced"] == true
            });
        }
    }

    /// Runs a rotation until no obstacle remains that only a busy machine causes, apart from those
    /// of the member `down`.
    fn rotate_despite(&self, down: &str, args: &[&str]) -> (Output, Value) {
        let deadline = wait::Deadline::new();
        loop {
            let out = self.machine.bruit(&[&["keys", "rotate", "-o", "json"], args].concat());
            let report: Value = serde_json::from_slice(&out.stdout).unwrap_or_default();
            let is_spurious = |it: &Value| {
                it["node"] != down
                    && ["suspect", "unresponsive", "unknown-members"]
                        .iter()
                        .any(|why| it["reason"] == *why)
            };
            if out.status.success()
                || !report["obstacles"].as_array().into_iter().flatten().any(is_spurious)
            {
                return (out, report);
            }
            deadline.pause(&report);
        }
    }

    /// Completes a rotation and returns its report.
    #[track_caller]
    fn rotate(&self, args: &[&str]) -> Value {
        let (out, report) = self.rotate_despite("", args);
        assert_exit(&out, 0);
        report
    }

    /// Takes steps at `a` until one has this phase, as a command does that is then killed.
    fn interrupt_after(&self, phase: &str) {
        let mut next = json!({});
        wait::until(phase, || {
            let step: Value = serde_json::from_str(
                &post(&self.machine, "POST", "/v1/keys/rotation", &next.to_string()).1,
            )
            .unwrap();
            next = json!({ "epoch": step["epoch"], "key": step["key"] });
            step["phase"] == phase
        });
    }

    fn keys(&self, name: &str) -> Value {
        self.machine.json(&["keys", "ls", "--agent", name])["keys"].take()
    }

    fn keys_in(&self, file: &str) -> Value {
        self.machine.json(&["keys", "ls", file])["keys"].take()
    }
}

/// Returns the obstacles of a report as `node reason`, in order.
fn obstacles(report: &Value) -> Vec<String> {
    let line =
        |it: &Value| format!("{} {}", it["node"].as_str().unwrap(), it["reason"].as_str().unwrap());
    let mut lines: Vec<String> = report["obstacles"].as_array().unwrap().iter().map(line).collect();
    lines.sort();
    lines
}

#[test]
fn a_rotated_key_survives_restarts_and_can_be_replaced_by_files() {
    let cluster = Cluster::encrypted();
    let (machine, out, old) =
        (&cluster.machine, cluster.machine.path("new.key"), first_key(&cluster.key_file()));
    let (a, b) = (cluster.join("a"), cluster.join("b"));
    cluster.await_members(&["a", "b"], 2);
    let report = cluster.rotate(&["--agent", "a", "--out", &out]);
    let (new, stored) = (json!([report["key"]]), machine.path("b/keyring"));
    assert_eq!(
        [cluster.keys("a"), cluster.keys("b"), cluster.keys_in(&out), cluster.keys_in(&stored)],
        [&new; 4].map(Value::clone)
    );
    assert!(
        [&out, &stored]
            .iter()
            .all(|file| fs::metadata(file).unwrap().permissions().mode() & 0o777 == 0o600)
    );
    machine.until(&["keys", "ls", "--cluster", "--agent", "a"], |all| {
        all[1]["keys"] == new && all[1]["rotating_to"].is_null()
    });
    assert_exit(&machine.bruit(&["state", "rm", "bruit.keys", "--agent", "a"]), 7);

    let (rotated, again) =
        (first_key(&out), cluster.rotate_despite("", &["--agent", "a", "--out", &out]).0);
    assert_exit(&again, 1);
    assert_eq!(
        (first_key(&out), cluster.keys("a")),
        (rotated.clone(), new.clone()),
        "an existing file starts no rotation"
    );

    drop(b);
    let b = cluster.join("b");
    machine.json(&["reload", "--agent", "a"]);
    assert_eq!((cluster.keys("a"), cluster.keys("b")), (new.clone(), new));

    let fresh_file = machine.key("fresh.key");
    let (fresh, fresh_id) = (first_key(&fresh_file), cluster.keys_in(&fresh_file)[0].take());
    for (file, expected) in [
        (format!("{old}\n{fresh}"), json!([report["key"], fresh_id])),
        (format!("{fresh}\n{old}"), json!([fresh_id, report["key"]])),
        (fresh.clone(), json!([fresh_id])),
        (old.clone(), json!([fresh_id])),
    ] {
        fs::write(cluster.key_file(), file).unwrap();
        for name in ["a", "b"] {
            machine.json(&["reload", "--agent", name]);
            assert_eq!(cluster.keys(name), expected);
        }
    }
    assert_eq!(
        post(machine, "POST", "/v1/keys/export", &json!({ "key": fresh_id }).to_string()).0,
        404
    );

    for agent in [a, b] {
        let log = agent.stop("-KILL").1;
        assert!(
            log.contains("the key file lists a retired key")
                && [&old, &rotated, &fresh].iter().all(|key| !log.contains(*key))
        );
    }
    fs::write(&stored, fs::read_to_string(&stored).unwrap().replace("epoch=1", "epoch=2")).unwrap();
    let damaged = machine.bruit(&[
        "agent",
        "--bind",
        "127.0.0.1:0",
        "--key-file",
        &out,
        "--data-dir",
        &machine.path("b"),
    ]);
    assert_stderr(&damaged, 78, &["keyring: its checksum does not match"]);
}

#[test]
fn an_interrupted_rotation_is_resumed_elsewhere_and_includes_a_new_member() {
    let cluster = Cluster::encrypted();
    let (_a, b) = (cluster.join("a"), cluster.join("b"));
    cluster.await_members(&["a", "b"], 2);
    cluster.interrupt_after("install");
    let (new, out) = (cluster.keys("a")[1].take(), cluster.machine.path("new.key"));
    let _c = cluster.join("c");
    cluster.await_members(&["a", "b", "c"], 3);
    cluster.interrupt_after("decided");

    drop(b);
    let (stopped, report) = cluster.rotate_despite("b", &["--agent", "c", "--out", &out]);
    assert_exit(&stopped, 5);
    assert!(matches!(&obstacles(&report)[..], [only] if only.starts_with("b ")), "{report}");
    assert_eq!(
        cluster.keys_in(&out),
        json!([new]),
        "the key is saved while the old one is still accepted"
    );
    assert!(["a", "c"].iter().all(|name| cluster.keys(name).as_array().unwrap().len() == 2));

    let _b = cluster.join("b");
    cluster.await_members(&["a", "b", "c"], 3);
    let report = cluster.rotate(&["--agent", "b", "--out", &out]);
    assert_eq!(
        (&report["key"], &report["resumed"], &report["members"]),
        (&new, &json!(true), &json!(3))
    );
    assert!(["a", "b", "c"].iter().all(|name| cluster.keys(name) == json!([new])));
}

#[test]
fn a_late_member_learns_the_retired_ids_and_a_dropped_primary_key_is_logged() {
    let cluster = Cluster::encrypted();
    let (machine, original) = (&cluster.machine, cluster.machine.path("original.key"));
    let (_a, out) = (cluster.join("a"), machine.path("new.key"));
    cluster.await_members(&["a"], 1);
    cluster.rotate(&["--agent", "a", "--out", &out]);
    fs::rename(cluster.key_file(), &original).unwrap();
    fs::rename(&out, cluster.key_file()).unwrap();
    let b = cluster.join("b");
    cluster.await_members(&["a", "b"], 2);
    let new = json!([cluster.rotate(&["--agent", "b"])["key"]]);
    drop(b);

    fs::rename(&original, cluster.key_file()).unwrap();
    let b = cluster.join("b");
    assert_eq!(cluster.keys("b"), new);
    drop(b);

    fs::rename(machine.key("unrelated.key"), cluster.key_file()).unwrap();
    let b = cluster.join("b");
    assert!(b.stop("-KILL").1.contains("replaces the stored primary key"));
}

#[test]
fn a_forced_key_is_written_as_soon_as_possible_and_health_fails_until_then() {
    let cluster = Cluster::encrypted();
    let (machine, _a) = (&cluster.machine, cluster.join("a"));
    cluster.await_members(&["a"], 1);
    fs::create_dir(machine.path("a/keyring.new")).unwrap();
    let report = cluster.rotate(&["--agent", "a", "--force"]);
    assert!(
        report["obstacles"][0]["detail"].as_str().unwrap().contains("free disk space"),
        "{report}"
    );
    assert_eq!(machine.health(&["--agent", "a"])["checks"]["stored"], false);
    fs::remove_dir(machine.path("a/keyring.new")).unwrap();
    wait::until("the keys are stored", || {
        machine.health(&["--agent", "a"])["checks"]["stored"] == true
    });
    assert_eq!(cluster.keys_in(&machine.path("a/keyring")), json!([report["key"]]));
}

#[test]
fn an_out_file_needs_a_name_and_an_existing_directory() {
    let machine = Machine::new();
    for command in [
        &["keys", "rotate"][..],
        &["keys", "generate"],
        &["tokens", "generate", "ci", "--scope", "admin"],
    ] {
        for (path, cause) in
            [("-", "give a file name"), ("missing/x", "the directory missing does not exist")]
        {
            let out = machine
                .command(&[command, &["--out", path]].concat())
                .current_dir(&machine.0)
                .output()
                .unwrap();
            assert!(
                out.status.code() == Some(78) && text(&out.stderr).contains(cause),
                "{command:?}: {out:?}"
            );
        }
    }
    assert!(!machine.0.join("-").exists());
}

#[test]
fn concurrent_rotations_converge() {
    let (cluster, names) = (Cluster::encrypted(), ["a", "b", "c"]);
    let _agents = names.map(|name| cluster.join(name));
    cluster.await_members(&names, 3);
    let rotate = |name: &str| {
        let out = cluster.machine.path(&format!("{name}.key"));
        let report = cluster.rotate(&["--agent", name, "--out", &out]);
        assert_eq!(cluster.keys_in(&out), json!([report["key"]]));
        json!([report["key"]])
    };
    let rotate = &rotate;
    let saved = std::thread::scope(|scope| {
        names.map(|name| scope.spawn(move || rotate(name))).map(|run| run.join().unwrap())
    });
    // A command that starts late begins the next rotation.
    let used = cluster.keys("a");
    assert!(
        saved.contains(&used) && names.iter().all(|name| cluster.keys(name) == used),
        "{saved:?}, {used}"
    );
}

#[test]
fn members_that_cannot_take_part_are_named_and_force_goes_on() {
    let cluster = Cluster::encrypted();
    let _a = cluster.join("a");
    let _volatile = cluster.join_with("b", &[]);
    let _permissive = cluster
        .join_with("c", &["--data-dir", &cluster.machine.path("c"), "--encrypt", "permissive"]);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let library = runtime.block_on(cluster.library_node("library").start()).unwrap();
    let commands = || {
        cluster.await_members(&["a"], 3);
        cluster.machine.wait_for_status("a", "library", "alive");
        let (stopped, report) = cluster.rotate_despite("", &["--agent", "a"]);
        assert_exit(&stopped, 5);
        assert_eq!(obstacles(&report), ["b not-stored", "c permissive", "library unsupported"]);
        assert!(
            ["a", "b", "c"]
                .iter()
                .all(|name| cluster.keys(name) == cluster.keys_in(&cluster.key_file()))
        );
    };
    std::thread::scope(|scope| {
        let commands = scope.spawn(commands);
        while !commands.is_finished() {
            runtime
                .block_on(async { tokio::time::sleep(std::time::Duration::from_millis(50)).await });
        }
    });
    runtime.block_on(library.leave()).unwrap();
    cluster.machine.wait_for_status("a", "library", "left");

    let report = cluster.rotate(&["--agent", "a", "--force"]);
    assert_eq!(
        (cluster.keys("a"), cluster.keys("c")),
        (json!([report["key"]]), cluster.keys_in(&cluster.key_file()))
    );
    assert_eq!(
        cluster.keys("b"),
        cluster.keys("a"),
        "a member without a disk takes the key into memory"
    );
    assert!(obstacles(&report).contains(&"library left".into()), "{report}");
    assert!(obstacles(&report).iter().any(|obstacle| obstacle.starts_with("c ")), "{report}");
}

#[test]
fn a_library_node_without_endpoint_state_is_rotated_and_listed() {
    let cluster = Cluster::encrypted();
    let _a = cluster.join("a");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let builder = cluster.library_node("library").data_dir(cluster.machine.path("library"));
    let library = runtime.block_on(builder.key_rotation().start()).unwrap();
    let commands = runtime.spawn_blocking(move || {
        cluster.await_members(&["a"], 2);
        let new = json!([cluster.rotate(&["--agent", "a"])["key"]]);
        assert_eq!(new, json!([library.key_status().unwrap().keys[0].to_string()]));
        assert_eq!(cluster.keys_in(&cluster.machine.path("library/keyring")), new);
        cluster.machine.until(&["keys", "ls", "--cluster", "--agent", "a"], |all| {
            all[1]["keys"] == new && all[1]["stored"] == true && all[1]["key_file_outdated"] == true
        });
    });
    runtime.block_on(commands).unwrap();
}

#[test]
fn a_member_that_cannot_write_its_keys_stops_the_rotation_until_it_can() {
    let cluster = Cluster::encrypted();
    let _agents = [cluster.join("a"), cluster.join("b")];
    cluster.await_members(&["a"], 2);
    let (old, in_the_way) = (cluster.keys("b"), cluster.machine.path("b/keyring.new"));
    fs::create_dir(&in_the_way).unwrap();
    let (stopped, report) = cluster.rotate_despite("", &["--agent", "a"]);
    assert_exit(&stopped, 5);
    assert_eq!(
        (obstacles(&report), cluster.keys("b"), &cluster.keys("a")[0]),
        (vec!["b not-stored".into()], old.clone(), &old[0])
    );
    fs::remove_dir(in_the_way).unwrap();
    assert_eq!(json!([cluster.rotate(&["--agent", "a"])["key"]]), cluster.keys("b"));
}

#[test]
fn rotation_is_refused_without_required_encryption_or_full_membership() {
    let machine = Machine::new();
    let key = machine.key("cluster.key");
    for (name, args, cause) in [
        ("open", &[][..], "does not encrypt"),
        ("permissive", &["--key-file", &key, "--encrypt", "permissive"], "accepts plaintext"),
        ("partial", &["--key-file", &key, "--membership", "partial"], "membership"),
        ("both", &["--key-file", &key, "--membership", "both"], "membership"),
    ] {
        let _agent = machine.start(name, args);
        let out = machine.bruit(&["keys", "rotate", "--agent", name]);
        assert!(
            out.status.code() == Some(7) && text(&out.stderr).contains(cause),
            "{name}: {out:?}"
        );
    }
}

#[test]
fn a_key_is_not_exported_in_plaintext_beyond_loopback() {
    let (cluster, port) = (Cluster::encrypted(), share::port());
    let _a = cluster.join_with(
        "a",
        &[
            "--data-dir",
            &cluster.machine.path("a"),
            "--http",
            &format!("0.0.0.0:{port}"),
            "--http-auth",
            "off",
        ],
    );
    cluster.await_members(&["a"], 1);
    let body = json!({ "key": cluster.rotate(&["--agent", "a"])["key"] }).to_string();
    assert_eq!(post(&cluster.machine, "POST", "/v1/keys/export", &body).0, 200);
    let mut connection = std::net::TcpStream::connect(("127.0.0.1", port)).unwrap();
    let head = format!(
        "POST /v1/keys/export HTTP/1.0\r\nHost: localhost\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    std::io::Write::write_all(&mut connection, (head + &body).as_bytes()).unwrap();
    let mut status = [0; 12];
    std::io::Read::read_exact(&mut connection, &mut status).unwrap();
    assert_eq!(text(&status), "HTTP/1.0 403");
}

#[test]
fn outdated_key_files_and_unfinished_rotations_are_reported() {
    let cluster = Cluster::encrypted();
    let machine = &cluster.machine;
    let _a = cluster.join("a");
    cluster.await_members(&["a"], 1);
    let assert_gauges = |outdated: u8, unfinished: u8| {
        let metrics = post(machine, "GET", "/metrics", "").1;
        let expected = [
            format!("\nbruit_key_file_outdated {outdated}\n"),
            format!("\nbruit_key_rotation_unfinished {unfinished}\n"),
        ];
        assert!(expected.iter().all(|line| metrics.contains(line)), "{expected:?}: {metrics}");
        assert_eq!(
            machine.json(&["keys", "ls", "--cluster"])[0]["key_file_outdated"],
            outdated == 1
        );
    };
    assert_gauges(0, 0);
    cluster.interrupt_after("install");
    assert_gauges(0, 1);
    assert_stderr(
        &machine.run("keys rotate"),
        0,
        &["the key file is outdated on 1 member", "`keyring`"],
    );
    assert_gauges(1, 0);
    assert!(text(&machine.run("keys ls --cluster").stdout).contains("key file is outdated"));

    fs::copy(machine.path("a/keyring"), cluster.key_file()).unwrap();
    assert_exit(&machine.run("reload"), 0);
    assert_gauges(0, 0);
}

#[test]
fn validation_refuses_each_file_of_the_data_directory_that_stops_a_start() {
    let cluster = Cluster::encrypted();
    let machine = &cluster.machine;
    for (file, contents) in [("keyring", "damaged"), ("services.json", "{"), ("log", "bruit 99\n")]
    {
        let directory = machine.path(&format!("with-{file}"));
        fs::create_dir(&directory).unwrap();
        let settings =
            ["--bind", "127.0.0.1:0", "--key-file", &cluster.key_file(), "--data-dir", &directory];
        assert_exit(&machine.bruit(&[&["config", "validate"], &settings[..]].concat()), 0);
        fs::write(format!("{directory}/{file}"), contents).unwrap();
        assert_stderr(
            &machine.bruit(&[&["config", "validate"], &settings[..]].concat()),
            78,
            &[file],
        );
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 1, "validation must not write");
        assert_stderr(&machine.bruit(&[&["agent"], &settings[..]].concat()), 78, &[file]);
    }
}

#[test]
fn reload_warns_that_it_cannot_see_changes_to_a_systemd_credential() {
    let cluster = Cluster::encrypted();
    let machine = &cluster.machine;
    let mut command = machine.command(&["agent", "--node", "a", "--bind", "127.0.0.1:0"]);
    command.args(["--key-file", &cluster.key_file()]);
    let _a = Agent::spawn(command.env("CREDENTIALS_DIRECTORY", &machine.0));
    assert_stderr(&machine.run("reload"), 0, &["key_file is a copy that systemd made"]);
}

#[test]
fn agents_that_have_missed_a_forced_rotation_together_fail_their_health() {
    let cluster = Cluster::encrypted();
    let machine = &cluster.machine;
    let start = |name| {
        let (keys, data) = (cluster.key_file(), machine.path(name));
        let args = ["--join", cluster.address("a"), "--key-file", &keys, "--data-dir", &data];
        machine.start_at(name, cluster.address(name), &args).0
    };
    let [_a, _b, c, d] = ["a", "b", "c", "d"].map(start);
    cluster.await_members(&["a", "b", "c", "d"], 4);
    assert_exit(&machine.run("kv put key value --ack 4 --agent a"), 0);
    drop((c, d));
    for name in ["c", "d"] {
        machine.wait_for_status("a", name, "dead");
    }
    cluster.rotate(&["--agent", "a", "--force"]);
    let _locked_out = ["c", "d"].map(start);
    wait::until("the split is reported", || {
        machine.health(&["--agent", "c"])["checks"]["no_split_brain"] == false
    });
}
