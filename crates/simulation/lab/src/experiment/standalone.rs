use super::{
    AnySubject, Crash, DirectMail, Experiment, Flooding, GossipAveraging, Reconciliation,
    RumorMongering, Setup, SpanningTree, TreeAggregation, WithAntiEntropy,
};
use bruit_aggregate::averaging::{Exchange, Flows, Mass};

/// A [`Subject`](super::Subject) that a [`Setup`] can name and that runs without the rest of the
/// protocol stack.
#[derive(Clone, Debug)]
pub enum Standalone {
    /// Rumor mongering: `rumor`.
    Rumor(RumorMongering),
    /// Rumor mongering backed by anti-entropy: `rumor` with `sync-every`.
    BackedRumor(WithAntiEntropy<RumorMongering>),
    /// Anti-entropy: `antientropy`.
    AntiEntropy(Reconciliation),
    /// Direct mail: `mail`.
    Mail(DirectMail),
    /// Direct mail backed by anti-entropy: `mail` with `sync-every`.
    BackedMail(WithAntiEntropy<DirectMail>),
    /// Tree multicast: `tree`.
    Tree(SpanningTree),
    /// Flooding over partial views: `flood`.
    Flood(Flooding),
    /// Tree aggregation: `aggregate`.
    Aggregate(TreeAggregation),
    /// Averaging by Push-Sum: `push-sum`.
    PushSum(GossipAveraging<Mass>),
    /// Averaging by pairwise exchange: `push-pull-averaging`.
    PushPull(GossipAveraging<Exchange>),
    /// Averaging by Flow Updating: `flow-updating`.
    FlowUpdating(GossipAveraging<Flows>),
}

impl Standalone {
    /// The names of the standalone protocols.
    pub const NAMES: [&str; 9] = [
        "rumor",
        "antientropy",
        "mail",
        "tree",
        "flood",
        "aggregate",
        "push-sum",
        "push-pull-averaging",
        "flow-updating",
    ];

    /// Creates the subject that `setup` names.
    ///
    /// # Errors
    /// Returns an error if `setup` is invalid or does not support the faults of `experiment`.
    pub(super) fn new(setup: &Setup, experiment: &Experiment) -> Result<Standalone, String> {
        let standalone = match setup.name.as_str() {
            "rumor" => rumor(setup.clone(), experiment),
            "antientropy" => Reconciliation::new(setup.clone())?
                .fitting(experiment.nodes)
                .map(Standalone::AntiEntropy),
            "mail" => mail(setup.clone(), experiment),
            "tree" => SpanningTree::new(setup.clone()).map(Standalone::Tree),
            "flood" => Flooding::new(setup.clone(), experiment).map(Standalone::Flood),
            "aggregate" => {
                TreeAggregation::new(setup.clone(), experiment).map(Standalone::Aggregate)
            }
            "push-sum" => GossipAveraging::new(setup.clone(), experiment).map(Standalone::PushSum),
            "push-pull-averaging" => {
                GossipAveraging::new(setup.clone(), experiment).map(Standalone::PushPull)
            }
            "flow-updating" => {
                GossipAveraging::new(setup.clone(), experiment).map(Standalone::FlowUpdating)
            }
            other => Err(format!(
                "{other} is not a standalone protocol: expected one of {}",
                Standalone::NAMES.join(", ")
            )),
        }?;
        match experiment.crash {
            Some(crash @ Crash::Root { .. }) if standalone.estimates() => Err(format!(
                "invalid crash {crash}: {} computes an average of all nodes, so no root sends an \
                 item; use a percentage of the nodes and a cycle, such as 20%@5",
                setup.name
            )),
            _ => Ok(standalone),
        }
    }

    /// Returns whether the origin sends the item to its recipients in a loop.
    pub(super) fn has_send_loop(&self) -> bool {
        matches!(self, Standalone::Mail(_) | Standalone::BackedMail(_) | Standalone::Tree(_))
    }

    /// Returns whether the item is an average.
    pub(super) fn estimates(&self) -> bool {
        matches!(
            self,
            Standalone::Aggregate(_)
                | Standalone::PushSum(_)
                | Standalone::PushPull(_)
                | Standalone::FlowUpdating(_)
        )
    }

    /// Returns whether the protocol needs a timed simulation, because it waits for replies instead
    /// of running in cycles.
    pub(super) fn is_timed(&self) -> bool {
        matches!(self, Standalone::Aggregate(_))
    }

    /// Returns the type-erased subject. Inlining this would make every calling crate compile all
    /// subjects again.
    #[inline(never)]
    pub(super) fn subject(&self) -> &dyn AnySubject {
        match self {
            Standalone::Rumor(subject) => subject,
            Standalone::BackedRumor(subject) => subject,
            Standalone::AntiEntropy(subject) => subject,
            Standalone::Mail(subject) => subject,
            Standalone::BackedMail(subject) => subject,
            Standalone::Tree(subject) => subject,
            Standalone::Flood(subject) => subject,
            Standalone::Aggregate(subject) => subject,
            Standalone::PushSum(subject) => subject,
            Standalone::PushPull(subject) => subject,
            Standalone::FlowUpdating(subject) => subject,
        }
    }
}

fn rumor(mut setup: Setup, experiment: &Experiment) -> Result<Standalone, String> {
    let Some(every) = setup.period("sync-every")? else {
        return RumorMongering::new(setup, experiment).map(Standalone::Rumor);
    };
    let redistribute = setup.take("redistribute")?.unwrap_or(true);
    let rumor = RumorMongering::new(setup, experiment)?;
    Ok(Standalone::BackedRumor(WithAntiEntropy::new(rumor, every, redistribute, experiment)))
}

fn mail(mut setup: Setup, experiment: &Experiment) -> Result<Standalone, String> {
    let Some(every) = setup.period("sync-every")? else {
        return DirectMail::new(setup).map(Standalone::Mail);
    };
    // Never redistribute: each node that missed the mail would send it to all nodes again.
    Ok(Standalone::BackedMail(WithAntiEntropy::new(
        DirectMail::new(setup)?,
        every,
        false,
        experiment,
    )))
}
