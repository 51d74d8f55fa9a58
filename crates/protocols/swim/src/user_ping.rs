use crate::{Event, Message, Refused, Swim, Timer, earlier};
use bruit_proto::{Context, Duration, Origin, PeerId, Time};

/// The maximum number of [`Swim::ping`] calls in flight. Pinging a thousand members takes four
/// batches.
pub const MAX_PINGS: usize = 256;

/// A ping requested by the user. Unlike a probe, it never causes a suspicion or changes the local
/// health.
pub(crate) struct UserPing {
    peer: PeerId,
    seq: u32,
    sent: Time,
    deadline: Time,
}

impl Swim {
    /// Pings the named member directly, whatever its status, and returns the ping's sequence
    /// number.
    ///
    /// [`Event::Pinged`] reports the ack, or a timeout after one period.
    ///
    /// # Errors
    /// [`Refused::Unknown`] if no other member has this name; [`Refused::Busy`] if [`MAX_PINGS`]
    /// pings are in flight.
    pub fn ping(&mut self, cx: &mut Context<'_, Self>, name: &str) -> Result<u32, Refused> {
        let peer = PeerId::named(name);
        if self.member(peer).is_none_or(|m| m.record.name() != name) || peer == self.id() {
            return Err(Refused::Unknown(name.into()));
        }
        if self.active.ping_relays.user_pings.len() >= MAX_PINGS {
            return Err(Refused::Busy);
        }
        let seq = self.next_seq();
        cx.send(peer, Message::Ping { seq, digest: self.advertised_digest() });
        self.active.ping_relays.user_pings.push(UserPing {
            peer,
            seq,
            sent: cx.now,
            deadline: cx.now + self.config.probe_every,
        });
        self.schedule_user_ping_timer(cx);
        Ok(seq)
    }

    /// Completes the user ping that this ack answers. Returns whether there was one.
    pub(crate) fn complete_user_ping(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        seq: u32,
    ) -> bool {
        let Some(i) = self
            .active
            .ping_relays
            .user_pings
            .iter()
            .position(|ping| Some(ping.peer) == from.peer && ping.seq == seq)
        else {
            return false;
        };
        let UserPing { peer, seq, sent, .. } = self.active.ping_relays.user_pings.swap_remove(i);
        self.members.set_rtt(peer, sent, cx.now);
        cx.notify(Event::Pinged { peer, seq, rtt: Some(cx.now.since(sent)) });
        self.schedule_user_ping_timer(cx);
        true
    }

    /// Reports the user pings that have timed out.
    pub(crate) fn expire_user_pings(&mut self, cx: &mut Context<'_, Self>) {
        let now = cx.now;
        for UserPing { peer, seq, .. } in
            self.active.ping_relays.user_pings.extract_if(.., |ping| ping.deadline <= now)
        {
            cx.notify(Event::Pinged { peer, seq, rtt: None });
        }
        self.schedule_user_ping_timer(cx);
    }

    /// Excludes a local pause of length `lost` from the round-trip times and timeouts of user
    /// pings.
    pub(crate) fn shift_user_pings(&mut self, cx: &mut Context<'_, Self>, lost: Duration) {
        if self.active.ping_relays.user_pings.is_empty() {
            return;
        }
        for ping in &mut self.active.ping_relays.user_pings {
            ping.sent = ping.sent + lost;
            ping.deadline = ping.deadline + lost;
        }
        self.schedule_user_ping_timer(cx);
    }

    fn schedule_user_ping_timer(&mut self, cx: &mut Context<'_, Self>) {
        match self
            .active
            .ping_relays
            .user_pings
            .iter()
            .fold(None, |next, ping| earlier(next, Some(ping.deadline)))
        {
            Some(at) => cx.set(Timer::Ping, at.since(cx.now)),
            None => cx.cancel(Timer::Ping),
        }
    }
}
