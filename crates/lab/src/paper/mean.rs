/// A running mean with its standard error.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Mean {
    n: f64,
    sum: f64,
    squares: f64,
}

impl Mean {
    pub(crate) fn add(&mut self, x: f64) {
        self.n += 1.0;
        self.sum += x;
        self.squares += x * x;
    }

    pub(crate) fn mean(&self) -> f64 {
        self.sum / self.n.max(1.0)
    }

    /// Returns the standard error of the mean.
    pub(crate) fn error(&self) -> f64 {
        self.error_for_runs(self.n)
    }

    /// Returns the standard error that a mean of `runs` samples with the same variance would have.
    pub(crate) fn error_for_runs(&self, runs: f64) -> f64 {
        let variance = self.squares / self.n.max(1.0) - self.mean() * self.mean();
        (variance.max(0.0) / (runs - 1.0).max(1.0)).sqrt()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mean_and_standard_error_of_five_samples() {
        let mut mean = Mean::default();
        [1.0, 2.0, 3.0, 4.0, 5.0].into_iter().for_each(|x| mean.add(x));
        assert!((mean.mean() - 3.0).abs() < 1e-12 && (mean.error() - 0.5_f64.sqrt()).abs() < 1e-12);
        assert!((mean.error_for_runs(9.0) - 0.5).abs() < 1e-12);
    }
}
