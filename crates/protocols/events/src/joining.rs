//! Decides which events precede a node's membership.
//!
//! Membership begins with the request to join, because no member can list the node earlier. The
//! process that joins recognises older events by their age. A later process cannot, without
//! trusting a wall clock, so the node takes a *starting point* from the first peer that has one:
//! all events that the peer knows of and that are older than the request are done.
//!
//! In a new cluster nobody has a starting point, so a node that hears only of peers without one
//! starts from nothing.

use crate::events::Events;
use crate::id::Stamp;
use crate::run::{Run, Runs};
use crate::store::Arrival;
use crate::table::Table;
use bruit_proto::{Context, Duration, Time, mutant};

/// Clocks may differ in rate by one part in this many.
const DRIFT_DIVISOR: u32 = 1_000;
/// For how long after its first peer a node listens for one that has a starting point.
const LISTEN_TIME: Duration = Duration::from_secs(1);
/// For how long it then waits for a session with such a peer, which may be busy or have failed.
const SESSION_TIME: Duration = Duration::from_secs(10);

/// The search of this process for the node's first cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Search {
    /// None was reported.
    #[default]
    None,
    Running,
    /// It has ended among other nodes.
    Joined,
    /// The node has started a cluster alone.
    Founded,
}

#[derive(Debug, Default)]
pub(crate) struct Joining {
    /// When this process asked to join, or else met its first peer, or else started.
    since: Time,
    has_met_peer: bool,
    /// Whether an earlier process had a starting point.
    is_returning: bool,
    search: Search,
    /// Whether a peer without a starting point has been heard.
    has_heard_joiner: bool,
    /// Until this time, the node waits for a peer with a starting point.
    waits_until: Time,
    /// When a session is started if there is still none.
    next_attempt: Option<Time>,
    /// The events that are done because the first peer knew of them, but not of their age.
    presumed: Runs,
}

impl Joining {
    pub(crate) fn on_start(&mut self, now: Time, is_returning: bool) {
        self.since = now;
        self.is_returning = is_returning;
    }

    pub(crate) fn is_returning(&self) -> bool {
        self.is_returning
    }

    pub(crate) fn search(&self) -> Search {
        self.search
    }

    pub(crate) fn set_search(&mut self, search: Search) {
        self.search = search;
    }

    /// Returns the greatest age of an event that was sent during this process's membership.
    pub(crate) fn duration(&self, now: Time) -> Duration {
        let elapsed = now.since(self.since);
        elapsed + elapsed / DRIFT_DIVISOR
    }

    /// Returns whether an age proves that an event precedes the node's membership.
    fn precedes(&self, age: Duration, now: Time) -> bool {
        !self.is_returning && age > self.duration(now)
    }

    fn may_start_from_nothing(&self, now: Time) -> bool {
        self.has_heard_joiner && self.search != Search::Running && now >= self.waits_until
    }
}

impl Events {
    /// Begins the membership of this process at the time of its request to join. Call this before
    /// the first peer is reported. Otherwise it begins with that peer.
    pub fn begin_membership(&mut self, cx: &mut Context<'_, Self>, requested_at: Time) {
        let joining = &mut self.joining;
        if std::mem::replace(&mut joining.has_met_peer, true) {
            return;
        }
        joining.since =
            if mutant("membership begins with the answer") { cx.now } else { requested_at };
        if joining.search != Search::Founded {
            joining.waits_until = joining.waits_until.max(cx.now + LISTEN_TIME);
        }
        joining.next_attempt = Some(cx.now + LISTEN_TIME);
        self.advance_join(cx);
    }

    /// Returns whether the node has a starting point, and has stored it or has a failing disk. It
    /// then delivers or counts every later event, also across restarts.
    pub fn has_joined(&self) -> bool {
        self.has_starting_point()
            && self.persistence.as_ref().is_none_or(|it| it.has_saved_join() || it.is_failing())
    }

    /// Returns whether the node has yet to [join](Events::has_joined) a cluster that it has not
    /// started itself.
    pub fn is_joining(&self) -> bool {
        self.joining.search != Search::Founded && !self.has_joined()
    }

    pub(crate) fn has_starting_point(&self) -> bool {
        self.store.ledger.bounds().joined.is_some()
    }

