use super::{Experiment, PacketKind, Setup, State, Subject, message_size};
use crate::overlay::{Broadcast, Cyclon, Flood, FloodMessage, Node, NodeMessage};
use bruit_proto::{Context, PeerId, Protocol, Rng};
use bruit_sim::cycles::Isolated;

/// Flooding over Cyclon partial views. Each node forwards the item once, to `fan-out` of its
/// neighbours. A hop takes one cycle.
#[derive(Clone, Debug)]
pub struct Flooding {
    slots: u32,
    seed: u64,
    fan_out: usize,
}

impl Flooding {
    /// Parses the settings. The default fan-out is 4, as in the comparison by Leitão et al. 2007.
    ///
    /// # Errors
    /// Returns an error if a setting is unknown, malformed or out of range.
    pub fn new(mut setup: Setup, experiment: &Experiment) -> Result<Flooding, String> {
        let fan_out = setup.take("fan-out")?.unwrap_or(4);
        setup.finish()?;
        if !(1..=Cyclon::VIEW).contains(&fan_out) {
            return Err(format!("fan-out must be between 1 and {}", Cyclon::VIEW));
        }
        Ok(Flooding { slots: experiment.slots(), seed: experiment.seed, fan_out })
    }
}

impl Subject for Flooding {
    type Protocol = Node<Cyclon, Flood>;
    type Overlay = Isolated;
    const HOP_BY_HOP: bool = true;

    fn overlay(&self, experiment: &Experiment) -> Isolated {
        Isolated(experiment.slots())
    }
    /// Creates a node with random neighbours, as if Cyclon's shuffles had converged.
    fn node(&self, me: PeerId) -> Self::Protocol {
        let mut rng = Rng::named(self.seed, me, "neighbours");
        let others = (0..).map(|_| PeerId(1 + u64::from(rng.below(self.slots))));
        Node::new(
            me,
            self.seed,
            Cyclon::settled(me, self.slots - 1, others),
            Flood::new(self.fan_out, None),
        )
    }
    fn begin(&self, node: &mut Self::Protocol, cx: &mut Context<'_, Self::Protocol>) {
        node.publish(cx, 1);
    }
    fn state(&self, node: &Self::Protocol) -> State {
        if node.broadcast.has_any() { State::Removed } else { State::Susceptible }
    }
    fn is_send(message: &<Self::Protocol as Protocol>::Message) -> bool {
        matches!(message, NodeMessage::Items(FloodMessage::Item(..)))
    }
    fn message_size(_: &<Self::Protocol as Protocol>::Message) -> usize {
        // These nodes neither shuffle nor acknowledge, so every message is a copy of the item.
        message_size::forwarded_item()
    }
    fn kind(_: &<Self::Protocol as Protocol>::Message) -> PacketKind {
        PacketKind::Update
    }
    fn copies_sent(&self, node: &Self::Protocol) -> u64 {
        node.broadcast.sent().items
    }
}
