//! Splits an edge list into lines and fields. The `csv` crate does not fit: it has no separator
//! that is a run of blanks, and it accepts a quote that is never closed.

use std::borrow::Cow;

/// The number of lines from which the separator is inferred.
const SAMPLE_LINES: usize = 100;
/// The symbols that people write between two nodes, as in `a -- b`.
const CONNECTORS: [&str; 4] = ["-", "--", "->", "<->"];

/// The separator between the fields of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Separator {
    /// Tabs, or spaces in a line that has no tabs.
    Blank,
    Comma,
    Semicolon,
}

/// Returns the lines that are neither empty nor comments, with their numbers. `sep=` is a directive
/// for spreadsheets.
pub(super) fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let is_comment = |line: &str| {
        ["#", "%", "//", "sep="].iter().any(|start| line.trim_start().starts_with(start))
    };
    let lines = text.lines().map(|line| line.trim_start_matches('\u{feff}').trim_end());
    (1..)
        .zip(lines)
        .filter(move |(_, line)| !line.chars().all(|c| matches!(c, ',' | ';')) && !is_comment(line))
}

impl Separator {
    /// Returns the separator that most of the first lines use.
    pub(super) fn infer(text: &str) -> Separator {
        let votes: Vec<Separator> = lines(text)
            .take(SAMPLE_LINES)
            .filter_map(|(_, line)| Separator::of_line(line))
            .collect();
        let count = |separator: &Separator| votes.iter().filter(|vote| *vote == separator).count();
        [Separator::Blank, Separator::Comma, Separator::Semicolon]
            .into_iter()
            .max_by_key(count)
            .unwrap_or(Separator::Blank)
    }

    /// Returns the most likely separator of one line. Names may contain spaces, and weights may
    /// have a decimal comma.
    fn of_line(line: &str) -> Option<Separator> {
        let unquoted = line.split('"').step_by(2).collect::<Vec<_>>().join("_");
        let line = without_suffix(&unquoted).trim();
        let has_bare_tab = line
            .split_once('\t')
            .is_some_and(|(before, _)| !before.trim_end().ends_with([',', ';']));
        let is_decimal_comma = |(before, after): (&str, &str)| {
            let is_digits = |text: &str| text.starts_with(|c: char| c.is_ascii_digit());
            before.split_whitespace().nth(2).is_some_and(is_digits) && is_digits(after)
        };
        match line.split_once(',') {
            _ if has_bare_tab => Some(Separator::Blank),
            _ if line.contains(';') => Some(Separator::Semicolon),
            Some(parts) if !is_decimal_comma(parts) => Some(Separator::Comma),
            _ => line.contains(char::is_whitespace).then_some(Separator::Blank),
        }
    }

    /// Describes the separator in an error message.
    pub(super) fn description(self) -> &'static str {
        match self {
            Separator::Blank => "spaces or a tab",
            Separator::Comma => "a comma",
            Separator::Semicolon => "a semicolon",
        }
    }

    /// Returns the first `limit` fields of a line, without quotes and surrounding blanks.
    pub(super) fn split(self, line: &str, limit: usize) -> Result<Vec<Cow<'_, str>>, String> {
        let has_tabs = || {
            line.trim()
                .split_once('\t')
                .is_some_and(|(_, after)| !after.trim_start().starts_with('#'))
        };
        let delimiter = match self {
            Separator::Comma => ',',
            Separator::Semicolon => ';',
            Separator::Blank if has_tabs() => '\t',
            Separator::Blank => ' ',
        };
        let mut fields = Vec::new();
        let mut rest = Some(line);
        while let Some(text) = rest
            && fields.len() < limit
        {
            let (field, after) = first_field(text.trim_start(), delimiter)?;
            rest = after;
            if self != Separator::Blank || fields.len() != 1 || !CONNECTORS.contains(&&*field) {
                fields.push(field);
            }
        }
        Ok(fields)
    }
}

/// Removes a trailing comment, or the attributes that NetworkX writes in braces. `#` starts a
/// comment only if a blank follows it, or if it starts a field, so that `Router #1` is a name.
fn without_suffix(text: &str) -> &str {
    let starts = [" # ", "\t#", " {"].into_iter().filter_map(|start| text.find(start));
    &text[..starts.min().unwrap_or(text.len())]
}

/// Returns the first field of `text`, and the text after its delimiter if there is one.
fn first_field(text: &str, delimiter: char) -> Result<(Cow<'_, str>, Option<&str>), String> {
    if let Some(quote) = text.chars().next().filter(|first| matches!(first, '"' | '\'')) {
        match quoted(&text[1..], quote, delimiter) {
            // A name may start with an apostrophe.
            Err(_) if quote == '\'' => {}
            result => return result,
        }
    }
    let (field, rest) =
        text.split_once(delimiter).map_or((text, None), |(field, rest)| (field, Some(rest)));
    let name = if field.starts_with('#') { "" } else { without_suffix(field) };
    let rest = if name.len() == field.len() { rest } else { None };
    Ok((Cow::Borrowed(name.trim_end()), rest))
}

/// Like [`first_field`], for the text after an opening quote. A doubled quote stands for one, as in
/// RFC 4180.
fn quoted(
    mut text: &str,
    quote: char,
    delimiter: char,
) -> Result<(Cow<'_, str>, Option<&str>), String> {
    let mut field = String::new();
    loop {
        let (part, after) = text.split_once(quote).ok_or("a quote is not closed")?;
        field.push_str(part);
        text = after;
        let Some(after) = after.strip_prefix(quote) else { break };
        field.push(quote);
        text = after;
    }
    let text = text.trim_start_matches(|c: char| c != delimiter && c.is_whitespace());
    match text.strip_prefix(delimiter) {
        None if !text.is_empty() && !text.starts_with('#') => {
            Err("expected a separator after the closing quote".into())
        }
        rest => Ok((Cow::Owned(field), rest)),
    }
}
