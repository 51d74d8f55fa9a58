//! Everything that a node may run, as one table: Core's parts, a protocol or two beside them, and a user's own.

mod outlook;
mod ring;
pub(crate) mod shared;

use crate::carrier::{self, Carrier};
use crate::core::{self, Core, Whole};
use crate::never::Never;
use crate::participants::{Board, Participants};
use bruit_aggregate::{self as aggregate, Aggregate};
use bruit_events::Events;
use bruit_hyparview::HyParView;
use bruit_kv::{self as kv, Kv};
use bruit_proto::guest::Guest;
use bruit_proto::{Change, Context, Part, PeerId, Peers, Protocol, Rng, StreamId, Time, Wiring, compose};
use bruit_ring::agreement::Agreement;
use bruit_ring::control::Control;
use bruit_swim::Swim;
use bruit_unicast::{self as unicast, Letter, Undelivered, Unicast};
pub(crate) use ring::RingHost;
use shared::Shared;
use std::marker::PhantomData;

/// [`Core`] and what stands beside it on the same sockets: `Q`, which is always there, `R`, [`Aggregate`] and [`Kv`], which may be
/// missing, and a [`Guest`], a protocol of any type. `Q` is history in an agent and in the library's node, and a user's own in a program that
/// needs neither.
///
/// Core's membership is the table of peers of all, and what Core says of a peer they are told. They know nothing of each other.
pub struct Beside<Q: Protocol, R: Protocol = Never> {
    pub(crate) core: Core,
    own: Q,
    also: Option<R>,
    pub(crate) guest: Option<Guest>,
    /// Who speaks the guest's protocol.
    company: Participants,
    aggregate: Option<Aggregate>,
    /// Who adds up numbers.
    adders: Participants,
    /// Who hears what was added up.
    listener: Option<Listener>,
    kv: Option<Kv>,
    /// Who has the database.
    keepers: Participants,
    /// When the outlook of the store may next be refreshed in a large cluster.
    next_outlook: Time,
    /// Who hears what becomes of it.
    watcher: Option<Watcher>,
    /// Whether others have the same ring.
    pub(crate) agreement: Option<Agreement>,
    pub(crate) ring_control: Option<Control>,
    pub(crate) ring_host: Option<Box<dyn RingHost<Self>>>,
    unicast: Option<Unicast>,
    mailbox: Option<Box<dyn Mailbox>>,
    board: Option<Board<R>>,
    /// What of the database the second shows.
    shared: Shared,
    dice: Dice,
    wiring: Wiring<Said<Q::Event, R::Event>>,
}

/// Hears what [`Aggregate`] tells: [`Event`] is closed.
pub type Listener = Box<dyn FnMut(aggregate::Event) + Send>;
/// Hears what [`Kv`] tells.
pub type Watcher = Box<dyn FnMut(kv::Event) + Send>;

/// Hears what [`Unicast`] tells, within the turn.
pub trait Mailbox: Send {
    /// A letter came; whether it is taken.
    fn take(&mut self, from: PeerId, letter: Letter) -> bool;
    /// What became of one that was [sent](Beside::send).
    fn done(&mut self, id: StreamId, outcome: Result<(), Undelivered>);
}

/// The keys of endpoint state under which a node says which protocols it speaks that others may not.
pub(crate) const GUESTS: &str = "protocols";
pub(crate) const AGGREGATE: &str = "aggregate";
pub(crate) const KV: &str = "kv";

/// Parts that are given those peers alone that have them, too.
#[derive(Clone, Copy)]
enum Rare {
    Guest,
    Aggregate,
    Kv,
}

impl Rare {
    const ALL: [Rare; 3] = [Rare::Guest, Rare::Aggregate, Rare::Kv];
}

struct Dice {
    core: Rng,
    own: Rng,
    also: Rng,
    guest: Rng,
    aggregate: Rng,
    kv: Rng,
    ring: Rng,
    unicast: Rng,
}

