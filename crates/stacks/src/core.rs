use crate::carrier::{self, Came, Carrier, Spread};
use bruit_events::{self as events, Delivered, EventId, Events, Filter};
use bruit_hyparview::{self as hyparview, HyParView};
use bruit_kit::Seen;
use bruit_proto::{Change, Context, Duration, Origin, PeerId, Protocol, Record, Restored, Rng, Tags, Why, Wiring, compose};
use bruit_swim::{self as swim, Swim};
use std::net::SocketAddr;
use std::sync::Arc;

/// Membership and events: the default stack.
///
/// `swim` is the table of peers that `events` asks; what `swim` says of a peer, `events` is told. Where events do not carry
/// themselves, a carrier takes what its own node says and brings what others say; what it misses, `events` repairs.
pub struct Core {
    pub(crate) swim: Swim,
    pub(crate) events: Events,
    /// Behind a box: most nodes have none.
    pub(crate) carrier: Option<Box<Carrier>>,
    /// Neighbours, in a cluster in which nobody knows everybody.
    pub(crate) view: Option<Box<HyParView>>,
    pub(crate) dice: (Rng, Rng, Rng, Rng),
    pub(crate) wiring: Wiring<Said>,
}

/// Whom a node knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Membership {
    /// Everybody.
    #[default]
    Full,
    /// Everybody, and its neighbours in a partial view: what a cluster goes through on its way from the one to the other.
    Both,
    /// Its neighbours alone.
    Partial,
}

/// The settings of its parts.
#[derive(Clone, Debug)]
pub struct CoreConfig {
    /// Shared by all nodes of a process.
    pub swim: Arc<swim::Config>,
    /// Of events.
    pub events: events::Config,
    /// How events travel. Nodes of one cluster should agree: what comes otherwise is taken, and goes on in the own way.
    pub spread: Spread,
}

impl CoreConfig {
    /// The defaults for a network.
    pub fn of(profile: swim::Profile) -> CoreConfig {
        let quiet = Duration::from_millis(match profile {
            swim::Profile::Local => 50,
            swim::Profile::Lan => 150,
            // Ten steps of a tenth of a second are a second; most copies need less than half of them.
            swim::Profile::Wan => 600,
        });
        let events = events::Config { quiet, ..events::Config::default() };
        CoreConfig { swim: Arc::new(swim::Config::of(profile)), events, spread: Spread::default() }
    }
}

impl Default for CoreConfig {
    fn default() -> Self {
        CoreConfig::of(swim::Profile::default())
    }
}

/// What this node's user is told.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// A member came, went or changed.
    Member {
        /// Who.
        peer: PeerId,
        /// What happened to it.
        change: Change,
    },
    /// A member does not answer; it may still refute.
    Suspected {
        /// Who.
        peer: PeerId,
        /// Who says so first.
        by: PeerId,
    },
    /// It did.
    Refuted {
        /// Who.
        peer: PeerId,
    },
    /// A join reached the cluster.
    Joined {
        /// Through whom.
        contact: PeerId,
    },
    /// A join did not.
    JoinFailed {
        /// Through whom.
        contact: PeerId,
        /// Why not.
        why: Why,
    },
    /// A member that was pinged answered, after so long, or did not.
    Pinged {
        /// Who.
        peer: PeerId,
        /// Which ping.
        seq: u32,
        /// `None` if it was silent.
        rtt: Option<Duration>,
    },
    /// Another process holds this name and was there first: stop this node.
    NameTaken,
    /// The leave has reached the cluster, or its deadline passed: the process may end.
    Gone,
    /// Nobody answers any more, or somebody does again.
    Isolated(bool),
    /// An event for this node.
    Delivered(Delivered),
    /// This node does not tell this event any more.
    Quiet(EventId),
    /// More is known of who has an event that this node waits for.
    Covered(EventId),
    /// A member that was asked how an event came to it has answered.
    Traced {
        /// Who.
        peer: PeerId,
        /// Which event.
        id: EventId,
        /// How; nothing if it does not keep the event.
        trace: Option<events::Trace>,
    },
}

compose! {
    impl [] Core, tells Event, says [], seats at, fills [Events, Swim], on the wire;
    //                   lent by       stands in   its dice   its peers   tags             lane
    /// Membership.
    Swim: Swim       = lend_swim,    [swim],     [dice.0],  [outer],    [1..=31],        0;
    /// Events.
    Events: Events   = lend_events,  [events],   [dice.1],  [swim],     [32..=47],       1;
    /// What carries events.
    Carrier: Carrier = lend_carrier, [carrier],  [dice.2],  [view or swim], [64 | 80 | 81 | 88], 2, optional by on_carried;
    /// Neighbours, where not everybody is known.
    View: HyParView  = lend_view,    [view],     [dice.3],  [by swim.everybody()], [96..=103], 3,
                       optional by on_view_message;
}

