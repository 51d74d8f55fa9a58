//! The aggregate function that a query selects, such as `avg`, `p95` or `top:3`.

use bruit::stacks::aggregate::{MAX_TOP, Refused};
use bruit::{AggregateQuery, NodeValue, Summary};
use bruit_api::aggregate::{self as api, AggregateValue};
use std::fmt;
use std::str::FromStr;

/// An aggregate function over the values of a gauge on many nodes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum AggregateFn {
    /// The arithmetic mean, written `avg`.
    Average,
    /// The sum, written `sum`.
    Sum,
    /// The minimum, written `min`.
    Min,
    /// The maximum, written `max`.
    Max,
    /// The number of nodes that have the gauge, written `count`.
    Count,
    /// A percentile from 0 to 100, written like `p95`.
    Percentile(f64),
    /// The given number of largest values with their nodes, written like `top:3`.
    Top(usize),
}

const NAMES: [(&str, AggregateFn); 5] = [
    ("avg", AggregateFn::Average),
    ("sum", AggregateFn::Sum),
    ("min", AggregateFn::Min),
    ("max", AggregateFn::Max),
    ("count", AggregateFn::Count),
];

impl FromStr for AggregateFn {
    type Err = String;

    fn from_str(text: &str) -> Result<AggregateFn, String> {
        let name = text.trim().to_lowercase();
        let word = || NAMES.iter().find(|x| x.0 == name).map(|x| x.1);
        let percent = || {
            name.strip_prefix('p')?
                .parse()
                .ok()
                .filter(|p| (0.0..=100.0).contains(p))
                .map(AggregateFn::Percentile)
        };
        let top = || {
            name.strip_prefix("top:")?
                .parse()
                .ok()
                .filter(|n| (1..=MAX_TOP).contains(n))
                .map(AggregateFn::Top)
        };
        let alias = || match name.as_str() {
            "average" | "mean" => Some(AggregateFn::Average),
            "median" => Some(AggregateFn::Percentile(50.0)),
            _ => None,
        };
        word().or_else(percent).or_else(top).or_else(alias).ok_or_else(|| {
            format!(
                "unknown function `{text}`: expected avg, sum, min, max, count, p0 to p100 (e.g. \
                 p95), or top:1 to top:{MAX_TOP} (e.g. top:3)"
            )
        })
    }
}

impl fmt::Display for AggregateFn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AggregateFn::Percentile(percent) => write!(f, "p{percent}"),
            AggregateFn::Top(n) => write!(f, "top:{n}"),
            word => f.write_str(NAMES.iter().find(|x| x.1 == *word).map_or("", |x| x.0)),
        }
    }
}

impl AggregateFn {
    /// Extends `query` with the data that this function needs beyond the basic totals.
    pub(crate) fn extend_query(self, query: AggregateQuery) -> Result<AggregateQuery, Refused> {
        match self {
            AggregateFn::Percentile(_) => Ok(query.with_quantiles()),
            AggregateFn::Top(n) => query.with_top(n),
            _ => Ok(query),
        }
    }

    /// Returns whether a standing query can compute this function. Percentile and top-k results are
    /// too large to broadcast.
    pub(crate) fn fits_standing_query(self) -> bool {
        !matches!(self, AggregateFn::Percentile(_) | AggregateFn::Top(_))
    }

    /// Returns the function's value for `summary`. The average, extremes and percentiles are null
    /// if no node has the gauge.
    pub(crate) fn value(self, summary: &Summary) -> AggregateValue {
        let value = |sample: &Option<NodeValue>| {
            AggregateValue::Number(sample.as_ref().map(|sample| sample.value))
        };
        match self {
            AggregateFn::Average => AggregateValue::Number(summary.average),
            AggregateFn::Sum => AggregateValue::Number(Some(summary.sum)),
            AggregateFn::Min => value(&summary.min),
            AggregateFn::Max => value(&summary.max),
            AggregateFn::Count => AggregateValue::Count(summary.count),
            AggregateFn::Percentile(percent) => {
                // The sketch is accurate to 1 %, so its estimate may lie outside the exact minimum
                // and maximum.
                let bounds = summary.min.as_ref().zip(summary.max.as_ref());
                let found = summary.sketch.quantile(percent / 100.0).zip(bounds);
                AggregateValue::Number(
                    found.map(|(found, (min, max))| found.clamp(min.value, max.value)),
                )
            }
            AggregateFn::Top(_) => {
                AggregateValue::Top(summary.top.iter().map(node_value).collect())
            }
        }
    }
}

/// Converts a gauge value and its node for a response.
pub(super) fn node_value(sample: &NodeValue) -> api::NodeValue {
    api::NodeValue { value: sample.value, node: sample.node.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn function_names_and_aliases_are_parsed() {
        for (text, expected) in [
            ("avg", "avg"),
            (" MAX ", "max"),
            ("mean", "avg"),
            ("median", "p50"),
            ("p99.9", "p99.9"),
            ("P95", "p95"),
            ("top:3", "top:3"),
        ] {
            assert_eq!(text.parse::<AggregateFn>().expect(text).to_string(), expected);
        }
        for text in ["", "p", "p101", "p-1", "pnan", "top", "top:0", "top:101", "most"] {
            let why = text.parse::<AggregateFn>().expect_err(text);
            assert!(why.contains("p95") && why.contains("top:3"), "{why}");
        }
    }
}
