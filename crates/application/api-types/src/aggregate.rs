//! Gauges and their cluster-wide aggregates.

use crate::left_out::LeftOut;
#[cfg(test)]
use crate::openapi::Operation;
use serde::{Deserialize, Serialize};

/// The query that selects the members. The agent parses it by hand, because `tag` may be repeated.
#[cfg(test)]
#[derive(Serialize, schemars::JsonSchema)]
struct GaugesQuery {
    /// Only include members with this tag, as `key=glob`. If repeated, all must match.
    tag: Option<Vec<String>>,
    /// Only include members whose names match this glob.
    node: Option<String>,
    /// How long to wait for unresponsive members, in milliseconds.
    #[schemars(range(max = 25000), extend("default" = 2000))]
    wait_ms: Option<u64>,
}

/// The query that selects a function.
#[cfg(test)]
#[derive(Serialize, schemars::JsonSchema)]
struct FunctionQuery {
    /// The function whose result is returned as `value`: avg, sum, min, max, count, a percentile
    /// such as p95, or the largest values, such as top:3.
    #[serde(rename = "fn")]
    function: Option<String>,
}

/// How many of the expected members responded to a query.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Coverage {
    /// The number of members that responded.
    pub answered: u32,
    /// The number of members expected to respond: all that are not known to be dead, to have left
    /// or to run no aggregates.
    pub of: u32,
    /// The members that did not respond.
    #[cfg_attr(test, schemars(length(max = 64)))]
    pub missing: Vec<String>,
    /// The number of further members that did not respond and are not listed in `missing`.
    pub unnamed: usize,
    /// The number of matching members that run no aggregates. `of` does not count them.
    pub disabled: usize,
    /// The first of their names.
    #[cfg_attr(test, schemars(length(max = 64)))]
    pub disabled_members: Vec<String>,
    /// The matching members that are dead.
    #[serde(flatten)]
    pub left_out: LeftOut,
}

/// The gauges in the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Numbers"))]
#[serde(default)]
pub struct Gauges {
    /// The gauges, sorted by name.
    pub numbers: Vec<GaugeCount>,
    /// The members that responded.
    #[serde(flatten)]
    pub coverage: Coverage,
}

/// A gauge in the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct GaugeCount {
    /// The gauge's name.
    pub name: String,
    /// The number of nodes that have the gauge.
    pub nodes: u32,
}

/// The aggregate of a gauge.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Summary {
    /// The gauge's name.
    pub name: String,
    /// The number of members that have the gauge.
    pub count: u32,
    /// The sum of the values.
    pub sum: f64,
    /// The mean, or null if no member has the gauge.
    pub average: Option<f64>,
    /// The smallest value, or null if no member has the gauge.
    pub min: Option<NodeValue>,
    /// The largest value, or null if no member has the gauge.
    pub max: Option<NodeValue>,
    /// The requested function.
    #[serde(rename = "fn", skip_serializing_if = "Option::is_none")]
    pub function: Option<String>,
    /// The result of the requested function.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("x-nullable" = true)))]
    pub value: Option<AggregateValue>,
    /// The members that responded.
    #[serde(flatten)]
    pub coverage: Coverage,
}

/// The result of an aggregate function.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum AggregateValue {
    /// The result of `count`.
    Count(u32),
    /// The result of another numeric function, or null if no member has the gauge.
    Number(Option<f64>),
    /// The largest values.
    Top(Vec<NodeValue>),
}

#[cfg(test)]
crate::openapi::schema!(AggregateValue, |generator| {
    "type": ["number", "null", "array"], "items": generator.subschema_for::<NodeValue>()
});

/// One node's value of a gauge.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Owned"))]
#[serde(default)]
pub struct NodeValue {
    /// The value.
    pub value: f64,
    /// The node that has this value.
    pub node: String,
}

/// A request to set a gauge.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NewGauge {
    /// A number, or a string that contains a number.
    #[cfg_attr(test, schemars(extend("type" = ["number", "string"])))]
    pub value: serde_json::Value,
}

/// A gauge that was set or removed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Number"))]
#[serde(default)]
pub struct Gauge {
    /// The gauge's name.
    pub name: String,
    /// The node to which the gauge belongs.
    pub node: String,
    /// The new value. Absent after a removal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<f64>,
}

#[cfg(test)]
pub(crate) fn operations() -> Vec<Operation> {
    vec![
        Operation::new("get", "/v1/aggregates")
            .id("list_gauges")
            .scope("read")
            .summary("List the gauges in the cluster, each with the number of nodes that have it.")
            .query::<GaugesQuery>()
            .json::<Gauges>("The gauges."),
        Operation::new("get", "/v1/aggregates/{name}")
            .id("get_aggregate")
            .scope("read")
            .summary(
                "Aggregate a gauge across the cluster. Fails with the problem `unknown-number` if \
                 all members respond and none has the gauge.",
            )
            .path("name", "The gauge's name.")
            .query::<FunctionQuery>()
            .query::<GaugesQuery>()
            .json::<Summary>("The aggregate."),
        Operation::new("put", "/v1/aggregates/{name}")
            .id("set_gauge")
            .scope("write:state")
            .summary(
                "Set a gauge on the local node until the agent exits. Fails with the problem \
                 `refused-number` or `against-schema` if the value is not accepted.",
            )
            .path("name", "The gauge's name.")
            .body::<NewGauge>()
            .json::<Gauge>("The gauge and its new value."),
        Operation::new("delete", "/v1/aggregates/{name}")
            .id("delete_gauge")
            .scope("write:state")
            .summary(
                "Remove a gauge from the local node. Fails with the problem `unknown-number` if \
                 it is not set.",
            )
            .path("name", "The gauge's name.")
            .json::<Gauge>("The removed gauge."),
        Operation::new("get", "/v1/aggregates/{name}/stream")
            .id("stream_aggregate")
            .scope("read")
            .summary(
                "Stream the aggregate of a gauge once per second, as server-sent events, until \
                 the client disconnects.",
            )
            .path("name", "The gauge's name.")
            .query::<FunctionQuery>()
            .query::<GaugesQuery>()
            .stream::<Summary>(),
    ]
}
