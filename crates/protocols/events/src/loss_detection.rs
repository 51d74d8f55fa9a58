//! Decides when missing events count as lost, and when to exchange ledgers to find out about more
//! of them.
//!
//! Every repair session carries both ledgers. Lost events leave no difference between digests,
//! though, so a node that has learned of a loss starts a session with each of its ring neighbours.
//! A neighbour that lacks the same events does so in turn.

use crate::events::Events;
use crate::id::Stamp;
use crate::ledger::{Run, time_of};
use crate::message::Hello;
use crate::spread::Spread;
use bruit_proto::{Context, Duration, PeerId, Time, mutant};

/// After this long without a new event or report, an event that is missing both here and at a peer
/// is no longer in flight.
const LOSS_GRACE: Duration = Duration::from_secs(1);
/// How long after joining a node may still learn the clock of a cluster whose windows are empty.
const JOIN_PERIOD: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct LossDetection {
    /// Whether events may have been lost and have not been counted yet.
    pub(crate) suspected: bool,
    /// The time at which a peer last reported an event that the local node lacks.
    reported_at: Option<Time>,
    /// The value of [`Events::missed`] when exchanges were last scheduled.
    shared_count: u64,
    /// Whether an exchange is due with the next and with the previous ring neighbour.
    exchange_due: [bool; 2],
    /// The last peer that was given the restored clock and ledger.
    clock_shared_with: Option<PeerId>,
}

impl LossDetection {
    /// Offers the restored state to a peer again, because it may have lost its disk or a session
    /// with it has failed.
    pub(crate) fn forget_peer(&mut self, peer: PeerId) {
        self.clock_shared_with.take_if(|shared_with| *shared_with == peer);
    }
}

impl<S: Spread> Events<S> {
    /// Handles the runs of a peer's ledger.
    pub(crate) fn on_runs(&mut self, cx: &mut Context<'_, Self>, runs: impl Iterator<Item = Run>) {
        let clock = self.clock.now();
        for run in runs
            .filter(|run| run.last.ltime <= clock && !mutant("skipped Lamport times not counted"))
        {
            let began = run.began.filter(|began| *began >= self.member_since);
            if self.store.report(Run { began, ..run }) {
                self.loss_detection.suspected = true;
                self.loss_detection.reported_at = Some(cx.now);
            }
        }
        self.record_losses(cx);
    }

    /// Handles a copy of an event that arrived below the floor of the window. It is lost unless it
    /// was received before.
    pub(crate) fn on_late_event(
        &mut self,
        cx: &mut Context<'_, Self>,
        stamp: Stamp,
        age: Duration,
    ) {
        self.on_runs(
            cx,
            [Run { first: stamp, last: stamp, began: time_of(age, cx.now) }].into_iter(),
        );
    }

    /// Lets a new member adopt the clock of a cluster that has restarted as a whole, instead of
    /// counting all its past events as lost. The empty windows have equal digests, so the member
    /// has joined without a session.
    pub(crate) fn adopt_restored_clock(&mut self, cx: &mut Context<'_, Self>, hello: &Hello) {
        let is_new = !self.was_member_before() && cx.now.since(self.member_since) < JOIN_PERIOD;
        if is_new && hello.recent.is_empty() && self.clock.now() == 0 {
            self.clock.witness_clamped(hello.clock);
            self.store.losses.ignore_up_to(self.clock.now());
            self.record_join(cx);
        }
    }

    /// Updates the loss count. Called when a peer's digest matches, which means that repair has
    /// nothing more to fetch.
    pub(crate) fn detect_losses(&mut self, cx: &mut Context<'_, Self>) {
        let detection = &mut self.loss_detection;
        if detection.suspected
            && self
                .last_new_event
                .max(detection.reported_at)
                .is_some_and(|at| cx.now.since(at) >= LOSS_GRACE)
        {
            detection.suspected = false;
            detection.exchange_due = [self.store.floor().is_some(); 2];
            self.store.count_gaps_as_lost();
        }
        if std::mem::replace(&mut detection.shared_count, self.store.losses.count())
            < detection.shared_count
        {
            detection.exchange_due = [true; 2];
        }
        self.record_losses(cx);
        self.exchange_ledgers(cx);
    }

    /// Starts the next exchange that is due, if a session may start.
    fn exchange_ledgers(&mut self, cx: &mut Context<'_, Self>) {
        // No digest shows what an earlier process knew, so the next neighbour is always given it.
        let has_restored_clock =
            self.clock.now() > 0 && (self.store.is_empty() || self.was_member_before());
        if !has_restored_clock && self.loss_detection.exchange_due == [false; 2] {
            return;
        }
        let neighbours = [cx.peers.next(self.me), cx.peers.previous(self.me)];
        if has_restored_clock
            && std::mem::replace(&mut self.loss_detection.clock_shared_with, neighbours[0])
                != neighbours[0]
        {
            self.loss_detection.exchange_due[0] = true;
        }
        let Some(side) = self.loss_detection.exchange_due.iter().position(|due| *due) else {
            return;
        };
        if neighbours[side].is_none_or(|peer| self.start_ledger_exchange(cx, peer)) {
            self.loss_detection.exchange_due[side] = false;
        }
    }
}
