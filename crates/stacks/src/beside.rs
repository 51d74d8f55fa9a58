//! The extensible stack: the protocols of [`Core`], the optional built-in protocols, and a custom protocol.

mod outlook;
mod ring;
pub(crate) mod shared;

use crate::carrier::{self, Carrier};
use crate::core::{self, Core, CoreWiring};
use crate::never::Never;
use crate::participants::{Participants, StateHooks};
use bruit_aggregate::{self as aggregate, Aggregate};
use bruit_events::Events;
use bruit_hyparview::HyParView;
use bruit_kv::{self as kv, Kv};
use bruit_proto::guest::Guest;
use bruit_proto::{Change, Context, Part, PeerId, Peers, Protocol, Rng, StreamId, Time, Wiring, compose};
use bruit_ring::agreement::Agreement;
use bruit_ring::control::Control;
use bruit_swim::Swim;
use bruit_unicast::{self as unicast, DirectMessage, Undelivered, Unicast};
pub(crate) use ring::RingHost;
use shared::SharedKeySync;
use std::marker::PhantomData;

/// A stack that runs further protocols next to [`Core`], on the same sockets.
///
/// `Q` is always present. It is the history protocol in an agent and in the library's node; a program that assembles its own
/// stack can use a custom protocol instead. `R` (endpoint state), [`Aggregate`], [`Kv`] and a [`Guest`] (a type-erased custom
/// protocol) are optional.
///
/// All protocols take their peers from Core's membership and are notified of its changes. They do not depend on each other.
pub struct Beside<Q: Protocol, R: Protocol = Never> {
    pub(crate) core: Core,
    own: Q,
    also: Option<R>,
    pub(crate) guest: Option<Guest>,
    /// The members that run the same custom protocol.
    guest_peers: Participants,
    aggregate: Option<Aggregate>,
    /// The members that run aggregation.
    aggregate_peers: Participants,
    /// The receiver of aggregation events.
    listener: Option<Listener>,
    kv: Option<Kv>,
    /// The members that run the key-value store.
    kv_peers: Participants,
    /// When the outlook of the store may next be refreshed in a large cluster.
    next_outlook: Time,
    /// The receiver of the store's events.
    watcher: Option<Watcher>,
    /// The protocol that compares ring versions with other members.
    pub(crate) agreement: Option<Agreement>,
    pub(crate) ring_control: Option<Control>,
    pub(crate) ring_host: Option<Box<dyn RingHost<Self>>>,
    unicast: Option<Unicast>,
    mailbox: Option<Box<dyn Mailbox>>,
    state_hooks: Option<StateHooks<R>>,
    /// The progress of copying shared keys from the key-value store to endpoint state.
    shared: SharedKeySync,
    rngs: Rngs,
    wiring: Wiring<Said<Q::Event, R::Event>>,
}

/// A callback for the events of [`Aggregate`]. They bypass [`Event`], which cannot gain variants without breaking callers.
pub type Listener = Box<dyn FnMut(aggregate::Event) + Send>;
/// A callback for the events of [`Kv`].
pub type Watcher = Box<dyn FnMut(kv::Event) + Send>;

/// The receiver of direct messages and delivery results from [`Unicast`]. Its methods are called during the node's turn.
pub trait Mailbox: Send {
    /// Handles an incoming direct message. Returns whether it was accepted.
    fn take(&mut self, from: PeerId, letter: DirectMessage) -> bool;
    /// Handles the delivery result of a message sent with [`Beside::send`].
    fn done(&mut self, id: StreamId, outcome: Result<(), Undelivered>);
}

/// The endpoint state keys under which a node announces its custom protocol, aggregation and the key-value store.
pub(crate) const PROTOCOLS_KEY: &str = "protocols";
pub(crate) const AGGREGATE_KEY: &str = "aggregate";
pub(crate) const KV_KEY: &str = "kv";

/// The optional protocols whose peers are limited to the members that also run them.
#[derive(Clone, Copy)]
enum OptionalPart {
    Guest,
    Aggregate,
    Kv,
}

impl OptionalPart {
    const ALL: [OptionalPart; 3] = [OptionalPart::Guest, OptionalPart::Aggregate, OptionalPart::Kv];
}

