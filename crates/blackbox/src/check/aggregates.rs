//! The rules of aggregates.

use super::register::Register;
use super::{Rule, Timeline, Verdict, evidence};
use crate::history::aggregates::{Event, Summary, gauge, level};
use crate::history::{self, History, Span};
use crate::node::{Node, NodeSet};

pub(super) fn check(history: &History, timeline: &Timeline<'_>, verdict: &mut Verdict) {
    let events = || {
        history.select(|event| {
            if let history::Event::Aggregates(event) = event { Some(event) } else { None }
        })
    };
    let register = |owner| {
        let writes = events().filter_map(|(entry, event)| match event {
            Event::Set { node, level, outcome } if *node == owner => {
                Some((entry.span, *level, outcome))
            }
            _ => None,
        });
        Register::new(timeline, owner, writes)
    };
    let gauges: Vec<Register<u8>> = history.nodes.iter().map(register).collect();
    for (entry, event) in events() {
        let Event::Query { node, is_settled, answer } = event else { continue };
        let mut require = |rule, finding: Option<String>| {
            verdict.require(rule, entry, finding.is_none(), || {
                evidence(
                    format!("at {node}, {}", finding.unwrap_or_default()),
                    timeline.recent_faults(entry).chain([entry]),
                )
            });
        };
        if *is_settled {
            let is_complete =
                answer.as_ref().is_ok_and(|summary| summary.answered == history.nodes.len());
            require(Rule::AggregateCoverage, (!is_complete).then(|| "not all nodes answer".into()));
        }
        if timeline.has_been_cut_off_since_start(*node, entry.span) {
            let is_complete = answer.as_ref().is_ok_and(|summary| summary.answered == summary.of);
            require(
                Rule::FalseSuccess,
                is_complete
                    .then(|| "all members answer, but the node has never reached one".into()),
            );
        }
        if let Ok(summary) = answer {
            let is_accounted = summary.answered + summary.missing.len() + summary.unnamed
                == summary.of
                && summary.of <= gauges.len();
            require(
                Rule::AggregateCoverage,
                (!is_accounted).then(|| "the answered and the missing nodes do not add up".into()),
            );
            require(Rule::AggregateValue, wrong_value(summary, entry.span, &gauges));
        }
    }
}

