//! The rules of queries.

use super::{Rule, Timeline, Verdict, evidence};
use crate::history::queries::{Event, NodeResult, Query, Run};
use crate::history::{self, Entry, History};
use crate::node::{Node, NodeSet};
use std::collections::BTreeMap;
use std::time::Duration;

/// The time that a handler may take between checking the deadline and creating the process.
const FORK_ALLOWANCE: Duration = Duration::from_secs(1);

/// The runs of one query on one node.
type Runs<'a> = [(&'a Entry, &'a Run)];

pub(super) fn check(history: &History, timeline: &Timeline<'_>, verdict: &mut Verdict) {
    let events = || {
        history.select(
            |event| if let history::Event::Queries(event) = event { Some(event) } else { None },
        )
    };
    let mut runs: BTreeMap<(u64, Node), Vec<(&Entry, &Run)>> = BTreeMap::new();
    for (entry, event) in events() {
        let Event::Run(run) = event else { continue };
        let same = runs.entry((run.serial, run.node)).or_default();
        same.push((entry, run));
        verdict.require(Rule::QueryOnce, entry, same.len() == 1, || {
            let entries = timeline.recent_faults(entry).chain(same.iter().map(|(entry, _)| *entry));
            evidence(
                format!("query {} ran {} times at {}", run.serial, same.len(), run.node),
                entries,
            )
        });
    }
    for (entry, event) in events() {
        let Event::Query { node: sender, is_settled, query } = event else { continue };
        let mut require = |rule, runs: &Runs<'_>, finding: Option<String>| {
            verdict.require(rule, entry, finding.is_none(), || {
                let entries = timeline
                    .recent_faults(entry)
                    .chain(runs.iter().map(|(entry, _)| *entry))
                    .chain([entry]);
                evidence(
                    format!("query {}: {}", query.serial, finding.unwrap_or_default()),
                    entries,
                )
            });
        };
        if *is_settled {
            require(
                Rule::QueryCompletion,
                &[],
                (!query.has_succeeded_on(history.nodes)).then(|| "not all nodes succeed".into()),
            );
        }
        if timeline.has_been_cut_off_since_start(*sender, entry.span) {
            let is_alone =
                query.start.is_some_and(|(_, addressed)| addressed.without(*sender).is_empty());
            require(
                Rule::FalseSuccess,
                &[],
                is_alone.then(|| format!("{sender} takes itself for all members")),
            );
        }
        require(Rule::QueryResult, &[], wrong_coverage(query));
        for node in history.nodes.iter() {
            let runs = runs.get(&(query.serial, node)).map_or(&[][..], Vec::as_slice);
            let result = query.results.iter().find(|result| result.node == node);
            let is_addressed = query.start.is_none_or(|(_, addressed)| addressed.contains(node));
            require(
                Rule::QueryResult,
                runs,
                (!is_addressed && !runs.is_empty()).then(|| format!("{node} ran it unaddressed")),
            );
            if let Some(result) = result {
                require(Rule::QueryResult, runs, wrong_result(result, runs));
            }
            if let (Some(deadline), Some((_, run))) = (latest_deadline(query, result), runs.last())
            {
                let late = run.started.saturating_sub(deadline);
                require(
                    Rule::QueryDeadline,
                    runs,
                    (late > FORK_ALLOWANCE).then(|| format!("{node} started it {late:?} late")),
                );
            }
        }
    }
}

/// Returns an upper bound for a node's deadline. A turn begins before its result, and without turns
/// before the start is reported.
fn latest_deadline(query: &Query, result: Option<&NodeResult>) -> Option<Duration> {
    let began = if query.is_rolling { result?.received } else { query.start?.0 };
    Some(began + query.timeout)
}

fn wrong_coverage(query: &Query) -> Option<String> {
    let addressed = query.start.map_or(NodeSet::EMPTY, |(_, addressed)| addressed);
    let reported: NodeSet = query.results.iter().map(|result| result.node).collect();
    let is_covered = if query.is_complete {
        reported == addressed
    } else {
        reported.difference(addressed).is_empty()
    };
    (!is_covered || reported.len() != query.results.len())
        .then(|| "the addressed nodes do not have one result each".into())
}

