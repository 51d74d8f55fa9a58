//! Processes in network namespaces, under packet loss, partitions, SIGKILL and SIGSTOP applied by
//! the kernel.
//!
//! These tests need Linux, root and namespaces. The processes run the library's example `member`.
//! The tests are in this binary because they wait for over a minute, as others here do.

use crate::machine::{Agent, Machine};
use crate::wait::TIMEOUT;
use crate::{debian, programs};
use serde_json::Value;
use std::ffi::OsStr;
use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::{Arc, Condvar, Mutex};
use std::time::{Duration, Instant};

/// Runs a space-separated command line. Returns its standard error if it fails.
fn sh(line: &str) -> Result<(), String> {
    let mut words = line.split(' ');
    debian::run(Command::new(words.next().expect("a word")).args(words)).map(drop)
}

/// Host namespaces connected by a bridge in a switch namespace. All packet filters are on the
/// switch, because a rule in a host's own namespace would make its sends fail instead of dropping
/// packets silently.
pub(crate) struct Network {
    name: String,
    hosts: u32,
    /// The multicast group that all members join.
    group: Option<&'static str>,
}

impl Network {
    fn up(tag: &str, hosts: u32, group: Option<&'static str>) -> Result<Network, String> {
        debian::require(&[("iproute2", "ip"), ("iptables", "iptables"), ("procps", "sysctl")]);
        let network = Network { name: format!("bruit{}{tag}", std::process::id()), hosts, group };
        std::fs::write(network.key_file(), "07".repeat(32)).map_err(|e| e.to_string())?;
        let switch = network.switch();
        sh(&format!("ip netns add {switch}"))?;
        sh(&format!("ip -n {switch} link add br0 type bridge"))?;
        sh(&format!("ip -n {switch} link set br0 up"))?;
        for i in 1..=hosts {
            let host = network.host(i);
            sh(&format!("ip netns add {host}"))?;
            sh(&format!("ip -n {switch} link add p{i} type veth peer name eth0 netns {host}"))?;
            sh(&format!("ip -n {switch} link set p{i} master br0 up"))?;
            sh(&format!("ip -n {host} addr add 10.77.0.{i}/24 dev eth0"))?;
            sh(&format!("ip -n {host} link set eth0 up"))?;
            sh(&format!("ip -n {host} link set lo up"))?;
        }
        sh(&format!("ip netns exec {switch} sysctl -qw net.bridge.bridge-nf-call-iptables=1"))?;
        network.rule("-L").map(|()| network)
    }

    fn switch(&self) -> String {
        format!("{}s", self.name)
    }

    /// Returns the path of the cluster's key file.
    fn key_file(&self) -> PathBuf {
        std::env::temp_dir().join(format!("{}.key", self.name))
    }

    pub(crate) fn host(&self, i: u32) -> String {
        format!("{}h{i}", self.name)
    }

    fn rule(&self, rule: &str) -> Result<(), String> {
        sh(&format!("ip netns exec {} iptables {rule}", self.switch()))
    }

    pub(crate) fn drop_packets(&self, filter: &str) {
        self.rule(&format!("-A FORWARD {filter} -j DROP")).expect("a rule");
    }

    /// Returns the number of packets that each rule has dropped.
    fn dropped(&self) -> Vec<u64> {
        let words = ["netns", "exec", &self.switch(), "iptables", "-nvxL", "FORWARD"];
        let out = Command::new("ip").args(words).output().expect("rules are listed");
        let rules = String::from_utf8_lossy(&out.stdout).into_owned();
        rules
            .lines()
            .skip(2)
            .filter_map(|rule| rule.split_whitespace().next()?.parse().ok())
            .collect()
    }

    pub(crate) fn heal(&self) {
        self.rule("-F").expect("rules are flushed");
    }

    /// Sets the link of host 1 `up` or `down`. The carrier of host 2 follows, as on a direct cable.
    pub(crate) fn set_link(&self, state: &str) {
        self.exec(1, &format!("ip link set eth0 {state}"));
        sh(&format!("ip -n {} link set p2 {state}", self.switch())).expect("the link state is set");
    }

