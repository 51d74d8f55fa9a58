//! The result of a round, as it is passed from the sandbox to the campaign.

use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt;

/// Counters by name.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Counts(pub(crate) BTreeMap<String, u64>);

impl Counts {
    pub(crate) fn add(&mut self, name: &str, count: u64) {
        *self.0.entry(name.into()).or_default() += count;
    }

    pub(crate) fn merge(&mut self, other: &Counts) {
        for (name, count) in other.0.iter() {
            self.add(name, *count);
        }
    }

    pub(crate) fn total(&self) -> u64 {
        self.0.values().sum()
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.total())?;
        self.0.iter().try_for_each(|(name, count)| writeln!(f, "  {count:>9}  {name}"))
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Report {
    pub(crate) operations: Counts,
    pub(crate) faults: Counts,
    /// How often each rule was applied.
    pub(crate) checks: Counts,
    /// One paragraph for each violated rule, with evidence.
    pub(crate) violations: Vec<String>,
}

impl Report {
    pub(crate) fn merge(&mut self, other: &Report) {
        self.operations.merge(&other.operations);
        self.faults.merge(&other.faults);
        self.checks.merge(&other.checks);
    }

    pub(crate) fn to_json(&self) -> Value {
        json!({
            "operations": self.operations.0,
            "faults": self.faults.0,
            "checks": self.checks.0,
            "violations": self.violations,
        })
    }

    pub(crate) fn from_json(mut json: Value) -> serde_json::Result<Report> {
        Ok(Report {
            operations: Counts(serde_json::from_value(json["operations"].take())?),
            faults: Counts(serde_json::from_value(json["faults"].take())?),
            checks: Counts(serde_json::from_value(json["checks"].take())?),
            violations: serde_json::from_value(json["violations"].take())?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_survives_serialization() {
        let mut report = Report { violations: vec!["lost-write".into()], ..Report::default() };
        report.operations.add("put", 3);
        report.faults.add("kill", 2);
        report.checks.add("convergence", 1);
        assert_eq!(Report::from_json(report.to_json()).unwrap(), report);
    }
}
