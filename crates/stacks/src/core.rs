//! The default stack: membership and user events.

mod wiring;

pub(crate) use wiring::{CoreWiring, compose_with_core};

use crate::carrier::{Carrier, Spread};
use bruit_events::{self as events, Delivered, EventId, Events, Filter};
use bruit_history as history;
use bruit_hyparview::{self as hyparview, HyParView};
use bruit_proto::{
    Change, CloseReason, Context, Duration, PeerId, Record, Restored, Rng, Tags, Wiring,
};
use bruit_swim::{self as swim, Swim};
use std::net::SocketAddr;
use std::sync::Arc;

/// The default stack: membership and user events.
///
/// `swim` provides the peers of `events`, and its membership changes are forwarded there. If a
/// [`Carrier`] is configured, it disseminates events in place of `events`, which still repairs any
/// that the carrier misses.
pub struct Core {
    pub(crate) swim: Swim,
    pub(crate) events: Events,
    /// The dissemination protocol. Boxed, because most nodes have none.
    pub(crate) carrier: Option<Box<Carrier>>,
    /// The partial view, unless membership is [`Membership::Full`].
    pub(crate) view: Option<Box<HyParView>>,
    pub(crate) rngs: (Rng, Rng, Rng, Rng),
    pub(crate) wiring: Wiring<Said>,
}

/// The membership mode: how much of the cluster a node tracks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(rename_all = "snake_case")
)]
pub enum Membership {
    /// The node tracks all members.
    #[default]
    Full,
    /// The node tracks all members and also keeps a partial view. A cluster passes through this
    /// mode when it migrates between the other two.
    Both,
    /// The node tracks only its neighbours in a partial view.
    Partial,
}

/// The settings of [`Core`].
#[derive(Clone, Debug)]
pub struct CoreConfig {
    /// The membership settings, which all nodes in a process can share.
    pub swim: Arc<swim::Config>,
    /// The settings for user events.
    pub events: events::Config,
    /// The dissemination protocol. All nodes should use the same one. An event received through
    /// another protocol is still accepted, and is forwarded with the local one.
    pub spread: Spread,
}

impl CoreConfig {
    /// Returns the default settings for a network profile.
    pub fn of(profile: swim::Profile) -> CoreConfig {
        let quiet = Duration::from_millis(match profile {
            swim::Profile::Local => 50,
            swim::Profile::Lan => 150,
            // Ten hops of 100 ms take a second, but most copies need fewer than half as many hops.
            swim::Profile::Wan => 600,
        });
        let events = events::Config { quiet, ..events::Config::default() };
        CoreConfig { swim: Arc::new(swim::Config::of(profile)), events, spread: Spread::default() }
    }

    /// Returns the default settings of the history. It is compared every second, or once per probe
    /// if those are rarer, so that its digest needs no packet of its own.
    pub fn history(&self) -> history::Config {
        let default = history::Config::default();
        history::Config { compare: default.compare.max(self.swim.probe_every), ..default }
    }
}

impl Default for CoreConfig {
    fn default() -> Self {
        CoreConfig::of(swim::Profile::default())
    }
}

/// An event of the [`Core`] stack.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// A member joined, left, failed or changed.
    Member {
        /// The member.
        peer: PeerId,
        /// The kind of change.
        change: Change,
    },
    /// A member is suspected of having failed. It may still refute the suspicion.
    Suspected {
        /// The suspected member.
        peer: PeerId,
        /// The member that first raised the suspicion.
        by: PeerId,
    },
    /// A suspected member refuted the suspicion.
    Refuted {
        /// The member.
        peer: PeerId,
    },
    /// A join succeeded.
    Joined {
        /// The contact through which the node joined.
        contact: PeerId,
    },
    /// A join through one contact failed.
    JoinFailed {
        /// The contact that was tried.
        contact: PeerId,
        /// The cause of the failure.
        why: CloseReason,
    },
    /// A ping sent with [`Core::ping`] was answered or timed out.
    Pinged {
        /// The member that was pinged.
        peer: PeerId,
        /// The sequence number that [`Core::ping`] returned.
        seq: u32,
        /// The round-trip time, or `None` if the ping timed out.
        rtt: Option<Duration>,
    },
    /// Another process claimed this node's name first. The caller must stop this node.
    NameTaken,
    /// The graceful leave has reached the cluster or has timed out. The process may exit.
    Gone,
    /// The node lost contact with all members (`true`), or regained contact (`false`).
    Isolated(bool),
    /// A user event was delivered to this node.
    Delivered(Delivered),
    /// This node stopped disseminating an event.
    Quiet(EventId),
    /// More members have acknowledged an event that this node is waiting on.
    Covered(EventId),
    /// A member responded to a request for how it received an event.
    Traced {
        /// The responding member.
        peer: PeerId,
        /// The event.
        id: EventId,
        /// How the event reached the member, or `None` if the member does not hold it.
        trace: Option<events::Trace>,
    },
}

