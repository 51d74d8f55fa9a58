//! Parses a filter, and checks it against the shape of the entries.
//!
//! ```text
//! any      = all { "or" all }
//! all      = factor { "and" factor }
//! factor   = "not" factor | "(" any ")" | match
//! match    = selector ( "==" | "!=" ) value | selector "is" [ "not" ] "empty"
//!          | selector [ "not" ] "contains" value | value [ "not" ] "in" selector
//! selector = word { "." word | "[" string "]" }
//! value    = string | word { "." word }
//! ```

use super::{Condition, MAX_DEPTH, Match, Shape, Test};
use bruit_http::abridge;

/// The error is a message for the user.
type Parsed<T> = Result<T, String>;

pub(super) fn parse(
    text: &str,
    shape: Shape,
    is_node_check: &dyn Fn(&str) -> bool,
) -> Parsed<Condition> {
    let mut parser = Parser { rest: text, shape, is_node_check };
    let condition = parser.any(0)?;
    if parser.rest.trim().is_empty() { Ok(condition) } else { parser.expected("`and` or `or`") }
}

#[derive(Clone)]
struct Parser<'a> {
    rest: &'a str,
    shape: Shape,
    is_node_check: &'a dyn Fn(&str) -> bool,
}

fn is_in_word(c: char) -> bool {
    c.is_ascii_alphanumeric() || "_-/".contains(c)
}

impl Parser<'_> {
    fn any(&mut self, depth: usize) -> Parsed<Condition> {
        let mut terms = vec![self.all(depth)?];
        while self.keyword("or") {
            terms.push(self.all(depth)?);
        }
        Ok(Condition::Any(terms.into()))
    }

    fn all(&mut self, depth: usize) -> Parsed<Condition> {
        let mut factors = vec![self.factor(depth)?];
        while self.keyword("and") {
            factors.push(self.factor(depth)?);
        }
        Ok(Condition::All(factors.into()))
    }

    fn factor(&mut self, depth: usize) -> Parsed<Condition> {
        if depth > MAX_DEPTH {
            Err(format!("it is nested too deeply: the limit is {MAX_DEPTH} levels"))
        } else if self.keyword("not") {
            Ok(Condition::Not(Box::new(self.factor(depth + 1)?)))
        } else if self.symbol("(") {
            let inner = self.any(depth + 1)?;
            if self.symbol(")") { Ok(inner) } else { self.expected("`)`") }
        } else {
            self.comparison().map(Condition::Match)
        }
    }

    fn comparison(&mut self) -> Parsed<Match> {
        // Only the operator tells whether the first word is a value or a selector.
        let start = self.clone();
        let value = self.value()?;
        let is_negated = self.keyword("not");
        if self.keyword("in") {
            let path = self.selector()?;
            return self.checked(Match { path, test: Test::Contains(value), is_negated });
        }
        *self = start;
        let path = self.selector()?;
        let (is_negated, test) = self.operation()?;
        self.checked(Match { path, test, is_negated })
    }

    /// Parses what follows a selector. Returns whether it is negated, and the test.
    fn operation(&mut self) -> Parsed<(bool, Test)> {
        for (symbol, is_negated) in [("==", false), ("!=", true)] {
            if self.symbol(symbol) {
                return Ok((is_negated, Test::Equals(self.value()?)));
            }
        }
        let has_is = self.keyword("is");
        let is_negated = self.keyword("not");
        if has_is && self.keyword("empty") {
            Ok((is_negated, Test::IsEmpty))
        } else if !has_is && self.keyword("contains") {
            Ok((is_negated, Test::Contains(self.value()?)))
        } else {
            self.expected("a supported operator (`==`, `!=`, `in`, `contains` or `is empty`)")
        }
    }

    fn checked(&self, given: Match) -> Parsed<Match> {
        let shape = given.path.iter().try_fold(self.shape, |shape, name| shape.field(name));
        let fault = match shape {
            Some(shape) if given.test.suits(shape, self.is_node_check) => return Ok(given),
            Some(Shape::Combined(_) | Shape::CheckName(_)) => {
                "cannot be tested in this way, because the health routes combine the checks of an \
                 instance, and know those of a node only while they list them: test ServiceID or \
                 Node, or filter /v1/agent/checks on its agent"
            }
            Some(_) => "has a type that does not suit this operator or value",
            None => "does not exist",
        };
        Err(format!("the field {:?} {fault}", abridge(&given.path.join("."))))
    }

    fn selector(&mut self) -> Parsed<Box<[String]>> {
        let mut path = vec![self.word()?];
        loop {
            if self.symbol(".") {
                path.push(self.word()?);
            } else if self.symbol("[") {
                path.push(self.string()?);
                if !self.symbol("]") {
                    return self.expected("`]`");
                }
            } else {
                return Ok(path.into());
            }
        }
    }

    fn value(&mut self) -> Parsed<String> {
        if self.rest.trim_start().starts_with(['"', '`']) {
            self.string()
        } else {
            Ok(self.selector()?.join("."))
        }
    }

    /// Parses text in backticks, or in double quotes with escapes.
    fn string(&mut self) -> Parsed<String> {
        self.rest = self.rest.trim_start();
        if let Some((text, rest)) = self.rest.strip_prefix('`').and_then(|it| it.split_once('`')) {
            self.rest = rest;
            return Ok(text.into());
        }
        let mut strings = serde_json::Deserializer::from_str(self.rest).into_iter::<String>();
        let Some(Ok(text)) = strings.next() else { return self.expected("a quoted string") };
        self.rest = &self.rest[strings.byte_offset()..];
        Ok(text)
    }

    fn word(&mut self) -> Parsed<String> {
        let text = self.rest.trim_start();
        let (word, rest) = text.split_at(text.find(|c| !is_in_word(c)).unwrap_or(text.len()));
        self.rest = rest;
        if word.is_empty() { self.expected("a name") } else { Ok(word.into()) }
    }

    /// Consumes a keyword if it is next.
    fn keyword(&mut self, keyword: &str) -> bool {
        let after = self.rest.trim_start().strip_prefix(keyword);
        after.is_some_and(|after| !after.starts_with(is_in_word)) && self.symbol(keyword)
    }

    /// Consumes a symbol if it is next.
    fn symbol(&mut self, symbol: &str) -> bool {
        let after = self.rest.trim_start().strip_prefix(symbol);
        self.rest = after.unwrap_or(self.rest);
        after.is_some()
    }

    fn expected<T>(&self, what: &str) -> Parsed<T> {
        Err(match self.rest.trim() {
            "" => format!("expected {what} at the end"),
            rest => format!("expected {what} at {:?}", abridge(rest)),
        })
    }
}
