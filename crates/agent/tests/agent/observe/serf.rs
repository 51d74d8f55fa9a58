//! `bruit observe` and `bruit join` against real Serf and Consul agents.

mod peer;

use crate::debian::require;
use crate::machine::{Agent, Machine, assert_exit, text};
use crate::wait::{self, Deadline};
use peer::Peer;
use serde_json::{Value, json};
use std::fs;

/// Keys of 16, 24 and 32 bytes.
const KEYS: [&str; 3] = [
    "AAECAwQFBgcICQoLDA0ODw==",
    "AAECAwQFBgcICQoLDA0ODxAREhMUFRYX",
    "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=",
];
const SERF: (&str, &str) = ("serf", "serf");

/// Returns the view of the one node at `target`.
#[track_caller]
fn observe(machine: &Machine, target: &str, args: &[&str]) -> Value {
    machine.json(&[&["observe", target, "--once", "--nodes", "1"], args].concat())
}

/// Returns the rows of a report in the form of [`Peer::members`].
fn rows(report: &Value) -> Vec<String> {
    let row = |member: &Value| {
        ["name", "address", "status"].map(|field| member[field].as_str().unwrap_or("-")).join(" ")
    };
    report["members"].as_array().expect("members").iter().map(row).collect()
}

fn member<'a>(report: &'a Value, name: &str) -> &'a Value {
    report["members"]
        .as_array()
        .and_then(|all| all.iter().find(|member| member["name"] == name))
        .unwrap_or(&Value::Null)
}

fn row(name: &str, peer: &Peer, status: &str) -> String {
    format!("{name} {} {status}", peer.address)
}

/// Polls until `check` succeeds. Each attempt starts several processes, so it pauses for longer
/// than other waits do.
#[track_caller]
fn eventually<T>(mut check: impl FnMut() -> Result<T, String>) -> T {
    let deadline = Deadline::new();
    loop {
        match check() {
            Ok(result) => return result,
            Err(state) => (0..20).for_each(|_| deadline.pause(&state)),
        }
    }
}

/// Waits until the peer's own `members` and our report both show exactly the `expected` rows, and
/// returns the report.
///
/// A member that has stopped may lack its address in ours, because the node soon stops sending it.
#[track_caller]
fn agree(peer: &Peer, observe: impl Fn() -> Value, expected: &[String]) -> Value {
    let matches = |(ours, expected): (&String, &String)| {
        let words: Vec<&str> = expected.split(' ').collect();
        ours == expected || (words[2] != "alive" && *ours == format!("{} - {}", words[0], words[2]))
    };
    eventually(|| {
        let (theirs, report) = (peer.members(), observe());
        let ours = rows(&report);
        let is_equal = theirs == expected
            && ours.len() == expected.len()
            && ours.iter().zip(expected).all(matches);
        is_equal.then_some(report).ok_or_else(|| {
            format!("expected {expected:?}, the peer lists {theirs:?}, we list {ours:?}")
        })
    })
}

/// Checks that observing a lone node adds no member and no warning. With other members, a slow
/// machine could cause warnings.
#[track_caller]
fn assert_unnoticed(name: &str, peer: &Peer, observe: impl Fn() -> Value) {
    let (before, alone) = (peer.warnings(), [row(name, peer, "alive")]);
    assert_eq!(rows(&observe()), alone);
    assert_eq!((peer.members(), peer.warnings()), (alone.to_vec(), before));
}

#[track_caller]
fn wait_for_event(observe: impl Fn() -> Value, name: &str, payload: &str) {
    eventually(|| {
        let events = observe()["events"].take();
        let is_sent = |event: &Value| event["name"] == name && event["payload"] == payload;
        events
            .as_array()
            .is_some_and(|all| all.iter().any(is_sent))
            .then_some(())
            .ok_or_else(|| events.to_string())
    });
}