    /// Returns a command that runs on a host.
    pub(crate) fn command(&self, i: u32, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.host(i)]).arg(program);
        command
    }

    /// Runs a command line on a host.
    pub(crate) fn exec(&self, i: u32, line: &str) {
        sh(&format!("ip netns exec {} {line}", self.host(i))).expect(line);
    }

    /// Starts an unencrypted agent on a host. Its seed is on host 2.
    pub(crate) fn agent_at(
        &self,
        machine: &Machine,
        i: u32,
        name: &str,
        bind: &str,
        extra_args: &[&str],
    ) -> Agent {
        let mut command = self.command(i, env!("CARGO_BIN_EXE_bruit"));
        command.args(["agent", "--node", name, "--bind", bind, "--join", "10.77.0.2:7946"]);
        command.args(["--profile", "local", "--encrypt", "off"]).args(extra_args);
        command.env("BRUIT_DATA_DIR", "none").env("BRUIT_BOOTSTRAP", "auto");
        Agent::spawn(command.env("XDG_RUNTIME_DIR", &machine.0))
    }

    fn start(&self, i: u32) -> Member {
        self.start_at(
            i,
            &format!("10.77.0.{i}:7946"),
            &[1, 2, 3].map(|j| format!("10.77.0.{j}:7946")),
        )
    }

    fn start_at(&self, i: u32, bind: &str, seeds: &[String]) -> Member {
        let mut command = self.command(i, programs::example("member"));
        command
            .args([&format!("node-{i}"), bind])
            .args(seeds)
            .env("BRUIT_KEY_FILE", self.key_file());
        command.envs(self.group.map(|group| ("BRUIT_MULTICAST", group)));
        Member::new(
            command
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .spawn()
                .expect("the process starts"),
        )
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        for name in (1..=self.hosts).map(|i| self.host(i)).chain([self.switch()]) {
            let _ = sh(&format!("ip netns del {name}"));
        }
        let _ = std::fs::remove_file(self.key_file());
    }
}

/// The notifications that a member has printed, as `(kind, peer or event name, hop count)`.
type Notifications = Arc<(Mutex<Vec<(String, String, u64)>>, Condvar)>;

/// A member process and its output.
struct Member {
    process: Agent,
    stdin: ChildStdin,
    notifications: Notifications,
}

impl Member {
    fn new(mut process: Child) -> Member {
        let notifications = Notifications::default();
        let (stdout, into) = (process.stdout.take().expect("piped"), Arc::clone(&notifications));
        std::thread::spawn(move || {
            for line in BufReader::new(stdout).lines().map_while(Result::ok) {
                let value: Value = serde_json::from_str(&line).expect("JSON");
                let text = |key: &str| value[key].as_str().unwrap_or_default().to_owned();
                into.0.lock().unwrap().push((
                    text("event"),
                    text("name"),
                    value["hop"].as_u64().unwrap_or(0),
                ));
                into.1.notify_all();
            }
        });
        Member {
            stdin: process.stdin.take().expect("piped"),
            process: Agent::of(process),
            notifications,
        }
    }

    /// Returns the number of notifications so far, for use as the start index of a later wait.
    fn mark(&self) -> usize {
        self.notifications.0.lock().unwrap().len()
    }

    /// Returns whether a matching notification at index `from` or later appears within `span`. An
    /// empty `name` matches any.
    fn reports_within(&self, from: usize, span: Duration, event: &str, name: &str) -> bool {
        let end = Instant::now() + span;
        let mut notifications = self.notifications.0.lock().unwrap();
        loop {
            if notifications
                .iter()
                .skip(from)
                .any(|(e, n, _)| e == event && (name.is_empty() || n == name))
            {
                return true;
            }
            let Some(left) = end.checked_duration_since(Instant::now()) else { return false };
            notifications = self.notifications.1.wait_timeout(notifications, left).unwrap().0;
        }
    }

