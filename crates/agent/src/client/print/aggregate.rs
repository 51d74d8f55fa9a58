//! Text output of `bruit agg`.

use super::{as_text, sanitize, table};
use crate::cli::AggregateCommand;
use serde_json::Value;

/// The significant digits shown for exact values: gauges, sums and extremes.
const EXACT_DIGITS: i32 = 12;
const AVERAGE_DIGITS: i32 = 6;
/// Percentiles are estimates with an error of up to 1 %.
const PERCENTILE_DIGITS: i32 = 3;

pub(super) fn text(command: &AggregateCommand, value: &Value) {
    match command {
        AggregateCommand::Get { .. } | AggregateCommand::Ls { .. } if value["of"] == 0 => println!("no member matches"),
        AggregateCommand::Get { query_options, .. } if query_options.figure.is_some() => println!("{}", line(value)),
        AggregateCommand::Get { .. } => {
            let [first, rest @ ..] = figures(value).map(|(name, number, holder)| [name.to_owned(), number, holder]);
            table(first, rest.into_iter());
            println!("{}", coverage(value));
        }
        AggregateCommand::Watch { .. } => println!("{}", line(value)),
        AggregateCommand::Set { .. } => {
            println!("{}={}", sanitize(as_text(&value["name"])), number(&value["value"], EXACT_DIGITS))
        }
        AggregateCommand::Rm { .. } => println!("removed {}", sanitize(as_text(&value["name"]))),
        AggregateCommand::Ls { .. } => {
            let rows = value["numbers"].as_array().into_iter().flatten();
            table(
                ["NAME", "NODES"].map(str::to_owned),
                rows.map(|one| [sanitize(as_text(&one["name"])), one["nodes"].to_string()]),
            );
            println!("{}", coverage(value));
        }
    }
}

/// Returns the name and value of each statistic, and for the extremes the node that holds them.
fn figures(value: &Value) -> [(&'static str, String, String); 5] {
    let holder = |one: &Value| sanitize(as_text(&one["node"]));
    [
        ("average", number(&value["average"], AVERAGE_DIGITS), String::new()),
        ("sum", number(&value["sum"], EXACT_DIGITS), String::new()),
        ("count", value["count"].to_string(), String::new()),
        ("min", number(&value["min"]["value"], EXACT_DIGITS), holder(&value["min"])),
        ("max", number(&value["max"]["value"], EXACT_DIGITS), holder(&value["max"])),
    ]
}

/// Formats the requested statistic, or all of them, and the coverage as one line.
pub(in crate::client) fn line(value: &Value) -> String {
    let joined = |parts: &mut dyn Iterator<Item = String>| parts.collect::<Vec<_>>().join("  ");
    let result = match (as_text(&value["fn"]), &value["value"]) {
        ("", _) => joined(&mut figures(value).into_iter().map(|x| format!("{} {} {}", x.0, x.1, x.2).trim_end().to_owned())),
        (_, Value::Array(top)) if top.is_empty() => "-".into(),
        (_, Value::Array(top)) => joined(
            &mut top.iter().map(|one| format!("{} {}", number(&one["value"], EXACT_DIGITS), sanitize(as_text(&one["node"])))),
        ),
        (figure, found) => {
            let digits = match figure {
                "avg" => AVERAGE_DIGITS,
                _ if figure.starts_with('p') => PERCENTILE_DIGITS,
                _ => EXACT_DIGITS,
            };
            number(found, digits)
        }
    };
    format!("{result}  ({})", coverage(value))
}

/// Formats how many of the queried members responded, and which did not.
fn coverage(value: &Value) -> String {
    let mut missing: Vec<String> =
        value["missing"].as_array().into_iter().flatten().map(|name| sanitize(as_text(name))).collect();
    match value["unnamed"].as_u64() {
        None | Some(0) => {}
        Some(more) if missing.is_empty() => missing.push(more.to_string()),
        Some(more) => missing.push(format!("{more} more")),
    }
    let missing = if missing.is_empty() { String::new() } else { format!("; missing: {}", missing.join(", ")) };
    format!("{} of {} responded{missing}", value["answered"], value["of"])
}

/// Formats a number with `digits` significant digits, but never rounds its integer part. Returns a dash for null.
fn number(value: &Value, digits: i32) -> String {
    let Some(value) = value.as_f64() else { return "-".into() };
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
            assert_eq!(number(&json!(value), digits), expected);
        }
        assert_eq!(number(&Value::Null, EXACT_DIGITS), "-");
    }

    #[test]
    fn line_reports_coverage() {
        let coverage = json!({ "answered": 2, "of": 5, "missing": ["c\u{1b}"], "unnamed": 2 });
        let with = |more: Value| {
            let mut all = coverage.clone();
            bruit_observer::merge(&mut all, more);
            line(&all)
        };
        assert_eq!(with(json!({ "fn": "avg", "value": 1.5 })), "1.5  (2 of 5 responded; missing: c\\u{1b}, 2 more)");
        let top = json!([{ "value": 3.0, "node": "b" }, { "value": 2.0, "node": "a" }]);
        assert!(with(json!({ "fn": "top:2", "value": top })).starts_with("3 b  2 a  ("));
        let (min, max) = (json!({ "value": 1.0, "node": "a" }), json!({ "value": 2.0, "node": "b" }));
        let all = with(json!({ "count": 2, "sum": 3.0, "average": 1.5, "min": min, "max": max }));
        assert!(all.starts_with("average 1.5  sum 3  count 2  min 1 a  max 2 b  (2 of 5"), "{all}");
    }
}
