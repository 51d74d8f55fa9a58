//! The rules of when a node must be ready and serve.

use super::{Rule, Timeline, Verdict, evidence};
use crate::faults::Fault;
use crate::history::availability::{Availability, Occasion};
use crate::history::{Event, History, Span};
use crate::node::NodeSet;

pub(super) fn check(history: &History, timeline: &Timeline<'_>, verdict: &mut Verdict) {
    let observations = history.select(|event| {
        if let Event::Availability(observed) = event { Some(observed) } else { None }
    });
    for (entry, availability) in observations {
        let Availability { node, occasion, unready, refused, .. } = availability;
        let mut require = |rule, holds, finding: &str| {
            verdict.require(rule, entry, holds, || {
                evidence(format!("{node} {finding}"), timeline.recent_faults(entry).chain([entry]))
            });
        };
        match occasion {
            Occasion::BecameReady => {
                require(
                    Rule::Readiness,
                    unready.is_some() || refused.is_empty(),
                    "passes /readyz, but refuses requests",
                );
            }
            Occasion::Resumed => require(
                Rule::Resumption,
                availability.is_serving(),
                "does not serve without the absent nodes",
            ),
            Occasion::OthersJoin => {
                require(
                    Rule::ScaleUp,
                    refused.is_empty(),
                    "refuses requests while other nodes join",
                );
                // A node whose datagrams reach none of several peers must assume that the fault is
                // its own.
                let is_excused = count_udp_blocks(history.nodes, timeline, entry.span) > 1;
                require(
                    Rule::ScaleUp,
                    unready.is_none() || is_excused,
                    "is not ready while other nodes join",
                );
            }
        }
    }
}

/// Returns the number of nodes that receive no datagrams at the start of `span`.
fn count_udp_blocks(nodes: NodeSet, timeline: &Timeline<'_>, span: Span) -> usize {
    let last = |fault| {
        timeline.faults(fault).map(|applied| applied.end).filter(|end| *end < span.start).last()
    };
    nodes.iter().filter(|node| last(Fault::BlockUdp(*node)) > last(Fault::Heal)).count()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::builder::*;

    fn serving(occasion: Occasion) -> Availability {
        Availability {
            node: N1,
            occasion,
            unready: None,
            refused: Vec::new(),
            has_current_list: true,
        }
    }

    fn refusing(occasion: Occasion) -> Availability {
        Availability {
            refused: vec!["/v1/services/web (not-synced)".into()],
            has_current_list: false,
            ..serving(occasion)
        }
    }

    fn stale(occasion: Occasion) -> Availability {
        Availability { has_current_list: false, ..serving(occasion) }
    }

    fn unready(availability: Availability) -> Availability {
        Availability { unready: Some("joined failed".into()), ..availability }
    }

    impl Builder {
        fn ends_with(self, availability: Availability) -> Vec<Rule> {
            self.push(Event::Availability(availability)).violations()
        }
    }

    #[test]
    fn a_ready_node_refuses_nothing() {
        let occasion = Occasion::BecameReady;
        assert_eq!(history().ends_with(serving(occasion)), OK);
        assert_eq!(history().ends_with(stale(occasion)), OK);
        assert_eq!(history().ends_with(unready(refusing(occasion))), OK);
        assert_eq!(history().ends_with(refusing(occasion)), [Rule::Readiness]);
    }

    #[test]
    fn nodes_that_resume_are_ready_and_have_a_current_list() {
        let occasion = Occasion::Resumed;
        assert_eq!(history().ends_with(serving(occasion)), OK);
        for wrong in [refusing(occasion), stale(occasion), unready(serving(occasion))] {
            assert_eq!(history().ends_with(wrong), [Rule::Resumption]);
        }
    }

    #[test]
    fn joiners_take_neither_the_list_nor_the_readiness_away() {
        let occasion = Occasion::OthersJoin;
        assert_eq!(history().ends_with(serving(occasion)), OK);
        assert_eq!(history().ends_with(refusing(occasion)), [Rule::ScaleUp]);
        assert_eq!(history().ends_with(unready(serving(occasion))), [Rule::ScaleUp]);
    }

    #[test]
    fn several_blocked_joiners_excuse_only_the_readiness() {
        let occasion = Occasion::OthersJoin;
        let one = history().fault(Fault::BlockUdp(N2));
        let two = one.clone().fault(Fault::BlockUdp(N3));
        assert_eq!(one.ends_with(unready(serving(occasion))), [Rule::ScaleUp]);
        assert_eq!(two.clone().ends_with(unready(serving(occasion))), OK);
        assert_eq!(two.clone().ends_with(unready(refusing(occasion))), [Rule::ScaleUp]);
        assert_eq!(two.fault(Fault::Heal).ends_with(unready(serving(occasion))), [Rule::ScaleUp]);
    }
}
