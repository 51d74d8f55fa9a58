//! Every wait has a way out. Each test reads the advice of `bruit health`, follows it, and sees the
//! wait end for the agent `a` and for the watches that were already running.

use super::{Cluster, web_cluster};
use crate::machine::Agent;
use crate::wait::Deadline;
use serde_json::Value;
use std::fs::{self, File};

const SUBJECTS: [&str; 4] = ["members --status alive", "service web", "ring", "kv"];
const WITHOUT_SEED: &str = "remove it from `join` and restart the agent";

/// One watch of the agent `a` for each of [`SUBJECTS`].
struct Watches<'a> {
    cluster: &'a Cluster,
    _processes: [Agent; 4],
}

fn file(cluster: &Cluster, subject: &str, extension: &str) -> String {
    cluster.machine.path(&format!("{subject}.{extension}"))
}

/// Returns the names of the nodes in a snapshot, or the values of its keys.
fn summary(snapshot: &Value) -> String {
    let items = snapshot.get("members").unwrap_or(snapshot).as_array().expect("a list");
    items
        .iter()
        .filter_map(|item| ["name", "node", "value"].iter().find_map(|field| item[field].as_str()))
        .collect()
}

impl<'a> Watches<'a> {
    fn start(cluster: &'a Cluster) -> Watches<'a> {
        let start = |subject: &str| {
            let [output, log] = ["out", "log"]
                .map(|extension| File::create(file(cluster, subject, extension)).expect("a file"));
            let mut command = cluster.machine.command(&["watch"]);
            command.args(subject.split(' ')).args(["--agent", "a", "--", "cat"]);
            Agent::of(command.stdout(output).stderr(log).spawn().expect("the process starts"))
        };
        Watches { cluster, _processes: SUBJECTS.map(start) }
    }

    /// Returns the summary of the last snapshot of a watch, if it has run.
    fn last(&self, subject: &str) -> Option<String> {
        let output = fs::read_to_string(file(self.cluster, subject, "out")).expect("a file");
        output
            .lines()
            .map_while(|line| serde_json::from_str(line).ok())
            .last()
            .map(|snapshot| summary(&snapshot))
    }

    /// Waits until the agent is ready and serves, and all watches show these members and a value
    /// that is written now.
    #[track_caller]
    fn until_serving(&self, members: &str) {
        self.cluster.succeed("a", "wait --timeout 2m");
        let value = format!("{}+", self.last("kv").unwrap_or_default());
        self.cluster.succeed("a", &format!("kv put config {value}"));
        let deadline = Deadline::new();
        for subject in SUBJECTS {
            let expected = if subject == "kv" { &value } else { members };
            while self.last(subject).as_deref() != Some(expected) {
                let log = fs::read_to_string(file(self.cluster, subject, "log")).expect("a file");
                deadline.pause(format_args!(
                    "watch {subject} shows {:?}, not {expected}: {log}",
                    self.last(subject)
                ));
            }
        }
        self.cluster.succeed("a", "wait --healthy --service web --timeout 2m");
        self.cluster.succeed("a", "event deploy --wait all --timeout 30s");
    }

    /// Waits until the agent searches for this cause, and returns its advice.
    #[track_caller]
    fn until_searching(&self, cause: &str) -> String {
        let health = self.cluster.until_problem("a", "joined", cause);
        assert_eq!(health["ready"], false, "{health}");
        assert_eq!(SUBJECTS.map(|subject| self.last(subject)), [None, None, None, None]);
        advice(&health, "joined")
    }

    /// Waits until the agent has lost `b` and `c`, and returns its report.
    #[track_caller]
    fn until_cut_off(&self) -> Value {
        let health = self.cluster.until_problem("a", "connected", "are gone for good");
        assert!(health["phase"] == "cut-off" && health["synced"] == false, "{health}");
        health
    }
}

fn advice(health: &Value, check: &str) -> String {
    health["problems"][check]
        .as_str()
        .unwrap_or_else(|| panic!("{check} passes: {health}"))
        .to_owned()
}

/// Runs the last command that the advice quotes.
#[track_caller]
fn follow(cluster: &Cluster, name: &str, advice: &str) {
    let (_, rest) =
        advice.rsplit_once("`bruit ").unwrap_or_else(|| panic!("no command in {advice:?}"));
    cluster.succeed(name, rest.split('`').next().expect("a command"));
}

#[test]
fn a_silent_seed_is_removed_from_the_settings() {
    let cluster = web_cluster("");
    let watches = Watches::start(&cluster);
    let a = cluster.start("a", &["b"]);
    let advice = watches.until_searching("no seed");
    assert!(advice.contains(WITHOUT_SEED), "{advice}");
    a.stop("-TERM");
    let _a = cluster.start("a", &[]);
    watches.until_serving("a");
}

#[test]
fn a_silent_seed_is_overridden_for_a_new_cluster() {
    let cluster = web_cluster("");
    let watches = Watches::start(&cluster);
    let _a = cluster.start("a", &["b"]);
    watches.until_searching("no seed");
    follow(
        &cluster,
        "a",
        &advice(&cluster.until_problem("a", "kv_synced", "if this is a new cluster"), "kv_synced"),
    );
    watches.until_serving("a");
}

#[test]
#[ignore = "needs root"]
fn a_seed_whose_lookup_fails_is_removed_from_the_settings() {
    let cluster = web_cluster("");
    let address = std::net::Ipv4Addr::new(127, 84, (std::process::id() % 250) as u8, 1);
    let dns = crate::name_server::NameServer::start(&cluster.machine, address);
    let watches = Watches::start(&cluster);
    let mut command = cluster.command("a", &[]);
    command.args(["--join", "seed.example.test.:7946"]);
    let a = Agent::spawn(&mut dns.wrap(&command));
    crate::wait::until("the agent repeats the lookup", || dns.outside_queries().len() > 8);
    let advice =
        watches.until_searching("the lookup of a seed (seed.example.test.:7946) has not succeeded");
    assert!(advice.contains(WITHOUT_SEED), "{advice}");
    a.stop("-TERM");
    let _a = cluster.start("a", &[]);
    watches.until_serving("a");
}

#[test]
fn a_seed_that_searches_itself_has_the_advice() {
    let cluster = web_cluster("");
    let watches = Watches::start(&cluster);
    let b = cluster.start("b", &["c"]);
    let _a = cluster.start("a", &["b"]);
    assert!(watches.until_searching("neither have its seeds").contains("`bruit health` on them"));
    cluster.until_problem("b", "joined", WITHOUT_SEED);
    b.stop("-TERM");
    let _b = cluster.start("b", &[]);
    watches.until_serving("ab");
}

#[test]
fn bootstrap_expect_is_lowered() {
    let cluster = web_cluster("bootstrap_expect = 3");
    let watches = Watches::start(&cluster);
    let a = cluster.start("a", &["a"]);
    let _b = cluster.start("b", &["a"]);
    let advice = watches.until_searching("of which 2 have met");
    assert!(advice.contains("lower `bootstrap_expect` and restart the agent"), "{advice}");
    a.stop("-TERM");
    let _a = Agent::spawn(cluster.command("a", &["a"]).args(["--bootstrap-expect", "2"]));
    watches.until_serving("ab");
}

/// Kills all agents, and restarts only `a`.
fn restart_alone(seed: &str) {
    let cluster = web_cluster("");
    let watches = Watches::start(&cluster);
    let agents = cluster.form(seed);
    watches.until_serving("abc");
    drop(agents);
    let _a = cluster.start("a", &[seed]);
    let health = watches.until_cut_off();
    assert!(health["ready"] == false && health["checks"]["catalog"] == false, "{health}");
    for path in ["/v1/members/d", "/v1/state/keys/zone?node=b", "/v1/ring/plan"] {
        assert_eq!(crate::http::get(&cluster.machine, path).0, 503, "{path}");
    }
    let ping = cluster.run("a", "ping d");
    assert!(crate::machine::text(&ping.stderr).contains("are gone for good"), "{ping:?}");
    assert!(
        !cluster.run("a", "agg get load1").status.success(),
        "the agent does not answer for all members"
    );
    assert_eq!(
        crate::http::get(&cluster.machine, "/v1/state/namespaces/bucket/absent").0,
        404,
        "the replica is complete"
    );
    follow(&cluster, "a", &advice(&health, "connected"));
    watches.until_serving("a");
}

#[test]
fn a_restarted_seed_removes_its_members() {
    restart_alone("a");
}

#[test]
fn a_restarted_agent_removes_its_members_and_its_seed() {
    restart_alone("b");
}

/// Kills `b` and `c` at once, and follows the advice when the check `failing` fails.
fn survive_alone(settings: &str, failing: &str) -> Value {
    let cluster = web_cluster(settings);
    let watches = Watches::start(&cluster);
    let [_a, b, c] = cluster.form("b");
    watches.until_serving("abc");
    // Neither may live to confirm the failure of the other.
    b.signal("-STOP");
    drop((c, b));
    watches.until_cut_off();
    let health = cluster.until_problem("a", failing, "");
    assert_eq!(watches.last("service web").as_deref(), Some("abc"));
    follow(&cluster, "a", &advice(&health, "connected"));
    watches.until_serving("a");
    health
}

#[test]
fn a_last_survivor_with_a_stale_list_removes_its_members() {
    let health = survive_alone("services_stale_for = '1h'", "connected");
    assert_eq!(health["checks"]["catalog"], true, "{health}");
}

#[test]
fn a_last_survivor_whose_list_has_expired_removes_its_members() {
    let health = survive_alone("services_stale_for = '1s'", "catalog");
    assert!(
        health["ready"] == false
            && advice(&health, "catalog").contains("see the check `connected`"),
        "{health}"
    );
}

#[test]
fn a_wiped_agent_whose_peers_are_gone_starts_again() {
    let cluster = web_cluster("");
    let watches = Watches::start(&cluster);
    let agents = cluster.form("b");
    watches.until_serving("abc");
    drop(agents);
    fs::remove_dir_all(cluster.machine.path("a")).expect("a data directory");
    let _a = cluster.start("a", &["b"]);
    let health = cluster.until_problem("a", "kv_synced", "if this is a new cluster");
    assert_eq!(health["ready"], false, "{health}");
    follow(&cluster, "a", &advice(&health, "kv_synced"));
    watches.until_serving("a");
}

#[test]
fn watches_of_a_wiped_seed_whose_peers_are_gone_are_restarted() {
    let cluster = web_cluster("");
    let watches = Watches::start(&cluster);
    let agents = cluster.form("a");
    watches.until_serving("abc");
    drop(agents);
    fs::remove_dir_all(cluster.machine.path("a")).expect("a data directory");
    let _a = cluster.start("a", &["a"]);
    let deadline = Deadline::new();
    for subject in SUBJECTS {
        while !fs::read_to_string(file(&cluster, subject, "log"))
            .expect("a file")
            .contains("restart this watch")
        {
            deadline.pause(format_args!("the advice of watch {subject}"));
        }
    }
    drop(watches);
    Watches::start(&cluster).until_serving("a");
}
