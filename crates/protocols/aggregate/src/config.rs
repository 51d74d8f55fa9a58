use bruit_data_structures::{Invalid, Schema};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The settings of the aggregation protocol.
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    /// The fan-out of the query tree. With the default of 8, a tree of 1,000 nodes is five levels
    /// deep and each node waits for few children.
    pub fan_out: u32,
    /// The minimum interval before an unanswered request is retried. Defaults to 20 ms.
    ///
    /// The interval adapts to the round-trip time on slower links, and later retries back off to
    /// three times the interval.
    pub again: Duration,
    /// The schemas that local gauge values must satisfy, by gauge name.
    pub schemas: BTreeMap<Arc<str>, Schema>,
}

impl Default for Config {
    fn default() -> Self {
        Config { fan_out: 8, again: Duration::from_millis(20), schemas: BTreeMap::new() }
    }
}

impl Config {
    /// Validates the settings.
    ///
    /// # Errors
    /// Returns [`Invalid`] for the first setting that is out of range.
    pub fn check(&self) -> Result<(), Invalid> {
        Invalid::unless(
            (2..=64).contains(&self.fan_out),
            "the aggregation fan-out must be between 2 and 64",
        )?;
        let allowed = Duration::from_millis(1)..=Duration::from_secs(2);
        Invalid::unless(
            allowed.contains(&self.again),
            "the aggregation retry interval must be between 1 ms and 2 s",
        )?;
        let numeric = |schema: &Schema| matches!(schema, Schema::F64 { .. } | Schema::Int { .. });
        Invalid::unless(
            self.schemas.values().all(numeric),
            "the schema of a gauge must have the type f64 or int",
        )
    }
}
