//! Rumor mongering or direct mail for speed, backed by anti-entropy for reliability (Demers et al.
//! 1987, sections 1.2 and 1.5). An item that anti-entropy repairs can be redistributed as a rumor.

use crate::antientropy::{EmptyValue, Items, Name, Node};
use bruit_antientropy::{self as antientropy, AntiEntropy, Config, Entry, Retention};
use bruit_data_structures::Set;
use bruit_multicast::{Mail, mail};
use bruit_proto::{Context, PeerId, Protocol, Rng, Wiring, compose};
use bruit_rumor::{self as rumor, Rumor};
use std::sync::Arc;

/// An item to disseminate.
pub type Item = Entry<Name<0>, EmptyValue>;
/// The version that identifies an item.
pub type Id = <Items as Set>::Id;

/// A dissemination protocol that is fast but may miss nodes.
pub trait Fast: Protocol {
    /// Starts disseminating `item`.
    fn start(&mut self, cx: &mut Context<'_, Self>, item: Item);
    /// Stores `item` without disseminating it.
    fn store(&mut self, item: Item);
    /// Returns the newly received item that `event` reports, if any.
    fn received_item(event: Self::Event) -> Option<Item>;
    /// Returns whether this node is still disseminating the item `id`.
    fn is_spreading(&self, id: Id) -> bool;
    /// Returns whether `message` carries an item.
    fn carries_item(message: &Self::Message) -> bool;
    /// Returns the number of items sent so far, including duplicates.
    fn items_sent(&self) -> u64;
}

impl Fast for Rumor<Items> {
    fn start(&mut self, cx: &mut Context<'_, Self>, item: Item) {
        Rumor::start(self, cx, item);
    }
    fn store(&mut self, item: Item) {
        self.set_mut().insert(item);
    }
    fn received_item(event: rumor::Event<Id, Item>) -> Option<Item> {
        if let rumor::Event::News { item, .. } = event { Some(item) } else { None }
    }
    fn is_spreading(&self, id: Id) -> bool {
        self.is_hot(id)
    }
    fn carries_item(message: &rumor::Message<Id, Item>) -> bool {
        matches!(message, rumor::Message::Rumor { .. })
    }
    fn items_sent(&self) -> u64 {
        self.counters().told
    }
}

impl Fast for Mail<Items> {
    fn start(&mut self, cx: &mut Context<'_, Self>, item: Item) {
        self.send(cx, item);
    }
    fn store(&mut self, item: Item) {
        self.set_mut().insert(item);
    }
    fn received_item(mail::Event::News { item, .. }: mail::Event<Item>) -> Option<Item> {
        Some(item)
    }
    fn is_spreading(&self, id: Id) -> bool {
        self.sending().any(|sent| sent == id)
    }
    fn carries_item(message: &mail::Message<Id, Item>) -> bool {
        matches!(message, mail::Message::Item { .. })
    }
    fn items_sent(&self) -> u64 {
        self.counters().data
    }
}

/// A fast protocol backed by anti-entropy. Each part has its own copy of the data, and this
/// composition keeps them in sync.
#[derive(Debug)]
pub struct Backed<F: Fast> {
    /// The protocol that disseminates new items.
    pub fast: F,
    backup: Node,
    /// Whether the fast protocol disseminates the items that anti-entropy repairs.
    redistributes: bool,
    found: u64,
    rngs: (Rng, Rng),
    wiring: Wiring<PartEvent<F::Event>>,
}

compose! {
    impl [F: Fast] Backed<F>;
    generic: [Fast = F];
    event: Item;
    markers: part;
    piggyback: [];
    parts in self: Backed<F> {
        /// The fast protocol.
        Fast: <Fast = F> {
            index: 0, field: [fast], rng: [rngs.0], peers: [outer], accessor: in_fast,
        }
        /// The anti-entropy backup.
        Backup: Node {
            index: 1, field: [backup], rng: [rngs.1], peers: [outer], accessor: in_backup,
        }
    }
}

impl<F: Fast> Backed<F> {
    /// Creates an empty node. `seed` seeds the RNGs of both parts.
    ///
    /// # Panics
    /// Panics if `config` is invalid.
    pub fn new(me: PeerId, seed: u64, fast: F, config: Arc<Config>, redistributes: bool) -> Self {
        let backup =
            AntiEntropy::new(config, Items::new(me, Retention::default())).expect("valid config");
        let rngs = (Rng::named(seed, me, "fast"), Rng::named(seed, me, "antientropy"));
        Backed { fast, backup, redistributes, found: 0, rngs, wiring: Wiring::default() }
    }

    /// Stores `item` and starts disseminating it.
    pub fn write(&mut self, cx: &mut Context<'_, Self>, item: Item) {
        self.backup.ledger_mut().insert(item.clone());
        self.in_fast(cx, |fast, cx| fast.start(cx, item));
        self.drain(cx);
    }

    /// Stores `item` without disseminating it, as if the node had restarted before sending it.
    pub fn store(&mut self, item: Item) {
        self.backup.ledger_mut().insert(item.clone());
        self.fast.store(item);
    }

    /// Returns whether this node has the version `id`.
    pub fn has(&self, id: Id) -> bool {
        self.backup.ledger().has(id)
    }

    /// Returns whether the fast protocol is still disseminating the version `id`.
    pub fn is_spreading(&self, id: Id) -> bool {
        self.fast.is_spreading(id)
    }

    /// Returns the number of items that both parts have sent so far, including duplicates.
    pub fn items_sent(&self) -> u64 {
        self.fast.items_sent() + self.backup.counters().given
    }

    /// Returns the number of items that the fast protocol missed and anti-entropy repaired.
    pub fn found(&self) -> u64 {
        self.found
    }

    /// Processes the pending events of both parts, copying each item that one part received to the
    /// other.
    fn drain(&mut self, cx: &mut Context<'_, Self>) {
        while let Some(output) = self.wiring.next_event() {
            match output {
                PartEvent::Fast(event) => {
                    if let Some(item) = F::received_item(event) {
                        self.backup.ledger_mut().insert(item);
                    }
                }
                PartEvent::Backup(antientropy::Event::NewItem(item)) => {
                    self.found += 1;
                    match self.redistributes {
                        true => self.in_fast(cx, |fast, cx| fast.start(cx, item)),
                        false => self.fast.store(item),
                    }
                }
                PartEvent::Backup(
                    antientropy::Event::Progress { .. } | antientropy::Event::FetchComplete,
                ) => {}
            }
        }
    }
}
