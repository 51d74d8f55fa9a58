//! Metrics for the membership protocol and its failure detector.

use crate::node::Node;
use crate::node::extension::Extension;
use crate::node::metrics::Exposition;
use crate::types::error::Stopped;
use crate::types::event::Event;
use bruit_stacks::swim::Status;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

const STATUSES: [(Status, &str); 4] = [
    (Status::Alive, "alive"),
    (Status::Dead, "dead"),
    (Status::Left, "left"),
    (Status::Suspect, "suspect"),
];

/// How often a member has changed to each of [`STATUSES`].
#[derive(Clone, Debug, Default)]
pub(crate) struct Transitions(Arc<[AtomicU64; STATUSES.len()]>);

impl Extension for Transitions {}

impl Transitions {
    pub(crate) fn count(&self, event: &Event) {
        let new = match event {
            Event::Up(_) => Status::Alive,
            Event::Suspect { .. } => Status::Suspect,
            Event::Down(_) => Status::Dead,
            Event::Left(_) => Status::Left,
            _ => return,
        };
        if let Some(i) = STATUSES.iter().position(|(status, _)| *status == new) {
            self.0[i].fetch_add(1, Relaxed);
        }
    }

    fn samples(&self) -> [(&'static str, u64); STATUSES.len()] {
        std::array::from_fn(|i| (STATUSES[i].1, self.0[i].load(Relaxed)))
    }
}

pub(super) async fn write(page: &mut Exposition, node: &Node) -> Result<(), Stopped> {
    let counts = node
        .handle()
        .inspect(|stack| STATUSES.map(|(status, name)| (name, stack.swim().member_count(status))));
    let counts = counts.await?.map(|(name, n)| (format!("state=\"{name}\""), n));
    page.family("members", "gauge", "Known members by status, including the local node.", counts);
    if let Some(transitions) = node.extension::<Transitions>() {
        let help = "Member status changes, by new status.";
        page.counters("member_transitions_total", help, "to", transitions.samples());
    }
    protocol(page, node).await
}

async fn protocol(page: &mut Exposition, node: &Node) -> Result<(), Stopped> {
    let slowdown = node.handle().inspect(|stack| stack.swim().diagnostics().slowdown()).await?;
    page.gauge(
        "probe_slowdown",
        "The factor by which slow round trips lengthen failure detection; 1 is normal.",
        slowdown,
    );
    let look = node
        .handle()
        .inspect(|core| (core.swim().counters(), core.swim().health(), core.swim().is_isolated()));
    let (c, score, isolated) = look.await?;
    page.gauge("local_health_score", "Lifeguard local health score, from 0 (healthy) to 7.", score);
    page.gauge("isolated", "1 if no other member responds to this node.", u8::from(isolated));
    page.counter("probes_total", "Failure detector probes started.", c.probes);
    let stages = [("direct", c.probes_indirect), ("all", c.probes_failed)];
    page.counters(
        "probe_failures_total",
        "Probes that were not acknowledged, by stage.",
        "stage",
        stages,
    );
    page.counter(
        "suspicions_begun_total",
        "Suspicions started by a failed local probe or a peer's report.",
        c.suspicions,
    );
    let results = [("refuted", c.refuted), ("confirmed", c.declared_dead)];
    page.counters(
        "suspicions_total",
        "Suspicions that ended on this node, by result.",
        "result",
        results,
    );
    page.counter(
        "refutations_total",
        "Times this node refuted a suspicion or death report about itself.",
        c.refutations,
    );
    if let Some(view) = node.view().await? {
        page.gauge(
            "cluster_size",
            "Estimated number of nodes in the cluster, under partial membership.",
            view.size,
        );
        let known = [("neighbour", view.neighbours.len()), ("reserve", view.reserve.len())];
        let known = known.map(|(role, n)| (format!("role=\"{role}\""), n));
        page.family(
            "peers",
            "gauge",
            "Nodes in the active view (neighbour) and the passive view (reserve).",
            known,
        );
    }
    let syncs = [("delta", c.deltas), ("full", c.full_syncs), ("redirected", c.sent_on)];
    page.counters(
        "syncs_total",
        "Membership syncs: delta syncs started, full syncs served, and joining nodes redirected.",
        "kind",
        syncs,
    );
    let refused = [
        ("updates", c.news_dropped),
        ("sync_sessions", c.talks_refused),
        ("relays", c.relays_refused),
        ("members", c.members_refused),
    ];
    page.counters(
        "membership_dropped_total",
        "Membership updates, sync sessions, relays and members dropped at a limit.",
        "kind",
        refused,
    );
    Ok(())
}
