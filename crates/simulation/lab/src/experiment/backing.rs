use super::message_size::{self, the_item};
use super::{DirectMail, Experiment, PacketKind, RumorMongering, State, Subject};
use crate::antientropy::Items;
use crate::antientropy::backed::{Backed, Fast, Message};
use bruit_antientropy::{self as antientropy, Config, Retention};
use bruit_multicast::Mail;
use bruit_proto::{Context, Duration, PeerId, Peers, Protocol, Wire};
use bruit_rumor::Rumor;
use std::sync::Arc;

/// A subject that anti-entropy can back up.
pub trait Backable: Subject {
    /// The protocol of the subject, operating on data that anti-entropy can reconcile.
    type Fast: Fast;

    /// Whether the origin has a [send loop](Subject::sends). Otherwise, its copies by anti-entropy
    /// count towards a root crash.
    const HAS_SEND_LOOP: bool = false;

    /// Creates the protocol instance of a node that stores `items`.
    fn fast(&self, items: Items) -> Self::Fast;
    /// Like [`Subject::message_size`], for a message of the fast protocol.
    fn fast_message_size(_: &<Self::Fast as Protocol>::Message) -> usize {
        0
    }
    /// Like [`Subject::kind`], for a message of the fast protocol.
    fn fast_kind(_: &<Self::Fast as Protocol>::Message) -> PacketKind {
        PacketKind::Other
    }
}

impl Backable for RumorMongering {
    type Fast = Rumor<Items>;

    fn fast(&self, items: Items) -> Rumor<Items> {
        self.rumor(items)
    }
    fn fast_message_size(message: &<Self::Fast as Protocol>::Message) -> usize {
        message_size::rumor(message)
    }
    fn fast_kind(message: &<Self::Fast as Protocol>::Message) -> PacketKind {
        PacketKind::of_rumor(message)
    }
}

impl Backable for DirectMail {
    type Fast = Mail<Items>;
    const HAS_SEND_LOOP: bool = true;

    fn fast(&self, items: Items) -> Mail<Items> {
        self.mail(items)
    }
    fn fast_message_size(message: &<Self::Fast as Protocol>::Message) -> usize {
        message_size::mail(message)
    }
    fn fast_kind(message: &<Self::Fast as Protocol>::Message) -> PacketKind {
        PacketKind::of_mail(message)
    }
}

/// Rumor mongering or direct mail, backed by anti-entropy for the nodes that the fast protocol
/// misses (Demers et al. 1987, sections 1.2 and 1.5).
///
/// Anti-entropy never terminates, so the experiment ends when all nodes have the item. A node
/// counts as removed once the fast protocol has stopped sending, although it still passes the item
/// on by anti-entropy. Traffic counts both protocols.
///
/// The settings are those of the fast protocol plus `sync-every`, the number of cycles between the
/// exchanges of a node. With a rumor, `redistribute` selects whether an item found by anti-entropy
/// becomes a rumor again.
#[derive(Clone, Debug)]
pub struct WithAntiEntropy<S> {
    fast: S,
    config: Arc<Config>,
    redistribute: bool,
    seed: u64,
}

impl<S> WithAntiEntropy<S> {
    /// Wraps `fast` with one anti-entropy exchange per node at the interval `every`. Other settings
    /// are from [`Config::default`].
    pub(super) fn new(
        fast: S,
        every: Duration,
        redistribute: bool,
        experiment: &Experiment,
    ) -> WithAntiEntropy<S> {
        let config = Arc::new(Config { every, ..Config::default() });
        WithAntiEntropy { fast, config, redistribute, seed: experiment.seed }
    }
}

impl<S: Backable> Subject for WithAntiEntropy<S> {
    type Protocol = Backed<S::Fast>;
    type Overlay = S::Overlay;
    const ENDLESS: bool = true;
    const HOP_BY_HOP: bool = S::HOP_BY_HOP;

    fn overlay(&self, experiment: &Experiment) -> S::Overlay {
        self.fast.overlay(experiment)
    }
    fn node(&self, me: PeerId) -> Backed<S::Fast> {
        let fast = self.fast.fast(Items::new(me, Retention::default()));
        Backed::new(me, self.seed, fast, Arc::clone(&self.config), self.redistribute)
    }
    fn begin(&self, backed: &mut Backed<S::Fast>, cx: &mut Context<'_, Backed<S::Fast>>) {
        backed.write(cx, the_item());
    }
    fn state(&self, backed: &Backed<S::Fast>) -> State {
        let id = the_item().version;
        State::of(backed.has(id), backed.is_spreading(id))
    }
    fn sends(&self, me: PeerId, peers: &dyn Peers) -> Option<u32> {
        self.fast.sends(me, peers)
    }
    fn is_send(message: &Message<<S::Fast as Protocol>::Message>) -> bool {
        match message {
            Message::Fast(message) => S::Fast::carries_item(message),
            Message::Backup(message) => {
                !S::HAS_SEND_LOOP && matches!(message, antientropy::Message::Item(_))
            }
        }
    }
    fn message_size(message: &<Self::Protocol as Protocol>::Message) -> usize {
        match message {
            Message::Fast(message) => S::fast_message_size(message),
            Message::Backup(message) => message.size(),
        }
    }
    fn kind(message: &<Self::Protocol as Protocol>::Message) -> PacketKind {
        match message {
            Message::Fast(message) => S::fast_kind(message),
            Message::Backup(message) => PacketKind::of_anti_entropy(message),
        }
    }
    fn copies_sent(&self, backed: &Backed<S::Fast>) -> u64 {
        backed.items_sent()
    }
    fn repaired(&self, backed: &Backed<S::Fast>) -> u64 {
        backed.found()
    }
}
