//! The bounds that decide the exit code of a benchmark.

use crate::cli::Format;
use crate::output;
use serde::Serialize;
use std::process::ExitCode;

/// A measurement and its upper bound.
#[derive(Debug, Serialize)]
pub(super) struct Bound {
    /// A description of the measurement for people, with its unit. It is not a stable identifier.
    figure: String,
    /// The measured value, or `None` if the measurement never completed.
    seen: Option<f64>,
    at_most: f64,
    pub(super) kept: bool,
    /// Whether the bound is missed by no more than a documented amount, which does not fail the
    /// benchmark.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    known_deviation: bool,
}

impl Bound {
    pub(super) fn new(figure: impl Into<String>, seen: Option<f64>, at_most: f64) -> Bound {
        Bound {
            figure: figure.into(),
            seen,
            at_most,
            kept: seen.is_some_and(|seen| seen <= at_most),
            known_deviation: false,
        }
    }

    /// Marks a missed bound as a known deviation if the measurement is at most `limit`.
    pub(super) fn with_known_deviation(self, limit: f64) -> Bound {
        Bound { known_deviation: !self.kept && self.seen.is_some_and(|seen| seen <= limit), ..self }
    }

    fn print(&self) {
        let seen = self.seen.map_or("never".into(), |seen| format!("{seen:.1}"));
        let status = match (self.kept, self.known_deviation) {
            (true, _) => "ok    ",
            (false, true) => "known deviation:",
            (false, false) => "MISSED",
        };
        println!("{status} {}: {seen}, at most {}", self.figure, self.at_most);
    }
}

/// Prints `json`, or calls `print_figures` and prints the bounds. Returns 1 if a bound was missed
/// unexpectedly.
pub(super) fn report(
    format: Format,
    json: &impl Serialize,
    bounds: &[Bound],
    print_figures: impl FnOnce(),
) -> ExitCode {
    format.print(json, || {
        print_figures();
        for bound in bounds {
            bound.print();
        }
    });
    output::exit_code(bounds.iter().all(|bound| bound.kept || bound.known_deviation))
}

/// Like [`report`], and adds the bounds to the JSON output.
pub(super) fn report_with_bounds(
    format: Format,
    figures: &impl Serialize,
    bounds: &[Bound],
    print_figures: impl FnOnce(),
) -> ExitCode {
    #[derive(Serialize)]
    struct Report<'a, F> {
        #[serde(flatten)]
        figures: F,
        bounds: &'a [Bound],
    }
    report(format, &Report { figures, bounds }, bounds, print_figures)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_deviation_passes_but_a_larger_one_fails() {
        for (seen, passes) in
            [(Some(1.0), true), (Some(2.0), true), (Some(2.1), false), (None, false)]
        {
            let bound = Bound::new("time", seen, 1.0).with_known_deviation(2.0);
            assert_eq!(
                report(Format::Text, &(), &[bound], || {}),
                output::exit_code(passes),
                "{seen:?}"
            );
        }
    }
}
