//! Alternative dissemination protocols for user events.
//!
//! By default the `events` protocol disseminates events itself. A [`Carrier`] replaces that with
//! rumor mongering, direct mail, a spanning tree or Plumtree.

use crate::event_set::EventSet;
use bruit_data_structures::Invalid;
use bruit_events::{self as events, CarriedEvent, Stamp};
use bruit_multicast::{Build, Mail, Repair, Root, Tree, mail, tree};
use bruit_plumtree::{self as plumtree, Plumtree};
use bruit_proto::{
    Change, Context, Duration, Malformed, Notation, Origin, PeerId, Protocol, Reader, Wire, Wiring,
    part,
};
use bruit_rumor::{self as rumor, Rumor};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The protocol that disseminates user events.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[doc(alias = "dissemination", alias = "broadcast")]
pub enum Spread {
    /// Sends an event immediately to the ring neighbours and a few random peers, then piggybacks it
    /// on other packets. See [`events::Relay`].
    #[default]
    Backlog,
    /// Rumor mongering: each node forwards an event until it loses interest in it.
    Rumor(Arc<rumor::Config>),
    /// Direct mail: the origin sends an event to each member, and no member forwards it.
    Mail(Arc<mail::Config>),
    /// Multicast along a spanning tree.
    Tree(Arc<tree::Config>),
}

impl Spread {
    /// Returns push rumor mongering with feedback and a counter of three, in cycles of length
    /// `every`.
    pub fn rumor(every: Duration) -> Spread {
        Spread::Rumor(Arc::new(rumor::Config { every, ..rumor::Config::default() }))
    }

    /// Returns acknowledged direct mail. An unacknowledged event is resent at intervals of `every`,
    /// for ten attempts.
    pub fn mail(every: Duration) -> Spread {
        let ack = mail::Ack { every, tries: 10, audience: 1 << 16 };
        Spread::Mail(Arc::new(mail::Config { ack: Some(ack), ..mail::Config::default() }))
    }

    /// Returns multicast along one tree per origin, computed from the member list. Children
    /// acknowledge at intervals of `every`, and parents retransmit the events that they lack.
    pub fn tree(every: Duration) -> Spread {
        let repair = Repair::Ack { every, tries: 10 };
        Spread::Tree(Arc::new(tree::Config {
            repair,
            ..tree::Config::new(Build::Computed(Root::Origin))
        }))
    }

    /// Validates the settings.
    ///
    /// # Errors
    /// Returns [`Invalid`] for the first setting that is out of range.
    pub fn check(&self) -> Result<(), Invalid> {
        match self {
            Spread::Backlog => Ok(()),
            Spread::Rumor(config) => config.check(),
            Spread::Mail(config) => config.check(),
            Spread::Tree(config) => config.check(),
        }
    }
}

/// The lower bound of the interval from which Plumtree's timeouts are derived.
const MIN_PLUMTREE_INTERVAL: Duration = Duration::from_millis(10);

/// A dissemination protocol for user events: rumor mongering, direct mail, a spanning tree or
/// Plumtree.
#[derive(Debug)]
#[doc(alias = "disseminator")]
pub struct Carrier {
    disseminator: Disseminator,
    wiring: Wiring<PartEvent>,
}

#[derive(Debug)]
enum Disseminator {
    Rumor(Rumor<EventSet>),
    Mail(Mail<EventSet>),
    Tree(Tree<EventSet>),
    Plumtree(Plumtree<EventSet>),
}

/// A message of a dissemination protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// A rumor mongering message (tag 64).
    Rumor(rumor::Message<Stamp, CarriedEvent>),
    /// A direct mail message (tag 80).
    Mail(mail::Message<Stamp, CarriedEvent>),
    /// A spanning tree message (tag 81).
    Tree(tree::Message<CarriedEvent>),
    /// A Plumtree message (tag 88).
    Plumtree(plumtree::Message<Stamp, CarriedEvent>),
}

