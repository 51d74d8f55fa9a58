//! The conversation of a repair session, in which two nodes compare their ledgers and ask for the
//! events that they lack.
//!
//! ```text
//!   initiator                                     responder
//!   Summary: a digest for each bucket        -->
//!                                            <--  Table: its runs in the buckets that differ
//!   Table: its runs in those buckets; Want   -->
//!                                            <--  Want; the wanted events; close
//!   the wanted events; close                 -->
//! ```

use crate::events::Events;
use crate::ledger::MAX_RUNS;
use crate::message::Message;
use crate::run::{Run, Runs};
use crate::session::RepairSession;
use crate::table::{Buckets, List, RUNS_PER_MESSAGE, Standing, Step, Table};
use bruit_proto::{Context, Duration, Origin, StreamId, Time};

/// Maximum number of runs that a peer may list in one session. Each of its lists is cut from two
/// sets.
const MAX_LISTED: usize = 12 * MAX_RUNS;

/// What a node has sent and received in one conversation.
#[derive(Debug, Default)]
pub(crate) struct Exchange {
    /// The lists that have arrived, by [`List`].
    lists: [Vec<Run>; 6],
    listed: usize,
    /// When the local node sent its first message. The peer wrote its table later.
    began: Time,
    has_table: bool,
    /// If the local node takes its starting point from the peer, the events that the peer holds.
    held_at_join: Option<Vec<Run>>,
}

impl Exchange {
    fn take(&mut self, list: List) -> Vec<Run> {
        std::mem::take(&mut self.lists[list as usize])
    }
}

fn queue_list(session: &mut RepairSession, list: List, runs: &[Run]) {
    for part in runs.chunks(RUNS_PER_MESSAGE) {
        session.queue_message(Message::Sync(Step::Runs(list, part.to_vec())));
    }
}

impl Events {
    /// Sends the first message of an outbound session.
    pub(crate) fn send_summary(&mut self, now: Time, stream: StreamId) {
        let summary =
            Step::Summary { standing: self.standing(now), digests: self.digests(None, 1) };
        let Some(session) = self.sessions.get(stream) else { return };
        session.state.exchange.began = now;
        session.queue_message(Message::Sync(summary));
    }

    pub(crate) fn on_step(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        stream: StreamId,
        step: Step,
    ) {
        let is_expected = match step {
            Step::Summary { standing, digests } => {
                return self.on_summary(cx, from, stream, standing, &digests);
            }
            Step::Runs(list, runs) => self.on_runs(cx.now, stream, list, runs),
            Step::Table { standing, buckets, loss_age } => {
                self.on_table(cx, stream, standing, buckets, Duration::from_millis(loss_age))
            }
            Step::Want => self.on_want(cx, stream),
        };
        match is_expected {
            Some(()) => cx.wake(stream),
            None => cx.reject(from, "unexpected step of an event sync"),
        }
    }

    fn on_summary(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        stream: StreamId,
        standing: Standing,
        digests: &[u32],
    ) {
        if !self.admit_session(cx, from, stream) {
            return;
        }
        self.on_standing(cx, standing);
        let ours = self.digests(Some(digests.len()), 2);
        let buckets = Buckets::new(ours.iter().zip(digests).map(|(ours, theirs)| ours != theirs));
        self.send_table(cx.now, stream, buckets);
        if let Some(session) = self.sessions.get(stream) {
            session.state.exchange.began = cx.now;
        }
        cx.wake(stream);
    }

    fn on_runs(&mut self, now: Time, stream: StreamId, list: List, runs: Vec<Run>) -> Option<()> {
        let session = self.sessions.get(stream)?;
        let exchange = &mut session.state.exchange;
        exchange.listed += runs.len();
        (exchange.listed <= MAX_LISTED).then(|| exchange.lists[list as usize].extend(runs))?;
        Self::renew(session, now);
        Some(())
    }

    fn on_table(
        &mut self,
        cx: &mut Context<'_, Self>,
        stream: StreamId,
        standing: Standing,
        buckets: Buckets,
        loss_age: Duration,
    ) -> Option<()> {
        let session = self.sessions.get(stream)?;
        (!session.state.exchange.has_table && session.accept_turn()).then_some(())?;
        let is_outbound = session.is_outbound();
        let exchange = &mut session.state.exchange;
        exchange.has_table = true;
        let began = exchange.began;
        let lists = [List::Gone, List::Held, List::Absent].map(|list| exchange.take(list));
        self.on_standing(cx, standing);
        let is_credible = |run: &Run| run.last.ltime <= self.clock.now();
        let [gone, held, absent] = lists.map(|runs| runs.into_iter().filter(is_credible).collect());
        let table = Table { gone, held, absent, loss_age };

        self.confirm_by_table(cx, &table);
        let joins = !self.has_starting_point() && standing.joining_for.is_none();
        // A peer with a lower horizon lists runs that this node has forgotten.
        let has_news = (joins || self.has_starting_point())
            && standing.horizon == self.store.ledger.bounds().horizon
            && self.adopt(cx, &table, joins);
        if is_outbound {
            self.send_table(cx.now, stream, buckets);
        }
        let young = standing.joining_for.map(|ms| self.young(cx.now, began, ms));
        self.send_want(cx.now, stream, &table.held, &young.unwrap_or_default());
        let session = self.sessions.get(stream)?;
        session.transferred |= has_news;
        session.state.exchange.held_at_join = joins.then_some(table.held);
        self.mark_joined(cx);
        Some(())
    }