/// What this node's user is told.
#[derive(Clone, Debug, PartialEq)]
pub enum Event<E, F = Never> {
    /// By Core.
    Core(core::Event),
    /// By the user's own.
    Own(E),
    /// By the second.
    Also(F),
}

compose! {
    impl [Q: Protocol, R: Protocol] Beside<Q, R>, tells Event<Q::Event, R::Event>,
    says [Own = Q, Also = R] and Core(core::Event), seats at, fills [Events, Swim, Own, Also, Guest, Kv, Ring], on the wire;
    //                   lent by       stands in       its dice       its peers    tags                   lane on the disk
    /// Membership.
    Swim: Swim       = lend_swim,    [core.swim],    [core.dice.0], [outer],     [1..=31],              3 under [0, 0];
    /// Events.
    Events: Events   = lend_events,  [core.events],  [core.dice.1], [core.swim], [32..=47],             4 under [0, 1];
    /// What carries events.
    Carrier: Carrier = lend_carrier, [core.carrier], [core.dice.2], [core.view or core.swim], [64 | 80 | 81 | 88], 5 under [0, 2],
                       optional by on_carried;
    /// Neighbours, where not everybody is known.
    View: HyParView  = lend_view,    [core.view],    [core.dice.3], [by core.swim.everybody()], [96..=103], 9,
                       optional by on_view_message;
    /// The first beside Core: history, or a user's own.
    Own: <Own = Q>   = lend_own,     [own],          [dice.own],    [by core.swim.everybody()], [48..=55 | 128..=255], 1;
    /// The second: endpoint state.
    Also: <Also = R> = lend_also,    [also],         [dice.also],   [core.swim], [56..=63],             2, optional;
    /// A protocol of any type.
    Guest: Guest     = lend_guest,   [guest],        [dice.guest],  [company],   [128..=255],           6, optional;
    /// What the cluster adds up to.
    Aggregate: Aggregate = lend_aggregate, [aggregate], [dice.aggregate], [adders], [108..=115],        7, optional;
    /// The database.
    Kv: Kv           = lend_kv,      [kv],           [dice.kv],     [keepers],   [120..=127],           8, optional;
    /// Versions of the ring.
    Ring: Agreement  = lend_ring,    [agreement],    [dice.ring],   [core.swim], [116..=117],           10, optional;
    /// Messages to one member.
    Unicast: Unicast = lend_unicast, [unicast],      [dice.unicast], [core.swim], [118..=119],          11, optional;
    /// The node's standing in the ring. It has no messages, so it decodes none of its tags.
    RingControl: Control = lend_control, [ring_control], [dice.ring], [core.swim], [116..=117],         12, optional;
}

/// Core's place, for commands that are given to it as a whole: its parts are in the table by themselves.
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
    /// One node; `seed` gives the dice of the user's own.
    pub fn new(seed: u64, core: Core, own: Q) -> Beside<Q> {
        Beside::with(seed, core, own, None)
    }
}

impl<Q: Protocol, R: Protocol> Beside<Q, R> {
    /// As [`new`](Beside::new), with the second or without it.
    pub fn with(seed: u64, core: Core, own: Q, also: Option<R>) -> Self {
        let dice = |of| Rng::named(seed, core.swim().me().id(), of);
        let dice = Dice {
            core: dice("core"),
            own: dice("own"),
            also: dice("also"),
            guest: dice("guest"),
            aggregate: dice("aggregate"),
            kv: dice("kv"),
            ring: dice("ring"),
            unicast: dice("unicast"),
        };
        Beside {
            core,
            own,
            also,
            guest: None,
            company: Participants::default(),
            aggregate: None,
            adders: Participants::default(),
            listener: None,
            kv: None,
            keepers: Participants::default(),
            next_outlook: Time::ZERO,
            watcher: None,
            agreement: None,
            ring_control: None,
            ring_host: None,
            unicast: None,
            mailbox: None,
            board: None,
            shared: Shared::default(),
            dice,
            wiring: Wiring::keyed(Self::KEYS),
        }
    }

