//! Metrics for the membership protocol and its failure detector.

use crate::agent::Agent;
use crate::metrics::Exposition;
use bruit_http::Problem;

pub(super) async fn write(page: &mut Exposition, agent: &Agent) -> Result<(), Problem> {
    let slowdown = agent.node.handle().inspect(|full| full.swim().slowdown()).await?;
    page.gauge(
        "probe_slowdown",
        "The factor by which slow round trips lengthen failure detection; 1 is normal.",
        slowdown,
    );
    let look = agent
        .node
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
    if let Some(view) = agent.node.view().await? {
        page.gauge(
            "cluster_size",
            "Estimated number of nodes in the cluster, under partial membership.",
            view.size,
        );
        let known = [("neighbour", view.neighbours.len()), ("reserve", view.reserve.len())];
        let known = known.map(|(is, n)| (format!("is=\"{is}\""), n));
        page.family(
            "peers",
            "gauge",
            "Nodes in the active view (neighbour) and the passive view (reserve).",
            known,
        );
    }
    let syncs = [("delta", c.deltas), ("full", c.full_syncs), ("sent_on", c.sent_on)];
    page.counters(
        "syncs_total",
        "Membership syncs: delta syncs started, full syncs served, and joining nodes redirected.",
        "kind",
        syncs,
    );
    let refused = [
        ("news", c.news_dropped),
        ("talks", c.talks_refused),
        ("relays", c.relays_refused),
        ("members", c.members_refused),
    ];
    page.counters(
        "membership_dropped_total",
        "Membership updates (news), sync sessions (talks), relays and members dropped at a limit.",
        "what",
        refused,
    );
    Ok(())
}