/// One random stream per protocol, so that enabling a protocol does not change the random numbers of another.
struct Rngs {
    core: Rng,
    own: Rng,
    also: Rng,
    guest: Rng,
    aggregate: Rng,
    kv: Rng,
    ring: Rng,
    unicast: Rng,
}

/// An event of a [`Beside`] stack.
#[derive(Clone, Debug, PartialEq)]
pub enum Event<E, F = Never> {
    /// An event of [`Core`].
    Core(core::Event),
    /// An event of the protocol `Q`.
    Own(E),
    /// An event of the optional protocol `R`.
    Also(F),
}

compose! {
    impl [Q: Protocol, R: Protocol] Beside<Q, R>, tells Event<Q::Event, R::Event>,
    says [Own = Q, Also = R] and Core(core::Event), seats at, fills [Events, Swim, Own, Also, Guest, Kv, Ring], on the wire;
    //                   accessor      field           RNG            peers        tags                   storage key prefix
    /// Membership.
    Swim: Swim       = call_swim,    [core.swim],    [core.rngs.0], [outer],     [1..=31],              3 under [0, 0];
    /// User events.
    Events: Events   = call_events,  [core.events],  [core.rngs.1], [core.swim], [32..=47],             4 under [0, 1];
    /// The dissemination protocol for user events.
    Carrier: Carrier = call_carrier, [core.carrier], [core.rngs.2], [core.view or core.swim], [64 | 80 | 81 | 88], 5 under [0, 2],
                       optional by on_carrier_message;
    /// The partial view.
    View: HyParView  = call_view,    [core.view],    [core.rngs.3], [by core.swim.full_membership()], [96..=103], 9,
                       optional by on_view_message;
    /// The protocol `Q`: history, or a custom protocol.
    Own: <Own = Q>   = call_own,     [own],          [rngs.own],    [by core.swim.full_membership()], [48..=55 | 128..=255], 1;
    /// The protocol `R`: endpoint state.
    Also: <Also = R> = call_also,    [also],         [rngs.also],   [core.swim], [56..=63],             2, optional;
    /// A type-erased custom protocol.
    Guest: Guest = call_guest,   [guest],        [rngs.guest],  [guest_peers], [128..=255],         6, optional;
    /// Cluster-wide aggregation.
    Aggregate: Aggregate = call_aggregate, [aggregate], [rngs.aggregate], [aggregate_peers], [108..=115], 7, optional;
    /// The key-value store.
    Kv: Kv           = call_kv,      [kv],           [rngs.kv],     [kv_peers],  [120..=127],           8, optional;
    /// Comparison of ring versions.
    Ring: Agreement  = call_ring,    [agreement],    [rngs.ring],   [core.swim], [116..=117],           10, optional;
    /// Direct messages.
    Unicast: Unicast = call_unicast, [unicast],      [rngs.unicast], [core.swim], [118..=119],          11, optional;
    /// Control of the node's ring status. It has no messages, so it decodes none of its tags.
    RingControl: Control = call_control, [ring_control], [rngs.ring], [core.swim], [116..=117],         12, optional;
}

/// The [`Part`] through which commands reach [`Core`] as a unit. Messages and timers bypass it, because each of Core's protocols
/// is a part of [`Beside`] in its own right.
#[derive(Debug)]
pub struct InCore<Q, R = Never>(PhantomData<(Q, R)>);

impl<Q: Protocol, R: Protocol> Part for InCore<Q, R> {
    type Whole = Beside<Q, R>;
    type Of = Core;
    type Said = Said<Q::Event, R::Event>;
    const LANE: u8 = 0;
    fn message(message: core::Message) -> Message<Q::Message, R::Message> {
        match message {
            core::Message::Swim(message) => Message::Swim(message),
            core::Message::Events(message) => Message::Events(message),
            core::Message::Carrier(message) => Message::Carrier(message),
            core::Message::View(message) => Message::View(message),
        }
    }
    fn back(message: Message<Q::Message, R::Message>) -> Option<core::Message> {
        match message {
            Message::Swim(message) => Some(core::Message::Swim(message)),
            Message::Events(message) => Some(core::Message::Events(message)),
            Message::Carrier(message) => Some(core::Message::Carrier(message)),
            Message::View(message) => Some(core::Message::View(message)),
            _ => None,
        }
    }
    fn timer(timer: core::Timer) -> Timer<Q::Timer, R::Timer> {
        match timer {
            core::Timer::Swim(timer) => Timer::Swim(timer),
            core::Timer::Events(timer) => Timer::Events(timer),
            core::Timer::Carrier(timer) => Timer::Carrier(timer),
            core::Timer::View(timer) => Timer::View(timer),
        }
    }
    fn said(event: core::Event) -> Self::Said {
        Said::Core(event)
    }
}

