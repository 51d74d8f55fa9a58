use super::{Estimate, State, Subject};

/// The true average of the values of the live nodes, or `None` if the subject does not compute an
/// average.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TrueAverage(Option<f64>);

impl TrueAverage {
    /// Computes the average over the nodes in `live`.
    pub(super) fn compute<'p, S: Subject>(
        subject: &S,
        live: impl Iterator<Item = &'p S::Protocol>,
    ) -> TrueAverage
    where
        S::Protocol: 'p,
    {
        TrueAverage(mean(live.map_while(|protocol| Some(subject.estimate(protocol)?.value))))
    }

    /// Returns whether the item is an average.
    pub(super) fn is_some(self) -> bool {
        self.0.is_some()
    }

    /// Returns the average, if the item is one.
    pub(super) fn value(self) -> Option<f64> {
        self.0
    }

    /// Returns the epidemic state of a node. A node whose estimate is outside the tolerance is
    /// susceptible.
    pub(super) fn state<S: Subject>(self, subject: &S, protocol: &S::Protocol) -> State {
        let is_inaccurate = |average: f64| {
            let inaccurate =
                subject.estimate(protocol).map(|Estimate { average: estimate, within, .. }| {
                    (estimate - average).abs() > within * average.abs()
                });
            inaccurate == Some(true)
        };
        if self.0.is_some_and(is_inaccurate) { State::Susceptible } else { subject.state(protocol) }
    }

    /// Returns the root mean square error of the estimates of the nodes in `live`, relative to the
    /// average.
    pub(super) fn error<'p, S: Subject>(
        self,
        subject: &S,
        live: impl Iterator<Item = &'p S::Protocol>,
    ) -> Option<f64>
    where
        S::Protocol: 'p,
    {
        let average = self.0?;
        let square = |estimate: Estimate| {
            (estimate.average / average - 1.0) * (estimate.average / average - 1.0)
        };
        mean(live.map_while(|protocol| subject.estimate(protocol).map(square))).map(f64::sqrt)
    }
}

/// Returns the arithmetic mean, or `None` if there are no numbers.
fn mean(numbers: impl Iterator<Item = f64>) -> Option<f64> {
    let (sum, count) = numbers.fold((0.0, 0_u32), |(sum, count), number| (sum + number, count + 1));
    (count > 0).then(|| sum / f64::from(count))
}