    /// Returns the hop count with which the event was delivered.
    fn hop(&self, event: &str) -> Option<u64> {
        let notifications = self.notifications.0.lock().unwrap();
        notifications.iter().find(|(e, n, _)| e == "delivered" && n == event).map(|entry| entry.2)
    }

    #[track_caller]
    fn expect_event(&self, from: usize, event: &str, name: &str) {
        let found = self.reports_within(from, TIMEOUT, event, name);
        assert!(
            found,
            "no {event} {name} within {TIMEOUT:?}: {:?}",
            &self.notifications.0.lock().unwrap()[from..]
        );
    }

    #[track_caller]
    fn expect_no_event(&self, from: usize, span: Duration, event: &str, name: &str) {
        let found = self.reports_within(from, span, event, name);
        assert!(!found, "{event} {name}: {:?}", &self.notifications.0.lock().unwrap()[from..]);
    }

    fn send_command(&mut self, line: &str) {
        writeln!(self.stdin, "{line}").expect("the member reads standard input");
    }
}

/// Creates the namespaces.
pub(crate) fn network(tag: &str, hosts: u32, group: Option<&'static str>) -> Network {
    debian::require_root();
    Network::up(tag, hosts, group).expect("network namespaces")
}

/// Creates two hosts. Each test has its own `id`.
pub(crate) fn two_hosts(id: u32) -> Network {
    network(&format!("p{id}"), 2, None)
}

/// Eight hosts share a link. For the second event, the switch drops multicast traffic to two of
/// them.
#[test]
#[ignore = "needs root"]
fn multicast_reaches_all_hosts_and_gossip_covers_blocked_ones() {
    const HOSTS: u32 = 8;
    let network = network("b", HOSTS, Some("239.77.0.1:7947"));
    let mut members: Vec<Member> = (1..=HOSTS).map(|i| network.start(i)).collect();
    for (i, member) in (1..).zip(&members) {
        (1..=HOSTS)
            .filter(|j| *j != i)
            .for_each(|j| member.expect_event(0, "up", &format!("node-{j}")));
    }
    members[3].send_command("event one");
    members.iter().for_each(|member| member.expect_event(0, "delivered", "one"));
    let hops: Vec<_> = members.iter().map(|member| member.hop("one")).collect();
    assert_eq!(hops, [1, 1, 1, 0, 1, 1, 1, 1].map(Some));
    for i in [7, 8] {
        network.drop_packets(&format!("-d 239.77.0.1 -m physdev --physdev-out p{i}"));
    }
    members[3].send_command("event two");
    members.iter().for_each(|member| member.expect_event(0, "delivered", "two"));
    let dropped = network.dropped();
    assert!(
        dropped.len() == 2 && dropped.iter().all(|n| *n > 0),
        "each rule must drop a packet: {dropped:?}"
    );
}

/// A link-local address needs a zone (its interface), and the zone is local to each host.
#[test]
#[ignore = "needs root"]
fn nodes_join_over_link_local_addresses() {
    let network = network("c", 2, None);
    let at = |i: u32| format!("[fe80::{i}%eth0]:7946");
    let mut members = [1, 2].map(|i| {
        network.exec(i, &format!("ip addr add fe80::{i}/64 dev eth0 nodad"));
        network.start_at(i, &at(i), &[at(1)])
    });
    members[0].expect_event(0, "up", "node-2");
    members[1].expect_event(0, "up", "node-1");
    members[1].send_command("event one");
    members.iter().for_each(|member| member.expect_event(0, "delivered", "one"));
    members[0].expect_no_event(0, Duration::from_secs(5), "suspect", "");
    members[1].expect_no_event(0, Duration::ZERO, "suspect", "");
}

