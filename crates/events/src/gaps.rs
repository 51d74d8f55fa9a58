use crate::events::{Events, Timer};
use crate::message::Message;
use crate::spread::Spread;
use crate::user_event::UserEvent;
use bruit_proto::{Context, Duration, PeerId, Time, Wire, mutant};

/// Differing digests in a row that are answered with the newest events; from the second on there is a conversation too.
const PUSHES: u32 = 3;
/// What a differing digest is answered with: events that came within this time.
const RECENT: Duration = Duration::from_secs(5);
/// The most bytes of them: one event of the largest size with its tag, age and hop, which is one packet's worth.
const PUSH_BYTES: usize = UserEvent::MAX_SIZE + 7;
/// The most events looked at to find them.
const PUSH_LOOK: usize = 64;
/// While news never pauses, a digest that differs so long after the first one, or after the last conversation, is worth another.
const PATIENCE: Duration = Duration::from_secs(1);

impl<S: Spread> Events<S> {
    /// A digest came on a packet. A mismatch while news is on its way is nothing; one that stays is a gap, here or there.
    pub(crate) fn compare(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, digest: u32) {
        let quiet = self.news.is_none_or(|news| cx.now.since(news) >= self.config.quiet);
        if digest == self.store.digest() || mutant("digest compares equal always") {
            self.differing = 0;
            // Those who lack the same are equal, too. So it tells little while news never pauses; and a difference that no news
            // explains is gone only when the peer that showed it is equal.
            if quiet && self.differing_from.is_none_or(|other| other == peer) {
                (self.differing_since, self.differing_from) = (None, None);
            }
            self.agreed = true;
            self.detect_losses(cx);
            if self.check.equal(cx.peers, self.me, peer) {
                cx.cancel(Timer::Check);
                self.settle(cx);
            }
            return self.has_joined(cx);
        }
        self.counters.differing += 1;
        self.differing_since.get_or_insert(cx.now);
        let lasts = self.differs_for_long(cx.now);
        if !quiet && !lasts {
            return;
        }
        if quiet {
            self.differing_from.get_or_insert(peer);
        }
        self.differing = self.differing.saturating_add(1);
        if self.differing <= PUSHES {
            self.push_recent(cx, peer);
        }
        if self.differing > 1 || lasts || !self.joined {
            self.ask(cx, peer);
        }
    }

    /// Whether a difference is no longer explained by news that is on its way.
    pub(crate) fn differs_for_long(&self, now: Time) -> bool {
        self.differing_since.is_some_and(|since| now.since(since) >= PATIENCE)
    }

    /// The newest events to a peer whose digest differs: most often that closes the gap at once, for one datagram.
    fn push_recent(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        let mut room = PUSH_BYTES;
        let (now, look) = (cx.now, self.store.held().rev().take(PUSH_LOOK));
        for held in look.filter(|held| now.since(held.heard) < RECENT) {
            let message = held.message(now);
            let Some(left) = room.checked_sub(message.size()) else { return };
            room = left;
            self.counters.pushed += 1;
            cx.send(peer, message);
        }
    }

    /// Asks the ring neighbours that may have been missed.
    pub(crate) fn ask_neighbours(&mut self, cx: &mut Context<'_, Self>) {
        let (unsure, again) = self.check.round(cx.peers, self.me);
        for peer in unsure.into_iter().flatten() {
            self.counters.checked += 1;
            cx.send(peer, Message::Check);
        }
        if again {
            cx.set(Timer::Check, self.config.quiet);
        } else {
            self.settle(cx);
        }
    }
}