impl<Q: Protocol> Beside<Q> {
    /// Creates a stack of `core` and the protocol `own`. `seed` seeds the random streams of the protocols outside `core`.
    pub fn new(seed: u64, core: Core, own: Q) -> Beside<Q> {
        Beside::with(seed, core, own, None)
    }
}

impl<Q: Protocol, R: Protocol> Beside<Q, R> {
    /// Creates a stack like [`new`](Beside::new), with an optional second protocol `also`.
    pub fn with(seed: u64, core: Core, own: Q, also: Option<R>) -> Self {
        let rng = |name| Rng::named(seed, core.swim().me().id(), name);
        let rngs = Rngs {
            core: rng("core"),
            own: rng("own"),
            also: rng("also"),
            guest: rng("guest"),
            aggregate: rng("aggregate"),
            kv: rng("kv"),
            ring: rng("ring"),
            unicast: rng("unicast"),
        };
        Beside {
            core,
            own,
            also,
            guest: None,
            guest_peers: Participants::default(),
            aggregate: None,
            aggregate_peers: Participants::default(),
            listener: None,
            kv: None,
            kv_peers: Participants::default(),
            next_outlook: Time::ZERO,
            watcher: None,
            agreement: None,
            ring_control: None,
            ring_host: None,
            unicast: None,
            mailbox: None,
            state_hooks: None,
            shared: SharedKeySync::default(),
            rngs,
            wiring: Wiring::with_key_prefixes(Self::KEYS),
        }
    }

    /// Adds a custom protocol. Call this before the node starts.
    ///
    /// The protocol's peers are the members that announce it in endpoint state, or all members if the stack has no endpoint
    /// state.
    #[must_use]
    pub fn with_guest(mut self, guest: Guest) -> Self {
        self.guest_peers = Participants::new((PROTOCOLS_KEY, guest.name().clone()));
        self.guest = Some(guest);
        self
    }

    /// Adds aggregation. Call this before the node starts and after choosing the membership mode. `listener` receives the
    /// protocol's events during the node's turn.
    ///
    /// Queries go to the members that announce aggregation in endpoint state, or to all members if the stack has no endpoint
    /// state. With partial membership they are forwarded from neighbour to neighbour.
    #[must_use]
    pub fn with_aggregate(mut self, aggregate: Aggregate, listener: Listener) -> Self {
        let aggregate = if self.core.swim().is_partial() { aggregate.among_neighbours() } else { aggregate };
        self.aggregate_peers = Participants::new((AGGREGATE_KEY, "1".into()));
        (self.aggregate, self.listener) = (Some(aggregate), Some(listener));
        self
    }

    /// Sends aggregation queries to all members, as if there were no endpoint state. The node still announces that it takes part.
    /// Call this after [`with_aggregate`](Beside::with_aggregate).
    #[must_use]
    pub fn aggregating_over_all_members(mut self) -> Self {
        self.aggregate_peers.includes_all = true;
        self
    }

    /// Adds a replica of the key-value store. Call this before the node starts. `watcher` receives the store's events during the
    /// node's turn.
    ///
    /// The replica's peers are the members that announce the store in endpoint state, or all members if the stack has no endpoint
    /// state.
    #[must_use]
    pub fn with_kv(mut self, kv: Kv, watcher: Watcher) -> Self {
        self.kv_peers = Participants::new((KV_KEY, "1".into()));
        (self.kv, self.watcher) = (Some(kv), Some(watcher));
        self.invalidate_outlook();
        self
    }

    /// Enables direct messages, which are delivered to `mailbox`. Call this before the node starts.
    #[must_use]
    pub fn with_mailbox(mut self, mailbox: Box<dyn Mailbox>) -> Self {
        (self.unicast, self.mailbox) = (Some(Unicast::default()), Some(mailbox));
        self
    }

