//! Counters and rate limits.

#[cfg(test)]
use crate::openapi::Operation;
use serde::{Deserialize, Serialize};

/// A call of a counter. Keys are often secrets, so even a read has them in its body.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct CounterCall {
    /// What is counted, such as `api`.
    pub name: String,
    /// For whom it is counted, such as an address or a token. Only a hash is stored and sent.
    pub key: String,
    /// The amount to take or add. `get` ignores it.
    #[serde(default = "one")]
    pub n: u64,
    /// The most that the count may reach within a window.
    #[cfg_attr(test, schemars(range(min = 1)))]
    pub limit: u64,
    /// The length of the window, such as `10s`, `1m` or `1d`: whole seconds, up to a day.
    pub window: String,
    /// Whether the count starts from zero in each window, as for a quota, instead of sliding.
    #[serde(default)]
    pub fixed: bool,
}

fn one() -> u64 {
    1
}

/// The state of a counter after a call.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct CounterUsage {
    /// Whether `take` has admitted and counted the amount. For `add` and `get`, whether it would
    /// admit 1.
    pub allowed: bool,
    /// The count, including what this call has counted.
    pub used: u64,
    /// The difference between the limit and the count, or 0 if the count is greater.
    pub remaining: u64,
    /// The time until the refused amount fits, if nothing else is counted. 0 if it is allowed.
    pub retry_after_ms: u64,
}

#[cfg(test)]
pub(crate) fn operations() -> Vec<Operation> {
    let call = |operation: Operation| {
        operation
            .body::<CounterCall>()
            .json::<CounterUsage>("The usage.")
            .problem(501, "`no-counters`: the agent runs without `counters.enabled`.")
            .problem(503, "`not-synced`: the agent has not copied the cluster's counts yet.")
    };
    let full = "`full`: the key is new, and `counters.max` has no room for it.";
    vec![
        call(Operation::new("post", "/v1/counters/take"))
            .id("take_from_counter")
            .scope("write:counters")
            .summary(
                "Count an amount if it fits within the limit. A refusal has the status 200, and \
                 `allowed` is false.",
            )
            .problem(507, full),
        call(Operation::new("post", "/v1/counters/add"))
            .id("add_to_counter")
            .scope("write:counters")
            .summary("Count an amount even beyond the limit.")
            .problem(507, full),
        call(Operation::new("post", "/v1/counters/get"))
            .id("get_counter")
            .scope("read")
            .summary("Get the usage of a key, and count nothing."),
    ]
}
