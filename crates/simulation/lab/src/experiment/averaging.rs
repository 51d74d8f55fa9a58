use super::{Estimate, Experiment, PacketKind, Setup, Share, State, Subject};
use bruit_aggregate::averaging::{Averaging, Method};
use bruit_proto::{Context, PeerId, Rng, Wire};
use bruit_sim::cycles::{CYCLE, Complete};
use std::marker::PhantomData;

/// The maximum value of a node. The minimum is 0.
const MAX_VALUE: u32 = 100;
/// The number of distinct values per unit.
const STEPS_PER_UNIT: u32 = 10_000;

/// Gossip averaging with method `M`. Each node has a value from 0 to 100, derived from the seed,
/// and the item is the average over all live nodes. The protocol never terminates, so the
/// experiment ends when all estimates are close to the average.
///
/// The only setting is `accuracy`, the relative tolerance. Traffic counts the messages sent.
#[derive(Clone, Copy, Debug)]
pub struct GossipAveraging<M> {
    seed: u64,
    within: f64,
    method: PhantomData<M>,
}

impl<M> GossipAveraging<M> {
    /// Parses the settings.
    ///
    /// # Errors
    /// Returns an error if a setting is unknown, malformed or out of range.
    pub fn new(mut setup: Setup, experiment: &Experiment) -> Result<Self, String> {
        let within = accuracy(&mut setup)?;
        setup.finish()?;
        Ok(GossipAveraging { seed: experiment.seed, within, method: PhantomData })
    }
}

/// Removes and parses the `accuracy` setting, the relative tolerance that all averaging subjects
/// accept.
pub(super) fn accuracy(setup: &mut Setup) -> Result<f64, String> {
    match setup.take("accuracy")?.unwrap_or(Share(10_000)) {
        Share(0) => Err("accuracy must be between 0.0001% and 100%".into()),
        Share(ppm) => Ok(f64::from(ppm) / 1e6),
    }
}

/// Returns the value of a node, derived from the seed.
pub(super) fn value(seed: u64, node: PeerId) -> f64 {
    f64::from(Rng::named(seed, node, "value").below(MAX_VALUE * STEPS_PER_UNIT + 1))
        / f64::from(STEPS_PER_UNIT)
}

impl<M: Method> Subject for GossipAveraging<M> {
    type Protocol = Averaging<M>;
    type Overlay = Complete;
    const ENDLESS: bool = true;
    const IN_TURN: bool = true;

    fn overlay(&self, experiment: &Experiment) -> Complete {
        Complete(experiment.slots())
    }
    fn node(&self, me: PeerId) -> Averaging<M> {
        Averaging::new(CYCLE, value(self.seed, me)).expect("the value is in range")
    }
    fn begin(&self, _: &mut Averaging<M>, _: &mut Context<'_, Averaging<M>>) {}
    fn state(&self, _: &Averaging<M>) -> State {
        State::Infective
    }
    fn estimate(&self, node: &Averaging<M>) -> Option<Estimate> {
        Some(Estimate { value: node.value(), average: node.estimate(), within: self.within })
    }
    fn message_size(message: &M::Message) -> usize {
        message.size()
    }
    fn kind(_: &M::Message) -> PacketKind {
        PacketKind::Update
    }
    fn copies_sent(&self, node: &Averaging<M>) -> u64 {
        node.messages_sent()
    }
}
