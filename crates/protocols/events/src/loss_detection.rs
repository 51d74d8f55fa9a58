//! Decides when missing events count as lost, and when to exchange ledgers to find out about more
//! of them.
//!
//! Every repair session carries both ledgers. Lost events leave no difference between digests,
//! though, so a node that has learned of a loss starts a session with each of its ring neighbours.
//! A neighbour that lacks the same events does so in turn, even if they precede its join.

use crate::events::Events;
use crate::id::Stamp;
use crate::ledger::{Moment, Run};
use crate::message::Hello;
use bruit_proto::{CloseReason, Context, Duration, PeerId, StreamId, Time, mutant};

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
    /// Whether an exchange is due with the next and with the previous ring neighbour.
    exchange_due: [bool; 2],
    /// The stream of the exchange in progress, and the index of its neighbour in `exchange_due`.
    exchange: Option<(StreamId, usize)>,
    /// The neighbour that goes first, so that one that keeps failing does not block the other.
    first_side: usize,
    /// The last peer that was given the clock and the ledger.
    clock_shared_with: Option<PeerId>,
}

impl LossDetection {
    /// Offers the restored state to a peer again, because it may have lost its disk or a session
    /// with it has failed.
    pub(crate) fn forget_peer(&mut self, peer: PeerId) {
        self.clock_shared_with.take_if(|shared_with| *shared_with == peer);
    }
}

impl Events {
    /// Handles the runs of a peer's ledger.
    pub(crate) fn on_runs(&mut self, cx: &mut Context<'_, Self>, runs: impl Iterator<Item = Run>) {
        let clock = self.clock.now();
        for run in runs
            .filter(|run| run.last.ltime <= clock && !mutant("skipped Lamport times not counted"))
        {
            if self.store.report(run) {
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
        self.on_runs(cx, [Run::single(stamp, Some(Moment::ago(age, cx.now)))].into_iter());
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
        self.store.losses.is_settled |= !detection.suspected && !self.store.is_empty();
        if self.store.losses.take_news() {
            detection.exchange_due = [true; 2];
        }
        self.record_losses(cx);
        self.exchange_ledgers(cx);
    }

    /// Starts the next exchange that is due, if a session may start.
    fn exchange_ledgers(&mut self, cx: &mut Context<'_, Self>) {
        // No digest shows what an earlier process knew or what has left the window, so the next
        // neighbour is always given it.
        let has_history = self.store.floor().is_some()
            || (self.clock.now() > 0 && (self.store.is_empty() || self.was_member_before()));
        if !has_history && self.loss_detection.exchange_due == [false; 2] {
            return;
        }
        let neighbours = [cx.peers.next(self.me), cx.peers.previous(self.me)];
        if has_history
            && std::mem::replace(&mut self.loss_detection.clock_shared_with, neighbours[0])
                != neighbours[0]
        {
            self.loss_detection.exchange_due[0] = true;
        }
        let first = self.loss_detection.first_side;
        let Some(side) =
            [first, 1 - first].into_iter().find(|side| self.loss_detection.exchange_due[*side])
        else {
            return;
        };
        if let Some(peer) = neighbours[side] {
            let Some(stream) = self.start_ledger_exchange(cx, peer) else { return };
            self.loss_detection.exchange = Some((stream, side));
        }
        self.loss_detection.exchange_due[side] = false;
    }

    /// Makes the exchange on a closed stream due again, after the backoff, if it has failed or was
    /// refused.
    pub(crate) fn end_ledger_exchange(&mut self, stream: StreamId, reason: CloseReason) {
        let detection = &mut self.loss_detection;
        let Some((_, side)) = detection.exchange.take_if(|(open, _)| *open == stream) else {
            return;
        };
        if let Some(session) = self.sessions.get(stream) {
            if reason == CloseReason::Done && session.has_peer_responded() {
                return;
            }
            session.transferred = false;
        }
        detection.exchange_due[side] = true;
        detection.first_side = 1 - side;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use bruit_proto::harness::{Harness, Links};

    /// Returns three nodes, the first of which owes its ledger to the others.
    fn cluster() -> Harness<Events> {
        let make = |me| Events::new(me, 1, Config::default());
        let mut net: Harness<Events> = Harness::new(3, 1, Links::default(), make);
        net.turn(1, |events, _| events.loss_detection.exchange_due = [true; 2]);
        net
    }

    /// Returns the number of sessions that each neighbour has accepted after this time.
    fn run(net: &mut Harness<Events>, seconds: u32) -> [u64; 2] {
        for _ in 0..seconds {
            net.turn(1, |events, cx| events.detect_losses(cx));
            net.run(Duration::from_secs(1));
        }
        [2, 3].map(|i| net.site(i).counters().answered)
    }

    #[test]
    fn failed_ledger_exchange_is_repeated_with_backoff() {
        let mut net = cluster();
        net.cut(1, 2);
        assert_eq!(run(&mut net, 300), [0, 1]);
        assert!(net.site(1).counters().asked < 20);
        net.heal();
        assert_eq!(run(&mut net, 120), [1, 1]);
    }

    #[test]
    fn ledger_exchange_with_a_busy_peer_is_repeated() {
        let mut net = cluster();
        let streams = [1_000, 1_001, 1_002, 1_003].map(StreamId);
        for stream in streams {
            assert!(net.turn(2, |events, cx| events.sessions.admit(cx.now, stream, None, |_| ())));
        }
        assert_eq!(run(&mut net, 5), [0, 1]);
        for stream in streams {
            net.turn(2, |events, cx| events.sessions.closed(cx.now, stream, cx.rng));
        }
        assert_eq!(run(&mut net, 60), [1, 1]);
    }
}