/// A timer of a dissemination protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// A rumor mongering timer.
    Rumor(rumor::Timer),
    /// A direct mail timer.
    Mail(mail::Timer),
    /// A spanning tree timer.
    Tree(tree::Timer),
    /// A Plumtree timer.
    Plumtree(plumtree::Timer),
}

/// An event that a dissemination protocol emits to its [`Carrier`].
#[derive(Debug)]
pub enum PartEvent {
    /// A rumor mongering event.
    Rumor(rumor::Event<Stamp, CarriedEvent>),
    /// A direct mail event.
    Mail(mail::Event<CarriedEvent>),
    /// A spanning tree event.
    Tree(tree::Event<CarriedEvent>),
    /// A Plumtree event.
    Plumtree(plumtree::Event<CarriedEvent>),
}

/// A user event received by a dissemination protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Received {
    /// The event and its age.
    pub parcel: CarriedEvent,
    /// The peer that forwarded the event.
    pub via: Option<PeerId>,
    /// The number of hops that the event has travelled.
    pub hop: u8,
}

/// The [`Part`](bruit_proto::Part) marker for rumor mongering.
#[derive(Debug)]
pub enum InRumor {}
/// The [`Part`](bruit_proto::Part) marker for direct mail.
#[derive(Debug)]
pub enum InMail {}
/// The [`Part`](bruit_proto::Part) marker for the spanning tree.
#[derive(Debug)]
pub enum InTree {}
/// The [`Part`](bruit_proto::Part) marker for Plumtree.
#[derive(Debug)]
pub enum InPlumtree {}

part!(InRumor, Carrier, Rumor<EventSet>, Rumor, 0);
part!(InMail, Carrier, Mail<EventSet>, Mail, 1);
part!(InTree, Carrier, Tree<EventSet>, Tree, 2);
part!(InPlumtree, Carrier, Plumtree<EventSet>, Plumtree, 3);

