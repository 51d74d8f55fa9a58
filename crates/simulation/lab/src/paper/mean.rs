/// A running mean with its standard error.
#[derive(Clone, Copy, Debug, Default)]
pub struct Mean {
    n: f64,
    sum: f64,
    squares: f64,
}

impl Mean {
    /// Returns the mean of `metric` over `samples`.
    pub fn of<T>(samples: &[T], metric: impl Fn(&T) -> f64) -> Mean {
        let mut mean = Mean::default();
        for sample in samples {
            mean.add(metric(sample));
        }
        mean
    }

    /// Adds the sample `x`.
    pub fn add(&mut self, x: f64) {
        self.n += 1.0;
        self.sum += x;
        self.squares += x * x;
    }

    /// Returns the arithmetic mean of the samples.
    pub fn mean(&self) -> f64 {
        self.sum / self.n.max(1.0)
    }

    /// Returns the standard error of the mean.
    pub fn error(&self) -> f64 {
        self.error_for_runs(self.n)
    }

    /// Returns the standard error that a mean of `runs` samples with the same variance would have.
    pub fn error_for_runs(&self, runs: f64) -> f64 {
        let variance = self.squares / self.n.max(1.0) - self.mean() * self.mean();
        (variance.max(0.0) / (runs - 1.0).max(1.0)).sqrt()
    }
}