    /// With a user's own protocol, before the start. Where there is endpoint state, it is lent those peers alone that say there
    /// that they speak it; without, all members.
    #[must_use]
    pub fn with_guest(mut self, guest: Guest) -> Self {
        self.company = Participants::of((GUESTS, guest.name().clone()));
        self.guest = Some(guest);
        self
    }

    /// With its part in adding up numbers, before the start and after the membership is chosen; `listener` hears what it tells, within
    /// the turn. Its peers are those that say in endpoint state that they have it; where there is none, all members. Where neighbours
    /// alone are known, they are asked, and ask theirs.
    #[must_use]
    pub fn with_aggregate(mut self, aggregate: Aggregate, listener: Listener) -> Self {
        let aggregate = if self.core.swim().is_partial() { aggregate.among_neighbours() } else { aggregate };
        self.adders = Participants::of((AGGREGATE, "1".into()));
        (self.aggregate, self.listener) = (Some(aggregate), Some(listener));
        self
    }

    /// After [`with_aggregate`](Beside::with_aggregate): queries go to all members, as without endpoint state. The node still
    /// announces that it takes part.
    #[must_use]
    pub fn aggregating_over_all_members(mut self) -> Self {
        self.adders.includes_all = true;
        self
    }

    /// With its copy of the database, before the start; `watcher` hears what it tells, within the turn. Its peers are those that
    /// say in endpoint state that they have one; where there is none, all members.
    #[must_use]
    pub fn with_kv(mut self, kv: Kv, watcher: Watcher) -> Self {
        self.keepers = Participants::of((KV, "1".into()));
        (self.kv, self.watcher) = (Some(kv), Some(watcher));
        self.invalidate_outlook();
        self
    }

    /// With messages to single members, before the start.
    #[must_use]
    pub fn with_mailbox(mut self, mailbox: Box<dyn Mailbox>) -> Self {
        (self.unicast, self.mailbox) = (Some(Unicast::default()), Some(mailbox));
        self
    }

    /// With the second, before the start; and how it says which protocols a node speaks.
    #[cfg(feature = "state")]
    pub(crate) fn add(&mut self, also: R, board: Board<R>) {
        (self.also, self.board) = (Some(also), Some(board));
    }

    /// Core, to look at.
    pub fn core(&self) -> &Core {
        &self.core
    }

    /// The user's own, to look at.
    pub fn own(&self) -> &Q {
        &self.own
    }

    /// The second, to look at, if it is there.
    pub fn also(&self) -> Option<&R> {
        self.also.as_ref()
    }

