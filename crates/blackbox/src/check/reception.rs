//! The rules for a cluster in which a firewall or a wrong MTU affects one node.

use super::{Rule, Timeline, Verdict, evidence};
use crate::history::reception::{Obstacle, PROGRESS_CHECK, Reception};
use crate::history::{Event, History};

pub(super) fn check(history: &History, timeline: &Timeline<'_>, verdict: &mut Verdict) {
    for (entry, reception) in
        history.select(
            |event| if let Event::Reception(reception) = event { Some(reception) } else { None },
        )
    {
        verdict.require(Rule::HealthyReceives, entry, true, String::new);
        for (rule, finding) in findings(reception) {
            verdict.require(rule, entry, false, || {
                evidence(finding, timeline.recent_faults(entry).take(1).chain([entry]))
            });
        }
    }
    for (entry, stalled) in history
        .select(|event| if let Event::StillStalled(nodes) = event { Some(nodes) } else { None })
    {
        verdict.require(Rule::StalledRepair, entry, stalled.is_empty(), || {
            let finding = format!("the check `{PROGRESS_CHECK}` fails after the faults");
            evidence(finding, timeline.recent_faults(entry).chain([entry]))
        });
    }
}

/// Lists what is wrong. Data may fail to cross the obstacle only if its receiver or the blocked
/// node reports a problem. The other nodes reach each other, so nothing excuses them from receiving
/// each other's data.
pub(crate) fn findings(reception: &Reception) -> Vec<(Rule, String)> {
    let Reception { blocked, obstacle, receivers } = reception;
    let is_reported =
        receivers.iter().any(|receiver| receiver.node == *blocked && receiver.reports_a_problem());
    let mut findings = Vec::new();
    for receiver in receivers {
        let node = receiver.node;
        let is_excused = |origin| {
            [node, origin].contains(blocked) && (is_reported || receiver.reports_a_problem())
        };
        if let Some(lacking) = receiver.lacks.iter().find(|lacking| !is_excused(lacking.origin)) {
            findings.push((
                Rule::HealthyReceives,
                format!("{node} lacks {lacking}, and no health check explains that"),
            ));
        }
        if *obstacle == Obstacle::WrongMtu
            && node == *blocked
            && let Some(lacking) = receiver.lacks.first()
            && !receiver.failed_checks.iter().any(|check| check == PROGRESS_CHECK)
        {
            findings.push((
                Rule::StalledRepair,
                format!("{node} lacks {lacking}, but passes the check `{PROGRESS_CHECK}`"),
            ));
        }
        if node != *blocked && !receiver.is_ready {
            findings.push((
                Rule::Readiness,
                format!("{node} is not ready, although only {blocked} is at fault"),
            ));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::builder::*;
    use crate::history::reception::{Publication, Receiver};
    use crate::node::{Node, NodeSet};

    /// Checks a reception in which n3 is blocked. `lacks` lists pairs of a receiver and an origin.
    fn violations(lacks: &[(Node, Node)], unhealthy: &[Node], unready: &[Node]) -> Vec<Rule> {
        let receiver = |node| Receiver {
            node,
            failed_checks: Vec::from_iter(unhealthy.contains(&node).then(|| "udp".into())),
            is_ready: !unready.contains(&node),
            lacks: lacks
                .iter()
                .filter(|pair| pair.0 == node)
                .map(|pair| Publication { origin: pair.1, kind: "event", serial: 1 })
                .collect(),
        };
        history()
            .push(Event::Reception(Reception {
                blocked: N3,
                obstacle: Obstacle::Firewall,
                receivers: NODES.map(receiver).into(),
            }))
            .violations()
    }

    #[test]
    fn a_blocked_node_receives_or_reports_a_problem() {
        assert_eq!(violations(&[], &[], &[]), OK);
        assert_eq!(violations(&[(N3, N1)], &[N3], &[N3]), OK);
        assert_eq!(violations(&[(N3, N1)], &[], &[]), [Rule::HealthyReceives]);
        assert_eq!(violations(&[(N3, N1)], &[N1], &[]), [Rule::HealthyReceives]);
    }

    #[test]
    fn a_healthy_node_may_lack_only_the_data_of_a_blocked_node_that_reports_a_problem() {
        assert_eq!(violations(&[(N1, N3)], &[N3], &[]), OK);
        assert_eq!(violations(&[(N1, N3)], &[N1], &[]), OK);
        assert_eq!(violations(&[(N1, N3)], &[], &[]), [Rule::HealthyReceives]);
        assert_eq!(violations(&[(N1, N2)], &[N3], &[]), [Rule::HealthyReceives]);
    }

    #[test]
    fn only_the_progress_check_explains_a_wrong_mtu() {
        let failing = |check: &str| {
            let lacks = vec![Publication { origin: N1, kind: "large kv value", serial: 1 }];
            let failed_checks = vec![check.into()];
            let receivers = vec![Receiver { node: N3, failed_checks, is_ready: true, lacks }];
            let reception = Reception { blocked: N3, obstacle: Obstacle::WrongMtu, receivers };
            history().push(Event::Reception(reception)).violations()
        };
        assert_eq!(failing(PROGRESS_CHECK), OK);
        assert_eq!(failing("udp"), [Rule::StalledRepair]);
        assert_eq!(failing("clock"), [Rule::HealthyReceives, Rule::StalledRepair]);
    }

    #[test]
    fn no_node_stays_stalled_after_the_faults() {
        let stalled = |nodes| history().push(Event::StillStalled(nodes)).violations();
        assert_eq!(stalled(NodeSet::EMPTY), OK);
        assert_eq!(stalled(NodeSet::of(N1)), [Rule::StalledRepair]);
    }

    #[test]
    fn the_fault_of_a_peer_does_not_make_a_node_unready() {
        assert_eq!(violations(&[], &[N3], &[N3]), OK);
        assert_eq!(violations(&[], &[N3], &[N1]), [Rule::Readiness]);
    }
}
