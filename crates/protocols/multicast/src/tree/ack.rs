use super::message::Message;
use super::stream::{Key, Neighbour, Report};
use super::{Cx, Timer, Transmission, Tree};
use crate::config::{Build, Repair};
use bruit_kit::Set;
use bruit_proto::{Origin, PeerId};
use std::collections::BTreeSet;

/// Repair by the parent, based on RMTP: children send status reports with a bitmap, and the parent
/// retransmits missing items from its cache. Unlike in RMTP, a node sends no report if it has
/// received nothing since its last one.
impl<S: Set> Tree<S> {
    /// Starts the acknowledgement timer, unless it is already running.
    pub(super) fn schedule_acks(&mut self, cx: Cx<'_, '_, S>) {
        if let Repair::Ack { every, .. } = self.config.repair
            && !self.ack_timer_set
            && !self.streams.is_empty()
        {
            self.ack_timer_set = true;
            cx.set(Timer::Beat, every);
        }
    }

    /// Acknowledges received items, and polls silent neighbours that lack items: children and, in a
    /// shared tree, the parent.
    pub(super) fn on_ack_timer(&mut self, cx: Cx<'_, '_, S>) {
        self.ack_timer_set = false;
        let Repair::Ack { tries, .. } = self.config.repair else { return };
        let mut busy = false;
        for i in 0..self.streams.len() {
            let stream = &self.streams[i];
            let key = stream.key;
            let dirty = stream.dirty;
            let highest = stream.highest();
            if !dirty
                && stream.neighbours_current
                && stream
                    .neighbours
                    .iter()
                    .all(|neighbour| !neighbour.temporary && neighbour.next > highest)
            {
                continue; // Computing the node's position in the tree is the most expensive step.
            }
            let edges = self.edges(cx.peers, key.origin);
            let parent = if self.is_shared() { edges.parent } else { None };
            self.streams[i].set_neighbours(&edges.children, parent, tries);
            self.streams[i].neighbours_current = matches!(self.config.build, Build::Computed(_));
            if dirty && let Some(parent) = edges.parent {
                let report = self.streams[i].report();
                self.send_control(cx, parent, Message::Report(key, report, false));
            }
            self.streams[i].dirty = false;
            for s in 0..self.streams[i].neighbours.len() {
                let neighbour = &mut self.streams[i].neighbours[s];
                if neighbour.next > highest || neighbour.silent > tries {
                    continue;
                }
                neighbour.silent += 1;
                busy = true;
                // The neighbour has had one interval to acknowledge without being polled.
                if neighbour.silent > 1 && !neighbour.temporary {
                    let peer = neighbour.peer;
                    self.send_control(cx, peer, Message::Session(key, highest, 0, 1));
                }
            }
        }
        if busy {
            self.schedule_acks(cx);
        }
    }

    /// Retransmits the items that a peer lacks. If the peer has items that are missing locally,
    /// replies once with a report.
    pub(super) fn on_report(
        &mut self,
        cx: Cx<'_, '_, S>,
        from: Origin,
        key: Key,
        report: &Report,
        is_reply: bool,
    ) {
        if !matches!(self.config.repair, Repair::Ack { .. }) {
            return cx.reject(from, "nobody asked for acknowledgements");
        }
        // Items are sent only to members, regardless of the source of the request.
        let Some(peer) = from.peer.filter(|peer| cx.peers.is_member(*peer)) else { return };
        let Some((i, _)) = self.observe_seq(cx, from, key, report.highest()) else { return };
        let stream = &mut self.streams[i];
        let neighbour = stream.neighbour(peer);
        let in_flight = stream.neighbours[neighbour].on_report(report);
        let credit = stream.neighbours[neighbour].credit;
        let lacks =
            stream.present().filter(|seq| *seq > in_flight && !report.has(*seq)).take(credit);
        let lacks: Vec<u64> = lacks.collect();
        if let Some(last) = lacks.last() {
            let after = stream.highest() + 1;
            let neighbour = &mut stream.neighbours[neighbour];
            neighbour.repaired = *last;
            neighbour.after = after;
            neighbour.credit = credit - lacks.len();
        }
        let has_missing_items = stream.missing().any(|seq| report.has(seq));
        let reply = (has_missing_items && !is_reply).then(|| stream.report());
        let queued = self
            .outbox
            .iter()
            .filter(|send| (send.to, send.key) == (peer, key))
            .map(|send| send.seq);
        let queued: BTreeSet<u64> = queued.collect();
        for seq in lacks.into_iter().filter(|seq| !queued.contains(seq)) {
            self.enqueue(Transmission { to: peer, key, seq, repair_hops: Some(0) });
        }
        if let Some(report) = reply {
            self.counters.control += 1;
            cx.reply(from.path, Message::Report(key, report, true));
        }
        self.burst(cx);
        self.schedule_acks(cx);
    }
}

impl<Id: Copy> super::Stream<Id> {
    /// Returns the index of a peer's state. A peer that is not a neighbour but reports as one gets
    /// a temporary entry.
    fn neighbour(&mut self, peer: PeerId) -> usize {
        self.neighbours.iter().position(|neighbour| neighbour.peer == peer).unwrap_or_else(|| {
            self.neighbours.push(Neighbour { temporary: true, ..Neighbour::new(peer) });
            self.neighbours.len() - 1
        })
    }

    /// Sets the current neighbours, preserving what each has acknowledged. A temporary entry is
    /// kept until its peer has all items or has been unresponsive for more than `tries` intervals.
    fn set_neighbours(&mut self, down: &[PeerId], up: Option<PeerId>, tries: u32) {
        let highest = self.highest();
        let mut previous = std::mem::take(&mut self.neighbours);
        for peer in down.iter().chain(&up) {
            let known = previous
                .iter()
                .position(|neighbour| neighbour.peer == *peer)
                .map(|i| previous.remove(i));
            self.neighbours
                .push(Neighbour { temporary: false, ..known.unwrap_or(Neighbour::new(*peer)) });
        }
        previous.retain(|neighbour| neighbour.next <= highest && neighbour.silent <= tries);
        self.neighbours.extend(
            previous.into_iter().map(|neighbour| Neighbour { temporary: true, ..neighbour }),
        );
    }
}
