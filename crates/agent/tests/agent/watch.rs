//! `bruit watch` and the filters of `bruit members`, against real agents.

use crate::cluster::Cluster;
use crate::machine::{Agent, Machine, assert_exit, assert_stderr, start_one, start_three};
use crate::wait::{self, Deadline};
use serde_json::{Value, json};
use std::fs::{self, File};

/// A watch of the agent `a`, whose standard output and standard error go to files.
struct Watch {
    process: Agent,
    output: String,
    log: String,
}

impl Watch {
    fn start(machine: &Machine, arguments: &str, script: &str) -> Watch {
        let name = arguments.replace([' ', '/'], "-");
        let (output, log) =
            (machine.path(&format!("{name}.out")), machine.path(&format!("{name}.log")));
        let mut command = machine.command(&["watch"]);
        command
            .args(arguments.split(' '))
            .args(["--agent", "a", "--", "sh", "-c", script])
            .current_dir(&machine.0);
        let child = command
            .stdout(File::create(&output).unwrap())
            .stderr(File::create(&log).unwrap())
            .spawn()
            .unwrap();
        Watch { process: Agent::of(child), output, log }
    }

    /// Waits until the last snapshot that the command printed satisfies `predicate`, and returns
    /// all snapshots.
    #[track_caller]
    fn until(&self, predicate: impl Fn(&Value) -> bool) -> Vec<Value> {
        let deadline = Deadline::new();
        loop {
            let output = fs::read_to_string(&self.output).unwrap();
            let all: Vec<Value> =
                output.lines().map_while(|line| serde_json::from_str(line).ok()).collect();
            if all.last().is_some_and(&predicate) {
                return all;
            }
            deadline.pause(output + &fs::read_to_string(&self.log).unwrap());
        }
    }

    #[track_caller]
    fn until_logged(&self, expected: &str) {
        wait::until(expected, || fs::read_to_string(&self.log).unwrap().contains(expected));
    }
}

fn names(members: &Value) -> String {
    members.as_array().unwrap().iter().map(|member| member["name"].as_str().unwrap()).collect()
}

#[track_caller]
fn succeed(machine: &Machine, line: &str) {
    assert_exit(&machine.run(line), 0);
}

#[test]
fn members_are_filtered_by_tag_and_name() {
    let (machine, _agents) = start_three(&[]);
    let listed =
        |filter: &[&str]| names(&machine.json(&[&["members", "--agent", "a"], filter].concat()));
    assert_eq!(listed(&["--tag", "role=w*"]), "b");
    assert_eq!(listed(&["--node", "?", "--status", "alive"]), "abc");
    assert_eq!(listed(&["--node", "c", "--tag", "role=web"]), "");
    assert_exit(&machine.bruit(&["members", "--agent", "a", "--tag", "role"]), 2);
}

#[test]
fn the_command_runs_only_when_the_selected_members_change() {
    let (machine, [_a, b, _c]) = start_three(&[]);
    let watch = Watch::start(&machine, "members --tag role=web --status alive", "cat");
    let first = watch.until(|members| names(members) == "b").remove(0);
    assert_eq!(
        first,
        json!([{
            "name": "b",
            "status": "alive",
            "addresses": first[0]["addresses"],
            "tags": { "role": "web" },
        }])
    );
    for line in [
        "reload --agent a",
        "tags --set zone=1 --agent c",
        "event deploy --agent c",
        "tags --set role=web --agent c",
    ] {
        succeed(&machine, line);
    }
    watch.until(|members| names(members) == "bc");
    drop(b);
    assert_eq!(
        watch.until(|members| names(members) == "c").iter().map(names).collect::<Vec<_>>(),
        ["b", "bc", "c"]
    );
}

#[test]
fn a_watch_of_members_sees_the_changes_that_no_event_reports() {
    let (machine, _agents) = start_three(&[]);
    let watch = Watch::start(&machine, "members", "cat");
    watch.until(|members| names(members) == "abc");
    succeed(&machine, "tags --set rack=1 --agent a");
    watch.until(|members| members[0]["tags"]["rack"] == "1");
    succeed(&machine, "leave --agent c");
    watch.until(|members| members[2]["status"] == "left");
    succeed(&machine, "force-leave c --prune --agent b");
    watch.until(|members| names(members) == "ab");
}