    /// Returns whether the local node has to deliver an event that has just arrived from a peer.
    pub(crate) fn is_due(&self, stamp: &Stamp, arrival: Arrival, now: Time) -> bool {
        let ledger = &self.store.ledger;
        let is_older = arrival.age > self.joining.duration(now);
        if ledger.done().contains(stamp) {
            return self.joining.presumed.contains(stamp) && (!is_older || self.config.replay);
        }
        let precedes_join = self.joining.precedes(arrival.age, now)
            && (arrival.is_age_proven() || !self.has_starting_point());
        self.config.replay || !(precedes_join || (is_older && stamp.ltime <= ledger.bounds().floor))
    }

    /// Handles a sign of whether a peer has a starting point.
    pub(crate) fn on_heard(&mut self, cx: &mut Context<'_, Self>, has_starting_point: bool) {
        if self.has_starting_point() {
            return;
        }
        if has_starting_point {
            self.joining.waits_until = cx.now + SESSION_TIME;
        } else {
            self.joining.has_heard_joiner = true;
            self.advance_join(cx);
        }
    }

    /// Starts from nothing if that is allowed, or else tries a session from time to time, in case
    /// no digests arrive.
    pub(crate) fn advance_join(&mut self, cx: &mut Context<'_, Self>) {
        if self.has_starting_point() {
            return;
        }
        if self.joining.may_start_from_nothing(cx.now) {
            return self.start_from(cx, Vec::new());
        }
        let Some(mut at) = self.joining.next_attempt.filter(|_| !self.is_searching()) else {
            return;
        };
        if at <= cx.now {
            at = cx.now + LISTEN_TIME;
            self.joining.next_attempt = Some(at);
            if let Some(peer) = cx.pick_one(&|_| false) {
                self.start_session(cx, peer);
            }
        }
        self.wake_at(cx, at);
    }

    /// Sets the starting point, unless there is one. `older` are the events that a peer holds from
    /// before the request to join.
    pub(crate) fn start_from(&mut self, cx: &mut Context<'_, Self>, older: Vec<Run>) {
        if self.has_starting_point() {
            return;
        }
        let ledger = &mut self.store.ledger;
        if !self.config.replay {
            // Those that have arrived were judged by their age.
            ledger.have().lacking(older).into_iter().for_each(|run| ledger.finish(run));
        }
        ledger.join(self.clock.now(), 0);
        self.save_now(cx);
    }

    /// Adopts the events that a peer no longer holds. They precede the membership if their age shows
    /// that, or if the node `joins` through this peer. Returns whether the session was useful.
    pub(crate) fn adopt(&mut self, cx: &mut Context<'_, Self>, table: &Table, joins: bool) -> bool {
        let ledger = &mut self.store.ledger;
        if joins {
            let absent = ledger.done().lacking(table.absent.iter().copied());
            self.joining.presumed = absent.into_iter().collect();
        }
        let precede_join = joins || self.joining.precedes(table.loss_age, cx.now);
        let has_news = ledger.merge(table, cx.now, precede_join);
        self.legacy.on_gone(table.gone.iter().map(|run| run.last));
        self.shrink(cx, 0);
        self.count_absent(cx);
        has_news
    }

    /// Counts the events that peers have reported as absent, once no other has supplied them.
    pub(crate) fn count_absent(&mut self, cx: &mut Context<'_, Self>) {
        match self.store.ledger.suspects_due() {
            Some(due) if cx.now < due => self.wake_at(cx, due),
            Some(_) if self.is_receiving_backlog() => self.wake_at(cx, cx.now + LISTEN_TIME),
            Some(_) => {
                self.store.ledger.count_suspects(cx.now);
                self.shrink(cx, 0);
            }
            None => {}
        }
        self.save(cx);
    }

    /// Returns the stored events that may be younger than the request of a peer that had been
    /// joining for `millis` at some time after `began`.
    pub(crate) fn young(&self, now: Time, began: Time, millis: u64) -> Vec<Run> {
        let age = now.since(began).saturating_add(Duration::from_millis(millis));
        let young = self.store.entries().filter(|stored| stored.age(now) <= age);
        young.map(|stored| Run::single(stored.event.stamp)).collect::<Runs>().iter().collect()
    }
}
