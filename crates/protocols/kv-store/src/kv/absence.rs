//! Makes a replica that has been away take the path of a restart, without losing its readiness.
//!
//! After an outage or a long pause, its clock has kept running, so it only catches up. After a
//! [freeze](crate::absence), its deadlines and its [protection](crate::protection) are wrong too.

use super::{Cx, Kv};
use crate::absence::Verdict;
use crate::catch_up::CatchUp;
use crate::message::Message;
use crate::origin::Origin;
use crate::protection::Protection;
use crate::replicas::{WITNESSES, choose};
use crate::sync::{Input, SyncState};
use bruit_proto::{Context, Duration, PeerId, Wall, mutant};

/// After a pause of this length, the peers have stopped repeating their updates.
const LONG_PAUSE: Duration = Duration::from_secs(10);

impl Kv {
    /// Reports that the node is in contact with a member again, after it was cut off from all.
    pub fn on_reconnected(&mut self, cx: &mut Context<'_, Self>) {
        self.expire(cx);
        self.catch_up_after_absence(cx);
        self.flush(cx);
    }

    pub(super) fn on_resumed(&mut self, cx: Cx<'_, '_>, pause: Duration) {
        if pause >= LONG_PAUSE && self.replicas.readable().next().is_some() {
            self.catch_up_after_absence(cx);
        }
    }

    fn catch_up_after_absence(&mut self, cx: Cx<'_, '_>) {
        if mutant("returning replica stays synced") {
            return;
        }
        self.apply(cx, Input::FellBehind);
        if self.state() == SyncState::CatchingUp && !self.catch_up.gates_readiness() {
            self.catch_up = CatchUp::after_absence();
            self.repair.resume_full_rate();
        }
    }

    /// Returns the message that precedes a handshake with a peer that has long been absent.
    pub(super) fn absence_report(&self, peer: PeerId) -> Option<Message> {
        let absence = self.absences.to_report(peer)?;
        Some(Message::Absence { millis: absence.as_millis() as u64 })
    }

    /// Sends a handshake, after the report that it may need.
    pub(super) fn send_after_report(&mut self, cx: Cx<'_, '_>, peer: PeerId, handshake: Message) {
        for message in self.absence_report(peer).into_iter().chain([handshake]) {
            self.tunnels.send(cx, peer, message);
        }
    }

    /// Returns `true` if a stranger's handshake shows missed time, and has to wait until the known
    /// replicas have confirmed the local age, have refuted it, or are gone.
    pub(super) fn postpones_handshake(
        &mut self,
        cx: Cx<'_, '_>,
        peer: PeerId,
        theirs: &Origin,
    ) -> bool {
        if self.absences.verdict(peer) != Verdict::Stranger
            || self.state() != SyncState::Synced
            || theirs.id != self.id()
            || !self.has_missed_time(cx.now, theirs.age)
            || self.absences.is_age_confirmed(cx.now)
        {
            return false;
        }
        let known = choose(cx.rng, &Vec::from_iter(self.replicas.readable()), WITNESSES, |_| false);
        self.absences.doubt_age();
        for replica in &known {
            self.send_handshake(cx, *replica);
        }
        !known.is_empty()
    }

    /// Handles missed time that the handshake of `peer` shows, before it is deducted.
    pub(super) fn detect_freeze(&mut self, cx: Cx<'_, '_>, peer: PeerId, missed: Duration) {
        let was_frozen = match self.absences.verdict(peer) {
            Verdict::Present => false,
            Verdict::Frozen => true,
            Verdict::Stranger => self.replicas.readable().next().is_none(),
        };
        if was_frozen {
            self.absences.on_freeze(cx.now, missed);
            self.table_mut().inherit_all();
            self.protection = Protection::default();
            self.protection.start(cx.now);
            for known in self.generations.values_mut() {
                known.progress.stance.protected_until = Wall::default();
            }
            self.catch_up_after_absence(cx);
        }
    }
}