/// Defines a method that runs a closure on one kind of protocol, and does nothing if the carrier
/// runs another. Only one protocol is active, so it uses the carrier's RNG.
macro_rules! accessor {
    ($name:ident, $variant:ident, $part:ty, $protocol:ty) => {
        fn $name(
            &mut self,
            cx: &mut Context<'_, Self>,
            f: impl FnOnce(&mut $protocol, &mut Context<'_, $protocol>),
        ) {
            let Disseminator::$variant(protocol) = &mut self.disseminator else { return };
            protocol.set_mut().now = cx.now;
            let (mut rng, peers) = (cx.rng.clone(), cx.peers);
            cx.with_part::<$part, _>(&mut self.wiring, &mut rng, peers, |cx| f(protocol, cx));
            *cx.rng = rng;
            self.drain(cx);
        }
    };
}

impl Carrier {
    /// Creates the dissemination protocol for the node `me`. Returns `None` for
    /// [`Spread::Backlog`], which needs no carrier.
    ///
    /// # Panics
    /// Panics if the settings fail [`Spread::check`].
    pub fn new(me: PeerId, spread: Spread, events: &events::Config) -> Option<Carrier> {
        let event_set = EventSet::new(events);
        let checked = "the settings are valid";
        let disseminator = match spread {
            Spread::Backlog => return None,
            Spread::Rumor(config) => {
                Disseminator::Rumor(Rumor::new(config, event_set).expect(checked))
            }
            Spread::Mail(config) => {
                Disseminator::Mail(Mail::new(config, event_set).expect(checked))
            }
            Spread::Tree(config) => {
                Disseminator::Tree(Tree::new(me, config, event_set).expect(checked))
            }
        };
        Some(Carrier { disseminator, wiring: Wiring::default() })
    }

    /// Creates a Plumtree carrier, for a node that has a partial view.
    pub(crate) fn plumtree(events: &events::Config) -> Carrier {
        let config = plumtree::Config::within(events.quiet.max(MIN_PLUMTREE_INTERVAL));
        let tree = Plumtree::new(Arc::new(config), EventSet::new(events))
            .expect("the interval is not zero");
        Carrier { disseminator: Disseminator::Plumtree(tree), wiring: Wiring::default() }
    }

    accessor!(in_rumor, Rumor, InRumor, Rumor<EventSet>);
    accessor!(in_mail, Mail, InMail, Mail<EventSet>);
    accessor!(in_tree, Tree, InTree, Tree<EventSet>);
    accessor!(in_plumtree, Plumtree, InPlumtree, Plumtree<EventSet>);

    /// Starts disseminating an event that originates at this node.
    pub fn broadcast(&mut self, cx: &mut Context<'_, Self>, parcel: CarriedEvent) {
        match self.disseminator {
            Disseminator::Rumor(_) => self.in_rumor(cx, |rumor, cx| _ = rumor.start(cx, parcel)),
            Disseminator::Mail(_) => self.in_mail(cx, |mail, cx| _ = mail.send(cx, parcel)),
            Disseminator::Tree(_) => self.in_tree(cx, |tree, cx| _ = tree.publish(cx, parcel)),
            Disseminator::Plumtree(_) => {
                self.in_plumtree(cx, |tree, cx| _ = tree.publish(cx, parcel))
            }
        }
    }

    /// Returns the events that this node is still disseminating.
    pub fn in_flight(&self) -> BTreeSet<Stamp> {
        match &self.disseminator {
            Disseminator::Rumor(rumor) => rumor.hot_ids().collect(),
            Disseminator::Mail(mail) => mail.sending().collect(),
            Disseminator::Tree(tree) => tree.sending().collect(),
            Disseminator::Plumtree(tree) => tree.unannounced().collect(),
        }
    }

    /// Returns the name of the protocol: `rumor`, `mail`, `tree` or `plumtree`.
    pub fn protocol_name(&self) -> &'static str {
        match self.disseminator {
            Disseminator::Rumor(_) => "rumor",
            Disseminator::Mail(_) => "mail",
            Disseminator::Tree(_) => "tree",
            Disseminator::Plumtree(_) => "plumtree",
        }
    }

    /// Returns the number of event copies sent so far.
    pub fn sent(&self) -> u64 {
        match &self.disseminator {
            Disseminator::Rumor(rumor) => rumor.counters().told,
            Disseminator::Mail(mail) => mail.counters().data + mail.counters().repairs,
            Disseminator::Tree(tree) => tree.counters().data + tree.counters().repairs,
            Disseminator::Plumtree(tree) => tree.counters().data,
        }
    }

    /// Returns whether `message` belongs to this carrier's protocol. Nodes may temporarily be
    /// configured with different ones.
    pub fn handles(&self, message: &Message) -> bool {
        matches!(
            (&self.disseminator, message),
            (Disseminator::Rumor(_), Message::Rumor(_))
                | (Disseminator::Mail(_), Message::Mail(_))
                | (Disseminator::Tree(_), Message::Tree(_))
                | (Disseminator::Plumtree(_), Message::Plumtree(_))
        )
    }

    fn drain(&mut self, cx: &mut Context<'_, Self>) {
        while let Some(emitted) = self.wiring.next_event() {
            match emitted {
                PartEvent::Rumor(rumor::Event::News { item, via, hop })
                | PartEvent::Mail(mail::Event::News { item, via, hop })
                | PartEvent::Tree(tree::Event::News { item, via, hop })
                | PartEvent::Plumtree(plumtree::Event::News { item, via, hop }) => {
                    cx.notify(Received { parcel: item, via, hop })
                }
                PartEvent::Rumor(rumor::Event::Removed(_)) => {}
            }
        }
    }
}