fn wrong_result(
    NodeResult { node, outcome, output, .. }: &NodeResult,
    runs: &Runs<'_>,
) -> Option<String> {
    let is_consistent = match outcome.as_str() {
        "ok" => runs.iter().any(|(_, run)| run.succeeds && run.output == *output),
        // A query also fails, without output, if its handler disconnects or its deadline ends the
        // command.
        "failed" => output.is_empty() || runs.iter().any(|(_, run)| run.output == *output),
        "silent" => true,
        _ => runs.is_empty(),
    };
    (!is_consistent).then(|| {
        format!(
            "the result of {node} is `{outcome}` with {output:?}, which does not match its runs"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::builder::*;
    use crate::faults::Fault;

    const SECOND: Duration = Duration::from_secs(1);

    impl Builder {
        fn run(self, run: Run) -> Self {
            self.push(history::Event::Queries(Event::Run(run)))
        }

        fn ask(self, query: Query) -> Self {
            self.push(history::Event::Queries(Event::Query { node: N1, is_settled: false, query }))
        }
    }

    fn run(node: Node) -> Run {
        Run { node, serial: 1, started: Duration::ZERO, output: "out".into(), succeeds: true }
    }

    /// A complete query that started at time 0, whose results arrived after five seconds.
    fn query(results: &[(Node, &str, &str)]) -> Query {
        let result = |&(node, outcome, output): &(Node, &str, &str)| NodeResult {
            node,
            received: 5 * SECOND,
            outcome: outcome.into(),
            output: output.into(),
        };
        let start = Some((Duration::ZERO, results.iter().map(|result| result.0).collect()));
        Query {
            serial: 1,
            timeout: SECOND,
            is_rolling: false,
            start,
            results: results.iter().map(result).collect(),
            is_complete: true,
        }
    }

    #[test]
    fn a_query_runs_at_most_once_on_a_node() {
        assert_eq!(
            history().run(run(N1)).run(run(N2)).run(Run { serial: 2, ..run(N2) }).violations(),
            OK
        );
        assert_eq!(history().run(run(N2)).restart(N2).run(run(N2)).violations(), [Rule::QueryOnce]);
    }

    #[test]
    fn a_query_does_not_start_after_its_deadline() {
        let silent = || query(&[(N2, "silent", "")]);
        let started_at = |query, seconds| {
            history().ask(query).run(Run { started: SECOND * seconds, ..run(N2) }).violations()
        };
        assert_eq!(started_at(silent(), 1), OK);
        assert_eq!(started_at(silent(), 3), [Rule::QueryDeadline]);
        assert_eq!(
            started_at(Query { results: Vec::new(), is_complete: false, ..silent() }, 3),
            [Rule::QueryDeadline]
        );
        assert_eq!(started_at(Query { is_rolling: true, ..silent() }, 3), OK);
        assert_eq!(started_at(Query { is_rolling: true, ..silent() }, 8), [Rule::QueryDeadline]);
    }

    #[test]
    fn an_answer_is_that_of_a_run() {
        let ok = || query(&[(N2, "ok", "out")]);
        assert_eq!(history().run(run(N2)).ask(ok()).violations(), OK);
        assert_eq!(history().ask(ok()).violations(), [Rule::QueryResult]);
        for wrong in [Run { output: "other".into(), ..run(N2) }, Run { succeeds: false, ..run(N2) }]
        {
            assert_eq!(history().run(wrong).ask(ok()).violations(), [Rule::QueryResult]);
        }
        assert_eq!(history().ask(query(&[(N2, "failed", "")])).violations(), OK);
        assert_eq!(
            history().ask(query(&[(N2, "failed", "out")])).violations(),
            [Rule::QueryResult]
        );
    }

    #[test]
    fn a_refused_skipped_or_unaddressed_node_never_runs_the_query() {
        for outcome in ["no_handler", "skipped", "busy", "unsupported"] {
            let asked = history().ask(query(&[(N2, outcome, "")]));
            assert_eq!(asked.clone().violations(), OK);
            assert_eq!(asked.run(run(N2)).violations(), [Rule::QueryResult], "{outcome}");
        }
        assert_eq!(
            history().ask(query(&[(N2, "silent", "")])).run(run(N3)).violations(),
            [Rule::QueryResult]
        );
    }

    #[test]
    fn each_addressed_node_has_one_result() {
        assert_eq!(
            history().ask(query(&[(N2, "silent", ""), (N2, "busy", "")])).violations(),
            [Rule::QueryResult]
        );
        let incomplete = Query {
            start: Some((Duration::ZERO, NodeSet::first(3))),
            ..query(&[(N2, "silent", "")])
        };
        assert_eq!(
            history().ask(Query { is_complete: false, ..incomplete.clone() }).violations(),
            OK
        );
        assert_eq!(history().ask(incomplete).violations(), [Rule::QueryResult]);
    }

    #[test]
    fn a_node_that_starts_cut_off_does_not_query_only_itself() {
        let alone = || query(&[(N1, "no_handler", "")]);
        let cut_off = history().fault(Fault::Kill(N1)).isolate(N1).fault(Fault::Start(N1));
        assert_eq!(cut_off.clone().ask(alone()).violations(), [Rule::FalseSuccess]);
        assert_eq!(cut_off.clone().ask(Query::default()).violations(), OK);
        assert_eq!(cut_off.fault(Fault::Heal).ask(alone()).violations(), OK);
    }

    #[test]
    fn all_nodes_succeed_after_the_faults() {
        let settled = |last| {
            let query = query(&[(N1, "ok", "out"), (N2, "ok", "out"), (N3, last, "out")]);
            let ran = NODES.map(run).into_iter().fold(history(), Builder::run);
            ran.push(history::Event::Queries(Event::Query { node: N1, is_settled: true, query }))
                .violations()
        };
        assert_eq!(settled("ok"), OK);
        assert_eq!(settled("silent"), [Rule::QueryCompletion]);
    }
}
