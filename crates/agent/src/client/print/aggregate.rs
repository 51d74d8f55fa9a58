//! Text output of `bruit agg`.

use super::{Failure, decode, sanitize, sanitize_all, table};
use crate::cli::AggregateCommand;
use bruit_api::aggregate::{AggregateValue, Coverage, Gauge, Gauges, NodeValue, Summary};
use serde_json::Value;

/// The significant digits shown for exact values: gauges, sums and extremes.
const EXACT_DIGITS: i32 = 12;
const AVERAGE_DIGITS: i32 = 6;
/// Percentiles are estimates with an error of up to 1 %.
const PERCENTILE_DIGITS: i32 = 3;
/// Members without aggregates appear in every result, so only a few are named.
const MAX_NAMED_DISABLED: usize = 3;

pub(super) fn text(command: &AggregateCommand, body: &Value) -> Result<(), Failure> {
    match command {
        AggregateCommand::Get { .. } | AggregateCommand::Ls { .. }
            if decode::<Coverage>(body)?.of == 0 =>
        {
            let Coverage { disabled, left_out, .. } = decode(body)?;
            let cause = match (disabled, left_out.down_count) {
                (0, None) => "no member matches",
                (0, Some(_)) => "no live member matches",
                _ => "no matching member runs aggregates",
            };
            println!("{cause}{}", left_out.suffix());
        }
        AggregateCommand::Get { query_options, .. } if query_options.figure.is_none() => {
            let summary: Summary = decode(body)?;
            let [first, rest @ ..] =
                figures(&summary).map(|(name, number, holder)| [name.to_owned(), number, holder]);
            table(first, rest.into_iter());
            println!("{}", coverage(&summary.coverage, None));
        }
        AggregateCommand::Get { .. } | AggregateCommand::Watch { .. } => {
            println!("{}", line(&decode(body)?))
        }
        AggregateCommand::Set { .. } => {
            let Gauge { name, value, .. } = decode(body)?;
            println!("{}={}", sanitize(&name), number(value, EXACT_DIGITS));
        }
        AggregateCommand::Rm { .. } => {
            println!("removed {}", sanitize(&decode::<Gauge>(body)?.name))
        }
        AggregateCommand::Ls { .. } => {
            let gauges: Gauges = decode(body)?;
            let rows =
                gauges.numbers.iter().map(|gauge| [sanitize(&gauge.name), gauge.nodes.to_string()]);
            table(["NAME", "NODES"].map(str::to_owned), rows);
            println!("{}", coverage(&gauges.coverage, None));
        }
    }
    Ok(())
}