fn wrong_value(summary: &Summary, span: Span, gauges: &[Register<u8>]) -> Option<String> {
    let nodes = NodeSet::first(gauges.len());
    let levels: Vec<(Node, u8)> =
        nodes.iter().filter_map(|node| Some((node, level(node, summary.sum as u64)?))).collect();
    let values: Vec<(Node, f64)> =
        levels.iter().map(|(node, level)| (*node, gauge(*node, *level) as f64)).collect();
    if let Some((node, level)) =
        levels.iter().find(|(node, level)| !gauges[node.0].may_hold(&Some(*level), span))
    {
        return Some(format!(
            "the sum includes level {level} of {node}, which that node did not have during the \
             query"
        ));
    }
    if let Some((node, _)) = levels.iter().find(|(node, _)| summary.missing.contains(*node)) {
        return Some(format!("the sum includes {node}, which is reported as missing"));
    }
    let expected = (
        values.iter().map(|(_, value)| value).sum(),
        values.len(),
        values.first().copied(),
        values.last().copied(),
    );
    if (summary.sum, summary.count, summary.min, summary.max) != expected {
        return Some(format!("the sum, count, minimum and maximum are not those of {values:?}"));
    }
    let absent = nodes
        .difference(summary.missing)
        .iter()
        .filter(|node| level(*node, summary.sum as u64).is_none());
    let without_gauge = absent.filter(|node| gauges[node.0].may_hold(&None, span)).count();
    let is_plausible = (summary.count..=summary.count + without_gauge).contains(&summary.answered);
    (!is_plausible).then(|| {
        format!(
            "{} nodes answered, but the sum includes {} gauges",
            summary.answered, summary.count
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::builder::*;
    use crate::faults::Fault;
    use crate::history::Outcome;

    impl Builder {
        fn set_gauge(self, node: Node, level: Option<u8>) -> Self {
            self.push(history::Event::Aggregates(Event::Set {
                node,
                level,
                outcome: Outcome::Acknowledged,
            }))
        }

        fn query(self, is_settled: bool, summary: Summary) -> Self {
            self.push(history::Event::Aggregates(Event::Query {
                node: N1,
                is_settled,
                answer: Ok(summary),
            }))
        }
    }

    /// All nodes have level 1.
    fn filled() -> Builder {
        NODES.into_iter().fold(history(), |history, node| history.set_gauge(node, Some(1)))
    }

    /// A complete answer with these levels, where 0 stands for no gauge.
    fn summary(levels: [u8; 3]) -> Summary {
        let values = NODES.map(|node| (node, gauge(node, levels[node.0]) as f64));
        let values: Vec<_> = values.into_iter().filter(|(_, value)| *value > 0.0).collect();
        let (sum, min, max) = (
            values.iter().map(|(_, value)| value).sum(),
            values.first().copied(),
            values.last().copied(),
        );
        Summary {
            count: values.len(),
            sum,
            min,
            max,
            answered: 3,
            of: 3,
            missing: NodeSet::EMPTY,
            unnamed: 0,
        }
    }

    fn without_n3() -> Summary {
        Summary { answered: 2, missing: NodeSet::of(N3), ..summary([1, 1, 0]) }
    }

    #[test]
    fn an_aggregate_has_the_current_gauges() {
        assert_eq!(filled().query(true, summary([1, 1, 1])).violations(), OK);
        assert_eq!(
            filled().query(false, summary([1, 2, 1])).violations(),
            [Rule::AggregateValue],
            "counted twice"
        );
        let changed = filled().set_gauge(N2, Some(5));
        assert_eq!(
            changed.clone().query(false, summary([1, 1, 1])).violations(),
            [Rule::AggregateValue]
        );
        assert_eq!(changed.query(false, summary([1, 1, 1])).overlapping(1).violations(), OK);
    }

    #[test]
    fn a_gauge_ends_with_its_process_or_its_removal() {
        for history in [filled().restart(N3), filled().set_gauge(N3, None)] {
            assert_eq!(history.clone().query(true, summary([1, 1, 0])).violations(), OK);
            assert_eq!(
                history.query(true, summary([1, 1, 1])).violations(),
                [Rule::AggregateValue]
            );
        }
        assert_eq!(filled().query(true, summary([1, 1, 0])).violations(), [Rule::AggregateValue]);
    }

    #[test]
    fn a_node_that_starts_cut_off_does_not_take_itself_for_the_cluster() {
        let alone = || Summary { answered: 1, of: 1, ..summary([1, 0, 0]) };
        let cut_off = history()
            .fault(Fault::Kill(N1))
            .isolate(N1)
            .fault(Fault::Start(N1))
            .set_gauge(N1, Some(1));
        assert_eq!(cut_off.clone().query(false, alone()).violations(), [Rule::FalseSuccess]);
        assert_eq!(
            cut_off.clone().query(false, Summary { of: 3, unnamed: 2, ..alone() }).violations(),
            OK
        );
        assert_eq!(cut_off.fault(Fault::Heal).query(false, alone()).violations(), OK);
    }

    #[test]
    fn the_figures_of_an_answer_agree() {
        let correct = || summary([1, 1, 1]);
        let missing = Summary { answered: 2, missing: NodeSet::of(N3), ..correct() };
        for wrong in [
            Summary { count: 2, ..correct() },
            Summary { max: Some((N2, 65536.0)), ..correct() },
            missing,
        ] {
            assert_eq!(filled().query(false, wrong).violations(), [Rule::AggregateValue]);
        }
    }

    #[test]
    fn an_answer_names_the_missing_nodes_and_has_none_after_the_faults() {
        assert_eq!(filled().query(false, without_n3()).violations(), OK);
        assert_eq!(filled().query(true, without_n3()).violations(), [Rule::AggregateCoverage]);
        assert_eq!(
            filled().query(false, Summary { missing: NodeSet::EMPTY, ..without_n3() }).violations(),
            [Rule::AggregateCoverage]
        );
    }
}
