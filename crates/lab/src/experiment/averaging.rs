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

#[cfg(test)]
mod tests {
    use super::super::tests::QUIET;
    use super::super::{Halves, Latency, Outcome, Round, run};
    use super::*;

    const ALL: [&str; 3] = ["push-sum", "push-pull-averaging", "flow-updating"];

    fn rounds(setup: &str, experiment: &Experiment) -> (Vec<Round>, Outcome) {
        let mut rounds = Vec::new();
        let outcome = run(&setup.parse().expect("well formed"), experiment, |round| rounds.push(*round));
        (rounds, outcome.expect("a set-up in its bounds"))
    }

    /// Of 300 values from 0 to 100 the estimates are off by 58 % at first, and by a constant share less after each cycle.
    #[test]
    fn it_is_over_when_all_are_near_the_average() {
        for latency in [None, Some(Latency::default())] {
            for name in ALL {
                let (rounds, outcome) = rounds(name, &Experiment { latency, ..QUIET });
                assert!(outcome.over && outcome.residue == 0.0 && (8..=20).contains(&outcome.cycles), "{name}: {outcome:?}");
                assert!(outcome.last > outcome.cycles as f64 - 1.0 && outcome.t99.is_some(), "{name}: {outcome:?}");
                let errors: Vec<f64> = rounds.iter().filter_map(|round| round.error).collect();
                assert!(errors.windows(2).all(|pair| pair[1] < pair[0]) && errors[0] < 0.58, "{name}: {errors:?}");
                assert!(outcome.error == errors.last().copied() && outcome.error < Some(0.01), "{name}: {outcome:?}");
            }
        }
    }

    #[test]
    fn loss_keeps_estimates_off_for_ever_but_for_flows() {
        let lossy = Experiment { loss_ppm: 200_000, horizon: 300, ..QUIET };
        let ends = ALL.map(|name| rounds(&format!("{name}:accuracy=0.01%"), &lossy).1);
        assert_eq!(ends.map(|outcome| outcome.over), [false, false, true], "{ends:?}");
    }

    /// The average is that of the nodes that are left.
    #[test]
    fn only_flows_forget_who_crashed() {
        let crash = Some("50%@5".parse().expect("a crash"));
        for latency in [None, Some(Latency::default())] {
            let world = Experiment { crash, latency, horizon: 300, ..QUIET };
            let ends = ALL.map(|name| rounds(&format!("{name}:accuracy=0.1%"), &world).1);
            assert_eq!(ends.map(|outcome| outcome.over), [false, false, true], "{ends:?}");
        }
    }

    #[test]
    fn halves_that_were_cut_off_find_the_average_of_both() {
        let cut = Some(Halves { from: 1, to: 31 });
        for name in ["push-pull-averaging", "flow-updating"] {
            let (rounds, outcome) = rounds(&format!("{name}:accuracy=0.1%"), &Experiment { cut, ..QUIET });
            assert!(rounds[29].know() == 0 && outcome.over, "{name}: {outcome:?}");
        }
    }

    #[test]
    fn while_nodes_come_and_go_it_lasts_to_its_horizon() {
        for latency in [None, Some(Latency::default())] {
            for name in ALL {
                let (rounds, outcome) = rounds(name, &Experiment { churn_ppm: 10_000, horizon: 60, latency, ..QUIET });
                assert!(rounds.len() == 60 && rounds.iter().all(|round| round.live() == 300), "{name}: {outcome:?}");
                assert!(outcome.error > Some(0.01) && outcome.error < Some(0.5), "{name}: {outcome:?}");
            }
        }
    }
}
