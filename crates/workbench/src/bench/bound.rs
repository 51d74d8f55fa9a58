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
}

impl Bound {
    pub(super) fn new(figure: impl Into<String>, seen: Option<f64>, at_most: f64) -> Bound {
        Bound { figure: figure.into(), seen, at_most, kept: seen.is_some_and(|seen| seen <= at_most) }
    }

    fn print(&self) {
        let seen = self.seen.map_or("never".into(), |seen| format!("{seen:.1}"));
        println!("{} {}: {seen}, at most {}", if self.kept { "ok    " } else { "MISSED" }, self.figure, self.at_most);
    }
}

/// Prints `json`, or calls `print_figures` and prints the bounds. Returns 1 if a bound was missed.
pub(super) fn report(format: Format, json: &impl Serialize, bounds: &[Bound], print_figures: impl FnOnce()) -> ExitCode {
    match format {
        Format::Json => output::json(json),
        Format::Text => {
            print_figures();
            for bound in bounds {
                bound.print();
            }
        }
    }
    output::exit_code(bounds.iter().all(|bound| bound.kept))
}
