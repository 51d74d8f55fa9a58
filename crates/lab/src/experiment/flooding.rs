use super::{Experiment, Setup, State, Subject};
use crate::overlay::{Broadcast, Cyclon, Flood, Node};
use bruit_proto::{Context, PeerId, Rng};
use bruit_sim::cycles::Alone;

/// A flood over partial views, as Cyclon makes them: nodes pass an item on once, to `fan-out` of their neighbours, hop by hop.
#[derive(Clone, Debug)]
pub struct Flooding {
    places: u32,
    seed: u64,
    fan_out: usize,
}

impl Flooding {
    /// Reads the settings; the fan-out is that of the comparison of 2007, four.
    ///
    /// # Errors
    /// Names the setting that is unknown, cannot be read or is out of its bounds.
    pub fn new(mut setup: Setup, experiment: &Experiment) -> Result<Flooding, String> {
        let fan_out = setup.take("fan-out")?.unwrap_or(4);
        setup.finish()?;
        if !(1..=Cyclon::VIEW).contains(&fan_out) {
            return Err(format!("a node passes it on to 1 to {} others", Cyclon::VIEW));
        }
        Ok(Flooding { places: experiment.places(), seed: experiment.seed, fan_out })
    }
}

impl Subject for Flooding {
    type Protocol = Node<Cyclon, Flood>;
    type Overlay = Alone;
    const HOP_BY_HOP: bool = true;

    fn overlay(&self, experiment: &Experiment) -> Alone {
        Alone(experiment.places())
    }
    /// A node whose neighbours are random, as shuffles make them.
    fn node(&self, me: PeerId) -> Self::Protocol {
        let mut dice = Rng::named(self.seed, me, "neighbours");
        let others = (0..).map(|_| PeerId(1 + u64::from(dice.below(self.places))));
        Node::new(me, self.seed, Cyclon::settled(me, self.places - 1, others), Flood::new(self.fan_out, None))
    }
    fn begin(&self, node: &mut Self::Protocol, cx: &mut Context<'_, Self::Protocol>) {
        node.publish(cx, 1);
    }
    fn state(&self, node: &Self::Protocol) -> State {
        if node.broadcast.has_any() { State::Removed } else { State::Susceptible }
    }
    fn told(&self, node: &Self::Protocol) -> u64 {
        node.broadcast.sent().items
    }
}
