//! A packet-level golden trace of the repair of a node that missed events.

use crate::common::{self, Cluster, story};
use bruit_proto::{Duration, Notation};

/// Node 3 is isolated while two events are published, and stays isolated until they are too old to
/// be pushed.
#[test]
fn repair_after_a_partition_matches_the_golden_trace() {
    let mut cluster = Cluster::new(3, 1, 0);
    cluster.run(3);
    cluster.isolate(3);
    cluster.net.record_with_notation(|message, name| match message {
        common::Message::Beat(_) => "beat".into(),
        common::Message::Events(message) => message.note(name),
    });
    cluster.publish(1, "one");
    cluster.net.run(Duration::from_millis(20));
    cluster.publish(2, "two");
    cluster.run(8);
    let trace = cluster.net.take_trace_lines();
    cluster.net.heal();
    cluster.until_all_store(2, Duration::from_secs(5)).expect("node 3 is repaired");
    cluster.net.run(Duration::from_millis(200));
    let healed = cluster.net.take_trace_lines();
    let about_events = |lines: Vec<String>| {
        lines.into_iter().filter(|line| !line.contains("timer beat")).collect::<Vec<_>>()
    };
    let (trace, healed) = (about_events(trace), about_events(healed));
    let text = format!(
        "node 3 is isolated; two events\n{}\n\nthe partition heals\n{}\n",
        trace[..14].join("\n"),
        healed.join("\n")
    );
    story::check("partition_heals", &text);
}
