//! The work of each protocol period: a probe, and the upkeep that is due.

use super::{Active, Swim};
use crate::pings::Purpose;
use crate::{Config, Cx, Unreachable};
use bruit_proto::{Peers, Time};

/// The deadlines of the upkeep. They are checked at the start of each period, so they need no
/// timer.
#[derive(Default)]
pub(super) struct Schedule {
    at: Time,
    seeds_at: Time,
}

impl Schedule {
    pub(super) fn start(&mut self, config: &Config, now: Time) {
        self.at = now + config.reconnect_every;
        self.seeds_at = now + config.seeds_every;
    }
}

impl Swim {
    pub(super) fn on_period(&mut self, cx: Cx) {
        self.ping_unlisted_neighbours(cx);
        if self.is_leaving() {
            return;
        }
        self.detector.end_period(cx, &mut self.view, &mut self.pings);
        if cx.now >= self.schedule.at {
            self.schedule.at = cx.now + self.config().reconnect_every;
            self.maintain(cx);
        }
        self.detector.await_port_check(&self.view);
        self.detector.begin_period(cx, &mut self.view, &mut self.pings);
    }

    fn maintain(&mut self, cx: Cx) {
        self.call_missing(cx);
        if self.is_empty() {
            self.active.sessions.joiner_mut().rejoin(cx, &self.view);
        }
        self.ping_seed(cx);
        if !self.active.sessions.is_new(cx.now) {
            self.detector.verify_port(cx, &self.view, &mut self.pings);
        }
        self.view.expire_tombstones(cx);
        self.detector.review_isolation(cx, &self.view);
        if !self.config().is_native() {
            self.active.sessions.push_pull(cx, &self.view);
        }
        self.flush(cx);
    }

    /// Pings members that are missing, so that the sides of a healed partition reconnect.
    fn call_missing(&mut self, cx: Cx) {
        if self.missing().that_may_return().next().is_none() {
            return;
        }
        let fault = self.diagnostics().unreachable();
        let lacks_datagrams = matches!(fault, Some(Unreachable::Datagrams { .. }));
        for peer in self.active.calls.next(&self.view, cx.rng, cx.now, lacks_datagrams) {
            if lacks_datagrams {
                self.reconcile(cx, peer);
            } else {
                cx.send(peer, self.view.members().ping_message(self.pings.next()));
            }
        }
    }

    /// Pings a contact that has not been visited since the last join, or else a random one from
    /// time to time.
    fn ping_seed(&mut self, cx: Cx) {
        let unvisited =
            self.active.get_mut().and_then(|it| it.sessions.joiner_mut().next_unvisited());
        // After a long pause, only the ack of a seed may show that the socket is drained.
        let is_due = cx.now >= self.schedule.seeds_at || self.view.staleness().is_stale(cx.now);
        if let Some(contact) = unvisited {
            self.pings.close_all(Purpose::Seed);
            cx.send(contact, self.view.members().ping_message(self.pings.next()));
        } else if is_due {
            self.schedule.seeds_at = cx.now + self.config().seeds_every;
            if let Some(seed) = self.active.sessions.joiner().random_contact(cx.rng) {
                cx.send(seed, self.view.members().ping_message(self.pings.replace(Purpose::Seed)));
            }
        }
    }

    /// Persists the changes of the view.
    pub(super) fn flush(&mut self, cx: Cx) {
        if let Some(persistence) = self.active.get_mut().and_then(Active::persistence) {
            persistence.flush(cx, &self.view);
        }
    }
}
