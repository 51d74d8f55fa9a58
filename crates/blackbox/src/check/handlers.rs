//! The rules of event handlers, which run with a cursor and `--skip-late`.

#[cfg(test)]
mod tests;

use super::sent::{self, Sent};
use super::{Rule, Timeline, Verdict, evidence};
use crate::history::events::{self, Serial};
use crate::history::handlers::{Event, Run};
use crate::history::{self, Entry, History, Span};
use crate::node::{Node, NodeSet};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The reasons that are accepted for a retained version that a handler has not run.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Excuses {
    /// A later version of the same process has run, so this one never will.
    Certain,
    /// Its run may have been interrupted, or a later version of any process of its node may have
    /// made it late.
    Possible,
}

/// The state of the cluster at the end of a catch-up.
struct CatchUp<'a> {
    time: Duration,
    retained: &'a BTreeSet<Serial>,
    excuses: Excuses,
}

/// Checks the handler of one node.
struct Checker<'a> {
    history: &'a History,
    timeline: &'a Timeline<'a>,
    node: Node,
    versions: BTreeMap<Serial, Sent<'a>>,
    runs: Vec<(&'a Entry, Run)>,
    /// When the handler of the node's replacement created its cursor.
    new_cursor: Option<Span>,
}

pub(super) fn check(history: &History, timeline: &Timeline<'_>, verdict: &mut Verdict) {
    for node in history.nodes.iter() {
        let checker = Checker::new(history, timeline, node);
        checker.check_once(verdict);
        checker.check_order(verdict);
        checker.check_backlogs(verdict);
        checker.check_settled(verdict);
    }
    for (entry, event) in handler_events(history) {
        if matches!(event, Event::Stop { .. } | Event::Failure { .. }) {
            verdict.require(
                Rule::HandlerProcess,
                entry,
                matches!(event, Event::Stop { .. }),
                || {
                    evidence(
                        "a handler failed; see its log".into(),
                        timeline.recent_faults(entry).chain([entry]),
                    )
                },
            );
        }
    }
}

/// Whether every handler has run what it must, if the windows hold these events now.
pub(crate) fn is_caught_up(
    history: &History,
    retained: &BTreeSet<Serial>,
    excuses: Excuses,
) -> bool {
    let timeline = Timeline::new(history);
    let catch_up = CatchUp { time: Duration::MAX, retained, excuses };
    history
        .nodes
        .iter()
        .all(|node| Checker::new(history, &timeline, node).lost(&catch_up).is_empty())
}

/// The events in these windows, without the versions that a node has run and evicted. Windows fill
/// in the order of arrival, so a returning node can hear that a version is gone which one retains.
pub(crate) fn due_events(
    history: &History,
    windows: &[(Node, BTreeSet<Serial>)],
) -> BTreeSet<Serial> {
    let mut retained: BTreeSet<_> =
        windows.iter().flat_map(|(_, window)| window).copied().collect();
    for (node, window) in windows {
        for (_, run) in runs(history, *node).filter(|(_, run)| !window.contains(&run.version)) {
            retained.remove(&run.version);
        }
    }
    retained
}

/// The nodes whose latest run is not that of this version.
pub(crate) fn stragglers(history: &History, version: Serial) -> NodeSet {
    history
        .nodes
        .iter()
        .filter(|node| runs(history, *node).last().is_none_or(|(_, run)| run.version != version))
        .collect()
}

/// Whether a handler has failed, so that waiting for it is pointless.
pub(crate) fn has_failed(history: &History) -> bool {
    handler_events(history).any(|(_, event)| matches!(event, Event::Failure { .. }))
}

fn handler_events(history: &History) -> impl Iterator<Item = (&Entry, &Event)> {
    history.select(
        |event| if let history::Event::Handlers(event) = event { Some(event) } else { None },
    )
}

fn runs(history: &History, node: Node) -> impl Iterator<Item = (&Entry, Run)> {
    history.select(move |event| match event {
        history::Event::Handlers(Event::Run(run)) if run.node == node => Some(*run),
        _ => None,
    })
}