#[test]
fn the_snapshot_of_a_service_has_its_healthy_instances() {
    let (machine, [_a, _b, c]) = start_three(&[]);
    let nodes = |instances: &Value| {
        instances
            .as_array()
            .unwrap()
            .iter()
            .map(|it| it["node"].as_str().unwrap())
            .collect::<String>()
    };
    let watch = Watch::start(&machine, "service WEB", "cat");
    watch.until(|instances| *instances == json!([]));
    succeed(&machine, "service add web --port 8080 --tag v=2 --agent b");
    let expected = json!([{
        "node": "b",
        "id": "web",
        "address": "127.0.0.1",
        "addresses": ["127.0.0.1"],
        "port": 8080,
        "weight": 1,
        "tags": { "v": "2" },
        "meta": {},
    }]);
    watch.until(|instances| *instances == expected);
    for line in [
        "add db --port 1 --agent b",
        "add web --port 1 --check-ttl 1h --agent a",
        "add web --port 1 --agent c",
    ] {
        succeed(&machine, &format!("service {line}"));
    }
    watch.until(|instances| nodes(instances) == "bc");
    succeed(&machine, "service drain web --agent b");
    watch.until(|instances| nodes(instances) == "c");
    drop(c);
    assert_eq!(
        watch.until(|instances| nodes(instances).is_empty()).iter().map(nodes).collect::<Vec<_>>(),
        ["", "b", "bc", "c", ""]
    );
    assert_exit(&machine.bruit(&["watch", "service", "a/b", "--agent", "a", "--", "cat"]), 2);
}

#[test]
fn the_snapshot_of_keys_has_values_but_no_versions() {
    let (machine, _agent) = start_one(&[]);
    let watch = Watch::start(&machine, "kv app/", "cat");
    watch.until(|keys| *keys == json!([]));
    succeed(&machine, "kv put app/a $(1)");
    watch.until(|keys| keys[0]["value"] == "$(1)");
    machine.write("binary", [0xFF]);
    for line in [
        "kv put app/a $(1) --ttl 1h",
        "kv put other 1",
        &format!("kv put app/b @{}", machine.path("binary")),
    ] {
        succeed(&machine, line);
    }
    watch.until(|keys| !keys[1].is_null());
    succeed(&machine, "kv del app/a");
    let (a, b) = (
        json!({ "key": "app/a", "value": "$(1)" }),
        json!({ "key": "app/b", "value_base64": "/w==" }),
    );
    assert_eq!(
        watch.until(|keys| *keys == json!([b])),
        [json!([]), json!([a]), json!([a, b]), json!([b])]
    );
}

#[test]
fn a_watch_of_one_key_ignores_longer_keys() {
    let (machine, _agent) = start_one(&[]);
    succeed(&machine, "kv put colour-old red");
    succeed(&machine, "kv put colour blue");
    let watch = Watch::start(&machine, "kv --key colour", "cat");
    watch.until(|keys| keys[0]["value"] == "blue");
    succeed(&machine, "kv put colour-old green");
    succeed(&machine, "kv del colour");
    assert_eq!(
        watch.until(|keys| *keys == json!([])),
        [json!([{ "key": "colour", "value": "blue" }]), json!([])]
    );
}

#[test]
fn only_a_stale_watch_runs_on_an_agent_that_has_restarted_alone() {
    let cluster = Cluster::new("");
    let agents = [cluster.start("a", &[]), cluster.start("b", &["a"])];
    cluster.succeed("a", "wait --replicas 2 --timeout 2m");
    cluster.succeed("a", "kv put key old --ack 2 --wait 50s");
    drop(agents);
    let _a = cluster.start("a", &[]);
    let [strict, stale] =
        ["kv", "kv --stale"].map(|arguments| Watch::start(&cluster.machine, arguments, "cat"));
    stale.until(|keys| keys[0]["value"] == "old");
    strict.until_logged("with --stale");
    cluster.succeed("a", "kv put key new");
    stale.until(|keys| keys[0]["value"] == "new");

    let _b = cluster.start("b", &["a"]);
    assert_eq!(strict.until(|keys| keys[0]["value"] == "new").len(), 1);
}

#[test]
fn a_stale_watch_waits_for_a_complete_replica() {
    let cluster = Cluster::new("");
    let _a = cluster.start("a", &["b"]);
    let watch = Watch::start(&cluster.machine, "kv --stale", "cat");
    watch.until_logged("replica is not synced");
    assert_eq!(fs::read_to_string(&watch.output).unwrap(), "");
    let _b = cluster.start("b", &[]);
    watch.until(|keys| *keys == json!([]));
}

