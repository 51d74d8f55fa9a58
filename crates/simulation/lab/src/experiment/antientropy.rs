use super::{Experiment, PacketKind, Setup, State, Subject};
use crate::antientropy::{Items, Name, Node, item};
use bruit_antientropy::{AntiEntropy, Compare, Config, Exchange, Message, Retention};
use bruit_data_structures::{Hlc, Set};
use bruit_proto::{Context, PeerId, Protocol, Wall, Wire};
use bruit_sim::cycles::{CYCLE, Complete};
use std::sync::Arc;

/// The key of the item.
const ITEM: u64 = 1;
/// The default number of cycles for which an item counts as recent. It is well above the time to
/// reach all nodes.
const DEFAULT_RECENT_CYCLES: u32 = 60;
/// The maximum number of shared items on all nodes together. They take a few hundred megabytes.
const MAX_STORED_ITEMS: u64 = 2_000_000;
/// The age of the shared items in milliseconds. It exceeds any value of `within`, so that they
/// never count as recent.
const SHARED_ITEM_AGE_MS: u64 = 1 << 42;

/// Anti-entropy with one new item. The protocol never terminates, so the experiment ends when all
/// nodes have the item.
///
/// The settings are `exchange` (push, pull or push-pull) and `compare` (full, recent, peel-back,
/// merkle or sketch). The recent method also takes `within`, in cycles. `items` is the number of
/// old items that all nodes already share. Traffic counts the items sent.
#[derive(Clone, Debug)]
pub struct Reconciliation {
    config: Arc<Config>,
    shared_items: u64,
}

impl Reconciliation {
    /// Parses the settings, with defaults from [`Config::default`]. Each node starts one exchange
    /// per simulator cycle.
    ///
    /// # Errors
    /// Returns an error if a setting is unknown, malformed, out of range or incompatible with the
    /// others.
    pub fn new(mut setup: Setup) -> Result<Reconciliation, String> {
        let config = Config::default();
        let exchange = match setup.take::<String>("exchange")?.as_deref() {
            None => config.exchange,
            Some("push") => Exchange::Push,
            Some("pull") => Exchange::Pull,
            Some("push-pull") => Exchange::PushPull,
            Some(other) => {
                return Err(format!(
                    "invalid exchange {other:?}: expected push, pull or push-pull"
                ));
            }
        };
        let compare = match setup.take::<String>("compare")?.as_deref() {
            None => config.compare,
            Some("full") => Compare::Full,
            Some("recent") => Compare::Recent {
                within: CYCLE * setup.take("within")?.unwrap_or(DEFAULT_RECENT_CYCLES),
            },
            Some("peel-back") => Compare::PeelBack,
            Some("merkle") => Compare::Merkle,
            Some("sketch") => Compare::Sketch,
            Some(other) => {
                return Err(format!(
                    "invalid compare {other:?}: expected full, recent, peel-back, merkle or sketch"
                ));
            }
        };
        let shared_items = setup.take("items")?.unwrap_or(0);
        setup.finish()?;
        let config = Config { every: CYCLE, exchange, compare, ..config };
        config.check().map_err(|invalid| invalid.to_string())?;
        Ok(Reconciliation { config: Arc::new(config), shared_items })
    }

    /// Checks that the shared items of this many nodes are within the limit.
    pub(super) fn fitting(self, nodes: u32) -> Result<Reconciliation, String> {
        let max = MAX_STORED_ITEMS / u64::from(nodes.max(1));
        if self.shared_items > max {
            return Err(format!(
                "items is {}, but must be at most {max} with {nodes} nodes: use fewer of either",
                self.shared_items
            ));
        }
        Ok(self)
    }

    /// Returns whether the new item is the only one.
    pub(super) fn has_single_item(&self) -> bool {
        self.shared_items == 0
    }
}

impl Subject for Reconciliation {
    type Protocol = Node;
    type Overlay = Complete;
    const ENDLESS: bool = true;

    fn overlay(&self, experiment: &Experiment) -> Complete {
        Complete(experiment.slots())
    }
    fn wall_start(&self) -> Wall {
        Wall(if self.has_single_item() { 0 } else { SHARED_ITEM_AGE_MS })
    }
    fn node(&self, me: PeerId) -> Node {
        let retention =
            Retention { sketch: self.config.compare == Compare::Sketch, ..Retention::default() };
        let mut items = Items::new(me, retention);
        for i in 1..=self.shared_items {
            items.insert(item(ITEM + i, i));
        }
        AntiEntropy::new(Arc::clone(&self.config), items).expect("the settings were validated")
    }
    fn begin(&self, node: &mut Node, cx: &mut Context<'_, Node>) {
        node.ledger_mut().insert(item(ITEM, Hlc::at(cx.wall).0 + 1));
    }
    fn state(&self, node: &Node) -> State {
        match node.ledger().entry(Name(ITEM)) {
            None => State::Susceptible,
            Some(_) => State::Infective,
        }
    }
    fn is_send(message: &<Self::Protocol as Protocol>::Message) -> bool {
        matches!(message, Message::Item(_))
    }
    fn message_size(message: &<Self::Protocol as Protocol>::Message) -> usize {
        message.size()
    }
    fn kind(message: &<Self::Protocol as Protocol>::Message) -> PacketKind {
        PacketKind::of_anti_entropy(message)
    }
    fn copies_sent(&self, node: &Node) -> u64 {
        node.counters().given
    }
}