    /// The guest, to look at, if there is one of this type.
    pub fn guest<P: Protocol + 'static>(&self) -> Option<&P> {
        self.guest.as_ref()?.protocol()
    }

    /// A command to Core: `node.command(now, |both, cx| both.in_core(cx, |core, cx| core.join(cx, &contacts)))`.
    pub fn in_core<T>(&mut self, cx: &mut Context<'_, Self>, f: impl FnOnce(&mut Core, &mut Context<'_, Core>) -> T) -> T {
        let outer = cx.peers;
        let result = cx.lend::<InCore<Q, R>, _>(&mut self.wiring, &mut self.dice.core, outer, |cx| f(&mut self.core, cx));
        // What its parts began in there goes on here.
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

    /// A command to the user's own.
    pub fn in_own<T>(&mut self, cx: &mut Context<'_, Self>, f: impl FnOnce(&mut Q, &mut Context<'_, Q>) -> T) -> T {
        let result = self.lend_own(cx, f);
        self.drain(cx);
        result
    }

    /// A command to the second; nothing if it is not there.
    pub fn in_also<T>(&mut self, cx: &mut Context<'_, Self>, f: impl FnOnce(&mut R, &mut Context<'_, R>) -> T) -> Option<T> {
        let result = self.lend_also(cx, f);
        self.drain(cx);
        result
    }

    /// A command to the guest; nothing if there is none of this type.
    pub fn in_guest<P, T>(&mut self, cx: &mut Context<'_, Self>, f: impl FnOnce(&mut P, &mut Context<'_, P>) -> T) -> Option<T>
    where
        P: Protocol<Message: bruit_proto::Wire> + 'static,
    {
        let result = self.lend_guest(cx, |guest, cx| guest.command(cx, f)).flatten();
        self.drain(cx);
        result
    }

    /// Its part in adding up numbers, to look at; nothing without.
    pub fn aggregate(&self) -> Option<&Aggregate> {
        self.aggregate.as_ref()
    }

    /// Whether a member adds up numbers, too, as far as this node knows.
    pub fn adds(&self, peer: PeerId) -> bool {
        peer == self.core.swim().me().id() || self.adders.contains(peer)
    }

    /// A command to it.
    pub fn in_aggregate<T>(
        &mut self,
        cx: &mut Context<'_, Self>,
        f: impl FnOnce(&mut Aggregate, &mut Context<'_, Aggregate>) -> T,
    ) -> Option<T> {
        let result = self.lend_aggregate(cx, f);
        self.drain(cx);
        result
    }

    /// Its copy of the database, to look at; nothing without.
    pub fn kv(&self) -> Option<&Kv> {
        self.kv.as_ref()
    }

    /// A command to it.
    pub fn in_kv<T>(&mut self, cx: &mut Context<'_, Self>, f: impl FnOnce(&mut Kv, &mut Context<'_, Kv>) -> T) -> Option<T> {
        let result = self.lend_kv(cx, f);
        self.drain(cx);
        result
    }

    /// As [`Unicast::send`]; nothing without a [mailbox](Beside::with_mailbox).
    pub fn send(&mut self, cx: &mut Context<'_, Self>, to: PeerId, letter: Letter) -> Option<Result<StreamId, Undelivered>> {
        self.lend_unicast(cx, |unicast, cx| unicast.send(cx, to, letter))
    }

    /// What others have reported of their rings; nothing if this node has none.
    pub fn agreement(&self) -> Option<&Agreement> {
        self.agreement.as_ref()
    }

    /// As [`Agreement::ask`].
    pub fn ask_for_ring(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        self.lend_ring(cx, |agreement, cx| agreement.ask(cx, peer));
    }

    fn on_unicast(&mut self, cx: &mut Context<'_, Self>, event: unicast::Event) {
        let ring_outcome = self.offer_to_ring(cx, &event);
        let Some(mailbox) = &mut self.mailbox else { return };
        match event {
            unicast::Event::Came(stream, from, letter) => {
                let taken = ring_outcome.unwrap_or_else(|| mailbox.take(from, letter));
                self.lend_unicast(cx, |unicast, cx| unicast.answer(cx, stream, taken));
            }
            unicast::Event::Done(id, outcome) => mailbox.done(id, outcome),
        }
    }

    /// Things said, in order. Every entry ends here.
    fn drain(&mut self, cx: &mut Context<'_, Self>) {
        self.hand_over(cx);
        self.count_others();
        self.introduce(cx);
        self.admit_unlisted(cx);
        self.share(cx);
        if let Some(aggregate) = &mut self.aggregate {
            aggregate.set_record(&self.core.swim().me().record);
        }
        self.dispatch(cx);
        if self.refresh_outlook(cx) {
            self.dispatch(cx);
        }
        self.advance_ring(cx);
    }

    /// Passes the events of the parts on, to each other and to the user.
    fn dispatch(&mut self, cx: &mut Context<'_, Self>) {
        while let Some(said) = self.wiring.next_said() {
            let event = match said {
                Said::Swim(event) => Event::Core(self.on_swim(cx, event)),
                Said::View(event) => match self.on_view(cx, event) {
                    Some(event) => Event::Core(event),
                    None => continue,
                },
                Said::Events(event) => Event::Core(event.into()),
                Said::Carrier(came) => {
                    self.on_came(cx, came);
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
                Event::Core(core::Event::Member { peer, change }) => self.tell_of_peer(cx, *peer, *change),
                Event::Core(core::Event::Suspected { peer, .. }) => self.tell_of_peer(cx, *peer, Change::Suspected),
                Event::Core(core::Event::Joined { .. }) => self.on_joined(cx),
                Event::Also(event) => self.read_board(cx, event),
                _ => {}
            }
            cx.notify(event);
        }
    }

    fn tell_of_peer(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        self.invalidate_outlook();
        self.lend_own(cx, |own, cx| own.on_peer(cx, peer, change));
        self.lend_also(cx, |also, cx| also.on_peer(cx, peer, change));
        Rare::ALL.into_iter().for_each(|part| self.tell_rare(cx, part, peer, change));
    }
}