compose_with_core! {
    [impl [] Core, tells Event, says [], seats at, fills [Events, Swim], on the wire;]
    core at [], indices [0] [1] [2] [3];
}

impl Core {
    /// Creates the stack for the node described by `record`. `seed` seeds the random streams of its
    /// protocols.
    ///
    /// # Panics
    /// Panics if `config.events` or `config.spread` is invalid. Check them first.
    pub fn new(seed: u64, config: CoreConfig, record: Arc<Record>) -> Core {
        let me = record.id();
        let carrier = Carrier::new(me, config.spread, &config.events).map(Box::new);
        let mut events = Events::new(me, record.session(), config.events);
        if carrier.is_some() {
            events = events.carried();
        }
        events.set_name(record.name());
        events.set_tags(record.tags().clone());
        Core {
            swim: Swim::new(config.swim, record),
            events,
            carrier,
            view: None,
            rngs: (
                Rng::named(seed, me, "swim"),
                Rng::named(seed, me, "events"),
                Rng::named(seed, me, "carrier"),
                Rng::named(seed, me, "view"),
            ),
            wiring: Wiring::default(),
        }
    }

    /// Enables persistence, and loads the state that an earlier process of this node left in
    /// `restored`.
    pub fn with_persistence(mut self, restored: &Restored) -> Core {
        self.swim = self.swim.with_persistence(&restored.part::<at::Swim<Core>>());
        self.events = self.events.with_persistence(&restored.part::<at::Events<Core>>());
        self
    }

    /// Sets how long a paused member stays suspect. See [`Swim::set_pause_tolerance`].
    #[must_use]
    pub fn with_pause_tolerance(mut self, tolerance: std::time::Duration) -> Core {
        self.swim.set_pause_tolerance(tolerance);
        self
    }

    /// Also emits the events that are not new to this node. See [`Events::with_marks`].
    #[must_use]
    pub fn with_event_marks(mut self) -> Core {
        self.events = self.events.with_marks();
        self
    }

    /// Sets the membership mode. Call this before the node starts and after
    /// [`with_persistence`](Core::with_persistence).
    ///
    /// In any mode other than [`Membership::Full`], Plumtree disseminates events and
    /// [`CoreConfig::spread`] is ignored.
    ///
    /// # Panics
    /// Panics if `config` fails [`hyparview::Config::check`].
    #[must_use]
    pub fn with(mut self, membership: Membership, config: Arc<hyparview::Config>) -> Core {
        if membership == Membership::Full {
            return self;
        }
        let record = self.swim.me().record.clone();
        let mut view = HyParView::new(config, record).expect("the settings are valid");
        self.carrier = Some(Box::new(Carrier::plumtree(self.events.config())));
        self.events = if membership == Membership::Both {
            self.events.also_carried()
        } else {
            for record in self.swim.enable_partial_membership().iter() {
                view.add_passive(&mut self.rngs.3, record);
            }
            self.events.carried()
        };
        self.view = Some(Box::new(view));
        self
    }

    /// Returns the membership mode.
    pub fn membership(&self) -> Membership {
        match &self.view {
            None => Membership::Full,
            Some(_) if self.swim.is_partial() => Membership::Partial,
            Some(_) => Membership::Both,
        }
    }

    /// Returns the partial view, or `None` with full membership.
    pub fn view(&self) -> Option<&HyParView> {
        self.view.as_deref()
    }

    /// Returns the membership protocol, which also serves as the peer table of a stack built on
    /// this one.
    pub fn swim(&self) -> &Swim {
        &self.swim
    }

    /// Returns the protocol for user events.
    pub fn events(&self) -> &Events {
        &self.events
    }

    /// Returns the dissemination protocol, or `None` if `events` disseminates without a carrier.
    pub fn carrier(&self) -> Option<&Carrier> {
        self.carrier.as_deref()
    }

    /// Joins a cluster through one of `contacts`. See [`Swim::join`].
    pub fn join(&mut self, cx: &mut Context<'_, Self>, contacts: &[PeerId]) {
        self.call_view(cx, |view, cx| view.join(cx, contacts));
        if !self.swim.is_partial() {
            self.call_swim(cx, |swim, cx| swim.join(cx, contacts));
        }
        self.drain(cx);
    }

    /// Replaces the seeds. See [`Swim::set_seeds`].
    pub fn set_seeds(&mut self, cx: &mut Context<'_, Self>, contacts: &[PeerId]) {
        self.call_view(cx, |view, cx| view.set_seeds(cx, contacts));
        if !self.swim.is_partial() {
            self.call_swim(cx, |swim, cx| swim.set_seeds(cx, contacts));
        }
    }

