//! Pings that the user requests. Unlike a probe, they never cause a suspicion or change the local
//! health.

use crate::pings::{Pings, Purpose};
use crate::view::View;
use crate::{Cx, Event, Refused, Timer};
use bruit_proto::{Duration, PeerId, Time};

/// The maximum number of pings in flight. Pinging a thousand members takes four
/// batches.
pub const MAX_PINGS: usize = 256;

struct UserPing {
    peer: PeerId,
    seq: u32,
    sent: Time,
    deadline: Time,
}

pub(crate) struct UserPings {
    in_flight: Vec<UserPing>,
}

bruit_data_structures::idle!(UserPings { in_flight: Vec::new() });

impl UserPings {
    pub(crate) fn send(
        &mut self,
        cx: Cx,
        view: &View,
        pings: &mut Pings,
        name: &str,
    ) -> Result<u32, Refused> {
        let peer = PeerId::named(name);
        if view.listed(peer).is_none_or(|m| m.name() != name) || peer == view.id() {
            return Err(Refused::Unknown(name.into()));
        }
        if self.in_flight.len() >= MAX_PINGS {
            return Err(Refused::Busy);
        }
        let seq = pings.open(Purpose::User);
        cx.send(peer, view.ping_message(seq));
        let deadline = cx.now + view.config().probe_every;
        self.in_flight.push(UserPing { peer, seq, sent: cx.now, deadline });
        self.schedule(cx);
        Ok(seq)
    }

    /// Completes the ping `seq` if it went to `peer`.
    pub(crate) fn on_ack(
        &mut self,
        cx: Cx,
        view: &mut View,
        pings: &mut Pings,
        peer: PeerId,
        seq: u32,
    ) {
        if let Some(index) = self.in_flight.iter().position(|it| it.peer == peer && it.seq == seq) {
            let sent = self.in_flight.swap_remove(index).sent;
            pings.close(seq);
            view.note_round_trip(peer, sent, cx.now);
            cx.notify(Event::Pinged { peer, seq, rtt: Some(cx.now.since(sent)) });
            self.schedule(cx);
        }
    }

    /// Reports the pings that have timed out.
    pub(crate) fn expire(&mut self, cx: Cx, pings: &mut Pings) {
        let now = cx.now;
        for UserPing { peer, seq, .. } in self.in_flight.extract_if(.., |it| it.deadline <= now) {
            pings.close(seq);
            cx.notify(Event::Pinged { peer, seq, rtt: None });
        }
        self.schedule(cx);
    }

    /// Excludes a local pause of length `lost` from the round-trip times and timeouts.
    pub(crate) fn shift(&mut self, cx: Cx, lost: Duration) {
        for ping in &mut self.in_flight {
            ping.sent = ping.sent + lost;
            ping.deadline = ping.deadline + lost;
        }
        self.schedule(cx);
    }

    fn schedule(&self, cx: Cx) {
        match self.in_flight.iter().map(|ping| ping.deadline).min() {
            Some(at) => cx.set(Timer::Ping, at.since(cx.now)),
            None => cx.cancel(Timer::Ping),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Rig;
    use bruit_data_structures::Idle;

    #[test]
    fn pings_in_flight_are_bounded() {
        let mut rig = Rig::new(1);
        let mut user = UserPings::FRESH;
        for _ in 0..MAX_PINGS {
            assert!(rig.at(0, |cx, view, pings| user.send(cx, view, pings, "n1")).is_ok());
        }
        assert_eq!(
            rig.at(0, |cx, view, pings| user.send(cx, view, pings, "n1")),
            Err(Refused::Busy)
        );
        rig.at(1_000, |cx, _, pings| user.expire(cx, pings));
        let lost = rig.out.events.iter().filter(|it| matches!(it, Event::Pinged { rtt: None, .. }));
        assert_eq!((lost.count(), rig.pings.count(Purpose::User)), (MAX_PINGS, 0));
        assert!(rig.at(1_000, |cx, view, pings| user.send(cx, view, pings, "n1")).is_ok());
    }
}
