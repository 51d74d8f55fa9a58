//! The rules that compare a node's account with what was sent: which events it must have delivered,
//! which it must have counted as missed, and which it may have counted.

use super::{Checker, is_addressed};
use crate::check::Rule;
use crate::faults::Fault;
use crate::history::events::{Account, Send, WINDOW_BYTES, WINDOW_EVENTS};
use crate::history::{ClusterEvent, Entry, Outcome, Span};
use crate::node::Node;
use std::cell::OnceCell;
use std::time::Duration;

/// An upper bound of what an event takes in a window besides its payload: its stamp, its name, its
/// filter and their lengths.
const EVENT_OVERHEAD: usize = 56;

/// Events that a node has neither delivered nor accounted for.
pub(super) struct Shortfall<'a> {
    pub(super) rule: Rule,
    pub(super) finding: String,
    pub(super) example: &'a Entry,
}

/// Judges one account of a snapshot.
pub(super) struct Audit<'c, 'a> {
    checker: &'c Checker<'a>,
    node: Node,
    account: &'c Account,
    accounts: &'c [Account],
    /// The end of the snapshot.
    time: Duration,
    /// For each episode, the events that were sent while the node was away from their senders.
    absences: OnceCell<Vec<Traffic>>,
}

#[derive(Clone, Copy, Default)]
struct Traffic {
    events: usize,
    bytes: usize,
}

impl Traffic {
    fn with(self, send: &Send) -> Traffic {
        Traffic { events: self.events + 1, bytes: self.bytes + send.payload_bytes + EVENT_OVERHEAD }
    }

    fn may_fill_window(self) -> bool {
        self.events >= WINDOW_EVENTS || self.bytes >= WINDOW_BYTES
    }
}

impl<'c, 'a> Audit<'c, 'a> {
    pub(super) fn new(
        checker: &'c Checker<'a>,
        account: &'c Account,
        accounts: &'c [Account],
        time: Duration,
    ) -> Audit<'c, 'a> {
        Audit { checker, node: account.node, account, accounts, time, absences: OnceCell::new() }
    }

