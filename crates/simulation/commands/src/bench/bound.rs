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
    kept: bool,
}

impl Bound {
    pub(super) fn new(figure: impl Into<String>, seen: Option<f64>, at_most: f64) -> Bound {
        Bound {
            figure: figure.into(),
            seen,
            at_most,
            kept: seen.is_some_and(|seen| seen <= at_most),
        }
    }

    fn print(&self) {
        let seen = self.seen.map_or("never".into(), |seen| format!("{seen:.1}"));
        let status = if self.kept { "ok    " } else { "MISSED" };
        println!("{status} {}: {seen}, at most {}", self.figure, self.at_most);
    }
}

/// Prints the bounds, in JSON together with `figures`. Returns 1 if a bound was missed.
pub(super) fn report(format: Format, figures: &impl Serialize, bounds: &[Bound]) -> ExitCode {
    #[derive(Serialize)]
    struct Report<'a, F> {
        #[serde(flatten)]
        figures: F,
        bounds: &'a [Bound],
    }
    format.print(&Report { figures, bounds }, || {
        for bound in bounds {
            bound.print();
        }
    });
    output::exit_code(bounds.iter().all(|bound| bound.kept))
}