/// Compares our view with Serf's while members join, leave and fail.
fn follow_serf(machine: &Machine, serf_args: &[&str], our_args: &[&str]) {
    let a = Peer::serf(machine, "a", serf_args);
    let observe = || observe(machine, &format!("serf://{}", a.address), our_args);
    assert_unnoticed("a", &a, observe);

    let joining =
        [&["-join", &a.address, "-tag", "role=web", "-tag", "dc=süd"], serf_args].concat();
    let [b, c] = ["b", "c"].map(|name| Peer::serf(machine, name, &joining));
    let report =
        agree(&a, observe, &[row("a", &a, "alive"), row("b", &b, "alive"), row("c", &c, "alive")]);
    let listed: Value =
        serde_json::from_str(&a.run(&["members", "-format", "json"])).expect("JSON");
    for name in ["a", "b", "c"] {
        assert_eq!(member(&report, name)["tags"], member(&listed, name)["tags"]);
        assert!(member(&report, name)["incarnation"].as_u64() >= Some(1), "{report}");
    }
    a.run(&["event", "deploy", "v2"]);
    wait_for_event(observe, "deploy", "v2");

    let [b_failed, b_left] = ["failed", "left"].map(|status| row("b", &b, status));
    let (a_alive, c_failed) = (row("a", &a, "alive"), row("c", &c, "failed"));
    drop((b, c));
    agree(&a, observe, &[a_alive.clone(), b_failed, c_failed.clone()]);
    a.run(&["force-leave", "b"]);
    agree(&a, observe, &[a_alive.clone(), b_left, c_failed.clone()]);
    a.run(&["force-leave", "-prune", "b"]);
    agree(&a, observe, &[a_alive, c_failed]);
}

#[test]
#[ignore = "needs serf"]
fn view_agrees_with_plain_serf() {
    require(&[SERF]);
    follow_serf(&Machine::new(), &["-disable-compression"], &[]);
}

#[test]
#[ignore = "needs serf"]
fn view_agrees_with_encrypted_serf() {
    require(&[SERF]);
    let machine = Machine::new();
    follow_serf(&machine, &["-encrypt", KEYS[1]], &["--key-file", &machine.write("key", KEYS[1])]);
}

#[test]
#[ignore = "needs serf"]
fn departed_members_are_listed_after_memberlist_has_dropped_them() {
    require(&[SERF]);
    let machine = Machine::new();
    let a = Peer::serf(&machine, "a", &[]);
    let [b, c] = ["b", "c"].map(|name| Peer::serf(&machine, name, &["-join", &a.address]));
    let observe = || observe(&machine, &format!("serf://{}", a.address), &[]);
    agree(&a, observe, &[row("a", &a, "alive"), row("b", &b, "alive"), row("c", &c, "alive")]);
    let expected = [row("a", &a, "alive"), row("b", &b, "failed"), row("c", &c, "left")];
    // The agent may exit before it has answered the command.
    let _ = c.try_run(&["leave"]);
    drop(b);
    eventually(|| {
        let report = observe();
        member(&report, "b")["incarnation"]
            .is_null()
            .then_some(())
            .ok_or_else(|| report.to_string())
    });
    agree(&a, observe, &expected);
}

#[test]
#[ignore = "needs consul"]
fn view_agrees_with_consul() {
    let consul = crate::conda::program("consul");
    let machine = Machine::new();
    let server =
        Peer::consul(&machine, &consul, "a", &["-encrypt", KEYS[2], "-server", "-bootstrap"]);
    let keyring = machine.path("a/serf/local.keyring");
    let observe =
        || observe(&machine, &format!("consul://{}", server.address), &["--key-file", &keyring]);
    wait_for_event(observe, "consul:new-leader", "a");
    assert_unnoticed("a", &server, observe);

    let client = Peer::consul(
        &machine,
        &consul,
        "b",
        &["-encrypt", KEYS[2], "-retry-join", &server.address],
    );
    let [before, after] =
        ["alive", "failed"].map(|status| [row("a", &server, "alive"), row("b", &client, status)]);
    let report = agree(&server, observe, &before);
    assert_eq!(
        ["a", "b"].map(|name| &member(&report, name)["tags"]["role"]),
        [&json!("consul"), &json!("node")]
    );
    server.run(&["event", "-name", "deploy", "v2"]);
    wait_for_event(observe, "deploy", "v2");
    drop(client);
    agree(&server, observe, &after);
}

