mod members;

use super::{Experiment, PacketKind, Setup, State, Subject, message_size};
use crate::epidemic::One;
use bruit_data_structures::Set;
use bruit_multicast::tree::{Config, Message};
use bruit_multicast::{Build, Repair, Root, Tree};
use bruit_proto::{Context, PeerId, Peers};
use bruit_sim::cycles::CYCLE;
use members::Members;
use std::sync::Arc;

/// The default number of cycles between acknowledgements. A round trip takes two.
const DEFAULT_ACK_CYCLES: u32 = 4;
/// The default number of cycles until the first session message.
const DEFAULT_SESSION_CYCLES: u32 = 8;
/// The default number of further session messages. The interval doubles each time, so the last is
/// 248 cycles after the item.
const DEFAULT_SESSIONS: u32 = 5;

/// Multicast of one item along a tree that is rooted at the origin and that each node computes
/// locally. A hop takes one cycle. There is no failure detector, so the tree is not rebuilt around
/// a crashed node.
///
/// The settings are `fan-out`, `burst` (sends per node per cycle) and `repair`: none, ack with
/// `every`, or nak with `session` and `sessions`. Times are in cycles.
#[derive(Clone, Debug)]
pub struct SpanningTree(Arc<Config>);

impl SpanningTree {
    /// Parses the settings, with defaults from [`Config::new`].
    ///
    /// # Errors
    /// Returns an error if a setting is unknown, malformed, out of range or incompatible with the
    /// others.
    pub fn new(mut setup: Setup) -> Result<SpanningTree, String> {
        let config = Config::new(Build::Computed(Root::Origin));
        let fan_out = setup.take("fan-out")?.unwrap_or(config.fan_out);
        let pace = setup.pace()?;
        let repair = repair(&mut setup)?;
        setup.finish()?;
        let config = Config { fan_out, pace, repair, ..config };
        config.check().map_err(|invalid| invalid.to_string())?;
        Ok(SpanningTree(Arc::new(config)))
    }

    /// Returns whether lost copies are retransmitted.
    pub(super) fn has_repair(&self) -> bool {
        self.0.repair != Repair::None
    }
}

fn repair(setup: &mut Setup) -> Result<Repair, String> {
    let kind: Option<String> = setup.take("repair")?;
    let mut cycles = |key, default| Ok::<_, String>(CYCLE * setup.take(key)?.unwrap_or(default));
    let mut repair = match kind.as_deref() {
        None | Some("none") => Repair::None,
        Some("ack") => Repair::ACK,
        Some("nak") => Repair::NAK,
        Some(other) => return Err(format!("invalid repair {other:?}: expected ack, nak or none")),
    };
    match &mut repair {
        Repair::None => {}
        Repair::Ack { every, .. } => *every = cycles("every", DEFAULT_ACK_CYCLES)?,
        Repair::Nak { hop, session, sessions, .. } => {
            *hop = CYCLE;
            *session = cycles("session", DEFAULT_SESSION_CYCLES)?;
            *sessions = setup.take("sessions")?.unwrap_or(DEFAULT_SESSIONS);
        }
    }
    Ok(repair)
}

impl Subject for SpanningTree {
    type Protocol = Tree<One>;
    type Overlay = Members;
    const HOP_BY_HOP: bool = true;

    fn overlay(&self, experiment: &Experiment) -> Members {
        Members::new(experiment.slots())
    }
    fn node(&self, me: PeerId) -> Tree<One> {
        Tree::new(me, Arc::clone(&self.0), One::default()).expect("the settings were validated")
    }
    fn begin(&self, tree: &mut Tree<One>, cx: &mut Context<'_, Tree<One>>) {
        tree.publish(cx, ());
    }
    fn state(&self, tree: &Tree<One>) -> State {
        State::of(tree.set().has(()), !tree.is_quiet())
    }
    fn is_quiet(&self, tree: &Tree<One>) -> bool {
        tree.is_quiet()
    }
    fn sends(&self, me: PeerId, peers: &dyn Peers) -> Option<u32> {
        Some(self.node(me).children(peers, me).len() as u32)
    }
    fn parent(&self, me: PeerId, origin: PeerId, peers: &dyn Peers) -> Option<PeerId> {
        self.node(me).parent(peers, origin)
    }
    fn is_send(message: &Message<()>) -> bool {
        matches!(message, Message::Data { .. })
    }
    fn message_size(message: &Message<()>) -> usize {
        message_size::tree(message)
    }
    fn kind(message: &Message<()>) -> PacketKind {
        PacketKind::of_tree(message)
    }
    fn copies_sent(&self, tree: &Tree<One>) -> u64 {
        tree.counters().data + tree.counters().repairs
    }
}