    /// Installs endpoint state and the hooks that access it. Call this before the node starts.
    #[cfg(feature = "state")]
    pub(crate) fn install_state(&mut self, also: R, state_hooks: StateHooks<R>) {
        (self.also, self.state_hooks) = (Some(also), Some(state_hooks));
    }

    /// Returns the membership and event protocols.
    pub fn core(&self) -> &Core {
        &self.core
    }

    /// Returns the protocol `Q`.
    pub fn own(&self) -> &Q {
        &self.own
    }

    /// Returns the protocol `R`, if it is present.
    pub fn also(&self) -> Option<&R> {
        self.also.as_ref()
    }

    /// Returns the custom protocol, if there is one of type `P`.
    pub fn guest<P: Protocol + 'static>(&self) -> Option<&P> {
        self.guest.as_ref()?.protocol()
    }

    /// Runs a command on [`Core`], for example
    /// `node.command(now, |stack, cx| stack.in_core(cx, |core, cx| core.join(cx, &contacts)))`.
    pub fn in_core<T>(&mut self, cx: &mut Context<'_, Self>, f: impl FnOnce(&mut Core, &mut Context<'_, Core>) -> T) -> T {
        let outer = cx.peers;
        let result = cx.with_part::<InCore<Q, R>, _>(&mut self.wiring, &mut self.rngs.core, outer, |cx| f(&mut self.core, cx));
        // Take over the streams and disk writes that Core's protocols started, so that their completions are routed from here.
        let lane = |lane| {
            if lane == <core::at::View<Core> as Part>::LANE {
                <at::View<Self> as Part>::LANE
            } else {
                lane + <at::Swim<Self> as Part>::LANE
            }
        };
        self.wiring.adopt(&mut self.core.wiring, lane);
        self.drain(cx);
        result
    }

    /// Runs a command on the protocol `Q`.
    pub fn in_own<T>(&mut self, cx: &mut Context<'_, Self>, f: impl FnOnce(&mut Q, &mut Context<'_, Q>) -> T) -> T {
        let result = self.call_own(cx, f);
        self.drain(cx);
        result
    }

    /// Runs a command on the protocol `R`. Returns `None` if it is absent.
    pub fn in_also<T>(&mut self, cx: &mut Context<'_, Self>, f: impl FnOnce(&mut R, &mut Context<'_, R>) -> T) -> Option<T> {
        let result = self.call_also(cx, f);
        self.drain(cx);
        result
    }

    /// Runs a command on the custom protocol. Returns `None` if there is none of type `P`.
    pub fn in_guest<P, T>(&mut self, cx: &mut Context<'_, Self>, f: impl FnOnce(&mut P, &mut Context<'_, P>) -> T) -> Option<T>
    where
        P: Protocol<Message: bruit_proto::Wire> + 'static,
    {
        let result = self.call_guest(cx, |guest, cx| guest.command(cx, f)).flatten();
        self.drain(cx);
        result
    }

    /// Returns the aggregation protocol, if it is enabled.
    pub fn aggregate(&self) -> Option<&Aggregate> {
        self.aggregate.as_ref()
    }

    /// Returns whether `peer` is the local node or a member that is known to run aggregation.
    pub fn runs_aggregation(&self, peer: PeerId) -> bool {
        peer == self.core.swim().me().id() || self.aggregate_peers.contains(peer)
    }

    /// Runs a command on the aggregation protocol. Returns `None` if it is not enabled.
    pub fn in_aggregate<T>(
        &mut self,
        cx: &mut Context<'_, Self>,
        f: impl FnOnce(&mut Aggregate, &mut Context<'_, Aggregate>) -> T,
    ) -> Option<T> {
        let result = self.call_aggregate(cx, f);
        self.drain(cx);
        result
    }

    /// Returns the local replica of the key-value store, if it is enabled.
    pub fn kv(&self) -> Option<&Kv> {
        self.kv.as_ref()
    }

    /// Runs a command on the key-value store. Returns `None` if it is not enabled.
    pub fn in_kv<T>(&mut self, cx: &mut Context<'_, Self>, f: impl FnOnce(&mut Kv, &mut Context<'_, Kv>) -> T) -> Option<T> {
        let result = self.call_kv(cx, f);
        self.drain(cx);
        result
    }

    /// Sends a direct message with [`Unicast::send`]. Returns `None` if the stack has no [mailbox](Beside::with_mailbox).
    pub fn send(
        &mut self,
        cx: &mut Context<'_, Self>,
        to: PeerId,
        letter: DirectMessage,
    ) -> Option<Result<StreamId, Undelivered>> {
        self.call_unicast(cx, |unicast, cx| unicast.send(cx, to, letter))
    }

    /// Returns the ring versions that other members have reported, or `None` if this node has no ring.
    pub fn agreement(&self) -> Option<&Agreement> {
        self.agreement.as_ref()
    }

    /// Requests the ring version of `peer`. The response appears in [`agreement`](Beside::agreement).
    pub fn request_ring_report(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        self.call_ring(cx, |agreement, cx| agreement.request_version(cx, peer));
    }

    fn on_unicast(&mut self, cx: &mut Context<'_, Self>, event: unicast::Event) {
        let ring_outcome = self.offer_to_ring(cx, &event);
        let Some(mailbox) = &mut self.mailbox else { return };
        match event {
            unicast::Event::Came(stream, from, letter) => {
                let accepted = ring_outcome.unwrap_or_else(|| mailbox.take(from, letter));
                self.call_unicast(cx, |unicast, cx| unicast.acknowledge(cx, stream, accepted));
            }
            unicast::Event::Done(id, outcome) => mailbox.done(id, outcome),
        }
    }

    /// Synchronises the protocols with each other and processes their queued events in order. Every entry point calls this last.
    fn drain(&mut self, cx: &mut Context<'_, Self>) {
        self.feed_carrier(cx);
        self.update_cluster_size();
        self.announce_capabilities(cx);
        self.admit_unlisted(cx);
        self.sync_shared_keys(cx);
        if let Some(aggregate) = &mut self.aggregate {
            aggregate.set_record(&self.core.swim().me().record);
        }
        self.dispatch(cx);
        if self.refresh_outlook(cx) {
            self.dispatch(cx);
        }
        self.advance_ring(cx);
    }

    /// Passes the events of the protocols on, to each other and to the application.
    fn dispatch(&mut self, cx: &mut Context<'_, Self>) {
        while let Some(emitted) = self.wiring.next_event() {
            let event = match emitted {
                Said::Swim(event) => Event::Core(self.on_swim(cx, event)),
                Said::View(event) => match self.on_view(cx, event) {
                    Some(event) => Event::Core(event),
                    None => continue,
                },
                Said::Events(event) => Event::Core(event.into()),
                Said::Carrier(received) => {
                    self.on_carrier_event(cx, received);
                    continue;
                }
                Said::Core(event) => Event::Core(event),
                Said::Own(event) => Event::Own(event),
                Said::Also(event) => Event::Also(event),
                Said::Guest(event) => match event {},
                Said::Ring(event) | Said::RingControl(event) => match event {},
                Said::Unicast(event) => {
                    self.on_unicast(cx, event);
                    continue;
                }
                Said::Aggregate(event) => {
                    if let Some(listener) = &mut self.listener {
                        listener(event);
                    }
                    continue;
                }
                Said::Kv(event) => {
                    if let Some(watcher) = &mut self.watcher {
                        watcher(event);
                    }
                    continue;
                }
            };
            match &event {
                Event::Core(core::Event::Member { peer, change }) => self.notify_peer_change(cx, *peer, *change),
                Event::Core(core::Event::Suspected { peer, .. }) => self.notify_peer_change(cx, *peer, Change::Suspected),
                Event::Core(core::Event::Joined { .. }) => self.on_joined(cx),
                Event::Also(event) => self.on_state_event(cx, event),
                _ => {}
            }
            cx.notify(event);
        }
    }

    fn notify_peer_change(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        self.invalidate_outlook();
        self.call_own(cx, |own, cx| own.on_peer(cx, peer, change));
        self.call_also(cx, |also, cx| also.on_peer(cx, peer, change));
        OptionalPart::ALL.into_iter().for_each(|part| self.notify_optional_part(cx, part, peer, change));
    }
}

