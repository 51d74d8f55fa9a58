//! `/metrics`: the agent's metrics in the Prometheus text format, in base units.

use crate::agent::Agent;
use crate::features::FEATURES;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use bruit_http::Problem;
use std::fmt::{Display, Write};

/// A builder for the text of a metrics response.
#[derive(Default)]
pub struct Exposition(String);

impl Exposition {
    /// Starts a page with the agent's version.
    fn with_version() -> Exposition {
        let mut page = Exposition::default();
        let version = format!("version=\"{}\"", env!("CARGO_PKG_VERSION"));
        page.family(
            "build_info",
            "gauge",
            "Always 1, labelled with the agent's version.",
            [(version, 1)],
        );
        page
    }

    pub(crate) fn readiness(&mut self, is_ready: bool) {
        self.gauge("ready", "1 if /readyz passes.", u8::from(is_ready));
    }

    /// Writes a metric family. Each sample consists of its formatted labels and its value.
    pub fn family<V: Display>(
        &mut self,
        name: &str,
        kind: &str,
        help: &str,
        samples: impl IntoIterator<Item = (String, V)>,
    ) {
        let _ = write!(self.0, "# HELP bruit_{name} {help}\n# TYPE bruit_{name} {kind}\n");
        for (labels, value) in samples {
            let labels = if labels.is_empty() { labels } else { format!("{{{labels}}}") };
            let _ = writeln!(self.0, "bruit_{name}{labels} {value}");
        }
    }

    /// Writes one of the standard Prometheus `process_*` metrics.
    pub(crate) fn process_metric<V: Display>(
        &mut self,
        name: &str,
        kind: &str,
        help: &str,
        value: V,
    ) {
        let _ = write!(
            self.0,
            "# HELP process_{name} {help}\n# TYPE process_{name} {kind}\nprocess_{name} {value}\n"
        );
    }

    /// Writes a gauge without labels.
    pub fn gauge<V: Display>(&mut self, name: &str, help: &str, value: V) {
        self.family(name, "gauge", help, [(String::new(), value)]);
    }

    pub(crate) fn counter(&mut self, name: &str, help: &str, value: u64) {
        self.family(name, "counter", help, [(String::new(), value)]);
    }

    pub(crate) fn counters<const N: usize>(
        &mut self,
        name: &str,
        help: &str,
        label: &str,
        samples: [(&str, u64); N],
    ) {
        self.family(
            name,
            "counter",
            help,
            samples.map(|(value, n)| (format!("{label}=\"{value}\""), n)),
        );
    }

    /// Returns the text of the response.
    pub fn into_text(self) -> String {
        self.0
    }
}

/// Escapes a label value, which may come from a remote node.
pub fn escaped(text: &str) -> String {
    text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

pub(super) async fn text(agent: &Agent) -> Result<String, Problem> {
    let mut page = Exposition::with_version();
    for feature in FEATURES {
        (feature.metrics)(&mut page, agent).await?;
    }
    Ok(page.into_text())
}

/// Returns the metrics of an agent that is still loading its data directory.
pub(super) fn while_starting() -> String {
    let mut page = Exposition::with_version();
    page.readiness(false);
    page.0
}

pub(super) fn response(text: String) -> Response {
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], text).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn label_values_are_escaped() {
        assert_eq!(escaped("a\"b\\c\nd"), "a\\\"b\\\\c\\nd");
    }
}
