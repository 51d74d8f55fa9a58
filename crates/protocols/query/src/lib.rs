//! Queries: a named request that runs at most once on each selected member, and never starts after
//! its deadline.
//!
//! ```text
//!   asker                                          member
//!     ── probe, a datagram ──────────────────────>
//!     <─ Hello: session and clocks, a datagram ───
//!     ── Request: session and deadline ──────────>   the handler runs
//!     <─ Answer ──────────────────────────────────
//! ```
//!
//! Requests and answers are direct messages to their own port. The enclosing stack sends them and
//! the probes; see [`Event`].
//!
//! **Versions.** The probe is a message that every release understands. A member without queries
//! replies to it differently, and is sent nothing else. A member that does not reply occupies no
//! connection.
//!
//! **Deadlines.** The asker adds its remaining time to the clock readings in the [`Hello`]. They
//! were taken earlier, so the result is a deadline on the member's own clocks that is not later
//! than the asker's, however long any message is delayed. Requests that follow within 100 ms use
//! the same readings, advanced by their age, and need no probe.
//!
//! **At most once.** All attempts that may have arrived carry the same session and deadline. A
//! member remembers a query until that deadline, and refuses it afterwards. A restarted member has
//! another session, and refuses it too. This is the scheme of Liskov, Shrira and Wroclawski (1991,
//! "Efficient at-most-once messages based on synchronized clocks"), with the receiver's clock in
//! place of synchronised ones.
//!
//! **Absent members.** Only a request that may have arrived makes a member [`Outcome::Silent`].
//! Until one is sent, the asker waits for the member up to the deadline, whatever membership says
//! of it. Afterwards a restart rules out an answer, and is reported at once. The member still keeps
//! its turn, because a handler can outlive its node.

mod asker;
mod clocks;
mod deadline;
mod message;
mod outcome;
mod query;
mod remembered;
mod responder;
mod schedule;
mod transfer;

pub use deadline::Deadline;
pub use message::{Direct, Hello, QueryId, Request};
pub use outcome::{Answer, Cause, Outcome, Reply};
pub use query::{InvalidQuery, Query, check_name};
pub use transfer::{Delivery, Outgoing, Transfer};

use asker::{Asker, Sighting};
use bruit_proto::{
    Change, Context, Duration, Origin, PeerId, Protocol, Reader, Record, Wire, mutant,
};
use clocks::Clocks;
use responder::Responder;
use std::task::Poll;

/// The maximum size of a query's name, in bytes.
pub const MAX_NAME: usize = 128;
/// The maximum size of a payload, and of the output in an answer, in bytes. With the other fields
/// it fits a direct message.
pub const MAX_PAYLOAD: usize = 32_000;
/// The maximum size of the error in an answer, in bytes.
pub const MAX_REASON: usize = 512;
/// The timeout of a query that sets none.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum timeout of a query.
pub const MAX_TIMEOUT: Duration = Duration::from_secs(3_600);
/// How long after the deadline the asking node still waits for a member that may be running the
/// query. A handler that is stopped at the deadline can end its command and report the failure in
/// this time.
pub const ANSWER_GRACE: Duration = Duration::from_secs(3);
/// How long the asking node waits before it asks a member that has restarted since the query began,
/// so that the member's handlers can register again. It waits for at most half of the member's
/// remaining time.
pub const RESTART_GRACE: Duration = Duration::from_secs(2);
/// The maximum number of queries that a node asks at a time. Their payloads take up to 32 MB.
pub const MAX_QUERIES: usize = 1_024;

/// The query protocol of one node.
#[derive(Debug)]
pub struct Queries {
    asker: Asker,
    responder: Responder,
    clocks: Clocks,
    session: u64,
    counters: Counters,
}

/// A timer of [`Queries`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// A probe or a deadline of this node's queries is due.
    Asker,
    /// An answer is due to be sent again, or to be given up.
    Responder,
}

