//! The parameter `filter`: a boolean expression, which is evaluated on the JSON of each entry.

mod parser;
mod shape;

pub(super) use shape::Shape;

use super::parameters::parse_boolean;
use bruit_http::Problem;
use serde::Serialize;
use serde_json::{Value, json};
use std::fmt;
use std::sync::Arc;

/// The maximum length of an expression. It bounds the work for an entry to 128 comparisons.
const MAX_BYTES: usize = 1024;
/// The maximum nesting of parentheses and `not`, which bounds the recursion.
const MAX_DEPTH: usize = 16;

/// A valid filter. The default admits everything, and clones share their data.
#[derive(Clone, Default)]
pub(super) struct Filter(Option<Arc<Expression>>);

struct Expression {
    text: String,
    shape: Shape,
    condition: Condition,
}

#[derive(Debug)]
enum Condition {
    Any(Box<[Condition]>),
    All(Box<[Condition]>),
    Not(Box<Condition>),
    Match(Match),
}

#[derive(Debug)]
struct Match {
    path: Box<[String]>,
    test: Test,
    /// Unlike [`Condition::Not`], this applies to each item of a list on the path.
    is_negated: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Test {
    Equals(String),
    /// A list has this item, a map this key, or a text this part.
    Contains(String),
    IsEmpty,
}

impl Filter {
    /// Parses a filter for entries of this shape. `is_node_check` tells whether the catalog lists a
    /// check of a node under an id, which it otherwise takes for that of a combined check.
    pub(super) fn new(
        text: &str,
        shape: Shape,
        is_node_check: &dyn Fn(&str) -> bool,
    ) -> Result<Filter, Problem> {
        let condition = match text.len() {
            ..=MAX_BYTES => parser::parse(text, shape, is_node_check),
            length => Err(format!("it has {length} bytes, but the limit is {MAX_BYTES}")),
        };
        let condition =
            condition.map_err(|why| Problem::bad_request(format!("invalid filter: {why}")))?;
        Ok(Filter(Some(Arc::new(Expression { text: text.into(), shape, condition }))))
    }

    pub(super) fn admits(&self, entry: &impl Serialize) -> bool {
        self.0.as_ref().is_none_or(|it| it.condition.holds(&json!(entry), it.shape))
    }
}

/// Shows the whole text, which identifies the filter in the key of a cached answer.
impl fmt::Debug for Filter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.as_ref().map(|expression| &expression.text).fmt(f)
    }
}

impl Condition {
    fn holds(&self, entry: &Value, shape: Shape) -> bool {
        match self {
            Condition::Any(terms) => terms.iter().any(|term| term.holds(entry, shape)),
            Condition::All(factors) => factors.iter().all(|factor| factor.holds(entry, shape)),
            Condition::Not(inner) => !inner.holds(entry, shape),
            Condition::Match(one) => one.holds(&one.path, entry, shape),
        }
    }
}

impl Match {
    fn holds(&self, path: &[String], value: &Value, shape: Shape) -> bool {
        let [name, rest @ ..] = path else { return self.test.holds(value) != self.is_negated };
        match (shape, value) {
            (Shape::List(item), Value::Array(items)) => {
                items.iter().any(|value| self.holds(path, value, *item))
            }
            // A missing key equals nothing, not even the empty string.
            (Shape::Map(_), _) if value.get(name).is_none() => {
                (self.test == Test::IsEmpty) != self.is_negated
            }
            _ => shape.field(name).is_some_and(|field| self.holds(rest, &value[name], field)),
        }
    }
}

impl Test {
    fn suits(&self, shape: Shape, is_node_check: &dyn Fn(&str) -> bool) -> bool {
        match (self, shape) {
            (Test::Equals(given), Shape::Number) => given.parse::<i64>().is_ok(),
            (Test::Equals(given), Shape::Combined(accepts)) => accepts(given),
            (Test::Equals(given), Shape::CheckName(accepts)) => {
                accepts(given) || is_node_check(given)
            }
            (Test::Equals(given), Shape::Boolean) => parse_boolean(given).is_some(),
            (Test::Contains(_), Shape::List(Shape::Text) | Shape::Map(_))
            | (Test::IsEmpty, Shape::List(_) | Shape::Map(_))
            | (_, Shape::Text) => true,
            _ => false,
        }
    }