#[test]
#[ignore = "needs serf"]
fn wrong_key_or_label_stops_the_command_after_one_logged_error() {
    require(&[SERF]);
    let machine = Machine::new();
    let (plain, encrypted) = (
        Peer::serf(&machine, "plain", &[]),
        Peer::serf(&machine, "encrypted", &["-encrypt", KEYS[0]]),
    );
    let (right, wrong) =
        (machine.write("right", KEYS[0]), machine.write("wrong", KEYS[1..].join("\n")));
    for (peer, args, cause) in [
        (&encrypted, &["--key-file", &wrong][..], "another key"),
        (&encrypted, &[], "uses encryption"),
        (&encrypted, &["--key-file", &right, "--label", "blue"], "omit --label"),
        (&plain, &["--key-file", &right], "omit --key-file"),
        (&plain, &["--label", "blue"], "label differs"),
    ] {
        let before = peer.warnings().len();
        let out = machine.bruit(
            &[&["observe", &format!("serf://{}", peer.address), "-o", "json"], args].concat(),
        );
        assert_exit(&out, 4);
        let error = text(&out.stderr);
        assert!(error.contains(cause) && KEYS.iter().all(|key| !error.contains(key)), "{error}");
        assert_eq!(peer.warnings().len(), before + 1, "{:?}", peer.warnings());
    }
    let before = encrypted.warnings().len();
    let keyring = machine.write("keyring", json!([KEYS[2], KEYS[1], KEYS[0]]).to_string());
    let misplaced = machine.bruit(&[
        "observe",
        &format!("serf://{}", encrypted.address),
        "--key-file",
        KEYS[0],
    ]);
    assert!(
        misplaced.status.code() == Some(2) && !text(&misplaced.stderr).contains(KEYS[0]),
        "{misplaced:?}"
    );
    observe(&machine, &format!("serf://{}", encrypted.address), &["--key-file", &keyring]);
    assert_eq!(encrypted.warnings().len(), before + 1, "only the first key is tried in vain");
}

#[test]
#[ignore = "needs serf"]
fn a_running_observer_follows_a_key_rotation_through_its_key_file() {
    require(&[SERF]);
    let machine = Machine::new();
    let (keyring, log) =
        (machine.write("keyring", json!([KEYS[0]]).to_string()), machine.path("reports"));
    let peer = Peer::serf(&machine, "a", &["-keyring-file", &keyring]);
    let mut command = machine.command(&[
        "observe",
        &format!("serf://{}", peer.address),
        "--key-file",
        &keyring,
        "-o",
        "json",
    ]);
    let _observer = Agent::of(command.stdout(fs::File::create(&log).unwrap()).spawn().unwrap());
    let await_report =
        |text: &str| wait::until(text, || fs::read_to_string(&log).unwrap().contains(text));
    await_report("alive");
    for (step, key) in [("-install", KEYS[1]), ("-use", KEYS[1]), ("-remove", KEYS[0])] {
        wait::until(step, || peer.try_run(&["keys", step, key]).is_ok());
    }
    peer.run(&["tags", "-set", "key=rotated"]);
    await_report("rotated");
}

#[test]
fn bruit_agent_is_named_as_a_possible_cause() {
    let machine = Machine::new();
    let (_agent, address) = machine.start("a", &[]);
    let out = machine.bruit(&["observe", &format!("serf://{address}"), "--once"]);
    assert!(!out.status.success() && text(&out.stderr).contains("bruit members"), "{out:?}");
}