impl Message {
    /// Returns the event in this message and its hop count, if the message contains one.
    pub fn parcel(&self) -> Option<(&CarriedEvent, u8)> {
        match self {
            Message::Rumor(rumor::Message::Rumor { item: parcel, hop })
            | Message::Plumtree(plumtree::Message::Gossip { item: parcel, hop })
            | Message::Tree(
                tree::Message::Data { hop, item: parcel, .. }
                | tree::Message::Repair { hop, item: parcel, .. },
            ) => Some((parcel, *hop)),
            Message::Mail(mail::Message::Item { item: parcel, .. }) => Some((parcel, 1)),
            _ => None,
        }
    }

    /// Returns the acknowledgement that the sender of this message expects, if any. `is_new` is
    /// whether the receiver lacked the event.
    pub(crate) fn receipt(&self, is_new: bool) -> Option<Message> {
        match self {
            Message::Mail(mail::Message::Item { item: parcel, wants_ack: true }) => {
                Some(Message::Mail(mail::Message::Ack(parcel.event.stamp)))
            }
            Message::Rumor(rumor::Message::Rumor { item: parcel, .. }) => {
                Some(Message::Rumor(rumor::Message::Feedback {
                    id: parcel.event.stamp,
                    was_new: is_new,
                }))
            }
            _ => None,
        }
    }
}

impl Protocol for Carrier {
    type Message = Message;
    type Timer = Timer;
    type Event = Received;

    fn on_start(&mut self, cx: &mut Context<'_, Self>) {
        self.in_rumor(cx, |rumor, cx| rumor.on_start(cx));
        self.in_mail(cx, |mail, cx| mail.on_start(cx));
        self.in_tree(cx, |tree, cx| tree.on_start(cx));
        self.in_plumtree(cx, |tree, cx| tree.on_start(cx));
    }

    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Message) {
        match message {
            Message::Rumor(message) => {
                self.in_rumor(cx, |rumor, cx| rumor.on_message(cx, from, message))
            }
            Message::Mail(message) => {
                self.in_mail(cx, |mail, cx| mail.on_message(cx, from, message))
            }
            Message::Tree(message) => {
                self.in_tree(cx, |tree, cx| tree.on_message(cx, from, message))
            }
            Message::Plumtree(message) => {
                self.in_plumtree(cx, |tree, cx| tree.on_message(cx, from, message))
            }
        }
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self>, timer: Timer) {
        match timer {
            Timer::Rumor(timer) => self.in_rumor(cx, |rumor, cx| rumor.on_timer(cx, timer)),
            Timer::Mail(timer) => self.in_mail(cx, |mail, cx| mail.on_timer(cx, timer)),
            Timer::Tree(timer) => self.in_tree(cx, |tree, cx| tree.on_timer(cx, timer)),
            Timer::Plumtree(timer) => self.in_plumtree(cx, |tree, cx| tree.on_timer(cx, timer)),
        }
    }

    fn on_peer(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        self.in_rumor(cx, |rumor, cx| rumor.on_peer(cx, peer, change));
        self.in_mail(cx, |mail, cx| mail.on_peer(cx, peer, change));
        self.in_tree(cx, |tree, cx| tree.on_peer(cx, peer, change));
        self.in_plumtree(cx, |tree, cx| tree.on_peer(cx, peer, change));
    }

    fn on_pause(&mut self, cx: &mut Context<'_, Self>, lost: Duration) {
        self.in_rumor(cx, |rumor, cx| rumor.on_pause(cx, lost));
        self.in_mail(cx, |mail, cx| mail.on_pause(cx, lost));
        self.in_tree(cx, |tree, cx| tree.on_pause(cx, lost));
        self.in_plumtree(cx, |tree, cx| tree.on_pause(cx, lost));
    }
}

const RUMOR: u8 = 64;
const MAIL: u8 = 80;
const TREE: u8 = 81;
const PLUMTREE: u8 = 88;

