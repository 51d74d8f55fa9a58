//! One script under real Serf and under bruit.

use super::{Process, read};
use crate::debian::{require, run};
use crate::machine::{Machine, assert_exit};
use crate::{share, wait};
use std::collections::BTreeSet;
use std::process::Command;

/// Appends a line with the variables and the input of each run, or of each member in it, because
/// Serf coalesces and repeats updates. Lamport times depend on the system. Serf shuffles the tags,
/// so `role` is moved to the end.
const SCRIPT: &str = r#"
variables=$(env | grep ^SERF_ | sed -E 's/LTIME=[0-9]+$/LTIME=number/' | sort | tr '\n' ';')
log() { printf '%s\n' "$variables $(od -An -c | tr -d '\n')" >> "$1"; }
case $SERF_EVENT in
member-*) sed -E 's/\t(role=[^,]*),(.*)/\t\2,\1/' | while IFS= read -r line; do printf %s "$line" | log "$1"; done ;;
query) log "$1"; echo standard; echo error >&2 ;;
*) log "$1" ;;
esac
"#;
const TAGS_OF_A: [&str; 2] = ["role=lb", "my-dc.é=x y"];
const TAG_OF_B: &str = "role=w\te\nb";

/// The commands of one system.
trait System {
    /// Starts an agent, which stops without leaving when the result is dropped.
    fn start(&self, name: &str, tags: &[&str]) -> Box<dyn std::any::Any>;
    /// Runs a command on an agent, and returns its output.
    fn run(&self, agent: &str, arguments: &[&str]) -> String;
}

/// Causes every type of event, and returns the distinct runs that the script has logged.
fn play(system: &impl System, log: &str) -> BTreeSet<String> {
    let runs = || read(log).lines().map(String::from).collect::<BTreeSet<_>>();
    let mut count = 0;
    let mut expect_run = || {
        count += 1;
        let deadline = wait::Deadline::new();
        while runs().len() < count {
            deadline.pause(format_args!("run {count} in {log}: {:#?}", runs()));
        }
    };
    let _a = system.start("a", &TAGS_OF_A);
    expect_run();
    let b = system.start("b", &[TAG_OF_B]);
    expect_run();
    for (agent, arguments) in [
        ("a", &["event", "empty"][..]),
        ("a", &["event", "deploy: now", "one\ttwo"]),
        ("a", &["event", "lines", "one\ntwo\n"]),
        ("a", &["tags", "--delete", "role"]),
        ("b", &["tags", "--set", "k=v"]),
    ] {
        system.run(agent, arguments);
        expect_run();
    }
    let answer = system.run("b", &["query", "--timeout", "20s", "--node", "a", "uptime", "please"]);
    assert!(answer.find("standard").is_some_and(|at| answer[at..].contains("error")), "{answer}");
    expect_run();
    drop(b);
    expect_run();
    for arguments in [&["force-leave", "b"][..], &["force-leave", "--prune", "b"]] {
        system.run("a", arguments);
        expect_run();
    }
    runs()
}

struct Serf<'a> {
    machine: &'a Machine,
    /// The gossip and RPC addresses of `a` and `b`.
    addresses: [(String, String); 2],
}

impl System for Serf<'_> {
    fn start(&self, name: &str, tags: &[&str]) -> Box<dyn std::any::Any> {
        let (bind, rpc) = &self.addresses[usize::from(name == "b")];
        let mut command = Command::new("serf");
        command.args([
            "agent",
            "-node",
            name,
            "-bind",
            bind,
            "-rpc-addr",
            rpc,
            "-profile",
            "local",
        ]);
        command.args(tags.iter().flat_map(|tag| ["-tag", tag]));
        command.args(if name == "a" {
            ["-event-handler", "sh script serf.log"]
        } else {
            ["-join", &self.addresses[0].0]
        });
        let agent = Process::spawn(self.machine, &format!("serf-{name}"), &mut command);
        agent.wait_for_output("Serf agent running");
        Box::new(agent)
    }

    fn run(&self, agent: &str, arguments: &[&str]) -> String {
        let rpc = &self.addresses[usize::from(agent == "b")].1;
        run(Command::new("serf").args(arguments).env("SERF_RPC_ADDR", rpc)).unwrap()
    }
}

struct Bruit<'a>(&'a Machine);

impl System for Bruit<'_> {
    fn start(&self, name: &str, tags: &[&str]) -> Box<dyn std::any::Any> {
        let tags: Vec<&str> = tags.iter().flat_map(|tag| ["--tag", tag]).collect();
        let (agent, address) = self.0.start(name, &tags);
        if name == "a" {
            return Box::new((
                Process::handle(self.0, &["*"], &["--", "sh", "script", "bruit.log"]),
                agent,
            ));
        }
        self.run("a", &["join", &address]);
        Box::new(agent)
    }

    fn run(&self, agent: &str, arguments: &[&str]) -> String {
        let out = self.0.bruit(&[arguments, &["--agent", agent]].concat());
        assert_exit(&out, 0);
        crate::machine::text(&out.stdout)
    }
}

#[test]
#[ignore = "needs serf"]
fn script_sees_the_same_variables_and_input_as_under_serf() {
    require(&[("serf", "serf")]);
    let machine = Machine::new();
    machine.write("script", SCRIPT);
    let serf = Serf {
        machine: &machine,
        addresses: [(); 2].map(|()| (share::address(), share::address())),
    };
    let (expected, actual) = std::thread::scope(|scope| {
        let expected = scope.spawn(|| play(&serf, &machine.path("serf.log")));
        let actual = play(&Bruit(&machine), &machine.path("bruit.log"));
        (expected.join().unwrap(), actual)
    });
    assert!(
        actual == expected,
        "only bruit: {:#?}\nonly Serf: {:#?}",
        &actual - &expected,
        &expected - &actual
    );
    assert!(actual.iter().any(|run| run.contains("SERF_TAG_MY_DC__=x y")), "{actual:#?}");
}