/// An event of [`Queries`]. The enclosing stack carries out the first two, and passes the others to
/// the application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// Probe this member. Its stack calls [`Queries::on_probe`] if it can; otherwise, call
    /// [`Queries::on_unsupported`].
    Probe(PeerId),
    /// Send a direct message, and report the result to [`Queries::on_sent`] or
    /// [`Queries::on_unsent`] exactly once.
    Send(Outgoing),
    /// Run this query, and report the result to [`Queries::answer`].
    Request(Request),
    /// The asker has cancelled this unanswered request. Refuse it unless it has started.
    Cancel(QueryId),
    /// A member's outcome for a query of this node.
    Reply(QueryId, Reply),
    /// All members of a query of this node have an outcome.
    Finished(QueryId),
}

/// A query that has started.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Started {
    /// The id of the query.
    pub id: QueryId,
    /// The names of the live members that match, in order. There is at least one, and each gets one
    /// [`Reply`].
    pub addressed: Vec<String>,
    /// The names of the failed members that match, in order.
    pub down: Vec<String>,
}

/// The counters of a node's queries since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counters {
    /// The queries that this node has asked.
    pub asked: u64,
    /// The requests that this node has accepted, whether or not it had a handler.
    pub received: u64,
    /// The requests that were not run because they had been accepted before.
    pub duplicates: u64,
    /// The requests that were refused because their deadline had passed or they were meant for an
    /// earlier process.
    pub expired: u64,
    /// The requests that were refused because too many others were unanswered or remembered.
    pub overloaded: u64,
    /// The accepted requests that were cancelled before this node had answered them.
    pub cancelled: u64,
    /// The requests and answers that this node has sent again.
    pub retries: u64,
    /// The answers of this node that the asking node did not accept in time.
    pub answers_lost: u64,
    /// The requests and answers that were invalid.
    pub malformed: u64,
    outcomes: [u64; Outcome::NAMES.len()],
}

impl Counters {
    /// Iterates over the [name](Outcome::name) of each outcome, and how often the queries of this
    /// node have had it.
    pub fn outcomes(&self) -> impl Iterator<Item = (&'static str, u64)> + use<> {
        Outcome::NAMES.iter().copied().zip(self.outcomes)
    }
}

impl Queries {
    /// Creates the protocol for the node `me`, whose session must be unique to this process.
    pub fn new(me: &Record) -> Queries {
        Queries {
            asker: Asker::new(me),
            responder: Responder::default(),
            clocks: Clocks::default(),
            session: me.session(),
            counters: Counters::default(),
        }
    }