/// Tracks which members run each optional protocol.
impl<Q: Protocol, R: Protocol> Beside<Q, R> {
    fn participants_mut(&mut self, part: OptionalPart) -> &mut Participants {
        match part {
            OptionalPart::Guest => &mut self.guest_peers,
            OptionalPart::Aggregate => &mut self.aggregate_peers,
            OptionalPart::Kv => &mut self.kv_peers,
        }
    }

    /// Announces this node's optional protocols in endpoint state, once each.
    fn announce_capabilities(&mut self, cx: &mut Context<'_, Self>) {
        for part in OptionalPart::ALL {
            if let Some(capability) = self.participants_mut(part).take_announcement()
                && let Some(announce) = self.state_hooks.as_ref().map(|state_hooks| state_hooks.announce)
            {
                self.call_also(cx, |also, cx| announce(also, cx, &capability));
            }
        }
    }

    /// Updates the participants when the endpoint state of a peer may have added or withdrawn an announcement.
    fn on_state_event(&mut self, cx: &mut Context<'_, Self>, event: &R::Event) {
        let Some(peer) = self
            .state_hooks
            .as_ref()
            .and_then(|state_hooks| (state_hooks.affected_peer)(event, &[PROTOCOLS_KEY, AGGREGATE_KEY, KV_KEY]))
        else {
            return;
        };
        self.invalidate_outlook();
        for part in OptionalPart::ALL {
            let change = if self.participates(part, peer) { Change::Up } else { Change::Left };
            self.notify_optional_part(cx, part, peer, change);
        }
    }