    /// Finds the events that the node owes. It must deliver those that a window, a disk or a process
    /// has, unless it may miss them. It may count the others as missed.
    pub(super) fn shortfall(&self) -> Option<Shortfall<'a>> {
        let Audit { checker, node, account, .. } = *self;
        let traffic = self.sends().fold(Traffic::default(), |sum, (_, send, _)| sum.with(send));
        let (mut due, mut countable, mut unreplayed) = (Vec::new(), Vec::new(), None);
        for (entry, send, span) in self.sends().filter(|(_, send, _)| is_addressed(send, node)) {
            if self.has_delivered(node, send) || !checker.was_member(node, span) {
                continue;
            }
            let is_retained =
                self.accounts.iter().any(|account| account.retained.contains(&send.serial));
            let is_kept = checker.is_kept(send, span);
            if checker.may_have_delivered_unseen(node, send, span) {
                // A subscriber with a cursor still gets it, from the window of the next process.
                let is_replayed = account.retained.contains(&send.serial);
                if is_retained && !is_replayed && !traffic.may_fill_window() {
                    unreplayed.get_or_insert(entry);
                }
            } else if (is_retained && !self.may_be_gone(send, span))
                || (is_kept && !self.may_miss(send, span))
            {
                due.push(entry);
            } else if (is_kept || checker.has_surviving_witness(send, span))
                // The count of an earlier process has ended with it.
                && checker.stops_within_reach(node, send, span).next().is_none()
            {
                countable.push(entry);
            }
        }
        let lost = ((due.len() + countable.len()) as u64).saturating_sub(account.unobserved);
        let (rule, finding, example) = if due.len() as u64 > account.unobserved {
            let finding = format!(
                "{node} has not delivered {} events that it may not miss, such as this one",
                due.len()
            );
            (Rule::EventDelivery, finding, due[0])
        } else if lost > account.missed {
            let finding = format!(
                "{node} has not delivered {lost} events, such as this one, and counts {} as missed",
                account.missed
            );
            (Rule::EventLoss, finding, countable[0])
        } else {
            let finding = format!("{node} has neither delivered this event nor can it replay it");
            (Rule::EventDelivery, finding, unreplayed?)
        };
        Some(Shortfall { rule, finding, example })
    }

    /// Describes it if the node has counted more events since the previous snapshot than it can
    /// have had a reason to. The count includes events that were addressed to other members.
    pub(super) fn excess(&self) -> Option<String> {
        let Audit { checker, node, .. } = *self;
        let previous = checker.snapshots.iter().rfind(|(entry, _)| entry.span.end < self.time);
        let start = previous.map_or(Duration::ZERO, |(entry, _)| entry.span.end);
        let episode = Span { start, end: self.time };
        let before =
            previous.and_then(|(_, accounts)| accounts.iter().find(|account| account.node == node));
        let carried = before.filter(|_| !checker.has_stopped(node, episode));
        let counted = self.account.missed.saturating_sub(carried.map_or(0, |old| old.missed));
        if counted == 0 {
            return None;
        }
        let is_open = |send: &Send, span: Span| {
            let had = before.is_some_and(|before| before.retained.contains(&send.serial));
            !had || checker.may_have_forgotten(node, Span { end: start, ..span }, self.time)
        };
        let reasons = self
            .sends()
            .filter(|(_, send, span)| is_open(send, *span) && self.may_count(send, *span, episode))
            .count();
        (counted > reasons as u64).then(|| {
            format!("{node} has counted {counted} events as missed, and may count {reasons}")
        })
    }

    /// The sends before the snapshot, each with the time from its start to the snapshot.
    fn sends(&self) -> impl Iterator<Item = (&'a Entry, &'a Send, Span)> {
        let sends = self.checker.sends.values().filter(|(entry, _)| entry.span.end < self.time);
        sends.map(|&(entry, send)| (entry, send, Span { start: entry.span.start, end: self.time }))
    }

    fn has_delivered(&self, node: Node, send: &Send) -> bool {
        let first = self.checker.first_deliveries.get(&(send.serial, node));
        first.is_some_and(|(entry, _)| entry.span.end < self.time)
    }

    /// Whether the node may have heard that an event is gone although one window retains it.
    /// Windows fill in the order of arrival, so their oldest events differ.
    fn may_be_gone(&self, send: &Send, span: Span) -> bool {
        let has_evicted = |peer: &Account| {
            self.has_delivered(peer.node, send) && !peer.retained.contains(&send.serial)
        };
        self.has_window_passed(span) && self.accounts.iter().any(has_evicted)
    }

    /// Whether the node may miss an event that was kept: a window has passed in its absence, and
    /// the sender, which keeps its event until a peer has it, may have passed this one on.
    fn may_miss(&self, send: &Send, span: Span) -> bool {
        let checker = self.checker;
        let may_have_it = |peer| {
            !is_addressed(send, peer)
                || self.has_delivered(peer, send)
                || !checker.was_member(peer, span)
                || checker.stops_within_reach(peer, send, span).next().is_some()
        };
        self.has_window_passed(span) && checker.nodes.without(send.node).iter().any(may_have_it)
    }

    /// Whether a whole window may have passed in the node's absence, in the episode in which `span`
    /// starts. Every episode ends with a converged cluster.
    fn has_window_passed(&self, span: Span) -> bool {
        let Checker { timeline, snapshots, .. } = self.checker;
        let episode = |time| snapshots.partition_point(|(entry, _)| entry.span.end < time);
        let absences = self.absences.get_or_init(|| {
            let mut absences = vec![Traffic::default(); snapshots.len() + 1];
            for (entry, send, _) in self.sends() {
                if !timeline.is_ready(self.node, entry.span)
                    || !timeline.are_linked(self.node, send.node, entry.span)
                {
                    let traffic = &mut absences[episode(entry.span.start)];
                    *traffic = traffic.with(send);
                }
            }
            absences
        });
        absences[episode(span.start)].may_fill_window()
    }

    /// Whether the node can have had a reason to count an event in this episode.
    fn may_count(&self, send: &Send, span: Span, episode: Span) -> bool {
        let Audit { checker, node, .. } = *self;
        let is_joiner = checker.timeline.erasures(node).any(|erased| overlap(erased, episode));
        if is_joiner && !checker.was_member(node, span) {
            // Its seed may lack a recent event, or an older one if it has lost data too.
            let is_stale = |peer| {
                checker.may_have_forgotten(peer, Span { end: episode.start, ..span }, span.end)
            };
            return span.start > episode.start || checker.nodes.without(node).iter().any(is_stale);
        }
        let delivered = checker
            .first_deliveries
            .get(&(send.serial, node))
            .filter(|(entry, _)| !checker.may_have_forgotten(node, entry.span, span.end));
        let end = delivered.map_or(span.end, |(entry, _)| entry.span.end.min(span.end));
        self.has_window_passed(span) || checker.may_lack_holder(node, send, Span { end, ..span })
    }
}