/// Parts that not all nodes have, and who has them.
impl<Q: Protocol, R: Protocol> Beside<Q, R> {
    fn company(&mut self, part: Rare) -> &mut Participants {
        match part {
            Rare::Guest => &mut self.company,
            Rare::Aggregate => &mut self.adders,
            Rare::Kv => &mut self.keepers,
        }
    }

    /// Says once what this node speaks.
    fn introduce(&mut self, cx: &mut Context<'_, Self>) {
        for part in Rare::ALL {
            if let Some(spoken) = self.company(part).introduce()
                && let Some(say) = self.board.as_ref().map(|board| board.say)
            {
                self.lend_also(cx, |also, cx| say(also, cx, &spoken));
            }
        }
    }

    /// Somebody said something about itself: maybe that it speaks such a protocol, or that it does not any more.
    fn read_board(&mut self, cx: &mut Context<'_, Self>, event: &R::Event) {
        let Some(peer) = self.board.as_ref().and_then(|board| (board.about)(event, &[GUESTS, AGGREGATE, KV])) else { return };
        self.invalidate_outlook();
        for part in Rare::ALL {
            let change = if self.speaks(part, peer) { Change::Up } else { Change::Left };
            self.tell_rare(cx, part, peer, change);
        }
    }

    /// Such a part hears of those who have it, too, and no others.
    fn tell_rare(&mut self, cx: &mut Context<'_, Self>, part: Rare, peer: PeerId, change: Change) {
        let heard = match change {
            Change::Up => self.core.swim().contains(peer) && self.speaks(part, peer) && self.company(part).add(peer),
            Change::Down | Change::Left => self.company(part).remove(peer),
            Change::Changed | Change::Suspected => self.company(part).contains(peer),
        };
        if heard {
            match part {
                Rare::Guest => self.lend_guest(cx, |guest, cx| guest.on_peer(cx, peer, change)),
                Rare::Aggregate => self.lend_aggregate(cx, |aggregate, cx| aggregate.on_peer(cx, peer, change)),
                Rare::Kv => self.lend_kv(cx, |kv, cx| kv.on_peer(cx, peer, change)),
            };
        }
    }

    /// Whether a member has this part, as far as this node can know; nobody has what this node has not.
    fn speaks(&self, part: Rare, peer: PeerId) -> bool {
        let participants = match part {
            Rare::Guest => &self.company,
            Rare::Aggregate => &self.adders,
            Rare::Kv => &self.keepers,
        };
        let Some(spoken) = participants.spoken() else { return false };
        let (Some(also), Some(board)) = (&self.also, &self.board) else { return true };
        participants.includes_all || (board.says)(also, peer, spoken)
    }
}

impl<Q: Protocol, R: Protocol> Whole for Beside<Q, R> {
    fn core(&self) -> &Core {
        &self.core
    }
    fn core_mut(&mut self) -> &mut Core {
        &mut self.core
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
    fn carried(message: carrier::Message) -> Self::Message {
        Message::Carrier(message)
    }
}
