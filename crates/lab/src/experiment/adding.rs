use super::averaging::{accuracy, value};
use super::{Estimate, Experiment, Setup, State, Subject};
use bruit_aggregate::{Aggregate, Config, Question};
use bruit_proto::{Context, PeerId, Record, Tags, Time};
use bruit_sim::cycles::Complete;
use std::sync::Arc;

/// The name of the nodes' number.
const NUMBER: &str = "value";

/// A number that is added up along a tree each second: one node wants to know, and what is found is told to all. Each node has a
/// value that the seed draws, as in [gossip averaging](super::Estimating), and the item is the average.
#[derive(Clone, Debug)]
pub struct Adding {
    seed: u64,
    within: f64,
    config: Arc<Config>,
    record: Arc<Record>,
}

impl Adding {
    /// Reads the settings.
    ///
    /// # Errors
    /// Names the setting that is unknown, cannot be read or is out of its bounds.
    pub fn new(mut setup: Setup, experiment: &Experiment) -> Result<Self, String> {
        let within = accuracy(&mut setup)?;
        let default = Config::default();
        let config = Config { fan_out: setup.take("fan-out")?.unwrap_or(default.fan_out), ..default };
        setup.finish()?;
        config.check().map_err(|why| why.to_string())?;
        // No group is asked, so it does not matter whose record it is.
        let record = Record::new("node", 1, vec![([10, 0, 0, 1], 7946).into()], Tags::default());
        let record = Arc::new(record.expect("a short name and one address"));
        Ok(Adding { seed: experiment.seed, within, config: Arc::new(config), record })
    }
}

impl Subject for Adding {
    type Protocol = Aggregate;
    type Overlay = Complete;
    const ENDLESS: bool = true;

    fn overlay(&self, experiment: &Experiment) -> Complete {
        Complete(experiment.places())
    }
    fn node(&self, me: PeerId) -> Aggregate {
        let mut node = Aggregate::at(me, self.record.clone(), self.config.clone()).expect("checked settings");
        node.set(Time::ZERO, NUMBER, value(self.seed, me)).expect("a value in its bounds");
        node
    }
    fn begin(&self, node: &mut Aggregate, cx: &mut Context<'_, Aggregate>) {
        node.keep(cx, Question::of(NUMBER).expect("a name")).expect("the first question");
    }
    fn state(&self, _: &Aggregate) -> State {
        State::Infective
    }
    /// Before it is told anything, a node takes its own value for the average.
    fn estimate(&self, node: &Aggregate) -> Option<Estimate> {
        let own = value(self.seed, node.me());
        let average = node.found().next().and_then(|(_, totals, _)| totals.average()).unwrap_or(own);
        Some(Estimate { value: own, average, within: self.within })
    }
    fn told(&self, node: &Aggregate) -> u64 {
        node.counters().sent
    }
}
