use super::{Experiment, PacketKind, Setup, State, Subject, message_size};
use crate::epidemic::One;
use bruit_data_structures::Set;
use bruit_proto::{Context, PeerId};
use bruit_rumor::{Config, Exchange, Message, Rumor, Stop};
use bruit_sim::cycles::{CYCLE, Complete};
use std::sync::Arc;

/// Rumor mongering of one item.
///
/// The settings are `exchange` (push, pull, push-pull, or push-then-pull with `copies` and `hops`),
/// `stop` (counter, coin or linked), `k`, `feedback`, `reset`, `contacts`, `connections`, `hunt`
/// and `minimize`. Alternatively, `miss` gives the target probability of missing a node, and the
/// other settings are derived from it, the node count and the loss. In both cases, `rumor-every` is
/// the number of experiment cycles per rumor cycle.
#[derive(Clone, Debug)]
pub struct RumorMongering(Arc<Config>);

impl RumorMongering {
    /// Parses the settings, with defaults from [`Config::default`]. By default a rumor cycle lasts
    /// one experiment cycle.
    ///
    /// # Errors
    /// Returns an error if a setting is unknown, malformed, out of range or incompatible with the
    /// others.
    pub fn new(mut setup: Setup, experiment: &Experiment) -> Result<RumorMongering, String> {
        let every = setup.period("rumor-every")?.unwrap_or(CYCLE);
        if let Some(miss) = setup.take("miss")? {
            setup.finish()?;
            let config =
                Config::for_miss(experiment.nodes, f64::from(experiment.loss_ppm) / 1e6, miss);
            let config = config.map_err(|invalid| invalid.to_string())?;
            return Ok(RumorMongering(Arc::new(Config { every, ..config })));
        }
        let config = Config::default();
        let stop = stop(&mut setup)?;
        let exchange = exchange(&mut setup)?;
        let config = Config {
            every,
            exchange,
            stop,
            reset: setup.take("reset")?.unwrap_or(config.reset),
            contacts: setup.take("contacts")?.unwrap_or(config.contacts),
            connections: setup.take("connections")?.or(config.connections),
            hunt: setup.take("hunt")?.unwrap_or(config.hunt),
            minimize: setup
                .take("minimize")?
                .unwrap_or(matches!(exchange, Exchange::PushThenPull { .. })),
            capacity: config.capacity,
        };
        setup.finish()?;
        config.check().map_err(|invalid| invalid.to_string())?;
        Ok(RumorMongering(Arc::new(config)))
    }

    /// Creates the protocol instance of a node that stores `set`.
    pub(super) fn rumor<S: Set>(&self, set: S) -> Rumor<S> {
        Rumor::new(Arc::clone(&self.0), set).expect("the settings were validated")
    }
}

/// Removes and parses the exchange settings. Those of other exchanges stay in `setup`, so that
/// [`Setup::finish`] rejects them.
fn exchange(setup: &mut Setup) -> Result<Exchange, String> {
    Ok(match setup.take::<String>("exchange")?.as_deref() {
        None | Some("push") => Exchange::Push,
        Some("pull") => Exchange::Pull,
        Some("push-pull") => Exchange::PushPull,
        Some("push-then-pull") => {
            let missing = |key| format!("push-then-pull requires the setting {key}");
            let copies = setup.take("copies")?.ok_or_else(|| missing("copies"))?;
            Exchange::PushThenPull {
                copies,
                hops: setup.take("hops")?.ok_or_else(|| missing("hops"))?,
            }
        }
        Some(other) => {
            return Err(format!(
                "invalid exchange {other:?}: expected push, pull, push-pull or push-then-pull"
            ));
        }
    })
}

fn stop(setup: &mut Setup) -> Result<Stop, String> {
    let rule: Option<String> = setup.take("stop")?;
    if rule.as_deref() == Some("linked") {
        return Ok(Stop::Linked);
    }
    let feedback = setup.take("feedback")?.unwrap_or(true);
    let k = setup.take("k")?.unwrap_or(3);
    match rule.as_deref() {
        None | Some("counter") => Ok(Stop::Counter { feedback, k }),
        Some("coin") => Ok(Stop::Coin { feedback, k }),
        Some(other) => Err(format!("invalid stop {other:?}: expected counter, coin or linked")),
    }
}

impl Subject for RumorMongering {
    type Protocol = Rumor<One>;
    type Overlay = Complete;

    fn overlay(&self, experiment: &Experiment) -> Complete {
        Complete(experiment.slots())
    }
    fn node(&self, _: PeerId) -> Rumor<One> {
        self.rumor(One::default())
    }
    fn begin(&self, rumor: &mut Rumor<One>, cx: &mut Context<'_, Rumor<One>>) {
        rumor.start(cx, ());
    }
    fn state(&self, rumor: &Rumor<One>) -> State {
        State::of(rumor.set().has(()), rumor.is_hot(()))
    }
    fn is_send(message: &Message<(), ()>) -> bool {
        matches!(message, Message::Rumor { .. })
    }
    fn message_size(message: &Message<(), ()>) -> usize {
        message_size::rumor(message)
    }
    fn kind(message: &Message<(), ()>) -> PacketKind {
        PacketKind::of_rumor(message)
    }
    fn copies_sent(&self, rumor: &Rumor<One>) -> u64 {
        rumor.counters().told
    }
}
