//! The rules of user events.

mod accounts;
#[cfg(test)]
mod tests;

use super::sent::{self, Sent};
use super::{Rule, Timeline, Verdict, evidence};
use crate::faults::Fault;
use crate::history::events::{Account, Delivery, Event, Send, Serial};
use crate::history::{self, Entry, History, Outcome, Span};
use crate::node::{Node, NodeSet};
use accounts::{Audit, Shortfall};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long the record of a delivery may take to reach the disk: 200 ms, and a generous second for
/// two syncs to a RAM disk.
const UNSYNCED_PERIOD: Duration = Duration::from_millis(1200);

struct Checker<'a> {
    nodes: NodeSet,
    timeline: &'a Timeline<'a>,
    /// The sends that were not refused.
    sends: BTreeMap<Serial, (&'a Entry, &'a Send)>,
    /// Sorted in the order of the history.
    deliveries: Vec<(&'a Entry, &'a Delivery)>,
    /// The first delivery of each event at each node.
    first_deliveries: BTreeMap<(Serial, Node), (&'a Entry, &'a Delivery)>,
    joins: Vec<(Span, Node)>,
    snapshots: Vec<(&'a Entry, &'a [Account])>,
}

pub(super) fn check(history: &History, timeline: &Timeline<'_>, verdict: &mut Verdict) {
    let checker = Checker::new(history, timeline);
    checker.check_deliveries(verdict);
    checker.check_fifo(&sent::by_serial(history, timeline), verdict);
    for node in history.nodes.iter() {
        checker.check_order(node, verdict);
    }
    for &(entry, accounts) in &checker.snapshots {
        for account in accounts {
            let audit = Audit::new(&checker, account, accounts, entry.span.end);
            let excess = audit.excess();
            verdict.require(Rule::EventCount, entry, excess.is_none(), || {
                evidence(excess.unwrap_or_default(), timeline.recent_faults(entry).chain([entry]))
            });
            let shortfall = audit.shortfall();
            let rule = shortfall.as_ref().map_or(Rule::EventLoss, |shortfall| shortfall.rule);
            verdict.require(rule, entry, shortfall.is_none(), || {
                let Shortfall { finding, example, .. } = shortfall.expect("the rule is violated");
                evidence(finding, timeline.recent_faults(entry).chain([example, entry]))
            });
        }
    }
}

/// Whether a snapshot with these accounts, taken now, would lack no delivery and no count.
pub(crate) fn is_accounted_for(history: &History, accounts: &[Account]) -> bool {
    let timeline = Timeline::new(history);
    let checker = Checker::new(history, &timeline);
    accounts
        .iter()
        .all(|account| Audit::new(&checker, account, accounts, Duration::MAX).shortfall().is_none())
}

fn events(history: &History) -> impl Iterator<Item = (&Entry, &Event)> {
    history
        .select(|event| if let history::Event::Events(event) = event { Some(event) } else { None })
}

