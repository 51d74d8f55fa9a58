//! Reads another TOML file, such as one of handlers, with the encodings and spellings that the
//! settings accept.

use super::Shape;
use super::file::texts;
use super::text::read_text;
use super::value::{number, parse_duration, same_name, word};
use std::fmt::Display;
use std::path::Path;
use std::time::Duration;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// Parses a file, and passes its top-level table to `convert`.
///
/// # Errors
/// Fails if the file cannot be read or is not TOML, or if `convert` fails.
pub fn read<T>(
    path: &Path,
    convert: impl FnOnce(Item<'_>) -> Result<T, String>,
) -> Result<T, String> {
    let text = read_text(path).map_err(|error| error.to_string())?;
    let table = DeTable::parse(&text).map_err(|error| error.to_string().trim_end().to_owned())?;
    let value = Spanned::new(table.span(), DeValue::Table(table.into_inner()));
    convert(Item { source: &text, key: "", value: &value })
}

fn line_at(text: &str, offset: usize) -> usize {
    1 + text.bytes().take(offset).filter(|byte| *byte == b'\n').count()
}

/// A value in the file. Its conversions fail with a message that names the line and the key.
#[derive(Clone, Copy, Debug)]
pub struct Item<'a> {
    source: &'a str,
    /// The key, as it was written.
    pub key: &'a str,
    value: &'a Spanned<DeValue<'a>>,
}

impl<'a> Item<'a> {
    /// Returns an error message about this value.
    pub fn error(self, why: impl Display) -> String {
        format!("line {}: {}: {why}", line_at(self.source, self.value.span().start), self.key)
    }

    /// Returns the entries of a table. `expected` describes the table.
    pub fn entries(self, expected: &str) -> Result<Vec<Item<'a>>, String> {
        let table = self
            .value
            .get_ref()
            .as_table()
            .ok_or_else(|| self.error(format!("expected {expected}")))?;
        Ok(table.iter().map(|(key, value)| Item { key: key.get_ref(), value, ..self }).collect())
    }

    /// Returns the named fields of a table, which must have no others.
    pub fn fields<const N: usize>(
        self,
        names: [&str; N],
        expected: &str,
    ) -> Result<[Option<Item<'a>>; N], String> {
        let mut fields = [None; N];
        for entry in self.entries(expected)? {
            let Some(index) = names.iter().position(|name| same_name(name, entry.key)) else {
                let line = line_at(self.source, entry.value.span().start);
                let valid = names.join(", ");
                return Err(format!("line {line}: unknown field `{}`: use {valid}", entry.key));
            };
            if fields[index].replace(entry).is_some() {
                return Err(entry.error("it is set twice, with different spellings"));
            }
        }
        Ok(fields)
    }

    /// Returns whether the value is written as a list.
    pub fn is_list(self) -> bool {
        self.value.get_ref().is_array()
    }

    /// Returns the strings of a list. A single value is a list of one.
    pub fn list(self) -> Result<Vec<String>, String> {
        self.texts(Shape::List, "a list of strings, each in quotes")
    }

    /// Returns a whole number, which may be quoted.
    pub fn integer(self) -> Result<i64, String> {
        let expected = "a whole number";
        number(&mut self.texts(Shape::Number, expected)?, expected).map_err(|why| self.error(why))
    }

    /// Returns a duration.
    pub fn duration(self) -> Result<Duration, String> {
        parse_duration(&self.texts(Shape::Text, "a duration")?).map_err(|why| self.error(why))
    }

    /// Returns a boolean, which may be quoted or be a word such as `yes`.
    pub fn switch(self) -> Result<bool, String> {
        let text = self.texts(Shape::Word, "true or false")?.concat();
        let choices =
            [("true", true), ("yes", true), ("on", true), ("false", false), ("off", false)];
        Ok(word(&text, &choices).map_err(|why| self.error(why))?.1)
    }

    fn texts(self, shape: Shape, expected: &str) -> Result<Vec<String>, String> {
        texts(self.source, shape, self.value)
            .ok_or_else(|| self.error(format!("expected {expected}")))
    }
}
