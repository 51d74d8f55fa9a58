//! The Prometheus text format, which the agent shares with the library. Not part of the stable API.

use std::collections::BTreeMap;
use std::fmt::{Display, Write};

/// A builder for the text of a metrics response.
#[derive(Debug, Default)]
pub struct Exposition {
    text: String,
    is_ready: Option<bool>,
    checks: BTreeMap<&'static str, bool>,
}

impl Exposition {
    /// Starts a page with the version of bruit.
    pub fn with_version() -> Exposition {
        let mut page = Exposition::default();
        let version = format!("version=\"{}\"", env!("CARGO_PKG_VERSION"));
        page.family(
            "build_info",
            "gauge",
            "Always 1, labelled with the version of bruit.",
            [(version, 1)],
        );
        page
    }

    /// Adds a condition of readiness. The node is ready if all of them hold.
    pub fn readiness(&mut self, holds: bool) {
        *self.is_ready.get_or_insert(true) &= holds;
    }

    /// Adds a result of a health check. The check passes if all its results do.
    pub fn check(&mut self, name: &'static str, passes: bool) {
        *self.checks.entry(name).or_insert(true) &= passes;
    }

    /// Writes a metric family. Each sample consists of its formatted labels and its value.
    pub fn family<V: Display>(
        &mut self,
        name: &str,
        kind: &str,
        help: &str,
        samples: impl IntoIterator<Item = (String, V)>,
    ) {
        let _ = write!(self.text, "# HELP bruit_{name} {help}\n# TYPE bruit_{name} {kind}\n");
        for (labels, value) in samples {
            let labels = if labels.is_empty() { labels } else { format!("{{{labels}}}") };
            let _ = writeln!(self.text, "bruit_{name}{labels} {value}");
        }
    }

    /// Writes one of the standard Prometheus `process_*` metrics.
    pub fn process_metric<V: Display>(&mut self, name: &str, kind: &str, help: &str, value: V) {
        let _ = write!(
            self.text,
            "# HELP process_{name} {help}\n# TYPE process_{name} {kind}\nprocess_{name} {value}\n"
        );
    }

    /// Writes a gauge without labels.
    pub fn gauge<V: Display>(&mut self, name: &str, help: &str, value: V) {
        self.family(name, "gauge", help, [(String::new(), value)]);
    }

    /// Writes a counter without labels.
    pub fn counter(&mut self, name: &str, help: &str, value: u64) {
        self.family(name, "counter", help, [(String::new(), value)]);
    }

    /// Writes a counter with one sample for each value of `label`.
    pub fn counters<const N: usize>(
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
    pub fn into_text(mut self) -> String {
        if let Some(is_ready) = self.is_ready {
            let help = "1 if the node should receive traffic. On an agent, /readyz then passes.";
            self.gauge("ready", help, u8::from(is_ready));
        }
        if !self.checks.is_empty() {
            let checks = std::mem::take(&mut self.checks).into_iter();
            self.family(
                "health_check",
                "gauge",
                "1 if the check passes. On an agent, `bruit health` explains a failure.",
                checks.map(|(check, passes)| (format!("check=\"{check}\""), u8::from(passes))),
            );
        }
        self.text
    }
}

/// Escapes a label value, which may come from a remote node.
pub fn escaped(text: &str) -> String {
    text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn label_values_are_escaped() {
        assert_eq!(escaped("a\"b\\c\nd"), "a\\\"b\\\\c\\nd");
    }
}