impl<'a> Checker<'a> {
    fn new(history: &'a History, timeline: &'a Timeline<'a>) -> Checker<'a> {
        let mut checker = Checker {
            nodes: history.nodes,
            timeline,
            sends: BTreeMap::new(),
            deliveries: Vec::new(),
            first_deliveries: BTreeMap::new(),
            joins: Vec::new(),
            snapshots: Vec::new(),
        };
        for (entry, event) in events(history) {
            match event {
                Event::Send(Send { outcome: Outcome::Refused(_), .. }) => {}
                Event::Joined(node) => checker.joins.push((entry.span, *node)),
                Event::Snapshot(accounts) => checker.snapshots.push((entry, accounts)),
                Event::Send(send) => drop(checker.sends.insert(send.serial, (entry, send))),
                Event::Delivery(delivery) => {
                    checker.deliveries.push((entry, delivery));
                    if let Some(serial) = delivery.serial {
                        checker
                            .first_deliveries
                            .entry((serial, delivery.node))
                            .or_insert((entry, delivery));
                    }
                }
            }
        }
        checker
    }

    fn check_deliveries(&self, verdict: &mut Verdict) {
        let mut latest = BTreeMap::new();
        for &(entry, delivery) in &self.deliveries {
            let node = delivery.node;
            let send = delivery.serial.and_then(|serial| self.sends.get(&serial));
            let matches = send.is_some_and(|(_, send)| {
                is_addressed(send, node) && delivery.from.is_none_or(|from| from == send.node)
            });
            verdict.require(Rule::EventIntegrity, entry, matches, || {
                evidence(
                    format!("{node} delivered an event that was not sent to it"),
                    send.map(|send| send.0).into_iter().chain([entry]),
                )
            });
            let Some(serial) = delivery.serial else { continue };
            let repeated = latest.insert((serial, node), (entry, delivery)).filter(
                |(earlier_entry, earlier)| {
                    earlier.session == delivery.session
                        || !self.may_have_forgotten(node, earlier_entry.span, entry.span.end)
                },
            );
            verdict.require(Rule::EventOnce, entry, repeated.is_none(), || {
                let entries = repeated
                    .map(|(earlier, _)| earlier)
                    .into_iter()
                    .chain(self.timeline.recent_faults(entry));
                evidence(format!("{node} delivered e{serial} twice"), entries.chain([entry]))
            });
        }
    }

    /// Compares each delivery with the newest event of the same sending process that the node must
    /// remember having delivered.
    fn check_fifo(&self, sends: &BTreeMap<Serial, Sent<'_>>, verdict: &mut Verdict) {
        let mut newest: BTreeMap<_, (&Entry, &Delivery, &Sent<'_>)> = BTreeMap::new();
        for &(entry, delivery) in &self.deliveries {
            let Some(sent) = delivery.serial.and_then(|serial| sends.get(&serial)) else {
                continue;
            };
            let node = delivery.node;
            let remembered =
                newest.get(&(node, sent.process)).copied().filter(|(earlier_entry, earlier, _)| {
                    earlier.session == delivery.session
                        || !self.may_have_forgotten(node, earlier_entry.span, entry.span.end)
                });
            if let Some((earlier_entry, _, newer)) = remembered {
                verdict.require(
                    Rule::EventFifo,
                    entry,
                    delivery.is_late || !sent.precedes(newer),
                    || {
                        let finding = format!(
                            "{node} delivered e{} after e{}, and not as late",
                            sent.send.serial, newer.send.serial
                        );
                        evidence(
                            finding,
                            self.timeline.recent_faults(entry).chain([
                                sent.entry,
                                newer.entry,
                                earlier_entry,
                                entry,
                            ]),
                        )
                    },
                );
            }
            if remembered.is_none_or(|(.., newer)| newer.entry.span.start < sent.entry.span.start) {
                newest.insert((node, sent.process), (entry, delivery, sent));
            }
        }
    }

    /// Whether a fault before `time` may have destroyed a node's record of a delivery.
    fn may_have_forgotten(&self, node: Node, delivery: Span, time: Duration) -> bool {
        let power_cuts = self.timeline.faults(Fault::PowerCut(node)).filter(|cut| {
            let power_lost = self
                .timeline
                .stops(node)
                .take_while(|stop| stop.end <= cut.start)
                .last()
                .unwrap_or(*cut);
            power_lost.start < delivery.end + UNSYNCED_PERIOD
        });
        let mut losses = self
            .timeline
            .erasures(node)
            .chain(self.timeline.faults(Fault::Restore(node)))
            .chain(power_cuts);
        losses.any(|loss| delivery.start < loss.end && loss.start < time)
    }

    /// Compares each event that a node sent with the highest Lamport time that the node must
    /// remember.
    fn check_order(&self, node: Node, verdict: &mut Verdict) {
        let mut deliveries =
            self.deliveries.iter().filter(|(_, delivery)| delivery.node == node).peekable();
        let mut sends: Vec<_> = self.sends.values().filter(|(_, send)| send.node == node).collect();
        sends.sort_by_key(|(entry, _)| entry.span.start);
        let mut seen = BTreeMap::new();
        for (entry, send) in sends {
            while let Some((entry, delivery)) =
                deliveries.next_if(|(delivered, _)| delivered.span.end < entry.span.start)
            {
                seen.insert(delivery.ltime, *entry);
            }
            while seen
                .last_key_value()
                .is_some_and(|(_, seen)| self.may_have_forgotten(node, seen.span, entry.span.end))
            {
                seen.pop_last();
            }
            if let Some(((ltime, earlier), (stamped, delivery))) =
                seen.last_key_value().zip(self.deliveries_of(send.serial).next())
            {
                verdict.require(Rule::EventOrder, entry, delivery.ltime > *ltime, || {
                    let finding = format!(
                        "{node} sent e{} with ltime {} after it had seen {ltime}",
                        send.serial, delivery.ltime
                    );
                    evidence(
                        finding,
                        self.timeline.recent_faults(entry).chain([*earlier, entry, stamped]),
                    )
                });
            }
        }
    }

    /// The first delivery of an event at each node.
    fn deliveries_of(&self, serial: Serial) -> impl Iterator<Item = (&'a Entry, &'a Delivery)> {
        self.first_deliveries
            .range((serial, Node(0))..(serial + 1, Node(0)))
            .map(|(_, delivery)| *delivery)
    }
}

fn is_addressed(send: &Send, node: Node) -> bool {
    send.to.is_none_or(|to| to == node)
}
