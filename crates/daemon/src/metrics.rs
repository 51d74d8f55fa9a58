//! `/metrics`: the agent's metrics in the Prometheus text format, in base units.

mod aggregate;
mod kv;
mod ring;
mod state;

use crate::agent::Agent;
use crate::health::{Freshness, Health};
use crate::process;
use bruit_http::Problem;
use bruit_observer::{census, unix_ms};
use std::fmt::{Display, Write};

/// A builder for the text of a metrics response.
#[derive(Default)]
struct Exposition(String);

impl Exposition {
    /// Writes a metric family. Each sample consists of its formatted labels and its value.
    fn family<V: Display>(&mut self, name: &str, kind: &str, help: &str, samples: impl IntoIterator<Item = (String, V)>) {
        let _ = write!(self.0, "# HELP bruit_{name} {help}\n# TYPE bruit_{name} {kind}\n");
        for (labels, value) in samples {
            let labels = if labels.is_empty() { labels } else { format!("{{{labels}}}") };
            let _ = writeln!(self.0, "bruit_{name}{labels} {value}");
        }
    }

    /// Writes one of the standard Prometheus `process_*` metrics.
    fn process_metric<V: Display>(&mut self, name: &str, kind: &str, help: &str, value: V) {
        let _ = write!(self.0, "# HELP process_{name} {help}\n# TYPE process_{name} {kind}\nprocess_{name} {value}\n");
    }

    fn gauge<V: Display>(&mut self, name: &str, help: &str, value: V) {
        self.family(name, "gauge", help, [(String::new(), value)]);
    }

    fn counter(&mut self, name: &str, help: &str, value: u64) {
        self.family(name, "counter", help, [(String::new(), value)]);
    }

    fn counters<const N: usize>(&mut self, name: &str, help: &str, label: &str, samples: [(&str, u64); N]) {
        self.family(name, "counter", help, samples.map(|(value, n)| (format!("{label}=\"{value}\""), n)));
    }
}

