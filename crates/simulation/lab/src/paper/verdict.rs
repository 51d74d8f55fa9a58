use crate::plot::{Picture, Plot, Row};
use serde::Serialize;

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
    /// Whether the result misses the condition for a documented reason, which does not fail the
    /// paper.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub known_deviation: bool,
    /// The value that the paper or its formula gives, in the unit of the result.
    #[serde(skip)]
    pub published: Option<f64>,
    /// Whether the values are fractions that are shown as percentages.
    #[serde(skip)]
    pub is_percentage: bool,
    /// The lines in which a text result is shown.
    #[serde(skip)]
    pub lines: Vec<String>,
    /// Whether bruit is known to disagree with the paper, whatever this run has measured.
    #[serde(skip)]
    differs_from_paper: bool,
}

/// How a result is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// The result meets its condition.
    Ok,
    /// The result is known to disagree with the paper, and does not fail it.
    NotReproduced,
    /// The result fails the paper.
    Missed,
}

impl Status {
    /// Returns the text for this status in tables and plots.
    pub fn label(self) -> &'static str {
        match self {
            Status::Ok => "ok",
            Status::NotReproduced => "not reproduced",
            Status::Missed => "MISSED",
        }
    }
}

impl Verdict {
    fn new(claim: String, seen: Measurement, bound: Bound, ok: bool) -> Verdict {
        Verdict {
            claim,
            seen,
            bound,
            ok,
            known_deviation: false,
            published: None,
            is_percentage: false,
            lines: Vec::new(),
            differs_from_paper: false,
        }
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
        Verdict::around(claim, f64::from(seen) / n, p, error).percentage()
    }

    /// Adds the value that the paper or its formula gives.
    #[must_use]
    pub fn published(self, value: f64) -> Verdict {
        Verdict { published: Some(value), ..self }
    }

    /// Shows the values, which are fractions, as percentages.
    #[must_use]
    pub fn percentage(self) -> Verdict {
        Verdict { is_percentage: true, ..self }
    }

    /// Reports the result as not reproduced. It must still meet its own condition.
    #[must_use]
    pub fn not_reproduced(self) -> Verdict {
        Verdict { differs_from_paper: true, ..self }
    }

    /// Reports the result as not reproduced, and accepts any finite value.
    #[must_use]
    pub fn with_known_deviation(self) -> Verdict {
        let is_measured = matches!(self.seen, Measurement::Number(seen) if seen.is_finite());
        Verdict { known_deviation: !self.ok && is_measured, ..self }.not_reproduced()
    }

    /// Returns how the result is reported.
    pub fn status(&self) -> Status {
        if !self.ok && !self.known_deviation {
            Status::Missed
        } else if self.differs_from_paper {
            Status::NotReproduced
        } else {
            Status::Ok
        }
    }

    /// Converts the verdict to a row of a picture. A text result has no position on the scale.
    fn row(&self) -> Row {
        let values = match (&self.seen, &self.bound) {
            (Measurement::Number(seen), Bound::Range(bound)) => Some((*seen, *bound)),
            _ => None,
        };
        let claim = match self.status() {
            status @ Status::NotReproduced => format!("{} ({})", self.claim, status.label()),
            _ => self.claim.clone(),
        };
        Row { claim, values, ok: self.ok }
    }

    /// Checks that `seen` equals the `published` text.
    pub fn text(claim: impl Into<String>, seen: impl Into<String>, published: &str) -> Verdict {
        let seen = seen.into();
        let ok = seen == published;
        let lines = vec![seen.clone()];
        Verdict::new(claim.into(), Measurement::Text(seen), Bound::Text(published.into()), ok)
            .shown_as(lines)
    }

    /// Shows the text result as `lines`.
    #[must_use]
    pub fn shown_as(self, lines: Vec<String>) -> Verdict {
        Verdict { lines, ..self }
    }
}

/// The results of reproducing one paper.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Paper {
    /// The citation for the claims.
    pub source: &'static str,
    /// Paragraphs that explain the experiment and its terms to a reader who lacks the paper.
    #[serde(skip)]
    pub introduction: &'static [&'static str],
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
            && self.verdicts.iter().all(|verdict| verdict.status() != Status::Missed)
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
