use super::{Experiment, Setup, State, Subject};
use crate::antientropy::{Items, Name, Node, item};
use bruit_antientropy::{AntiEntropy, Compare, Config, Exchange, Retention};
use bruit_kit::Set;
use bruit_proto::{Context, PeerId};
use bruit_sim::cycles::{CYCLE, Complete};
use std::sync::Arc;

/// The key and the version of the item.
const ITEM: u64 = 1;
/// The default number of cycles for which an item counts as recent. It is well above the time to reach all nodes.
const DEFAULT_RECENT_CYCLES: u32 = 60;

/// Anti-entropy with one item. The protocol never terminates, so the experiment ends when all nodes have the item.
///
/// The settings are `exchange` (push, pull or push-pull) and `compare` (full, recent, peel-back, merkle or sketch). The recent
/// method also takes `within`, in cycles. Traffic counts the items sent.
#[derive(Clone, Debug)]
pub struct Reconciliation(Arc<Config>);

impl Reconciliation {
    /// Parses the settings, with defaults from [`Config::default`]. Each node starts one exchange per simulator cycle.
    ///
    /// # Errors
    /// Returns an error if a setting is unknown, malformed, out of range or incompatible with the others.
    pub fn new(mut setup: Setup) -> Result<Reconciliation, String> {
        let config = Config::default();
        let exchange = match setup.take::<String>("exchange")?.as_deref() {
            None => config.exchange,
            Some("push") => Exchange::Push,
            Some("pull") => Exchange::Pull,
            Some("push-pull") => Exchange::PushPull,
            Some(other) => return Err(format!("invalid exchange {other:?}: expected push, pull or push-pull")),
        };
        let compare = match setup.take::<String>("compare")?.as_deref() {
            None => config.compare,
            Some("full") => Compare::Full,
            Some("recent") => Compare::Recent { within: CYCLE * setup.take("within")?.unwrap_or(DEFAULT_RECENT_CYCLES) },
            Some("peel-back") => Compare::PeelBack,
            Some("merkle") => Compare::Merkle,
            Some("sketch") => Compare::Sketch,
            Some(other) => return Err(format!("invalid compare {other:?}: expected full, recent, peel-back, merkle or sketch")),
        };
        setup.finish()?;
        let config = Config { every: CYCLE, exchange, compare, ..config };
        config.check().map_err(|invalid| invalid.to_string())?;
        Ok(Reconciliation(Arc::new(config)))
    }
}

impl Subject for Reconciliation {
    type Protocol = Node;
    type Overlay = Complete;
    const ENDLESS: bool = true;

    fn overlay(&self, experiment: &Experiment) -> Complete {
        Complete(experiment.slots())
    }
    fn node(&self, me: PeerId) -> Node {
        let retention = Retention { sketch: self.0.compare == Compare::Sketch, ..Retention::default() };
        AntiEntropy::new(Arc::clone(&self.0), Items::new(me, retention)).expect("the settings were validated")
    }
    fn begin(&self, node: &mut Node, _: &mut Context<'_, Node>) {
        node.ledger_mut().insert(item(ITEM, ITEM));
    }
    fn state(&self, node: &Node) -> State {
        match node.ledger().entry(Name(ITEM)) {
            None => State::Susceptible,
            Some(_) => State::Infective,
        }
    }
    fn copies_sent(&self, node: &Node) -> u64 {
        node.counters().given
    }
}