/// In these functions, `span` starts with the sending of the event.
impl Checker<'_> {
    /// Whether a node was a member when the event was sent. One that has lost its data is a new
    /// member from when it is ready, or from its join if the same process then becomes ready.
    fn was_member(&self, node: Node, span: Span) -> bool {
        let erasures = self.timeline.erasures(node);
        let Some(erased) = erasures.take_while(|erased| erased.end < span.end).last() else {
            return true;
        };
        let ready = self
            .timeline
            .spans(|event| matches!(event, ClusterEvent::Ready(ready) if *ready == node))
            .find(|ready| erased.end < ready.end);
        ready.is_some_and(|ready| {
            let precedes = |join: Span| {
                erased.end < join.start
                    && join.end < span.start
                    && !self.has_stopped(node, Span { end: ready.end, ..join })
            };
            ready.end < span.start
                || self.joins.iter().any(|(join, joiner)| *joiner == node && precedes(*join))
        })
    }

    /// The ends of a node's processes that the event can have reached.
    fn stops_within_reach(
        &self,
        node: Node,
        send: &Send,
        span: Span,
    ) -> impl Iterator<Item = Span> {
        self.stops_within(node, span).filter(move |stop| {
            !self.timeline.are_separated(node, send.node, Span { end: stop.end, ..span })
        })
    }

    /// Whether a process may have delivered the event just before it was killed, too late for the
    /// harness to read it.
    fn may_have_delivered_unseen(&self, node: Node, send: &Send, span: Span) -> bool {
        self.stops_within_reach(node, send, span).any(|stop| {
            !self.timeline.has_handed_over(node, stop) || self.is_old_release(node, stop.start)
        })
    }

    /// Whether the event was accepted, and a disk or a process must still have it at the end of
    /// `span`.
    fn is_kept(&self, send: &Send, span: Span) -> bool {
        let sender = send.node;
        if send.outcome != Outcome::Acknowledged {
            return false;
        }
        let Some(stop) = self.stops_within(sender, span).next() else { return true };
        let mut losses =
            self.timeline.erasures(sender).chain(self.timeline.faults(Fault::Restore(sender)));
        let has_disk =
            !losses.any(|loss| overlap(loss, span)) && !self.is_old_release(sender, span.start);
        // With a full disk, the confirmation of any peer suffices.
        let was_full = self.timeline.faults(Fault::FillDisk(sender)).any(|filled| {
            let mut freed = self.timeline.faults(Fault::FreeDisk(sender));
            let end =
                freed.find(|freed| freed.end > filled.end).map_or(span.end, |freed| freed.end);
            overlap(Span { end, ..filled }, self.sends[&send.serial].0.span)
        });
        let peers_run = self.nodes.without(sender).iter().all(|peer| !self.has_stopped(peer, span));
        (has_disk && (!was_full || peers_run))
            || (peers_run && self.timeline.has_handed_over(sender, stop))
    }

    /// Whether a node that has delivered the event still runs or has a record of it at the end of
    /// `span`. Otherwise an event that was not kept may have vanished without a trace.
    fn has_surviving_witness(&self, send: &Send, span: Span) -> bool {
        self.deliveries_of(send.serial).any(|(entry, delivery)| {
            entry.span.end < span.end
                && !self.may_have_forgotten(delivery.node, entry.span, span.end)
        })
    }

    /// Whether a node can have heard of the event within `span` while every process that held it
    /// was down or out of its reach.
    fn may_lack_holder(&self, node: Node, send: &Send, span: Span) -> bool {
        if !self.timeline.is_connected(span) {
            // Nothing crosses a partition, and after it only a restarted node knows of an event
            // without holding it.
            let sent = self.sends[&send.serial].0.span;
            return !self.timeline.are_separated(node, send.node, sent)
                || self.nodes.without(node).iter().any(|peer| self.has_stopped(peer, span));
        }
        self.stops_within(send.node, span).next().is_some_and(|stop| {
            !self.deliveries_of(send.serial).any(|(entry, holder)| {
                entry.span.end < stop.start && !self.has_stopped(holder.node, span)
            })
        })
    }

    /// Whether a node ran the release from which the round upgrades. 0.8.0 stores no payloads.
    fn is_old_release(&self, node: Node, time: Duration) -> bool {
        self.timeline.faults(Fault::Upgrade(node)).any(|upgrade| time < upgrade.end)
    }

    fn has_stopped(&self, node: Node, span: Span) -> bool {
        self.stops_within(node, span).next().is_some()
    }

    fn stops_within(&self, node: Node, span: Span) -> impl Iterator<Item = Span> {
        self.timeline.stops(node).filter(move |stop| overlap(*stop, span))
    }
}

fn overlap(a: Span, b: Span) -> bool {
    a.start < b.end && b.start < a.end
}