impl Core {
    /// One node. `record` is its own; `seed` gives the dice of both parts.
    ///
    /// # Panics
    /// If the settings of events, or of how they travel, are out of their bounds: check them first.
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
            dice: (
                Rng::named(seed, me, "swim"),
                Rng::named(seed, me, "events"),
                Rng::named(seed, me, "carrier"),
                Rng::named(seed, me, "view"),
            ),
            wiring: Wiring::default(),
        }
    }

    /// From now on what must survive this process is persisted; begins with what earlier ones of its node `restored`.
    pub fn keep(mut self, restored: &Restored) -> Core {
        self.swim = self.swim.keep(&restored.part::<at::Swim<Core>>());
        self.events = self.events.keep(&restored.part::<at::Events<Core>>());
        self
    }

    /// With this membership, before the start and after [`keep`](Core::keep). Unless it is [`Membership::Full`], Plumtree carries events
    /// to neighbours, whatever [`CoreConfig::spread`] says.
    ///
    /// # Panics
    /// If `config` is out of its bounds: [check](hyparview::Config::check) it first.
    #[must_use]
    pub fn with(mut self, membership: Membership, config: Arc<hyparview::Config>) -> Core {
        if membership == Membership::Full {
            return self;
        }
        let record = self.swim.me().record.clone();
        let mut view = HyParView::new(config, record).expect("checked settings");
        self.carrier = Some(Box::new(Carrier::plumtree(self.events.config())));
        self.events = if membership == Membership::Both {
            self.events.also_carried()
        } else {
            self.swim.become_shown().iter().for_each(|record| view.hear_of(&mut self.dice.3, record));
            self.events.carried()
        };
        self.view = Some(Box::new(view));
        self
    }

    /// Whom it knows.
    pub fn membership(&self) -> Membership {
        match &self.view {
            None => Membership::Full,
            Some(_) if self.swim.is_partial() => Membership::Partial,
            Some(_) => Membership::Both,
        }
    }

    /// Its neighbours in a partial view, to look at; nothing where everybody is known.
    pub fn view(&self) -> Option<&HyParView> {
        self.view.as_deref()
    }

    /// Membership, to look at; the table of peers for whoever composes this.
    pub fn swim(&self) -> &Swim {
        &self.swim
    }

    /// Events, to look at.
    pub fn events(&self) -> &Events {
        &self.events
    }

    /// What carries events, to look at; nothing where they carry themselves.
    pub fn carrier(&self) -> Option<&Carrier> {
        self.carrier.as_deref()
    }

    /// As [`Swim::join`].
    pub fn join(&mut self, cx: &mut Context<'_, Self>, contacts: &[PeerId]) {
        self.lend_view(cx, |view, cx| view.join(cx, contacts));
        if !self.swim.is_partial() {
            self.lend_swim(cx, |swim, cx| swim.join(cx, contacts));
        }
        self.drain(cx);
    }

    /// As [`Swim::set_seeds`].
    pub fn set_seeds(&mut self, cx: &mut Context<'_, Self>, contacts: &[PeerId]) {
        self.lend_view(cx, |view, cx| view.set_seeds(cx, contacts));
        if !self.swim.is_partial() {
            self.lend_swim(cx, |swim, cx| swim.set_seeds(cx, contacts));
        }
    }

    /// As [`Swim::leave`].
    pub fn leave(&mut self, cx: &mut Context<'_, Self>) {
        self.lend_view(cx, |view, cx| view.leave(cx));
        self.lend_events(cx, |events, cx| events.leave(cx));
        self.drain(cx);
        self.lend_swim(cx, |swim, cx| swim.leave(cx));
        self.drain(cx);
    }

    /// As [`Swim::force_leave`].
    ///
    /// # Errors
    /// See there.
    pub fn force_leave(&mut self, cx: &mut Context<'_, Self>, name: &str, prune: bool) -> Result<(), swim::Refused> {
        let result = self.lend_swim(cx, |swim, cx| swim.force_leave(cx, name, prune));
        self.drain(cx);
        result
    }

    /// As [`Swim::ping`].
    ///
    /// # Errors
    /// See there.
    pub fn ping(&mut self, cx: &mut Context<'_, Self>, name: &str) -> Result<u32, swim::Refused> {
        let result = self.lend_swim(cx, |swim, cx| swim.ping(cx, name));
        self.drain(cx);
        result
    }

    /// As [`Swim::set_tags`]; events to groups heed them at once.
    ///
    /// # Errors
    /// See there.
    pub fn set_tags(&mut self, cx: &mut Context<'_, Self>, tags: Tags) -> Result<(), swim::Refused> {
        let result = self.lend_swim(cx, |swim, cx| swim.set_tags(cx, tags.clone()));
        if result.is_ok() {
            self.events.set_tags(tags);
        }
        self.drain(cx);
        result
    }

    /// As [`Swim::set_addresses`].
    ///
    /// # Errors
    /// See there.
    pub fn set_addresses(&mut self, cx: &mut Context<'_, Self>, addresses: Vec<SocketAddr>) -> Result<(), swim::Refused> {
        let result = self.lend_swim(cx, |swim, cx| swim.set_addresses(cx, addresses));
        let record = self.swim.me().record.clone();
        self.lend_view(cx, |view, cx| view.set_record(cx, record));
        self.drain(cx);
        result
    }

    /// As [`Events::event`].
    ///
    /// # Errors
    /// See there.
    pub fn event(
        &mut self,
        cx: &mut Context<'_, Self>,
        name: &str,
        payload: &[u8],
        filter: Filter,
    ) -> Result<EventId, events::Refused> {
        self.in_events(cx, |events, cx| events.event(cx, name, payload, filter))
    }

    /// A command to events.
    pub fn in_events<R>(&mut self, cx: &mut Context<'_, Self>, f: impl FnOnce(&mut Events, &mut Context<'_, Events>) -> R) -> R {
        let result = self.lend_events(cx, f);
        self.drain(cx);
        result
    }

    /// Things said, in order. Every entry ends here.
    fn drain(&mut self, cx: &mut Context<'_, Self>) {
        self.hand_over(cx);
        self.count_others();
        while let Some(said) = self.wiring.next_said() {
            let event = match said {
                Said::Swim(event) => self.on_swim(cx, event),
                Said::View(event) => match self.on_view(cx, event) {
                    Some(event) => event,
                    None => continue,
                },
                Said::Events(event) => event.into(),
                Said::Carrier(came) => {
                    self.on_came(cx, came);
                    continue;
                }
            };
            cx.notify(event);
        }
    }
}

