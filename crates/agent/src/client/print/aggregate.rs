//! Numbers of all nodes for people.

use super::{shown, table, word};
use crate::cli::AggregateCommand;
use serde_json::Value;

/// Digits that are shown of what nodes said, of an average of it, and of a percentile, which is 1 % off at most.
const SAID: i32 = 12;
const AVERAGE: i32 = 6;
const PERCENTILE: i32 = 3;

pub(super) fn text(command: &AggregateCommand, value: &Value) {
    match command {
        AggregateCommand::Get { .. } | AggregateCommand::Ls { .. } if value["of"] == 0 => println!("no member matches"),
        AggregateCommand::Get { asked, .. } if asked.figure.is_some() => println!("{}", line(value)),
        AggregateCommand::Get { .. } => {
            let [first, rest @ ..] = figures(value).map(|(name, number, whose)| [name.to_owned(), number, whose]);
            table(first, rest.into_iter());
            println!("{}", coverage(value));
        }
        AggregateCommand::Watch { .. } => println!("{}", line(value)),
        AggregateCommand::Set { .. } => println!("{}={}", shown(word(&value["name"])), number(&value["value"], SAID)),
        AggregateCommand::Rm { .. } => println!("{} is removed", shown(word(&value["name"]))),
        AggregateCommand::Ls { .. } => {
            let rows = value["numbers"].as_array().into_iter().flatten();
            table(["NAME", "NODES"].map(str::to_owned), rows.map(|one| [shown(word(&one["name"])), one["nodes"].to_string()]));
            println!("{}", coverage(value));
        }
    }
}

/// All figures, each with whose it is.
fn figures(value: &Value) -> [(&'static str, String, String); 5] {
    let whose = |one: &Value| shown(word(&one["node"]));
    [
        ("average", number(&value["average"], AVERAGE), String::new()),
        ("sum", number(&value["sum"], SAID), String::new()),
        ("count", value["count"].to_string(), String::new()),
        ("min", number(&value["min"]["value"], SAID), whose(&value["min"])),
        ("max", number(&value["max"]["value"], SAID), whose(&value["max"])),
    ]
}

/// The figure that was asked for, or all, and who answered.
pub(in crate::client) fn line(value: &Value) -> String {
    let joined = |parts: &mut dyn Iterator<Item = String>| parts.collect::<Vec<_>>().join("  ");
    let said = match (word(&value["fn"]), &value["value"]) {
        ("", _) => joined(&mut figures(value).into_iter().map(|x| format!("{} {} {}", x.0, x.1, x.2).trim_end().to_owned())),
        (_, Value::Array(top)) if top.is_empty() => "-".into(),
        (_, Value::Array(top)) => {
            joined(&mut top.iter().map(|one| format!("{} {}", number(&one["value"], SAID), shown(word(&one["node"])))))
        }
        (figure, found) => {
            let digits = match figure {
                "avg" => AVERAGE,
                _ if figure.starts_with('p') => PERCENTILE,
                _ => SAID,
            };
            number(found, digits)
        }
    };
    format!("{said}  ({})", coverage(value))
}

/// How many of those asked answered, and who did not.
fn coverage(value: &Value) -> String {
    let mut missing: Vec<String> = value["missing"].as_array().into_iter().flatten().map(|name| shown(word(name))).collect();
    match value["unnamed"].as_u64() {
        None | Some(0) => {}
        Some(more) if missing.is_empty() => missing.push(more.to_string()),
        Some(more) => missing.push(format!("{more} more")),
    }
    let missing = if missing.is_empty() { String::new() } else { format!("; missing: {}", missing.join(", ")) };
    format!("{} of {} answered{missing}", value["answered"], value["of"])
}

/// A number with so many digits, but all before the point; a dash for none.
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
    fn numbers_are_as_long_as_they_are_known() {
        for (value, digits, is) in [
            (0.1 + 0.2, SAID, "0.3"),
            (8_589_934_592.0, SAID, "8589934592"),
            (1_234_567.891, SAID, "1234567.891"),
            (5_000_000_000.0 / 3.0, AVERAGE, "1666666667"),
            (2.0 / 3.0, AVERAGE, "0.666667"),
            (-5.0, AVERAGE, "-5"),
            (100.0, AVERAGE, "100"),
            (0.0, SAID, "0"),
            (1e300, SAID, "1e300"),
            (-2.5e-7, SAID, "-2.5e-7"),
        ] {
            assert_eq!(number(&json!(value), digits), is);
        }
        assert_eq!(number(&Value::Null, SAID), "-");
    }

    #[test]
    fn a_line_says_who_answered() {
        let coverage = json!({ "answered": 2, "of": 5, "missing": ["c\u{1b}"], "unnamed": 2 });
        let with = |more: Value| {
            let mut all = coverage.clone();
            bruit_observer::merge(&mut all, more);
            line(&all)
        };
        assert_eq!(with(json!({ "fn": "avg", "value": 1.5 })), "1.5  (2 of 5 answered; missing: c\\u{1b}, 2 more)");
        let top = json!([{ "value": 3.0, "node": "b" }, { "value": 2.0, "node": "a" }]);
        assert!(with(json!({ "fn": "top:2", "value": top })).starts_with("3 b  2 a  ("));
        let (min, max) = (json!({ "value": 1.0, "node": "a" }), json!({ "value": 2.0, "node": "b" }));
        let all = with(json!({ "count": 2, "sum": 3.0, "average": 1.5, "min": min, "max": max }));
        assert!(all.starts_with("average 1.5  sum 3  count 2  min 1 a  max 2 b  (2 of 5"), "{all}");
    }
}
