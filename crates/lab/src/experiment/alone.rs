use super::{
    Adding, AnySubject, Backing, Crash, Estimating, Experiment, Flooding, Mailing, Mongering, Reconciling, Setup, SpanningTree,
};
use bruit_aggregate::averaging::{Exchange, Flows, Mass};

/// A [`Subject`](super::Subject) that a [`Setup`] can name and that runs without the rest of the protocol stack.
#[derive(Clone, Debug)]
pub enum Alone {
    /// Rumor mongering: `rumor`.
    Rumor(Mongering),
    /// Rumor mongering backed by anti-entropy: `rumor` with `sync-every`.
    BackedRumor(Backing<Mongering>),
    /// Anti-entropy: `antientropy`.
    AntiEntropy(Reconciling),
    /// Direct mail: `mail`.
    Mail(Mailing),
    /// Direct mail backed by anti-entropy: `mail` with `sync-every`.
    BackedMail(Backing<Mailing>),
    /// Tree multicast: `tree`.
    Tree(SpanningTree),
    /// Flooding over partial views: `flood`.
    Flood(Flooding),
    /// Tree aggregation: `aggregate`.
    Aggregate(Adding),
    /// Averaging by Push-Sum: `push-sum`.
    PushSum(Estimating<Mass>),
    /// Averaging by pairwise exchange: `push-pull-averaging`.
    PushPull(Estimating<Exchange>),
    /// Averaging by Flow Updating: `flow-updating`.
    FlowUpdating(Estimating<Flows>),
}

impl Alone {
    /// The names of the standalone protocols.
    pub const NAMES: [&str; 9] =
        ["rumor", "antientropy", "mail", "tree", "flood", "aggregate", "push-sum", "push-pull-averaging", "flow-updating"];

    /// Creates the subject that `setup` names.
    ///
    /// # Errors
    /// Returns an error if `setup` is invalid or does not support the faults of `experiment`.
    pub(super) fn new(setup: &Setup, experiment: &Experiment) -> Result<Alone, String> {
        let alone = match setup.name.as_str() {
            "rumor" => rumor(setup.clone(), experiment),
            "antientropy" => Reconciling::new(setup.clone()).map(Alone::AntiEntropy),
            "mail" => mail(setup.clone(), experiment),
            "tree" => SpanningTree::new(setup.clone()).map(Alone::Tree),
            "flood" => Flooding::new(setup.clone(), experiment).map(Alone::Flood),
            "aggregate" => Adding::new(setup.clone(), experiment).map(Alone::Aggregate),
            "push-sum" => Estimating::new(setup.clone(), experiment).map(Alone::PushSum),
            "push-pull-averaging" => Estimating::new(setup.clone(), experiment).map(Alone::PushPull),
            "flow-updating" => Estimating::new(setup.clone(), experiment).map(Alone::FlowUpdating),
            other => Err(format!("{other} is not a standalone protocol: expected one of {}", Alone::NAMES.join(", "))),
        }?;
        match experiment.crash {
            Some(crash @ Crash::Root { .. }) if !alone.loops() => Err(crash.misplaced(&setup.name)),
            _ => Ok(alone),
        }
    }

    /// Returns whether the origin sends the item to its recipients in a loop.
    fn loops(&self) -> bool {
        matches!(self, Alone::Mail(_) | Alone::BackedMail(_) | Alone::Tree(_))
    }

    /// Returns whether the item is an average.
    pub(super) fn estimates(&self) -> bool {
        matches!(self, Alone::Aggregate(_) | Alone::PushSum(_) | Alone::PushPull(_) | Alone::FlowUpdating(_))
    }

    /// Returns whether the protocol needs a timed simulation, because it waits for replies instead of running in cycles.
    pub(super) fn is_timed(&self) -> bool {
        matches!(self, Alone::Aggregate(_))
    }

    /// Returns the type-erased subject. Inlining this would make every calling crate compile all subjects again.
    #[inline(never)]
    pub(super) fn subject(&self) -> &dyn AnySubject {
        match self {
            Alone::Rumor(subject) => subject,
            Alone::BackedRumor(subject) => subject,
            Alone::AntiEntropy(subject) => subject,
            Alone::Mail(subject) => subject,
            Alone::BackedMail(subject) => subject,
            Alone::Tree(subject) => subject,
            Alone::Flood(subject) => subject,
            Alone::Aggregate(subject) => subject,
            Alone::PushSum(subject) => subject,
            Alone::PushPull(subject) => subject,
            Alone::FlowUpdating(subject) => subject,
        }
    }
}

fn rumor(mut setup: Setup, experiment: &Experiment) -> Result<Alone, String> {
    let Some(every) = setup.period("sync-every")? else { return Mongering::new(setup, experiment).map(Alone::Rumor) };
    let again = setup.take("redistribute")?.unwrap_or(true);
    let rumor = Mongering::new(setup, experiment)?;
    Ok(Alone::BackedRumor(Backing::new(rumor, every, again, experiment)))
}

fn mail(mut setup: Setup, experiment: &Experiment) -> Result<Alone, String> {
    let Some(every) = setup.period("sync-every")? else { return Mailing::new(setup).map(Alone::Mail) };
    // Never redistribute: each node that missed the mail would send it to all nodes again.
    Ok(Alone::BackedMail(Backing::new(Mailing::new(setup)?, every, false, experiment)))
}