    /// Starts a query on those of the `live` members that it selects. The first event follows in a
    /// later turn.
    ///
    /// # Errors
    /// [`InvalidQuery`] if the query exceeds a limit or matches no live member. Nothing is sent
    /// then.
    pub fn ask<'a>(
        &mut self,
        cx: &mut Context<'_, Self>,
        query: Query,
        live: impl Iterator<Item = &'a Record>,
        failed: impl Iterator<Item = &'a Record>,
    ) -> Result<Started, InvalidQuery> {
        query.check()?;
        let members = query.select(live)?;
        let down = query.select(failed)?.into_iter().map(|member| member.name).collect();
        if members.is_empty() {
            return Err(InvalidQuery::NoMatch { down });
        }
        let addressed = members.iter().map(|member| member.name.clone()).collect();
        let id = self.asker.start(cx, query, members)?;
        self.counters.asked += 1;
        Ok(Started { id, addressed, down })
    }

    /// Skips the members to which a query of this node has not been sent, and asks the others not
    /// to start it. They still get their outcomes.
    pub fn cancel(&mut self, cx: &mut Context<'_, Self>, id: QueryId) {
        self.asker.cancel(cx, &mut self.counters, id);
    }

    /// Answers a [`Request`]. Only the first answer counts. An outcome that only the asker can
    /// determine is sent as a refusal.
    pub fn answer(&mut self, cx: &mut Context<'_, Self>, id: QueryId, outcome: Outcome) {
        self.responder.answer(cx, &mut self.counters, id, outcome.reportable());
    }

    /// Measures by how many milliseconds a member's wall clock is ahead of the local one. Call
    /// again while the result is pending, which is for a second at most. `None` means that it is
    /// unknown.
    pub fn clock_lead(&mut self, cx: &mut Context<'_, Self>, member: PeerId) -> Poll<Option<i64>> {
        if self.clocks.begin(cx.now, member) {
            cx.notify(Event::Probe(member));
        }
        self.clocks.result(cx.now, member)
    }

    /// Replies to a member's probe.
    pub fn on_probe(&mut self, cx: &mut Context<'_, Self>, from: Origin) {
        cx.reply(from.path, Hello::new(cx, self.session));
    }

    /// Handles the reply to a probe from a member that does not run this protocol.
    pub fn on_unsupported(&mut self, cx: &mut Context<'_, Self>, member: PeerId) {
        self.asker.on_unsupported(cx, &mut self.counters, member);
    }

    /// Handles a direct message for queries, and returns whether it is accepted.
    pub fn on_direct_message(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: PeerId,
        payload: &[u8],
    ) -> bool {
        let mut input = Reader::new(payload);
        match Direct::decode(&mut input) {
            Ok(_) if !input.is_empty() => self.counters.malformed += 1,
            Ok(Direct::Request { session, .. }) if session != self.session => {
                self.counters.expired += 1
            }
            Ok(Direct::Request { request, round_trip_ms, .. }) if request.id.asker == from => {
                return self.responder.on_request(cx, &mut self.counters, request, round_trip_ms);
            }
            Ok(Direct::Cancel { id, deadline }) if id.asker == from => {
                self.responder.on_cancel(cx, &mut self.counters, id, deadline);
                return true;
            }
            Ok(Direct::Answer { id, outcome }) => {
                return self.asker.on_answer(cx, &mut self.counters, from, id, outcome);
            }
            _ => self.counters.malformed += 1,
        }
        false
    }

    /// Handles the result of an [`Event::Send`].
    pub fn on_sent(&mut self, cx: &mut Context<'_, Self>, transfer: Transfer, delivery: Delivery) {
        match transfer {
            Transfer::Request { .. }
                if delivery == Delivery::Unknown
                    && mutant("an unacknowledged request counts as unsent") =>
            {
                self.on_unsent(cx, transfer);
            }
            Transfer::Request { member, ltime } => {
                self.asker.on_sent(cx, &mut self.counters, (member, ltime), delivery)
            }
            Transfer::Cancel { member, ltime } => {
                self.asker.on_cancel_sent(cx, &mut self.counters, (member, ltime), delivery)
            }
            Transfer::Answer(id) => self.responder.on_sent(cx, &mut self.counters, id, delivery),
        }
    }

    /// Handles an [`Event::Send`] whose message has certainly not left this node, for example
    /// because no connection was made.
    pub fn on_unsent(&mut self, cx: &mut Context<'_, Self>, transfer: Transfer) {
        match transfer {
            Transfer::Request { member, ltime } => {
                self.asker.on_unsent(cx, &mut self.counters, (member, ltime))
            }
            Transfer::Cancel { .. } | Transfer::Answer(_) => {
                self.on_sent(cx, transfer, Delivery::Unknown)
            }
        }
    }

    /// Handles a change in membership. `session` is that of the member's record, unless the record
    /// has been removed.
    pub fn on_member(
        &mut self,
        cx: &mut Context<'_, Self>,
        member: PeerId,
        change: Change,
        session: Option<u64>,
    ) {
        let sighting = Sighting { session, has_left: change == Change::Left };
        self.asker.on_member(cx, &mut self.counters, member, sighting);
    }

    /// Returns the counters.
    pub fn counters(&self) -> Counters {
        self.counters
    }

    /// Returns the number of queries that this node is asking or answering.
    pub fn in_progress(&self) -> usize {
        self.asker.in_progress() + self.responder.in_progress()
    }
}

impl Protocol for Queries {
    type Message = Hello;
    type Timer = Timer;
    type Event = Event;

    fn on_start(&mut self, _: &mut Context<'_, Self>) {}

    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, hello: Hello) {
        if let Some(stream) = from.path.stream() {
            cx.reject(from, "query hello on a stream");
            cx.close(stream);
        } else if let Some(member) = from.peer {
            self.clocks.on_reply(cx.now, cx.wall, member, hello.wall);
            self.asker.on_hello(cx, &mut self.counters, member, hello);
        }
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self>, timer: Timer) {
        match timer {
            Timer::Asker => self.asker.on_timer(cx, &mut self.counters),
            Timer::Responder => self.responder.on_timer(cx, &mut self.counters),
        }
    }
}