    /// Starts a graceful leave. See [`Swim::leave`].
    pub fn leave(&mut self, cx: &mut Context<'_, Self>) {
        self.call_view(cx, |view, cx| view.leave(cx));
        self.call_events(cx, |events, cx| events.leave(cx));
        self.drain(cx);
        self.call_swim(cx, |swim, cx| swim.leave(cx));
        self.drain(cx);
    }

    /// Marks the member `name` as left; `prune` also removes it from the member list. See
    /// [`Swim::force_leave`].
    ///
    /// # Errors
    /// Fails if no member has this name, or if this node is leaving.
    pub fn force_leave(
        &mut self,
        cx: &mut Context<'_, Self>,
        name: &str,
        prune: bool,
    ) -> Result<(), swim::Refused> {
        let result = self.call_swim(cx, |swim, cx| swim.force_leave(cx, name, prune));
        self.drain(cx);
        result
    }

    /// Pings the member `name`, and returns the sequence number of the resulting [`Event::Pinged`].
    /// See [`Swim::ping`].
    ///
    /// # Errors
    /// Fails if no other member has this name, or if too many pings are in flight.
    pub fn ping(&mut self, cx: &mut Context<'_, Self>, name: &str) -> Result<u32, swim::Refused> {
        let result = self.call_swim(cx, |swim, cx| swim.ping(cx, name));
        self.drain(cx);
        result
    }

    /// Replaces this node's tags. Event filters match the new tags immediately. See
    /// [`Swim::set_tags`].
    ///
    /// # Errors
    /// Fails if the tags are too large, or if this node is leaving.
    pub fn set_tags(
        &mut self,
        cx: &mut Context<'_, Self>,
        tags: Tags,
    ) -> Result<(), swim::Refused> {
        let result = self.call_swim(cx, |swim, cx| swim.set_tags(cx, tags.clone()));
        if result.is_ok() {
            self.events.set_tags(tags);
        }
        self.drain(cx);
        result
    }

    /// Replaces the addresses that this node advertises. See [`Swim::set_addresses`].
    ///
    /// # Errors
    /// Fails if the node's record would be invalid, or if this node is leaving.
    pub fn set_addresses(
        &mut self,
        cx: &mut Context<'_, Self>,
        addresses: Vec<SocketAddr>,
    ) -> Result<(), swim::Refused> {
        let result = self.call_swim(cx, |swim, cx| swim.set_addresses(cx, addresses));
        let record = self.swim.me().record.clone();
        self.call_view(cx, |view, cx| view.set_record(cx, record));
        self.drain(cx);
        result
    }

    /// Broadcasts a user event to the nodes that match `filter`. See [`Events::event`].
    ///
    /// # Errors
    /// Fails if the event is too large, or if too many events are waiting to be sent.
    pub fn event(
        &mut self,
        cx: &mut Context<'_, Self>,
        name: &str,
        payload: &[u8],
        filter: Filter,
    ) -> Result<EventId, events::Refused> {
        self.in_events(cx, |events, cx| events.event(cx, name, payload, filter))
    }

    /// Runs a command on the protocol for user events.
    pub fn in_events<R>(
        &mut self,
        cx: &mut Context<'_, Self>,
        f: impl FnOnce(&mut Events, &mut Context<'_, Events>) -> R,
    ) -> R {
        let result = self.call_events(cx, f);
        self.drain(cx);
        result
    }

    /// Processes the queued events of the protocols in order. Every entry point calls this last.
    fn drain(&mut self, cx: &mut Context<'_, Self>) {
        self.synchronise_core(cx);
        while let Some(emitted) = self.wiring.next_event() {
            if let Some(event) = self.route_core_event(cx, emitted) {
                cx.notify(event);
            }
        }
    }
}

impl From<swim::Event> for Event {
    fn from(event: swim::Event) -> Event {
        match event {
            swim::Event::Peer { peer, change } => Event::Member { peer, change },
            swim::Event::Suspected { peer, by } => Event::Suspected { peer, by },
            swim::Event::Refuted { peer } => Event::Refuted { peer },
            swim::Event::Joined { contact } => Event::Joined { contact },
            swim::Event::JoinFailed { contact, why } => Event::JoinFailed { contact, why },
            swim::Event::Pinged { peer, seq, rtt } => Event::Pinged { peer, seq, rtt },
            swim::Event::NameTaken => Event::NameTaken,
            swim::Event::Gone => Event::Gone,
            swim::Event::Isolated(is) => Event::Isolated(is),
        }
    }
}

impl From<events::Event> for Event {
    fn from(event: events::Event) -> Event {
        match event {
            events::Event::Delivered(delivered) => Event::Delivered(delivered),
            events::Event::Quiet(id) => Event::Quiet(id),
            events::Event::Covered(id) => Event::Covered(id),
            events::Event::Traced { peer, id, trace } => Event::Traced { peer, id, trace },
        }
    }
}