/// Returns the name and value of each statistic, and for the extremes the node that holds them.
fn figures(summary: &Summary) -> [(&'static str, String, String); 5] {
    let extreme = |name, sample: Option<&NodeValue>| {
        (
            name,
            number(sample.map(|sample| sample.value), EXACT_DIGITS),
            sample.map(|sample| sanitize(&sample.node)).unwrap_or_default(),
        )
    };
    [
        ("average", number(summary.average, AVERAGE_DIGITS), String::new()),
        ("sum", number(Some(summary.sum), EXACT_DIGITS), String::new()),
        ("count", summary.count.to_string(), String::new()),
        extreme("min", summary.min.as_ref()),
        extreme("max", summary.max.as_ref()),
    ]
}

/// Formats the requested statistic, or all of them, and the coverage as one line.
pub(in crate::client) fn line(summary: &Summary) -> String {
    let digits = match summary.function.as_deref() {
        Some("avg") => AVERAGE_DIGITS,
        Some(function) if function.starts_with('p') => PERCENTILE_DIGITS,
        _ => EXACT_DIGITS,
    };
    let result = match &summary.value {
        _ if summary.function.is_none() => figures(summary)
            .map(|x| format!("{} {} {}", x.0, x.1, x.2).trim_end().to_owned())
            .join("  "),
        Some(AggregateValue::Top(top)) if !top.is_empty() => {
            let sample = |sample: &NodeValue| {
                format!("{} {}", number(Some(sample.value), digits), sanitize(&sample.node))
            };
            top.iter().map(sample).collect::<Vec<_>>().join("  ")
        }
        Some(AggregateValue::Count(count)) => count.to_string(),
        Some(AggregateValue::Number(value)) => number(*value, digits),
        Some(AggregateValue::Top(_)) | None => "-".into(),
    };
    format!("{result}  ({})", coverage(&summary.coverage, Some(summary.count)))
}

/// Formats how many of the queried members responded, how many of those have a value, which did
/// not respond, and which were left out.
fn coverage(coverage: &Coverage, count: Option<u32>) -> String {
    let Coverage { answered, of, missing, unnamed, disabled, disabled_members, left_out } =
        coverage;
    let missing = members("missing", missing, *unnamed);
    let named = &disabled_members[..disabled_members.len().min(MAX_NAMED_DISABLED)];
    let disabled = members("without aggregates", named, disabled.saturating_sub(named.len()));
    let count = count.map(|count| format!(", {count} with a value")).unwrap_or_default();
    format!("{answered} of {of} responded{count}{missing}{disabled}{}", left_out.suffix())
}

/// Formats a labelled list of members, or nothing if there are none.
fn members(label: &str, named: &[String], unnamed: usize) -> String {
    let mut items = sanitize_all(named);
    match unnamed {
        0 if items.is_empty() => return String::new(),
        0 => {}
        more if items.is_empty() => items.push(more.to_string()),
        more => items.push(format!("{more} more")),
    }
    format!("; {label}: {}", items.join(", "))
}

/// Formats a number with `digits` significant digits, but never rounds its integer part. Returns a
/// dash for `None`.
fn number(value: Option<f64>, digits: i32) -> String {
    let Some(value) = value else { return "-".into() };
    let size = value.abs();
    if value == 0.0 {
        return "0".into();
    }
    if !(1e-4..1e16).contains(&size) {
        return format!("{value:e}");
    }
    let places = (digits - 1 - size.log10().floor() as i32).max(0) as usize;
    let text = format!("{value:.places$}");
    if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.').into() } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn numbers_are_rounded_to_significant_digits() {
        for (value, digits, expected) in [
            (0.1 + 0.2, EXACT_DIGITS, "0.3"),
            (8_589_934_592.0, EXACT_DIGITS, "8589934592"),
            (1_234_567.891, EXACT_DIGITS, "1234567.891"),
            (5_000_000_000.0 / 3.0, AVERAGE_DIGITS, "1666666667"),
            (2.0 / 3.0, AVERAGE_DIGITS, "0.666667"),
            (-5.0, AVERAGE_DIGITS, "-5"),
            (100.0, AVERAGE_DIGITS, "100"),
            (0.0, EXACT_DIGITS, "0"),
            (1e300, EXACT_DIGITS, "1e300"),
            (-2.5e-7, EXACT_DIGITS, "-2.5e-7"),
        ] {
            assert_eq!(number(Some(value), digits), expected);
        }
        assert_eq!(number(None, EXACT_DIGITS), "-");
    }

    #[test]
    fn line_reports_coverage() {
        let coverage = json!({ "answered": 2, "of": 5, "missing": ["c\u{1b}"], "unnamed": 2 });
        let with = |more: Value| {
            let mut all = coverage.clone();
            all.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
            line(&decode(&all).unwrap())
        };
        assert_eq!(
            with(json!({ "fn": "avg", "value": 1.5, "count": 1 })),
            "1.5  (2 of 5 responded, 1 with a value; missing: c\\u{1b}, 2 more)"
        );
        let top = json!([{ "value": 3.0, "node": "b" }, { "value": 2.0, "node": "a" }]);
        assert!(with(json!({ "fn": "top:2", "value": top })).starts_with("3 b  2 a  ("));
        let (min, max) =
            (json!({ "value": 1.0, "node": "a" }), json!({ "value": 2.0, "node": "b" }));
        let all = with(json!({ "count": 2, "sum": 3.0, "average": 1.5, "min": min, "max": max }));
        assert!(all.starts_with("average 1.5  sum 3  count 2  min 1 a  max 2 b  (2 of 5"), "{all}");
    }
}
