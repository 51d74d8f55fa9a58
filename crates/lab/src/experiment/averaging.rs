use super::{Estimate, Experiment, Setup, Share, State, Subject};
use bruit_aggregate::averaging::{Averaging, Method};
use bruit_proto::{Context, PeerId, Rng};
use bruit_sim::cycles::{CYCLE, Complete};
use std::marker::PhantomData;

/// The greatest value of a node; the least is 0.
const GREATEST: u32 = 100;
/// Values are drawn in steps of one over this.
const STEPS: u32 = 10_000;

/// Gossip averaging, by any method: each node has a value that the seed draws, from 0 to 100, and the item is the average of
/// all live nodes' values. It never ends: an experiment ends when all know the average. Setting: `accuracy` (how near to it
/// that is). Traffic are messages sent.
#[derive(Clone, Copy, Debug)]
pub struct Estimating<M> {
    seed: u64,
    within: f64,
    method: PhantomData<M>,
}

impl<M> Estimating<M> {
    /// Reads the settings.
    ///
    /// # Errors
    /// Names the setting that is unknown, cannot be read or is out of its bounds.
    pub fn new(mut setup: Setup, experiment: &Experiment) -> Result<Self, String> {
        let within = accuracy(&mut setup)?;
        setup.finish()?;
        Ok(Estimating { seed: experiment.seed, within, method: PhantomData })
    }
}

/// How near to the average an estimate must be: the setting of all that estimate it.
pub(super) fn accuracy(setup: &mut Setup) -> Result<f64, String> {
    match setup.take("accuracy")?.unwrap_or(Share(10_000)) {
        Share(0) => Err("an accuracy is from 0.0001% to 100%".into()),
        Share(ppm) => Ok(f64::from(ppm) / 1e6),
    }
}

/// A node's value, as the seed draws it.
pub(super) fn value(seed: u64, node: PeerId) -> f64 {
    f64::from(Rng::named(seed, node, "value").below(GREATEST * STEPS + 1)) / f64::from(STEPS)
}

impl<M: Method> Subject for Estimating<M> {
    type Protocol = Averaging<M>;
    type Overlay = Complete;
    const ENDLESS: bool = true;
    const IN_TURN: bool = true;

    fn overlay(&self, experiment: &Experiment) -> Complete {
        Complete(experiment.places())
    }
    fn node(&self, me: PeerId) -> Averaging<M> {
        Averaging::new(CYCLE, value(self.seed, me)).expect("a value in its bounds")
    }
    fn begin(&self, _: &mut Averaging<M>, _: &mut Context<'_, Averaging<M>>) {}
    fn state(&self, _: &Averaging<M>) -> State {
        State::Infective
    }
    fn estimate(&self, node: &Averaging<M>) -> Option<Estimate> {
        Some(Estimate { value: node.value(), average: node.estimate(), within: self.within })
    }
    fn told(&self, node: &Averaging<M>) -> u64 {
        node.told()
    }
}