    fn on_want(&mut self, cx: &mut Context<'_, Self>, stream: StreamId) -> Option<()> {
        let session = self.sessions.get(stream)?;
        (session.state.exchange.has_table && session.accept_turn()).then_some(())?;
        let exchange = &mut session.state.exchange;
        let [wanted, refill, young] = [List::Wanted, List::Refill, List::Young]
            .map(|list| exchange.take(list).into_iter().collect::<Runs>());
        if let Some(held) = exchange.held_at_join.take() {
            self.start_from(cx, young.lacking(held));
        }
        let mut stamps = self.store.select(&refill);
        self.store.window.sort_by_arrival(&mut stamps);
        stamps.extend(self.store.select(&wanted));
        self.send_last_events(cx, stream, &stamps);
        Some(())
    }

    fn standing(&self, now: Time) -> Standing {
        let joining_for = self.joining.duration(now).as_micros().div_ceil(1_000) as u64;
        Standing {
            clock: self.clock.now(),
            horizon: self.store.ledger.bounds().horizon,
            joining_for: (!self.has_starting_point()).then_some(joining_for),
        }
    }

    /// Raises the clock and the horizon to the peer's. A horizon above the clock would reject future
    /// events.
    fn on_standing(&mut self, cx: &mut Context<'_, Self>, standing: Standing) {
        self.clock.witness_clamped(standing.clock);
        self.shrink(cx, if standing.horizon <= self.clock.now() { standing.horizon } else { 0 });
        self.on_heard(cx, standing.joining_for.is_none());
    }

    /// Returns the digest of each bucket. Those with unconfirmed local events are changed by the
    /// number of the node's `side`, so that the peer lists them.
    fn digests(&self, count: Option<usize>, side: u32) -> Vec<u32> {
        let sums = self.store.ledger.bucket_sums(count);
        let mut digests: Vec<u32> = sums.iter().map(|sum| (sum >> 32) as u32).collect();
        for run in self.unconfirmed_runs() {
            let index = Buckets::index(run.segment(), sums.len());
            digests[index] = (sums[index] >> 32) as u32 ^ side;
        }
        digests
    }

    fn send_table(&mut self, now: Time, stream: StreamId, buckets: Buckets) {
        let table = self.store.ledger.table(&buckets, now);
        let standing = self.standing(now);
        let Some(session) = self.sessions.get(stream) else { return };
        queue_list(session, List::Gone, &table.gone);
        queue_list(session, List::Held, &table.held);
        queue_list(session, List::Absent, &table.absent);
        let loss_age = u64::try_from(table.loss_age.as_millis()).unwrap_or(u64::MAX);
        session.queue_message(Message::Sync(Step::Table { standing, buckets, loss_age }));
    }

    /// Asks for the events that the peer holds and the local node lacks, unless another session is
    /// bringing a backlog.
    fn send_want(&mut self, now: Time, stream: StreamId, held: &[Run], young: &[Run]) {
        let ledger = &self.store.ledger;
        let lacking = ledger.have().lacking(held.iter().copied());
        let count = lacking.iter().map(Run::events).sum();
        let lacking = if self.is_receiving_backlog() { Vec::new() } else { lacking };
        // A node without a starting point does not know yet which events it has to deliver.
        let wanted: Runs = match self.has_starting_point() {
            true => ledger.done().lacking(lacking.clone()).into_iter().collect(),
            false => Runs::default(),
        };
        let is_backlog = !lacking.is_empty() && self.is_backlog(now, count);
        let Some(session) = self.sessions.get(stream) else { return };
        session.state.lacking = count;
        session.state.brings_backlog = is_backlog;
        queue_list(session, List::Wanted, &wanted.iter().collect::<Vec<_>>());
        queue_list(session, List::Refill, &wanted.lacking(lacking));
        queue_list(session, List::Young, young);
        session.queue_message(Message::Sync(Step::Want));
    }
}