impl Whole for Core {
    fn core(&self) -> &Core {
        self
    }
    fn core_mut(&mut self) -> &mut Core {
        self
    }
    fn with_events<T>(&mut self, cx: &mut Context<'_, Self>, f: impl FnOnce(&mut Events, &mut Context<'_, Events>) -> T) -> T {
        self.lend_events(cx, f)
    }
    fn with_carrier(&mut self, cx: &mut Context<'_, Self>, f: impl FnOnce(&mut Carrier, &mut Context<'_, Carrier>)) {
        self.lend_carrier(cx, f);
    }
    fn with_swim(&mut self, cx: &mut Context<'_, Self>, f: impl FnOnce(&mut Swim, &mut Context<'_, Swim>)) {
        self.lend_swim(cx, f);
    }
    fn with_view(&mut self, cx: &mut Context<'_, Self>, f: impl FnOnce(&mut HyParView, &mut Context<'_, HyParView>)) {
        self.lend_view(cx, f);
    }
    fn carried(message: carrier::Message) -> Message {
        Message::Carrier(message)
    }
}

/// Who hears what of whom among Core's parts, in whatever whole they stand: alone, or beside more.
pub(crate) trait Whole: Protocol {
    fn core(&self) -> &Core;
    fn core_mut(&mut self) -> &mut Core;
    fn with_events<T>(&mut self, cx: &mut Context<'_, Self>, f: impl FnOnce(&mut Events, &mut Context<'_, Events>) -> T) -> T;
    fn with_carrier(&mut self, cx: &mut Context<'_, Self>, f: impl FnOnce(&mut Carrier, &mut Context<'_, Carrier>));
    fn with_swim(&mut self, cx: &mut Context<'_, Self>, f: impl FnOnce(&mut Swim, &mut Context<'_, Swim>));
    fn with_view(&mut self, cx: &mut Context<'_, Self>, f: impl FnOnce(&mut HyParView, &mut Context<'_, HyParView>));
    fn carried(message: carrier::Message) -> Self::Message;

    /// Neighbours came and went: where nobody else is known they are the members. Beside all members they are those of the carrier.
    fn on_view(&mut self, cx: &mut Context<'_, Self>, event: hyparview::Event) -> Option<Event> {
        let is_partial = self.core().swim.is_partial();
        match event {
            hyparview::Event::Peer { peer, change } if is_partial => {
                let card = self.core().view().and_then(|view| view.neighbours().find(|card| card.id() == peer)).cloned();
                self.with_swim(cx, |swim, cx| match card.filter(|_| matches!(change, Change::Up | Change::Changed)) {
                    Some(card) => swim.show(cx, card.record()),
                    None => swim.hide(cx, peer, change),
                });
            }
            // Membership has the record of every node.
            hyparview::Event::Peer { change: Change::Changed, .. } => {}
            hyparview::Event::Peer { peer, change } => {
                self.core_mut().swim.set_beside(peer, change);
                // By the first of them this node is in the cluster, whoever of all members it meets later.
                self.with_events(cx, |events, cx| events.on_peer(cx, peer, change));
                self.with_carrier(cx, |carrier, cx| carrier.on_peer(cx, peer, change));
            }
            hyparview::Event::Joined { contact } if is_partial => return Some(Event::Joined { contact }),
            hyparview::Event::JoinFailed { contact, why } if is_partial => {
                self.with_swim(cx, |swim, cx| swim.ask_who(cx, contact));
                return Some(Event::JoinFailed { contact, why });
            }
            hyparview::Event::Joined { .. } | hyparview::Event::JoinFailed { .. } => {}
        }
        None
    }

    /// Passes a message to the partial view. Membership checks its sender for a duplicate name.
    fn on_view_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: hyparview::Message) {
        if self.core().view.is_none() {
            cx.reject(from, "for a protocol that is not here");
            return from.path.stream().into_iter().for_each(|stream| cx.close(stream));
        }
        self.with_swim(cx, |swim, cx| swim.note_sender(cx, from));
        self.with_view(cx, |view, cx| view.on_message(cx, from, message));
    }

    /// How large the cluster is, those who know their neighbours alone have from them.
    fn count_others(&mut self) {
        let Core { swim, view, .. } = self.core_mut();
        if let Some(view) = view {
            swim.set_others(view.size() - 1);
        }
    }

    /// What membership says of a peer, events and what carries them are told.
    fn on_swim(&mut self, cx: &mut Context<'_, Self>, event: swim::Event) -> Event {
        let change = match event {
            swim::Event::Peer { peer, change } => Some((peer, change)),
            swim::Event::Suspected { peer, .. } => Some((peer, Change::Suspected)),
            _ => None,
        };
        if let Some((peer, change)) = change {
            self.with_events(cx, |events, cx| events.on_peer(cx, peer, change));
            if self.core().membership() != Membership::Both {
                self.with_carrier(cx, |carrier, cx| carrier.on_peer(cx, peer, change));
            } else if change == Change::Up
                && let Some(record) = self.core().swim.member(peer).map(|member| member.record.clone())
            {
                // It may have a partial view, too.
                self.with_view(cx, |view, cx| view.hear_of(cx.rng, &record));
            }
        }
        event.into()
    }

    /// A carrier brought an event.
    fn on_came(&mut self, cx: &mut Context<'_, Self>, Came { parcel, via, hop }: Came) {
        self.with_events(cx, |events, cx| events.take(cx, parcel, via, hop));
        self.hand_over(cx);
    }

    /// An event that comes in another way than this node's own is taken, and goes on in that.
    fn on_carried(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: carrier::Message) {
        if let Some((parcel, hop)) = message.parcel() {
            let Core { events, carrier, .. } = self.core_mut();
            if !events.admits(parcel) {
                return cx.reject(from, "event from too far ahead");
            }
            if !carrier.as_ref().is_some_and(|carrier| carrier.speaks(&message)) {
                // Whoever waits for a word that it came would say it again and again.
                let news = events.store().seen(&parcel.event.stamp) == Seen::New;
                message.receipt(news).into_iter().for_each(|receipt| cx.reply(from.path, Self::carried(receipt)));
                let parcel = parcel.clone();
                return self.with_events(cx, |events, cx| events.take(cx, parcel, from.peer, hop));
            }
        }
        self.with_carrier(cx, |carrier, cx| carrier.on_message(cx, from, message));
    }

    /// What was said here goes to the carrier, and what that has told is told.
    fn hand_over(&mut self, cx: &mut Context<'_, Self>) {
        // Looked at first: most turns have nothing of this.
        if !self.core().events.has_carried() {
            return;
        }
        for parcel in self.with_events(cx, |events, cx| events.hand_over(cx)) {
            self.with_carrier(cx, |carrier, cx| carrier.begin(cx, parcel));
        }
        if let Some(telling) = self.core().carrier().map(Carrier::telling) {
            self.with_events(cx, |events, cx| events.still_told(cx, &telling));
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
