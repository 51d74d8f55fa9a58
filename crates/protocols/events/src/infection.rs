//! The local node's state for each event in the epidemic model: susceptible, infective or removed
//! (Bailey 1975; Demers et al. 1987, section 1.4).

use crate::config::Config;
use crate::events::{Event, Events};
use crate::id::{EventId, Stamp};
use crate::user_event::UserEvent;
use bruit_proto::{Context, Duration, PeerId, Time};
use std::sync::Arc;

/// Maximum number of infective events. All of them can be removed in one turn, and a turn is
/// limited to 10,000 effects.
const MAX_INFECTIVE: usize = Config::MAX_WINDOW;

/// The local node's epidemic state for a stored event.
///
/// The third state, susceptible, applies to events that have not arrived yet. [`Events::lacking`]
/// counts the known ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InfectionState {
    /// The node is disseminating the event: it has copies left to send, or its ring neighbours have
    /// not confirmed it yet.
    Infective {
        /// The number of copies left to send, if the dissemination strategy can predict it.
        left: Option<u32>,
    },
    /// The node has stopped disseminating the event, and stores it only for repair.
    Removed,
}

/// A stored event, with its path to the local node and its epidemic state.
#[derive(Clone, Debug)]
pub struct Infection {
    /// The event.
    pub event: Arc<UserEvent>,
    /// The time since the event was published.
    pub age: Duration,
    /// The time since the local node received the event.
    pub held: Duration,
    /// The peer that sent the event to the local node, or `None` at the origin.
    pub via: Option<PeerId>,
    /// The number of hops from the origin, saturating at 255.
    pub hop: u8,
    /// Whether the local node is still disseminating the event.
    pub standing: InfectionState,
}

impl Events {
    /// Iterates over the stored events, oldest first. `peers` is the number of peers, which
    /// determines the transmit limit.
    pub fn infections(&self, now: Time, peers: u32) -> impl DoubleEndedIterator<Item = Infection> {
        self.store.entries().map(move |stored| Infection {
            event: stored.event.clone(),
            age: stored.age(now),
            held: now.since(stored.received_at),
            via: stored.arrival.via,
            hop: stored.arrival.hops(),
            standing: self.infection_state_of(&stored.event.stamp, peers),
        })
    }

    /// Returns the epidemic state of an event, or `None` if it is not stored. `peers` is the number
    /// of peers.
    pub fn infection_state(&self, id: EventId, peers: u32) -> Option<InfectionState> {
        let stored = self.store.find(id)?;
        Some(self.infection_state_of(&stored.event.stamp, peers))
    }

    fn infection_state_of(&self, stamp: &Stamp, peers: u32) -> InfectionState {
        match self.infective.contains(stamp) {
            true => InfectionState::Infective { left: self.spread.left(stamp, peers) },
            false => InfectionState::Removed,
        }
    }

    /// Returns the number of events that peers have advertised in active repair sessions and that
    /// have not arrived yet.
    pub fn lacking(&self) -> usize {
        self.sessions.iter().map(|session| session.state.lacking as usize).max().unwrap_or(0)
    }

    /// Moves an event from infective to removed, whatever is left to send.
    pub(crate) fn stop_spreading(&mut self, cx: &mut Context<'_, Self>, stamp: &Stamp) {
        if self.infective.remove(stamp) {
            self.spread.forget(stamp);
            cx.notify(Event::Quiet(stamp.id));
        }
    }

    /// Moves events from infective to removed, and emits [`Event::Quiet`] for each.
    ///
    /// An event is removed when its dissemination and the neighbour check have both finished. The
    /// oldest one beyond [`MAX_INFECTIVE`] is removed immediately.
    pub(crate) fn update_infective(&mut self, cx: &mut Context<'_, Self>) {
        while self.infective.len() > MAX_INFECTIVE
            && let Some(stamp) = self.infective.first().copied()
        {
            self.stop_spreading(cx, &stamp);
        }
        if self.infective.is_empty() || self.neighbour_check.is_open() {
            return;
        }
        let spread = &self.spread;
        let batch = &self.batch;
        let peers = cx.peers.cluster_size();
        self.infective.retain(|stamp| {
            let is_active = spread.is_spreading(stamp, peers)
                || batch.contains(stamp)
                || self.delivery.order.contains(stamp);
            if !is_active {
                cx.notify(Event::Quiet(stamp.id));
            }
            is_active
        });
    }
}
