use super::averaging::{accuracy, value};
use super::{Estimate, Experiment, PacketKind, Setup, State, Subject};
use bruit_aggregate::{Aggregate, Config, Message, Query};
use bruit_proto::{Context, PeerId, Protocol, Record, Tags, Time, Wire};
use bruit_sim::cycles::Complete;
use std::sync::Arc;

/// The name of the gauge that every node publishes.
const GAUGE: &str = "value";

/// Tree aggregation: one node registers a standing query, which is evaluated every second and whose
/// result is sent to all nodes. As in [gossip averaging](super::GossipAveraging), each node has a
/// value derived from the seed, and the item is the average.
#[derive(Clone, Debug)]
pub struct TreeAggregation {
    seed: u64,
    within: f64,
    config: Arc<Config>,
    record: Arc<Record>,
}

impl TreeAggregation {
    /// Parses the settings.
    ///
    /// # Errors
    /// Returns an error if a setting is unknown, malformed or out of range.
    pub fn new(mut setup: Setup, experiment: &Experiment) -> Result<Self, String> {
        let within = accuracy(&mut setup)?;
        let default = Config::default();
        let config =
            Config { fan_out: setup.take("fan-out")?.unwrap_or(default.fan_out), ..default };
        setup.finish()?;
        config.check().map_err(|error| error.to_string())?;
        // The query selects no group of nodes, so all nodes can share one record.
        let record = Record::new("node", 1, vec![([10, 0, 0, 1], 7946).into()], Tags::default());
        let record = Arc::new(record.expect("the record is within the size limits"));
        Ok(TreeAggregation { seed: experiment.seed, within, config: Arc::new(config), record })
    }
}

impl Subject for TreeAggregation {
    type Protocol = Aggregate;
    type Overlay = Complete;
    const ENDLESS: bool = true;

    fn overlay(&self, experiment: &Experiment) -> Complete {
        Complete(experiment.slots())
    }
    fn node(&self, me: PeerId) -> Aggregate {
        let mut node = Aggregate::with_id(me, self.record.clone(), self.config.clone())
            .expect("the settings were validated");
        node.set(Time::ZERO, GAUGE, value(self.seed, me)).expect("the value is in range");
        node
    }
    fn begin(&self, node: &mut Aggregate, cx: &mut Context<'_, Aggregate>) {
        node.subscribe(cx, Query::of(GAUGE).expect("the gauge name is valid"))
            .expect("there is no other standing query");
    }
    fn state(&self, _: &Aggregate) -> State {
        State::Infective
    }
    /// Until a node receives a result, its estimate is its own value.
    fn estimate(&self, node: &Aggregate) -> Option<Estimate> {
        let own = value(self.seed, node.me());
        let average = node
            .standing_results()
            .next()
            .and_then(|(_, totals, _)| totals.average())
            .unwrap_or(own);
        Some(Estimate { value: own, average, within: self.within })
    }
    fn message_size(message: &<Self::Protocol as Protocol>::Message) -> usize {
        message.size()
    }
    fn kind(message: &Message) -> PacketKind {
        match message {
            Message::Report { .. } => PacketKind::Update,
            Message::Ack { .. } => PacketKind::Ack,
            _ => PacketKind::Request,
        }
    }
    fn copies_sent(&self, node: &Aggregate) -> u64 {
        node.counters().sent
    }
}