/// Escapes a label value, which may come from a remote node.
fn escaped(text: &str) -> String {
    text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

pub(super) async fn text(agent: &Agent) -> Result<String, Problem> {
    let mut page = Exposition::default();
    let version = format!("version=\"{}\"", env!("CARGO_PKG_VERSION"));
    page.family("build_info", "gauge", "Always 1, labelled with the agent's version.", [(version, 1)]);
    let members = census(&agent.node.members().await?);
    let by_state = members.iter().map(|(state, n)| (format!("state=\"{state}\""), *n));
    page.family("members", "gauge", "Known members by status, including the local node.", by_state);
    page.counters(
        "member_transitions_total",
        "Member status changes, by new status.",
        "to",
        agent.observer.journal.transitions(),
    );
    health(&mut page, agent).await?;
    membership(&mut page, agent).await?;
    events(&mut page, agent).await?;
    state::write(&mut page, agent).await?;
    aggregate::write(&mut page, agent);
    kv::write(&mut page, agent).await?;
    ring::write(&mut page, agent).await?;
    traffic(&mut page, agent).await?;
    page.gauge("control_streams", "Open server-sent event streams.", agent.observer.open_streams());
    outputs(&mut page, agent);
    process(&mut page, agent);
    Ok(page.0)
}

/// Writes the metrics of the agent's outputs: the data directory and the log.
fn outputs(page: &mut Exposition, agent: &Agent) {
    let storage = agent.node.handle().storage();
    page.gauge("storage_failing", "1 if writes to the data directory are failing.", u8::from(storage.failing.is_some()));
    page.counter("storage_lost_total", "Batches that could not be written to the data directory.", storage.lost);
    page.counter("log_dropped_total", "Log lines dropped because stderr was blocked or failed.", agent.log.dropped());
}

async fn health(page: &mut Exposition, agent: &Agent) -> Result<(), Problem> {
    let health = Health::with(agent, Freshness::Cached).await?;
    page.gauge("ready", "1 if /readyz passes.", u8::from(health.ready));
    let checks = health.results().map(|(check, passes)| (format!("check=\"{check}\""), u8::from(passes)));
    page.family(
        "health_check",
        "gauge",
        "1 if the check passes. `bruit health` shows the cause and remedy of a failure.",
        checks,
    );
    let slowdown = agent.node.handle().inspect(|full| full.swim().slowdown()).await?;
    page.gauge("probe_slowdown", "The factor by which slow round trips lengthen failure detection; 1 is normal.", slowdown);
    Ok(())
}

async fn membership(page: &mut Exposition, agent: &Agent) -> Result<(), Problem> {
    let look = agent.node.handle().inspect(|core| (core.swim().counters(), core.swim().health(), core.swim().is_isolated()));
    let (c, score, isolated) = look.await?;
    page.gauge("local_health_score", "Lifeguard local health score, from 0 (healthy) to 7.", score);
    page.gauge("isolated", "1 if no other member responds to this node.", u8::from(isolated));
    page.counter("probes_total", "Failure detector probes started.", c.probes);
    let stages = [("direct", c.probes_indirect), ("all", c.probes_failed)];
    page.counters("probe_failures_total", "Probes that were not acknowledged, by stage.", "stage", stages);
    page.counter("suspicions_begun_total", "Suspicions started by a failed local probe or a peer's report.", c.suspicions);
    let results = [("refuted", c.refuted), ("confirmed", c.declared_dead)];
    page.counters("suspicions_total", "Suspicions that ended on this node, by result.", "result", results);
    page.counter("refutations_total", "Times this node refuted a suspicion or death report about itself.", c.refutations);
    if let Some(view) = agent.node.view().await? {
        page.gauge("cluster_size", "Estimated number of nodes in the cluster, under partial membership.", view.size);
        let known = [("neighbour", view.neighbours.len()), ("reserve", view.reserve.len())];
        let known = known.map(|(is, n)| (format!("is=\"{is}\""), n));
        page.family("peers", "gauge", "Nodes in the active view (neighbour) and the passive view (reserve).", known);
    }
    let syncs = [("delta", c.deltas), ("full", c.full_syncs), ("sent_on", c.sent_on)];
    page.counters(
        "syncs_total",
        "Membership syncs: delta syncs started, full syncs served, and joining nodes redirected.",
        "kind",
        syncs,
    );
    let refused =
        [("news", c.news_dropped), ("talks", c.talks_refused), ("relays", c.relays_refused), ("members", c.members_refused)];
    page.counters(
        "membership_dropped_total",
        "Membership updates (news), sync sessions (talks), relays and members dropped at a limit.",
        "what",
        refused,
    );
    Ok(())
}

async fn events(page: &mut Exposition, agent: &Agent) -> Result<(), Problem> {
    let look = agent
        .node
        .handle()
        .inspect(|full| (full.events().counters(), full.events().missed(), full.core().carrier().map(|carrier| carrier.sent())));
    let (c, missed, carried) = look.await?;
    let kinds = [
        ("said", c.said),
        ("new", c.news),
        ("delivered", c.delivered),
        ("duplicate", c.duplicates),
        ("old", c.old),
        ("too_far", c.too_far),
        ("missed", missed),
    ];
    page.counters(
        "events_total",
        "User events on this node, by outcome; `said` counts those that originated here.",
        "kind",
        kinds,
    );
    let sent = [
        ("relayed", c.relayed),
        ("piggybacked", c.piggybacked),
        ("pushed", c.pushed),
        ("repaired", c.repaired),
        ("carried", carried.unwrap_or_default()),
    ];
    page.counters("event_copies_sent_total", "Copies of user events sent, by mechanism.", "how", sent);
    page.counter("events_backlog_dropped_total", "User events dropped from the send queue.", c.backlog_dropped);
    Ok(())
}

async fn traffic(page: &mut Exposition, agent: &Agent) -> Result<(), Problem> {
    let t = agent.node.traffic();
    let both = |transport: &str, dir: &str| format!("transport=\"{transport}\",dir=\"{dir}\"");
    let bytes = [
        (both("udp", "out"), t.packet_bytes_out),
        (both("udp", "in"), t.packet_bytes_in),
        (both("tcp", "out"), t.stream_bytes_out),
        (both("tcp", "in"), t.stream_bytes_in),
    ];
    page.family("bytes_total", "counter", "Payload bytes sent and received on the gossip sockets.", bytes);
    let packets = [(both("udp", "out"), t.packets_out), (both("udp", "in"), t.packets_in)];
    page.family("packets_total", "counter", "Datagrams sent and received on the gossip sockets.", packets);
    let errors = [
        ("packet_refused", t.packets_refused),
        ("packet_too_large", t.packets_too_large),
        ("stream_refused", t.streams_refused),
        ("accept", t.accept_errors),
        ("receive", t.receive_errors),
    ];
    page.counters("socket_errors_total", "Errors on the gossip sockets, by kind.", "what", errors);
    let counters = agent.node.counters().await?;
    let d = counters.dropped();
    let dropped = [
        ("unknown_peer", d.unknown_peer),
        ("unknown_message", d.unknown_message),
        ("too_large", d.too_large),
        ("forgotten_path", d.forgotten_path),
        ("stream_over", d.stream_over),
        ("stream_overflow", d.stream_overflow),
        ("outbound_full", d.outbound_full),
        ("inbound_full", d.inbound_full),
        ("held_full", d.held_full),
        ("contacts", d.contacts),
    ];
    page.counters("sends_dropped_total", "Sends and other operations that this node dropped, by reason.", "reason", dropped);
    let rejected = counters.rejected().iter().map(|(why, n)| (format!("reason=\"{why}\""), *n));
    page.family("packets_dropped_total", "counter", "Packets and messages from peers that were rejected, by reason.", rejected);
    multicast(page, agent).await
}

/// Writes the IP multicast metrics, if a group is configured.
async fn multicast(page: &mut Exposition, agent: &Agent) -> Result<(), Problem> {
    if let Some(group) = agent.node.multicast_group().await? {
        page.counter("multicast_sent_total", "Datagrams sent to the multicast group.", group.sent);
        page.counter(
            "multicast_received_total",
            "Valid datagrams received from other nodes through the multicast group.",
            group.received,
        );
        let refused = group.refused().iter().map(|(why, n)| (format!("why=\"{why}\""), *n));
        page.family("multicast_refused_total", "counter", "Multicast datagrams that were rejected, by reason.", refused);
    }
    Ok(())
}

fn process(page: &mut Exposition, agent: &Agent) {
    let start = unix_ms(agent.started_at) as f64 / 1000.0;
    page.process_metric("start_time_seconds", "gauge", "Start time of the agent, in seconds since the Unix epoch.", start);
    // The remaining metrics are only available on Linux.
    if let Ok(used) = process::cpu() {
        page.process_metric("cpu_seconds_total", "counter", "Total user and system CPU time, in seconds.", used.as_secs_f64());
    }
    if let Ok(bytes) = process::resident() {
        page.process_metric("resident_memory_bytes", "gauge", "Resident memory size, in bytes.", bytes);
    }
    if let Ok(files) = process::open_files() {
        page.process_metric("open_fds", "gauge", "Open file descriptors.", files);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn label_values_are_escaped() {
        assert_eq!(escaped("a\"b\\c\nd"), "a\\\"b\\\\c\\nd");
    }
}
