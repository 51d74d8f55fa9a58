use serde::Serialize;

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

    pub(super) fn print(&self) {
        let seen = self.seen.map_or("never".into(), |seen| format!("{seen:.1}"));
        println!("{} {}: {seen}, at most {}", if self.kept { "ok    " } else { "MISSED" }, self.figure, self.at_most);
    }
}
