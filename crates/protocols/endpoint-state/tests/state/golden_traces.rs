//! Golden traces of three nodes with heartbeats. Any change to the protocol appears as a diff in
//! the recorded messages.

use crate::common::stack::Message;
use crate::common::{self, Cluster, World, id, secs, story};
use bruit_proto::{Duration, Notation};
use bruit_state::{Config, Detector, State};

struct Trace {
    cluster: Cluster,
    text: String,
}

impl Trace {
    fn new(config: Config) -> Trace {
        Trace {
            cluster: Cluster::with_generations(3, 1, config, |i| Some(100 * u64::from(i))),
            text: String::new(),
        }
    }

    /// Returns a converged cluster. The join is not part of the trace.
    fn joined(config: Config) -> Trace {
        let mut trace = Trace::new(config);
        trace.cluster.until(secs(60), Cluster::all_alive).expect("all nodes join");
        trace.cluster.run(5);
        trace.cluster.forget_events();
        trace
    }

    /// Runs `begin` and then the cluster for `millis`, and appends the messages and each node's
    /// events to the trace.
    fn record_step(&mut self, heading: &str, millis: u64, begin: impl FnOnce(&mut Cluster)) {
        self.cluster.net.record_with_notation(Notation::note);
        begin(&mut self.cluster);
        self.cluster.net.run(Duration::from_millis(millis));
        let messages = self.cluster.net.take_trace_lines();
        self.text += &format!(
            "{}{heading}\n{}\n",
            if self.text.is_empty() { "" } else { "\n" },
            messages.join("\n")
        );
        for i in 1..=3 {
            let events: Vec<String> =
                self.cluster.events(i).iter().map(|event| format!("{event:?}")).collect();
            if !events.is_empty() {
                self.text += &format!("{i} emits: {}\n", events.join(", "));
            }
        }
    }

    fn check(&self, name: &str) {
        story::check(name, &self.text);
    }
}

/// Returns settings with one peer per round, which keeps the traces short.
fn phi() -> Config {
    Config { round: bruit_state::Round { live: 1, others: false }, ..Config::phi() }
}

#[test]
fn join() {
    let mut trace = Trace::new(Config::phi());
    trace.record_step("three nodes start; node 1 is the seed of all", 3_000, |_| {});
    trace.check("join");
}

#[test]
fn restart() {
    let mut trace = Trace::joined(phi());
    trace.cluster.set(3, "load", "0.5");
    trace.cluster.run(2);
    trace.cluster.forget_events();
    trace.record_step("node 3 restarts without its disk", 1_500, |c| c.restart(3, None));
    trace.check("restart");
}

#[test]
fn shutdown() {
    let mut trace = Trace::joined(phi());
    trace.record_step("node 3 shuts down", 1_500, |c| c.turn(3, State::shutdown));
    trace.check("shutdown");
}

#[test]
fn assassinate() {
    let mut trace = Trace::joined(phi());
    trace.cluster.net.kill(3);
    trace.cluster.run(60);
    trace.cluster.forget_events();
    trace.record_step("node 1 removes node 3, which is dead", 1_500, |c| {
        c.turn(1, |state, cx| state.assassinate(cx, id(3))).expect("node 3 is dead");
    });
    trace.record_step("node 3 starts again", 2_000, |c| c.restart(3, None));
    trace.check("assassinate");
}

#[test]
fn back_from_quarantine() {
    let mut trace = Trace::joined(Config { expire: secs(30), quarantine: secs(10), ..phi() });
    trace.cluster.net.kill(3);
    trace.cluster.run(60);
    assert_eq!(trace.cluster.state(1).endpoint(id(3)), None);
    trace.cluster.forget_events();
    trace.record_step("node 3 was dropped, and starts again", 2_500, |c| c.restart(3, Some(301)));
    trace.check("back_from_quarantine");
}

/// Records the cost of a change without heartbeats. The packets that carry the checksums come from
/// `common::stack`.
#[test]
fn change_propagates_among_swim_members() {
    let mut members = common::stack::Members::with(
        4,
        1,
        0,
        Config { detector: Detector::Swim, ..Config::default() },
    );
    members.run(3);
    members.net.record_with_notation(|message, name| match message {
        Message::Beat(_) => "beat".into(),
        Message::State(message) => message.note(name),
    });
    members.set(2, "load", "0.5");
    members.run(2);
    story::check("a_change_among_members", &(members.net.take_trace_lines().join("\n") + "\n"));
}