impl<'a> Checker<'a> {
    fn new(history: &'a History, timeline: &'a Timeline<'a>, node: Node) -> Checker<'a> {
        let mut versions = sent::by_serial(history, timeline);
        versions.retain(|_, sent| sent.send.is_version);
        let created = handler_events(history)
            .find(|(_, event)| matches!(event, Event::NewCursor(at) if *at == node));
        let new_cursor = created.map(|(entry, _)| entry.span);
        Checker {
            history,
            timeline,
            node,
            versions,
            runs: runs(history, node).collect(),
            new_cursor,
        }
    }

    /// Whether a run took place on the node's replacement, which has no record of earlier runs.
    fn has_new_cursor(&self, run: &Entry) -> bool {
        self.new_cursor.is_some_and(|created| created.start <= run.span.start)
    }

    fn check_once(&self, verdict: &mut Verdict) {
        let node = self.node;
        let mut previous_runs = BTreeMap::new();
        for &(entry, Run { version, .. }) in &self.runs {
            let previous = previous_runs.insert((self.has_new_cursor(entry), version), entry);
            verdict.require(
                Rule::HandlerOnce,
                entry,
                previous.is_none() && self.versions.contains_key(&version),
                || {
                    let problem =
                        if previous.is_some() { "twice" } else { "although it was not sent" };
                    self.evidence(
                        format!("the handler of {node} ran e{version} {problem}"),
                        previous,
                        entry,
                    )
                },
            );
        }
    }

    /// Compares each run with the newest version of the same sending process that ran before it.
    fn check_order(&self, verdict: &mut Verdict) {
        let node = self.node;
        let mut newest = BTreeMap::new();
        for &(entry, Run { version, .. }) in &self.runs {
            let Some(sent) = self.versions.get(&version) else { continue };
            let key = (self.has_new_cursor(entry), sent.process);
            let (earlier_run, newer) = *newest.entry(key).or_insert((entry, sent));
            verdict.require(Rule::HandlerOrder, entry, !sent.precedes(newer), || {
                let finding =
                    format!("the handler of {node} ran e{version} after e{}", newer.send.serial);
                self.evidence(finding, [sent.entry, newer.entry, earlier_run], entry)
            });
            if version > newer.send.serial {
                newest.insert(key, (entry, sent));
            }
        }
    }

    /// Checks that consecutive runs of one backlog are in Lamport order, whoever sent them.
    fn check_backlogs(&self, verdict: &mut Verdict) {
        let node = self.node;
        for (&(first_entry, first), &(entry, second)) in
            self.runs.iter().zip(self.runs.iter().skip(1))
        {
            let Some((a, b)) =
                self.versions.get(&first.version).zip(self.versions.get(&second.version))
            else {
                continue;
            };
            if self.has_new_cursor(first_entry) == self.has_new_cursor(entry)
                && self.are_in_one_backlog([a, b], entry.span.end)
            {
                verdict.require(Rule::HandlerBacklog, entry, first.ltime <= second.ltime, || {
                    let finding = format!(
                        "the handler of {node} ran e{} after e{}",
                        second.version, first.version
                    );
                    self.evidence(finding, [a.entry, b.entry, first_entry], entry)
                });
            }
        }
    }

    /// Whether the later of two versions was sent while the agent was down, and nothing kept its
    /// next process from receiving both together until `time`.
    fn are_in_one_backlog(&self, versions: [&Sent<'_>; 2], time: Duration) -> bool {
        let [a, b] = versions.map(|sent| sent.entry.span);
        let (earlier, later) = if a.start < b.start { (a, b) } else { (b, a) };
        let has_stopped = |node| {
            self.timeline.stops(node).any(|stop| later.start < stop.end && stop.start < time)
        };
        self.timeline.is_down(self.node, later)
            && !self.history.nodes.iter().any(has_stopped)
            && self.timeline.is_connected(Span { start: earlier.start, end: time })
    }

    fn check_settled(&self, verdict: &mut Verdict) {
        let node = self.node;
        for (entry, event) in handler_events(self.history) {
            let time = entry.span.end;
            match event {
                Event::CatchUp { retained } => {
                    let lost = self.lost(&CatchUp { time, retained, excuses: Excuses::Possible });
                    verdict.require(Rule::HandlerLoss, entry, lost.is_empty(), || {
                        let serials: Vec<Serial> =
                            lost.iter().map(|sent| sent.send.serial).collect();
                        let finding = format!(
                            "the handler of {node} has not run the versions {serials:?}, which a \
                             node retains"
                        );
                        self.evidence(finding, [lost[0].entry], entry)
                    });
                }
                Event::LastVersion(version) => {
                    let last_run = self.runs.iter().rfind(|(run, _)| run.span.end <= time);
                    let holds = last_run.is_some_and(|(_, run)| Some(run.version) == *version);
                    verdict.require(Rule::HandlerLastVersion, entry, holds, || {
                        let finding =
                            format!("the handler of {node} did not end on the last version");
                        self.evidence(finding, last_run.map(|(run, _)| *run), entry)
                    });
                }
                Event::Run(_)
                | Event::NewCursor(_)
                | Event::Stop { .. }
                | Event::Failure { .. } => {}
            }
        }
    }

    /// The retained versions since the last catch-up or new cursor that the handler has neither run
    /// nor had a reason to omit.
    fn lost(&self, catch_up: &CatchUp<'_>) -> Vec<&Sent<'a>> {
        let before =
            || handler_events(self.history).filter(|(entry, _)| entry.span.end < catch_up.time);
        let is_start = |event: &Event| match event {
            Event::NewCursor(node) => *node == self.node,
            _ => matches!(event, Event::CatchUp { .. }),
        };
        let previous = before().filter(|(_, event)| is_start(event)).last();
        let since = previous.map_or(Duration::ZERO, |(entry, _)| entry.span.end);
        let stops = before()
            .filter(|(_, event)| matches!(event, Event::Stop { node, .. } if *node == self.node));
        let mut stops: Vec<Span> = if catch_up.excuses == Excuses::Possible {
            stops.map(|(entry, _)| entry.span).collect()
        } else {
            Vec::new()
        };
        let runs = self.runs.iter().filter(|(entry, _)| entry.span.end <= catch_up.time);
        let mut started: BTreeSet<Serial> = runs.map(|(_, run)| run.version).collect();
        let mut lost = Vec::new();
        // The newest come first, because an interrupted run can make older versions late. Each stop
        // interrupts at most one run.
        for (version, sent) in self.versions.iter().rev() {
            let is_due = (since..catch_up.time).contains(&sent.entry.span.start)
                && catch_up.retained.contains(version);
            if !is_due || started.contains(version) || self.may_be_late(sent, &started, catch_up) {
                continue;
            }
            if let Some(index) = stops.iter().position(|stop| self.may_interrupt(*stop, sent)) {
                stops.remove(index);
                started.insert(*version);
            } else {
                lost.push(sent);
            }
        }
        lost
    }

    /// Whether a later version of the same node may have overtaken this one.
    fn may_be_late(
        &self,
        sent: &Sent<'_>,
        started: &BTreeSet<Serial>,
        catch_up: &CatchUp<'_>,
    ) -> bool {
        let mut later =
            started.range(sent.send.serial + 1..).filter_map(|version| self.versions.get(version));
        let is_overtaken = later.any(|later| match catch_up.excuses {
            Excuses::Certain => sent.precedes(later),
            Excuses::Possible => later.send.node == sent.send.node,
        });
        is_overtaken && !self.was_delivered_in_order(sent, catch_up.time)
    }

    /// Whether the agent's only process between the send and `time` delivered a version and did not
    /// mark it as late.
    fn was_delivered_in_order(&self, sent: &Sent<'_>, time: Duration) -> bool {
        let is_in_order = |event: &history::Event| {
            let history::Event::Events(events::Event::Delivery(delivery)) = event else {
                return false;
            };
            delivery.node == self.node
                && delivery.serial == Some(sent.send.serial)
                && !delivery.is_late
        };
        !self
            .timeline
            .stops(self.node)
            .any(|stop| sent.entry.span.start < stop.end && stop.start < time)
            && self
                .history
                .entries
                .iter()
                .any(|entry| entry.span.end < time && is_in_order(&entry.event))
    }

    /// Whether a version can have reached the handler before one of its stops.
    fn may_interrupt(&self, stop: Span, sent: &Sent<'_>) -> bool {
        let span = Span { start: sent.entry.span.start, end: stop.end };
        let is_out_of_reach = self.timeline.is_down(self.node, span)
            || self.timeline.are_separated(self.node, sent.send.node, span);
        span.start < span.end && !is_out_of_reach
    }

    fn evidence(
        &self,
        finding: String,
        causes: impl IntoIterator<Item = &'a Entry>,
        entry: &'a Entry,
    ) -> String {
        evidence(finding, self.timeline.recent_faults(entry).chain(causes).chain([entry]))
    }
}