    /// The JSON omits some fields that are empty, which arrive here as null.
    fn holds(&self, value: &Value) -> bool {
        let text = value.as_str().unwrap_or_default();
        match (self, value) {
            (Test::Equals(given), Value::Number(number)) => given.parse().ok() == number.as_i64(),
            (Test::Equals(given), Value::Bool(flag)) => parse_boolean(given) == Some(*flag),
            (Test::Equals(given), _) => text == given,
            (Test::Contains(given), Value::Array(items)) => items.iter().any(|item| item == given),
            (Test::Contains(given), Value::Object(map)) => map.contains_key(given),
            (Test::Contains(given), _) => text.contains(given),
            (Test::IsEmpty, Value::Array(items)) => items.is_empty(),
            (Test::IsEmpty, Value::Object(map)) => map.is_empty(),
            (Test::IsEmpty, _) => text.is_empty(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn parse(text: &str, shape: Shape) -> Result<Condition, String> {
        parser::parse(text, shape, &|id| id == "disk")
    }

    fn entry() -> Value {
        json!({
            "Service": {
                "Service": "web",
                "Port": 80,
                "Tags": ["v1.2", "notable", "é \""],
                "Meta": { "a b": "c", "env": "prod" },
                "EnableTagOverride": false,
            },
            "Checks": [{ "Status": "passing" }, { "Status": "critical" }],
        })
    }

    #[test]
    fn expressions_mean_what_they_do_in_consul() {
        for (text, expected) in [
            ("Service.Service==web", true),
            ("Service.Service == `Web`", false),
            (r#"Service.Port == "80" and Service.EnableTagOverride != true"#, true),
            ("v1.2 in Service.Tags and notable in Service.Tags", true),
            (r#"Service.Tags contains "\u00e9 \"""#, true),
            ("v1 in Service.Tags or prod in Service.Meta", false),
            ("env in Service.Meta and ro in Service.Meta.env", true),
            (r#"Service.Meta["a b"] not contains c"#, false),
            (r#"Service.Meta.none == """#, false),
            ("Service.Meta.none != x and x not in Service.Meta.none", true),
            (r#"Service.Kind == "" and Service.TaggedAddresses is empty"#, true),
            ("Service.TaggedAddresses.wan.Port == 0", false),
            ("Checks.Status == passing and Checks.Status != passing", true),
            ("not Checks.Status == passing", false),
            ("Service.Port == 80 or Service.Port == 1 and Checks is empty", true),
            ("(Service.Port == 80 or Service.Port == 1) and Checks is empty", false),
            ("not Service.Port == 80 or Checks is not empty", true),
        ] {
            let filter = Filter::new(text, Shape::HEALTH_ENTRY, &|_| false).unwrap();
            assert_eq!(filter.admits(&entry()), expected, "{text}");
        }
    }

    #[test]
    fn an_invalid_expression_is_refused_with_the_reason() {
        let nested = |depth| format!("{}ID == a{}", "(".repeat(depth), ")".repeat(depth));
        assert!(parse(&nested(MAX_DEPTH), Shape::SERVICE).is_ok());
        for (text, reason) in [
            ("service == web", "does not exist"),
            ("Meta.a.b == c", "does not exist"),
            ("Port == x", "does not suit"),
            ("Tags == a", "does not suit"),
            ("ID matches `a`", "supported operator"),
            ("ID == \"a", "quoted string"),
            ("ID == a b", "`and` or `or`"),
            ("(ID == a", "`)` at the end"),
            (&nested(MAX_DEPTH + 1), "limit is 16"),
            (&"not ".repeat(200), "limit is 16"),
        ] {
            let error = parse(text, Shape::SERVICE).unwrap_err();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }

    #[test]
    fn a_test_of_what_the_combined_check_lacks_is_refused() {
        for text in [
            "Type == ttl",
            "Type == disk",
            "Notes is empty",
            "CheckID != mine",
            "a in CheckID",
            "Name == a",
            "CheckID == `service:a:1`",
            "CheckID != `service:a:ttl`",
        ] {
            assert!(parse(text, Shape::CHECK).is_ok());
            assert!(parse(text, Shape::COMBINED_CHECK).unwrap_err().contains("combine"));
        }
        for text in [
            "CheckID != serfHealth",
            "CheckID == disk",
            "Name == disk",
            "CheckID == `service:a`",
            "Name == `Service 'a' check`",
        ] {
            assert!(parse(text, Shape::COMBINED_CHECK).is_ok(), "{text}");
        }
    }

    proptest! {
        #[test]
        fn not_inverts_every_valid_expression_and_none_panics(
            text in r#"(Service\.(Tags|Port) (==|contains) (80|`é`)| or |not |[\[\]()."`\\é]){1,5}"#
        ) {
            let parse = |text: &str| Filter::new(text, Shape::HEALTH_ENTRY, &|_| false);
            if let (Ok(plain), Ok(inverse)) = (parse(&text), parse(&format!("not ({text})"))) {
                prop_assert_ne!(plain.admits(&entry()), inverse.admits(&entry()));
            }
        }
    }
}