    /// Updates the participants of an optional protocol, and notifies the protocol if the change concerns one of them.
    fn notify_optional_part(&mut self, cx: &mut Context<'_, Self>, part: OptionalPart, peer: PeerId, change: Change) {
        let is_relevant = match change {
            Change::Up => {
                self.core.swim().contains(peer) && self.participates(part, peer) && self.participants_mut(part).add(peer)
            }
            Change::Down | Change::Left => self.participants_mut(part).remove(peer),
            Change::Changed | Change::Suspected => self.participants_mut(part).contains(peer),
        };
        if is_relevant {
            match part {
                OptionalPart::Guest => self.call_guest(cx, |guest, cx| guest.on_peer(cx, peer, change)),
                OptionalPart::Aggregate => self.call_aggregate(cx, |aggregate, cx| aggregate.on_peer(cx, peer, change)),
                OptionalPart::Kv => self.call_kv(cx, |kv, cx| kv.on_peer(cx, peer, change)),
            };
        }
    }

    /// Returns whether `peer` runs an optional protocol. Always `false` if this node does not run it. Without endpoint state,
    /// every member is assumed to run it.
    fn participates(&self, part: OptionalPart, peer: PeerId) -> bool {
        let participants = match part {
            OptionalPart::Guest => &self.guest_peers,
            OptionalPart::Aggregate => &self.aggregate_peers,
            OptionalPart::Kv => &self.kv_peers,
        };
        let Some(capability) = participants.capability() else { return false };
        let (Some(also), Some(state_hooks)) = (&self.also, &self.state_hooks) else { return true };
        participants.includes_all || (state_hooks.has_announced)(also, peer, capability)
    }
}

impl<Q: Protocol, R: Protocol> CoreWiring for Beside<Q, R> {
    fn core(&self) -> &Core {
        &self.core
    }
    fn core_mut(&mut self) -> &mut Core {
        &mut self.core
    }
    fn with_events<T>(&mut self, cx: &mut Context<'_, Self>, f: impl FnOnce(&mut Events, &mut Context<'_, Events>) -> T) -> T {
        self.call_events(cx, f)
    }
    fn with_carrier(&mut self, cx: &mut Context<'_, Self>, f: impl FnOnce(&mut Carrier, &mut Context<'_, Carrier>)) {
        self.call_carrier(cx, f);
    }
    fn with_swim(&mut self, cx: &mut Context<'_, Self>, f: impl FnOnce(&mut Swim, &mut Context<'_, Swim>)) {
        self.call_swim(cx, f);
    }
    fn with_view(&mut self, cx: &mut Context<'_, Self>, f: impl FnOnce(&mut HyParView, &mut Context<'_, HyParView>)) {
        self.call_view(cx, f);
    }
    fn wrap_carrier_message(message: carrier::Message) -> Self::Message {
        Message::Carrier(message)
    }
}