/// The agent has no seeds and no data directory, so after its restart it takes itself for a new
/// cluster.
#[test]
fn a_restarted_agent_that_has_forgotten_the_cluster_causes_no_run() {
    let (machine, [a, b, c]) = start_three(&["--ring", "ready", "--profile", "lan"]);
    let address = machine.address_of("a");
    succeed(&machine, "wait --replicas 3 --ring-members 3 --timeout 2m --agent a");
    succeed(&machine, "kv put key 1 --ack 3 --wait 50s --agent a");
    let [members, ring, keys] = ["members --node ?", "ring", "kv"]
        .map(|arguments| Watch::start(&machine, arguments, "cat"));
    members.until(|members| names(members) == "abc");
    ring.until(|ring| names(&ring["members"]) == "abc");
    keys.until(|keys| keys[0]["value"] == "1");

    [&b, &c].iter().for_each(|peer| peer.signal("-STOP"));
    drop(a);
    let _a = machine.start_at("a", &address, &["--ring", "ready", "--profile", "lan"]);
    members.until_logged("has not found the other members");
    ring.until_logged("has not found the other members");
    keys.until_logged("has lost its replica");
    [&b, &c].iter().for_each(|peer| peer.signal("-CONT"));

    succeed(&machine, "tags --set done=1 --agent c");
    succeed(&machine, "kv put key 2 --agent c");
    assert!(
        members
            .until(|members| members[2]["tags"]["done"] == "1")
            .iter()
            .all(|members| names(members) == "abc")
    );
    let rings = ring.until(|ring| ring["members"][2]["tags"]["done"] == "1");
    assert!(rings.iter().all(|ring| names(&ring["members"]).contains("bc")), "{rings:#?}");
    assert_eq!(keys.until(|keys| keys[0]["value"] == "2").len(), 2);
}

#[test]
fn an_agent_that_loses_all_its_peers_at_once_keeps_the_last_snapshot() {
    let (machine, [_a, b, c]) = start_three(&[]);
    let watch = Watch::start(&machine, "members --status alive", "cat");
    watch.until(|members| names(members) == "abc");
    [&b, &c].iter().for_each(|peer| peer.signal("-STOP"));
    watch.until_logged("not synced: no other member answers");
    ["b", "c"].iter().for_each(|peer| machine.wait_for_status("a", peer, "dead"));
    watch.until(|members| names(members) == "abc");
    ["b", "c"].iter().for_each(|peer| succeed(&machine, &format!("force-leave {peer} --agent a")));
    watch.until(|members| names(members) == "a");
}

#[test]
fn the_first_run_waits_until_the_agent_has_joined() {
    let machine = Machine::new();
    let watch = Watch::start(&machine, "members", "cat");
    watch.until_logged("no agent named");
    let seed = crate::share::address();
    let _a = machine.start("a", &["--join", &seed]);
    watch.until_logged("not synced: no seed");
    let _b = machine.start_at("b", &seed, &[]);
    assert_eq!(watch.until(|members| names(members) == "ab").len(), 1);
}

#[test]
fn a_run_that_hangs_or_fails_is_retried_and_a_signal_ends_the_watch() {
    let (machine, _agent) = start_one(&[]);
    let hanging = Watch::start(&machine, "kv --timeout 100ms", "sleep 600");
    hanging.until_logged("sh timed out after 100ms; retrying in 2s");

    let failing = Watch::start(
        &machine,
        "members",
        "test -e fixed || exit 3; trap 'touch ended' TERM; cat; sleep 600 & wait",
    );
    failing.until_logged("sh exited with code 3; retrying in 1s");
    machine.write("fixed", "");
    failing.until(|members| names(members) == "a");
    failing.process.signal("-TERM");
    assert!(failing.process.wait().0.success());
    assert!(machine.0.join("ended").exists());
}

#[test]
fn a_watch_under_nohup_survives_a_hangup() {
    let (machine, _agent) = start_one(&[]);
    let (output, mut nohup) = (machine.path("out"), std::process::Command::new("nohup"));
    nohup.args([
        env!("CARGO_BIN_EXE_bruit"),
        "watch",
        "kv",
        "--agent",
        &machine.path("bruit/a.sock"),
        "--",
        "cat",
    ]);
    let process = Agent::spawn_silent(nohup.stdout(File::create(&output).unwrap()));
    let watch = Watch { process, log: output.clone(), output };
    watch.until(|keys| *keys == json!([]));
    watch.process.signal("-HUP");
    succeed(&machine, "kv put key 1");
    watch.until(|keys| keys[0]["value"] == "1");
}

#[test]
fn errors_that_waiting_cannot_fix_end_the_watch() {
    let machine = Machine::new();
    let _agents = [machine.start("a", &[]), machine.start("p", &["--membership", "partial"])];
    for (line, code, message) in [
        ("watch members --agent a -- no-such-program", 78, "cannot run no-such-program"),
        ("watch members --agent a --tag role -- true", 2, "expected key=glob"),
        ("watch members --agent a", 2, "COMMAND"),
        ("watch ring --agent a -- true", 7, "ring"),
        ("watch members --agent p -- true", 7, "partial membership"),
    ] {
        assert_stderr(&machine.run(line), code, &[message]);
    }
}
