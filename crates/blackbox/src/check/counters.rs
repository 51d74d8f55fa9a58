//! The rules of counters.

use super::{Rule, Timeline, Verdict, evidence};
use crate::faults::Fault;
use crate::history::counters::Event;
use crate::history::{self, ClusterEvent, Entry, History, Outcome, Span};
use crate::node::Node;

struct Count {
    span: Span,
    node: Node,
    key: u8,
    amount: u64,
    is_acknowledged: bool,
}

struct Read<'a> {
    entry: &'a Entry,
    node: Node,
    key: u8,
    is_settled: bool,
    day: u64,
    used: Option<u64>,
}

struct Log<'a> {
    timeline: &'a Timeline<'a>,
    /// The calls that may have counted.
    counts: Vec<Count>,
    reads: Vec<Read<'a>>,
}

pub(super) fn check(history: &History, timeline: &Timeline<'_>, verdict: &mut Verdict) {
    let log = Log::new(history, timeline);
    for read in &log.reads {
        let Read { entry, node, key, used, .. } = *read;
        let mut require = |rule, holds, finding: &str| {
            verdict.require(rule, entry, holds, || {
                let entries = timeline.recent_faults(entry).chain([entry]);
                evidence(format!("at {node}, the count of key {key} {finding}"), entries)
            });
        };
        if read.is_settled {
            // The reads of one attempt have the same start.
            let mut others = log.reads.iter().filter(|it| it.entry.span.start == entry.span.start);
            let agree = used.is_some() && others.all(|it| !it.is_settled || it.used == used);
            require(Rule::CounterAgreement, agree, "is missing, or differs from another node's");
        }
        let Some(used) = used else { continue };
        let begun = log.counts.iter().filter(|it| it.key == key && it.span.start < entry.span.end);
        let most: u64 = begun.map(|count| count.amount).sum();
        require(Rule::CounterExcess, used <= most, &format!("exceeds the {most} counted"));
        if log.is_in_first_window(read) {
            let least = log.least(read);
            require(Rule::CounterLoss, used >= least, &format!("is below the {least} kept"));
        }
    }
}

impl<'a> Log<'a> {
    fn new(history: &'a History, timeline: &'a Timeline<'a>) -> Log<'a> {
        let mut log = Log { timeline, counts: Vec::new(), reads: Vec::new() };
        for entry in &history.entries {
            let history::Event::Counters(event) = &entry.event else { continue };
            match *event {
                Event::Count { outcome: Outcome::Refused(_), .. } => {}
                Event::Count { node, key, amount, ref outcome } => {
                    let is_acknowledged = *outcome == Outcome::Acknowledged;
                    log.counts.push(Count { span: entry.span, node, key, amount, is_acknowledged });
                }
                Event::Read { node, key, is_settled, day, ref answer } => {
                    let used = answer.as_ref().ok().copied();
                    log.reads.push(Read { entry, node, key, is_settled, day, used });
                }
            }
        }
        log
    }

    /// Whether the window of the round's first counts is still current on every clock.
    fn is_in_first_window(&self, read: &Read<'_>) -> bool {
        let mut steps = self.timeline.spans(|event| {
            matches!(event, ClusterEvent::Fault(Fault::StepClock { .. } | Fault::AdvanceClocks))
        });
        read.day == self.reads[0].day && steps.all(|step| step.start > read.entry.span.end)
    }

    /// Returns the least that a read may show: what all nodes last agreed on, if the node can have
    /// it, and what running processes have counted since, if it must have arrived.
    fn least(&self, read: &Read<'_>) -> u64 {
        let span = read.entry.span;
        let earlier = |it: &&Read<'_>| it.entry.span.start < span.start && it.key == read.key;
        let agreed = Vec::from_iter(self.reads.iter().filter(|it| it.is_settled).filter(earlier));
        let Some(last) = agreed.last() else { return 0 };
        let since = Span { start: last.entry.span.start, end: span.end };
        let has_run = |node, from| {
            self.timeline.stops(node).all(|stop| stop.end < from || stop.start > span.end)
        };
        let mut holders = agreed.iter().filter(|it| it.entry.span.start == since.start);
        let is_kept = has_run(read.node, since.start)
            || (holders.any(|holder| has_run(holder.node, since.start))
                && (read.is_settled || self.can_copy(since)));
        let arrived = self.counts.iter().filter(|count| {
            count.key == read.key
                && count.is_acknowledged
                && (since.start..span.start).contains(&count.span.end)
                && (read.is_settled || count.node == read.node)
                && has_run(count.node, count.span.start)
        });
        let base = if is_kept { last.used.unwrap_or_default() } else { 0 };
        base + arrived.map(|count| count.amount).sum::<u64>()
    }

    /// Whether a node that starts within `span` finds all running nodes.
    fn can_copy(&self, span: Span) -> bool {
        let mut new_seeds = self
            .timeline
            .spans(|event| matches!(event, ClusterEvent::Fault(Fault::SetSeeds { .. })));
        self.timeline.is_connected(span)
            && new_seeds.all(|at| at.end < span.start || at.start > span.end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::builder::*;

    impl Builder {
        fn count(self, node: Node, amount: u64, outcome: Outcome) -> Self {
            self.push(history::Event::Counters(Event::Count { node, key: 0, amount, outcome }))
        }

        fn read_count(self, node: Node, used: u64) -> Self {
            let event = Event::Read { node, key: 0, is_settled: false, day: 1, answer: Ok(used) };
            self.push(history::Event::Counters(event))
        }

        fn settle_counts(mut self, counts: [u64; 3]) -> Self {
            for (node, used) in NODES.into_iter().zip(counts) {
                let event =
                    Event::Read { node, key: 0, is_settled: true, day: 1, answer: Ok(used) };
                self = self.push(history::Event::Counters(event));
            }
            self.starting_together(3)
        }
    }

    fn five_everywhere() -> Builder {
        history().settle_counts([0; 3]).count(N1, 5, Outcome::Acknowledged).settle_counts([5; 3])
    }

    #[test]
    fn count_includes_only_calls_that_may_have_counted() {
        let calls = five_everywhere().count(N2, 1, unknown()).count(N2, 2, refused());
        assert_eq!(calls.clone().read_count(N1, 6).violations(), OK);
        assert_eq!(calls.read_count(N1, 7).violations(), [Rule::CounterExcess]);
    }

    #[test]
    fn nodes_agree_after_the_faults() {
        let history = five_everywhere().count(N2, 1, unknown());
        assert_eq!(history.settle_counts([5, 6, 5]).violations(), [Rule::CounterAgreement]);
    }

    #[test]
    fn restarted_node_answers_only_with_the_earlier_counts() {
        let restarted = five_everywhere().restart(N1);
        assert_eq!(restarted.clone().read_count(N1, 0).violations(), [Rule::CounterLoss]);
        assert_eq!(restarted.clone().isolate(N1).read_count(N1, 0).violations(), OK);
        assert_eq!(restarted.restart(N2).restart(N3).read_count(N1, 0).violations(), OK);
    }

    #[test]
    fn count_of_a_running_process_reaches_all() {
        let counted = five_everywhere().restart(N1).count(N1, 1, Outcome::Acknowledged);
        assert_eq!(counted.clone().read_count(N2, 5).violations(), OK);
        assert_eq!(counted.clone().settle_counts([5; 3]).violations(), [Rule::CounterLoss]);
        assert_eq!(counted.restart(N1).settle_counts([5; 3]).violations(), OK);
    }
}