#[test]
#[ignore = "needs root"]
fn cluster_survives_loss_partitions_crash_and_pause() {
    let network = network("a", 3, None);
    let [one, two, mut three] = [1, 2, 3].map(|i| network.start(i));
    wait_for_membership(&one, &two, &three);
    loss(&network, &one, &two, &mut three);
    cut_both_ways(&network, &one, &three);
    cut_one_way(&network, &one, &two);
    let two = kill_and_restart(&network, &one, two, &three);
    stop_and_continue(&one, &two, &three);
    leave(&one, &two, three);
}

fn wait_for_membership(one: &Member, two: &Member, three: &Member) {
    for (member, others) in
        [(one, ["node-2", "node-3"]), (two, ["node-1", "node-3"]), (three, ["node-1", "node-2"])]
    {
        others.iter().for_each(|other| member.expect_event(0, "up", other));
    }
}

/// An event from node 3 reaches all nodes although 30 % of its packets are lost.
fn loss(network: &Network, one: &Member, two: &Member, three: &mut Member) {
    let marks = [one.mark(), two.mark()];
    network.drop_packets("-s 10.77.0.3 -m statistic --mode random --probability 0.3");
    three.send_command("event lossy");
    one.expect_event(marks[0], "delivered", "lossy");
    two.expect_event(marks[1], "delivered", "lossy");
    one.expect_no_event(marks[0], Duration::from_secs(10), "down", "");
    network.heal();
}

fn cut_both_ways(network: &Network, one: &Member, three: &Member) {
    let marks = [one.mark(), three.mark()];
    network.drop_packets("-s 10.77.0.3");
    network.drop_packets("-d 10.77.0.3");
    one.expect_event(marks[0], "down", "node-3");
    three.expect_event(marks[1], "down", "node-1");
    three.expect_event(marks[1], "down", "node-2");
    let marks = [one.mark(), three.mark()];
    network.heal();
    one.expect_event(marks[0], "up", "node-3");
    three.expect_event(marks[1], "up", "node-1");
    three.expect_event(marks[1], "up", "node-2");
}

/// Packets from node 1 to node 2 are dropped. Indirect probes through node 3 keep both alive.
fn cut_one_way(network: &Network, one: &Member, two: &Member) {
    let marks = [one.mark(), two.mark()];
    network.drop_packets("-s 10.77.0.1 -d 10.77.0.2");
    one.expect_no_event(marks[0], Duration::from_secs(10), "down", "");
    two.expect_no_event(marks[1], Duration::ZERO, "down", "");
    network.heal();
}

fn kill_and_restart(network: &Network, one: &Member, two: Member, three: &Member) -> Member {
    let marks = [one.mark(), three.mark()];
    two.process.signal("-KILL");
    drop(two);
    one.expect_event(marks[0], "down", "node-2");
    three.expect_event(marks[1], "down", "node-2");
    let marks = [one.mark(), three.mark()];
    let two = network.start(2);
    one.expect_event(marks[0], "up", "node-2");
    three.expect_event(marks[1], "up", "node-2");
    two
}

/// After SIGCONT the node refutes its death and suspects no other node.
fn stop_and_continue(one: &Member, two: &Member, three: &Member) {
    let marks = [one.mark(), two.mark()];
    three.process.signal("-STOP");
    one.expect_event(marks[0], "down", "node-3");
    one.expect_no_event(one.mark(), Duration::from_secs(20), "up", "node-3");
    let marks = [one.mark(), two.mark(), three.mark()];
    three.process.signal("-CONT");
    one.expect_event(marks[0], "up", "node-3");
    two.expect_event(marks[1], "up", "node-3");
    three.expect_no_event(marks[2], Duration::from_secs(5), "suspect", "");
    for (member, mark) in [(one, marks[0]), (two, marks[1])] {
        member.expect_no_event(mark, Duration::ZERO, "suspect", "");
    }
}

fn leave(one: &Member, two: &Member, mut three: Member) {
    let marks = [one.mark(), two.mark()];
    three.send_command("leave");
    one.expect_event(marks[0], "left", "node-3");
    two.expect_event(marks[1], "left", "node-3");
    assert!(three.process.wait().0.success());
    one.expect_no_event(marks[0], Duration::ZERO, "down", "");
}
