use super::timed::{CRASHED, Change};
use super::{Delays, Experiment, Outcome};

/// Under churn, measures the residue and the delays over the nodes that could have received the
/// item: those that were live from its injection until the last of them received it.
///
/// A long run replaces every node, so its end does not show how far the item spread.
pub(super) struct Cohort {
    /// The states of the initial nodes. A slot stays crashed when a new node takes it.
    nodes: Delays,
    /// The residue and the delays at the end of the latest cycle with an arrival.
    measured: Option<Outcome>,
}

impl Cohort {
    /// Returns the initial nodes of `experiment`, or `None` if it has no churn.
    pub(super) fn of(experiment: &Experiment) -> Option<Cohort> {
        (experiment.churn_ppm > 0)
            .then(|| Cohort { nodes: Delays::new(experiment.slots()), measured: None })
    }

    /// Records the changes of one cycle in order of time, starting with those of time zero.
    pub(super) fn record(&mut self, changes: &[Change]) {
        let mut has_arrival = false;
        for change in changes {
            if self.nodes.state(change.node) != CRASHED {
                has_arrival |= self.nodes.is_arrival(change);
                self.nodes.record(change);
            }
        }
        if has_arrival || self.measured.is_none() {
            let mut measured = Outcome { residue: self.nodes.residue(), ..Outcome::default() };
            self.nodes.write_to(&mut measured);
            self.measured = Some(measured);
        }
    }

    /// Replaces the residue and the delays of `outcome`. Those of an average stay, because it
    /// includes the values of the new nodes.
    pub(super) fn write_to(&self, outcome: &mut Outcome) {
        if let (Some(Outcome { residue, t50, t99, last, .. }), None) =
            (self.measured, outcome.error)
        {
            let final_residue = Some(outcome.residue);
            *outcome = Outcome { residue, final_residue, t50, t99, last, ..*outcome };
        }
    }
}