/// A message is encoded as its protocol's tag, followed by that protocol's own encoding.
impl Wire for Message {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Message::Rumor(message) => {
                out.push(RUMOR);
                message.encode(out);
            }
            Message::Mail(message) => {
                out.push(MAIL);
                message.encode(out);
            }
            Message::Tree(message) => {
                out.push(TREE);
                message.encode(out);
            }
            Message::Plumtree(message) => {
                out.push(PLUMTREE);
                message.encode(out);
            }
        }
    }
    fn decode(input: &mut Reader<'_>) -> Result<Message, Malformed> {
        Ok(match input.u8()? {
            RUMOR => Message::Rumor(rumor::Message::decode(input)?),
            MAIL => Message::Mail(mail::Message::decode(input)?),
            TREE => Message::Tree(tree::Message::decode(input)?),
            PLUMTREE => Message::Plumtree(plumtree::Message::decode(input)?),
            _ => return Err(Malformed::UNKNOWN),
        })
    }
    fn size(&self) -> usize {
        1 + match self {
            Message::Rumor(message) => message.size(),
            Message::Mail(message) => message.size(),
            Message::Tree(message) => message.size(),
            Message::Plumtree(message) => message.size(),
        }
    }
}

impl Notation for Message {
    fn kind(&self) -> &'static str {
        match self {
            Message::Rumor(rumor::Message::Rumor { .. }) => "rumor",
            Message::Rumor(_) => "rumor.control",
            Message::Mail(mail::Message::Item { .. }) => "mail",
            Message::Mail(mail::Message::Ack(_)) => "mail.ack",
            Message::Tree(tree::Message::Data { .. }) => "tree",
            Message::Tree(tree::Message::Repair { .. }) => "tree.repair",
            Message::Tree(_) => "tree.control",
            Message::Plumtree(plumtree::Message::Gossip { .. }) => "plumtree",
            Message::Plumtree(_) => "plumtree.control",
        }
    }
    fn note(&self, name: &dyn Fn(PeerId) -> String) -> String {
        if let Some((CarriedEvent { event, .. }, hop)) = self.parcel() {
            let stamp = event.stamp;
            let of = format!("{:?} by {} at {}", event.name, name(stamp.id.origin), stamp.ltime);
            return format!("{} {of}, hop {hop}, {} B", self.kind(), event.payload.len());
        }
        let of = |stamp: &Stamp| stamp.id;
        match self {
            Message::Rumor(rumor::Message::Feedback { id, was_new: is_new }) => {
                format!("rumor {}: {}", of(id), if *is_new { "news" } else { "known" })
            }
            Message::Rumor(rumor::Message::Offer { id, counter: n }) => {
                format!("rumor {}, counter {n}?", of(id))
            }
            Message::Rumor(rumor::Message::Known { id, counter: None }) => {
                format!("rumor {} known, no longer hot", of(id))
            }
            Message::Rumor(rumor::Message::Known { id, counter: Some(n) }) => {
                format!("rumor {} known, counter {n}", of(id))
            }
            Message::Rumor(rumor::Message::Want(id)) => format!("rumor {} wanted", of(id)),
            Message::Rumor(other) => format!("rumor: {other:?}").to_lowercase(),
            Message::Mail(mail::Message::Ack(id)) => format!("mail {} came", of(id)),
            Message::Tree(
                tree::Message::Session { key, highest: seq, .. }
                | tree::Message::Poll { key, highest: seq },
            ) => {
                format!("tree of {} goes to {seq}", name(key.origin))
            }
            Message::Tree(tree::Message::Ack { key, .. }) => {
                format!("tree of {}: report", name(key.origin))
            }
            Message::Tree(tree::Message::Nak { key, seq, .. }) => {
                format!("tree of {}: {seq} lacks", name(key.origin))
            }
            Message::Plumtree(plumtree::Message::Have(names)) => {
                format!("plumtree: has {}", names.len())
            }
            Message::Plumtree(plumtree::Message::Graft(names)) => {
                format!("plumtree: graft, and {} events", names.len())
            }
            Message::Plumtree(plumtree::Message::Prune) => "plumtree: prune".into(),
            other => other.kind().into(),
        }
    }
}
