//! The details of repair by ACK: polling, and the limits on retransmissions.

use super::message::Message;
use super::stream::{Neighbour, Report};
use super::{Cx, Timer, Transmission, Tree};
use crate::config::{Build, Repair};
use bruit_data_structures::{Edges, Set};
use bruit_proto::{Origin, PeerId};
use std::collections::BTreeSet;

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

    /// Polls the silent neighbours that lack items of stream `i`: children and, in a shared tree,
    /// the parent. Returns `true` if it still waits for any of them.
    pub(super) fn poll_silent_neighbours(
        &mut self,
        cx: Cx<'_, '_, S>,
        i: usize,
        edges: &Edges,
        tries: u32,
    ) -> bool {
        let parent = if self.is_shared() { edges.parent } else { None };
        let stream = &mut self.streams[i];
        stream.set_neighbours(&edges.children, parent, tries);
        stream.neighbours_current = matches!(self.config.build, Build::Computed(_));
        let key = stream.key;
        let highest = stream.highest();
        let mut is_waiting = false;
        for s in 0..self.streams[i].neighbours.len() {
            let neighbour = &mut self.streams[i].neighbours[s];
            if neighbour.next > highest || neighbour.silent > tries {
                continue;
            }
            neighbour.silent += 1;
            is_waiting = true;
            // The neighbour has had one interval to acknowledge without being polled.
            if neighbour.silent > 1 && !neighbour.temporary {
                let peer = neighbour.peer;
                self.send_control(cx, peer, Message::Session(key, highest, 0, 1));
            }
        }
        is_waiting
    }

    /// Queues the `lost` items of stream `i` for `peer`, unless they are queued already, and
    /// deducts them from its credit.
    pub(super) fn retransmit(&mut self, i: usize, peer: PeerId, lost: &[u64]) {
        let Some(last) = lost.last() else { return };
        let stream = &mut self.streams[i];
        let key = stream.key;
        let after = stream.highest() + 1;
        let neighbour = stream.neighbour(peer);
        neighbour.repaired = *last;
        neighbour.after = after;
        neighbour.credit -= lost.len();
        let queued = self.outbox.iter().filter(|send| (send.to, send.key) == (peer, key));
        let queued: BTreeSet<u64> = queued.map(|send| send.seq).collect();
        for &seq in lost.iter().filter(|seq| !queued.contains(seq)) {
            self.enqueue(Transmission { to: peer, key, seq, repair_hops: Some(0) });
        }
    }

    /// Replies with a report if the peer's `report` has items of stream `i` that are missing here.
    pub(super) fn report_back_if_behind(
        &mut self,
        cx: Cx<'_, '_, S>,
        from: Origin,
        i: usize,
        report: &Report,
    ) {
        let stream = &self.streams[i];
        if stream.missing().any(|seq| report.has(seq)) {
            self.counters.control += 1;
            cx.reply(from.path, Message::Report(stream.key, stream.report(), true));
        }
    }
}

impl<Id: Copy> super::Stream<Id> {
    /// Returns `true` if no report is due, and the current neighbours have acknowledged all items.
    pub(super) fn is_fully_acknowledged(&self) -> bool {
        let highest = self.highest();
        let has_all = |neighbour: &Neighbour| !neighbour.temporary && neighbour.next > highest;
        !self.needs_report && self.neighbours_current && self.neighbours.iter().all(has_all)
    }

    /// Returns a peer's state. A peer that is not a neighbour but reports as one gets a temporary
    /// entry.
    pub(super) fn neighbour(&mut self, peer: PeerId) -> &mut Neighbour {
        let known = self.neighbours.iter().position(|neighbour| neighbour.peer == peer);
        let i = known.unwrap_or_else(|| {
            self.neighbours.push(Neighbour { temporary: true, ..Neighbour::new(peer) });
            self.neighbours.len() - 1
        });
        &mut self.neighbours[i]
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
