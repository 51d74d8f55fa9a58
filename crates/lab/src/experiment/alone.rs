use super::{
    Adding, AnySubject, Backing, Crash, Estimating, Experiment, Flooding, Mailing, Mongering, Reconciling, Setup, SpanningTree,
};
use bruit_aggregate::averaging::{Exchange, Flows, Mass};

/// A protocol that runs alone: a [`Subject`](super::Subject) that a [`Setup`] can name.
#[derive(Clone, Debug)]
pub enum Alone {
    /// `rumor`.
    Rumor(Mongering),
    /// `rumor` with `sync-every`.
    BackedRumor(Backing<Mongering>),
    /// `antientropy`.
    AntiEntropy(Reconciling),
    /// `mail`.
    Mail(Mailing),
    /// `mail` with `sync-every`.
    BackedMail(Backing<Mailing>),
    /// `tree`.
    Tree(SpanningTree),
    /// `flood`.
    Flood(Flooding),
    /// `aggregate`.
    Aggregate(Adding),
    /// `push-sum`.
    PushSum(Estimating<Mass>),
    /// `push-pull-averaging`.
    PushPull(Estimating<Exchange>),
    /// `flow-updating`.
    FlowUpdating(Estimating<Flows>),
}

impl Alone {
    /// Their names.
    pub const NAMES: [&str; 9] =
        ["rumor", "antientropy", "mail", "tree", "flood", "aggregate", "push-sum", "push-pull-averaging", "flow-updating"];

    /// Reads a set-up for an experiment.
    ///
    /// # Errors
    /// Names what is wrong with the set-up.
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
            other => Err(format!("{other} does not run alone: {} do", Alone::NAMES.join(", "))),
        }?;
        match experiment.crash {
            Some(crash @ Crash::Root { .. }) if !alone.loops() => Err(crash.misplaced(&setup.name)),
            _ => Ok(alone),
        }
    }

    /// Whether its origin sends the item in a loop.
    fn loops(&self) -> bool {
        matches!(self, Alone::Mail(_) | Alone::BackedMail(_) | Alone::Tree(_))
    }

    /// Whether the item is an average.
    pub(super) fn estimates(&self) -> bool {
        matches!(self, Alone::Aggregate(_) | Alone::PushSum(_) | Alone::PushPull(_) | Alone::FlowUpdating(_))
    }

    /// Whether it has no cycles: it waits for answers, which take a time.
    pub(super) fn is_timed(&self) -> bool {
        matches!(self, Alone::Aggregate(_))
    }

    /// Inlined, it would make each crate that calls it compile all subjects again.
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
    // What was mailed to all once is not mailed again by each who missed it.
    Ok(Alone::BackedMail(Backing::new(Mailing::new(setup)?, every, false, experiment)))
}
