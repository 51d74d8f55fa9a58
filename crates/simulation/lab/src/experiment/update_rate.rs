//! The cost of rumor mongering with few and with many updates, by kind of message. It breaks the
//! [crossover](crate::crossover) of push and pull down for the settings of one experiment.

use super::{Experiment, PacketKind, RumorMongering};
use crate::crossover::SPAN;
use bruit_proto::Rng;
use bruit_rumor::Message;
use bruit_sim::cycles::{Complete, Cycles};
use serde::Serialize;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// The maximum number of nodes. The cost per node hardly depends on their number.
const MAX_NODES: u32 = 100;
/// The limits of a measurement. Push with k=5 needs less than a quarter of each.
const MAX_CYCLES: u32 = 400;
const MAX_MESSAGES: u64 = 400_000;

/// The cost of a steady stream of updates.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct UpdateCost {
    /// The number of cycles between two updates.
    pub interval: u32,
    /// The messages received per node and update.
    pub messages: BTreeMap<PacketKind, f64>,
    /// The mean fraction of nodes that an update never reached.
    pub residue: f64,
}

impl RumorMongering {
    /// Starts an update at a random node every `interval` cycles, and counts the messages. Of
    /// `experiment`, it uses the seed, the loss and up to 100 nodes. Returns `None` if the rumors
    /// spread for too long to measure.
    pub fn update_cost(&self, experiment: &Experiment, interval: u32) -> Option<UpdateCost> {
        let nodes = experiment.nodes.min(MAX_NODES);
        let mut cycles =
            Cycles::new(experiment.seed, Complete(nodes), |_| self.rumor(BTreeSet::<u32>::new()));
        cycles.set_loss(experiment.loss_ppm);
        let counts = Rc::new(RefCell::new(BTreeMap::<PacketKind, f64>::new()));
        let is_draining = Rc::new(Cell::new(false));
        cycles.tap({
            let counts = Rc::clone(&counts);
            let is_draining = Rc::clone(&is_draining);
            move |_, _, message| {
                // In a steady stream, the polls after the span would belong to later updates.
                if !(is_draining.get() && matches!(message, Message::Pull)) {
                    *counts.borrow_mut().entry(PacketKind::of_rumor(message)).or_default() += 1.0;
                }
            }
        });
        let mut rng = Rng::seeded(experiment.seed);
        let mut updates = 0_u32;
        let mut cycle = 0_u32;
        while cycle < SPAN || cycles.protocols().any(|rumor| !rumor.is_quiet()) {
            if cycle == MAX_CYCLES || cycles.delivered() > MAX_MESSAGES {
                return None;
            }
            is_draining.set(cycle >= SPAN);
            if cycle < SPAN && cycle.is_multiple_of(interval) {
                cycles.command(rng.below(nodes), |rumor, cx| rumor.start(cx, updates));
                updates += 1;
            }
            cycles.step();
            cycle += 1;
        }
        let expected = f64::from(nodes * updates);
        let stored: usize = cycles.protocols().map(|rumor| rumor.set().len()).sum();
        let messages = counts.take().into_iter().map(|(kind, n)| (kind, n / expected)).collect();
        Some(UpdateCost { interval, messages, residue: 1.0 - stored as f64 / expected })
    }
}
