//! The dead members that a request to all members leaves out.

use serde::{Deserialize, Serialize};

/// The maximum number of names in JSON.
const MAX_NAMES: usize = 64;
/// The maximum number of names in a line of text.
const MAX_NAMES_IN_TEXT: usize = 10;

/// The dead members that a result does not cover.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct LeftOut {
    /// The first names of the members that were not asked because they are dead. Absent if there
    /// are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(test, schemars(length(max = 64)))]
    pub down: Vec<String>,
    /// The number of those dead members. Absent if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub down_count: Option<usize>,
}

impl LeftOut {
    /// Counts the members, and keeps the first of their names in alphabetical order.
    pub fn new(mut down: Vec<String>) -> LeftOut {
        let down_count = (!down.is_empty()).then_some(down.len());
        down.sort_unstable();
        down.truncate(MAX_NAMES);
        LeftOut { down, down_count }
    }

    /// Returns the end of a line that reports a result, such as `; 2 dead and not asked: a, b`. It
    /// is empty if no member was left out. Control characters in names are escaped.
    pub fn suffix(&self) -> String {
        let Some(count) = self.down_count else { return String::new() };
        let named = self.down.iter().take(MAX_NAMES_IN_TEXT);
        let names: Vec<String> = named.map(|name| name.escape_debug().to_string()).collect();
        let rest = match count.saturating_sub(names.len()) {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        format!("; {count} dead and not asked: {}{rest}", names.join(", "))
    }
}