#[test]
#[ignore = "needs serf"]
fn failed_join_to_serf_names_the_observe_command() {
    require(&[SERF]);
    let machine = Machine::new();
    let peers = [
        Peer::serf(&machine, "plain", &[]),
        Peer::serf(&machine, "encrypted", &["-encrypt", KEYS[2]]),
    ];
    let key = machine.write("key", KEYS[2]);
    let has_hint = |text: &str| text.contains("Serf or Consul") && text.contains("`bruit observe`");
    for peer in &peers {
        for args in [&[][..], &["--key-file", &key]] {
            let (agent, _) = machine
                .start("a", &[&["--join", &peer.address, "--profile", "lan"], args].concat());
            eventually(|| {
                Some(machine.health(&[]).to_string())
                    .filter(|health| has_hint(health))
                    .ok_or("no hint".into())
            });
            let out = machine.bruit(&["join", &peer.address]);
            assert_exit(&out, 1);
            assert!(has_hint(&text(&out.stderr)), "{out:?}");
            let log = agent.stop("-TERM").1;
            assert!(has_hint(&log), "{log}");
        }
        assert_eq!(peer.members().len(), 1);
    }
}

/// The observer has its own host, which reaches both sides.
#[test]
#[ignore = "needs root and serf"]
fn partition_is_reported_as_a_disagreement() {
    require(&[SERF]);
    let network = crate::namespaces::network("serf", 4, None);
    let machine = Machine::new();
    let on_host = |i: u32, program: &'static str| {
        let host = network.host(i);
        move || {
            let mut command = std::process::Command::new("ip");
            command.args(["netns", "exec", &host, program]);
            command
        }
    };
    let [a, b, c] = [(1, "a"), (2, "b"), (3, "c")].map(|(i, name)| {
        let args: &[&str] = if i == 1 { &[] } else { &["-join", "10.77.0.1"] };
        Peer::serf_with(&machine, name, format!("10.77.0.{i}:7946"), args, on_host(i, "serf"))
    });
    let wait_for = |peer: &Peer, statuses: [&str; 3]| {
        let expected =
            [row("a", &a, statuses[0]), row("b", &b, statuses[1]), row("c", &c, statuses[2])];
        eventually(|| {
            (peer.members() == expected)
                .then_some(())
                .ok_or_else(|| format!("{:?}", peer.members()))
        });
    };
    let observe = |target: &str, code: i32| {
        eventually(|| {
            let mut command = on_host(4, env!("CARGO_BIN_EXE_bruit"))();
            let out = command
                .args(["observe", target, "--once", "-o", "json"])
                .output()
                .expect("the command runs");
            let report = serde_json::from_slice::<Value>(&out.stdout).ok();
            report.filter(|_| out.status.code() == Some(code)).ok_or_else(|| format!("{out:?}"))
        })
    };
    [&a, &b, &c].into_iter().for_each(|peer| wait_for(peer, ["alive"; 3]));
    assert_eq!(observe("serf://10.77.0.1", 0)["nodes"].as_array().map(Vec::len), Some(3));

    for rule in ["-s 10.77.0.3 ! -d 10.77.0.4", "-d 10.77.0.3 ! -s 10.77.0.4"] {
        network.drop_packets(rule);
    }
    wait_for(&a, ["alive", "alive", "failed"]);
    wait_for(&b, ["alive", "alive", "failed"]);
    wait_for(&c, ["failed", "failed", "alive"]);
    let report = observe("serf://10.77.0.1,10.77.0.3", 5);
    let about_c = report["disagreements"]
        .as_array()
        .and_then(|all| all.iter().find(|found| found["member"] == "c"));
    let about_c = about_c.unwrap_or_else(|| panic!("{report}"));
    assert_eq!(about_c["kind"], "status");
    assert_eq!(about_c["values"], json!({"alive": [c.address], "failed": [a.address, b.address]}));
}
