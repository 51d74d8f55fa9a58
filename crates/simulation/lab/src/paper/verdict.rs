use crate::plot::{Picture, Plot, Row};
use serde::Serialize;
use std::ops::RangeInclusive;

/// The measured result for a claim.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(untagged)]
pub enum Measurement {
    /// A number, in the unit that the claim names.
    Number(f64),
    /// A text that must match exactly.
    Text(String),
}

/// The condition that a result must meet for a claim to hold.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(untagged)]
pub enum Bound {
    /// An inclusive range. A missing upper bound is `null` in JSON.
    Range([f64; 2]),
    /// The expected text.
    Text(String),
}

/// One claim of a paper with its measured result.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Verdict {
    /// The claim, including its unit.
    pub claim: String,
    /// The measured result.
    pub seen: Measurement,
    /// The condition that the result must meet.
    pub bound: Bound,
    /// Whether the result meets the condition.
    pub ok: bool,
    /// Whether the result misses the condition by no more than a documented amount, which does not
    /// fail the paper.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub known_deviation: bool,
}

impl Verdict {
    fn new(claim: String, seen: Measurement, bound: Bound, ok: bool) -> Verdict {
        Verdict { claim, seen, bound, ok, known_deviation: false }
    }

    /// Checks that `seen` is in `low..=high`. NaN is never in range.
    pub fn range(claim: impl Into<String>, seen: f64, low: f64, high: f64) -> Verdict {
        let ok = (low..=high).contains(&seen);
        Verdict::new(claim.into(), Measurement::Number(seen), Bound::Range([low, high]), ok)
    }

    /// Checks that the count `seen` equals `expected`.
    pub fn exactly(claim: impl Into<String>, seen: u64, expected: u64) -> Verdict {
        Verdict::around(claim, seen as f64, expected as f64, 0.0)
    }

    /// Checks that `seen` differs from `expected` by at most `slack`.
    pub fn around(claim: impl Into<String>, seen: f64, expected: f64, slack: f64) -> Verdict {
        Verdict::range(claim, seen, expected - slack, expected + slack)
    }

    /// Checks that `seen` is within a relative `tolerance` of `published`. A tolerance of 0.3 is 30
    /// percent.
    pub fn near(claim: impl Into<String>, seen: f64, published: f64, tolerance: f64) -> Verdict {
        Verdict::range(claim, seen, published * (1.0 - tolerance), published * (1.0 + tolerance))
    }

    /// Checks that an event of probability `p` that occurred `seen` times in `n` trials is within
    /// four standard errors of its expected frequency. A correct implementation fails this check
    /// once in 16,000 times.
    pub fn share(claim: impl Into<String>, seen: u32, n: u32, p: f64) -> Verdict {
        let n = f64::from(n);
        let error = 4.0 * (p * (1.0 - p) / n).sqrt();
        Verdict::around(claim, f64::from(seen) / n, p, error)
    }

    /// Marks a result that misses its bound as a known deviation if it is in `known`.
    #[must_use]
    pub fn with_known_deviation(self, known: RangeInclusive<f64>) -> Verdict {
        let known_deviation =
            !self.ok && matches!(self.seen, Measurement::Number(seen) if known.contains(&seen));
        Verdict { known_deviation, ..self }
    }

    /// Converts the verdict to a row of a picture. A text result has no position on the scale.
    fn row(&self) -> Row {
        let values = match (&self.seen, &self.bound) {
            (Measurement::Number(seen), Bound::Range(bound)) => Some((*seen, *bound)),
            _ => None,
        };
        Row { claim: self.claim.clone(), values, ok: self.ok }
    }

    /// Checks that `seen` equals the `published` text.
    pub fn text(claim: impl Into<String>, seen: impl Into<String>, published: &str) -> Verdict {
        let seen = seen.into();
        let ok = seen == published;
        Verdict::new(claim.into(), Measurement::Text(seen), Bound::Text(published.into()), ok)
    }
}

/// The results of reproducing one paper.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Paper {
    /// The citation for the claims.
    pub source: &'static str,
    /// One verdict per claim.
    pub verdicts: Vec<Verdict>,
    /// The lines of an optional text drawing.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub drawing: Vec<String>,
    /// Caveats for comparing the results with the paper.
    pub notes: Vec<String>,
    /// Plots of the measured and the published values.
    #[serde(skip)]
    pub plots: Vec<Plot>,
}

impl Paper {
    /// Returns whether there is at least one claim and all claims hold, apart from known
    /// deviations.
    pub fn holds(&self) -> bool {
        !self.verdicts.is_empty()
            && self.verdicts.iter().all(|verdict| verdict.ok || verdict.known_deviation)
    }

    /// Returns a picture of the plots and of each result relative to its bounds.
    pub fn picture(&self, title: &str, command: &str) -> Picture {
        Picture {
            title: title.into(),
            source: self.source.into(),
            command: command.into(),
            plots: self.plots.clone(),
            rows: self.verdicts.iter().map(Verdict::row).collect(),
        }
    }
}
