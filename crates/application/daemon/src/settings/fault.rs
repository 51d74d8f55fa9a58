//! Errors in the settings, displayed with their source location.

use super::secrets::redact;
use std::fmt;

/// The maximum edit distance for a "did you mean" suggestion.
const MAX_SUGGESTION_DISTANCE: usize = 2;

/// The maximum number of errors that are reported.
const MAX_FAULTS: usize = 20;

/// An error or warning about a setting, with its location.
#[derive(Clone, Debug)]
pub(crate) struct Fault {
    pub(crate) message: String,
    pub(crate) at: Location,
    pub(crate) help: Option<String>,
}

impl Fault {
    /// Hides the secrets in all parts, and escapes control characters. Every error and warning
    /// passes through this before it is shown or logged.
    pub(super) fn redacted(mut self) -> Fault {
        let place = match &mut self.at {
            Location::Argument(text) | Location::File(text) | Location::Span { text, .. } => text,
        };
        for text in [place, &mut self.message].into_iter().chain(&mut self.help) {
            *text = escape_controls(&redact(text));
        }
        if let Location::Span { path, .. } = &mut self.at {
            *path = escape_controls(path);
        }
        self
    }
}

/// A file or a service may have any name, which must neither split a log line nor reach a terminal
/// as an escape code.
fn escape_controls(text: &str) -> String {
    let mut escaped = String::new();
    for c in text.chars() {
        if c.is_control() && c != '\t' {
            escaped.extend(c.escape_default());
        } else {
            escaped.push(c);
        }
    }
    escaped
}

/// The reason that a value is invalid, without a location.
#[derive(Debug)]
pub(crate) struct Invalid {
    pub(crate) message: String,
    pub(crate) help: Option<String>,
}

impl Invalid {
    pub(crate) fn at(self, at: Location) -> Fault {
        Fault { message: self.message, at, help: self.help }
    }
}

impl fmt::Display for Invalid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        self.help.as_ref().map_or(Ok(()), |help| write!(f, "; {help}"))
    }
}

pub(crate) fn invalid(message: impl Into<String>) -> Invalid {
    Invalid { message: message.into(), help: None }
}

/// The source location of an error.
#[derive(Clone, Debug)]
pub(crate) enum Location {
    /// A flag or environment variable, as the user wrote it.
    Argument(String),
    /// A whole file.
    File(String),
    /// A span in a file. Lines and columns start at 1, and the width is in characters.
    Span { path: String, line: usize, column: usize, width: usize, text: String },
}

impl Location {
    /// Returns the location of a byte range in a file whose contents are `all`.
    pub(crate) fn span(path: &str, all: &str, span: std::ops::Range<usize>) -> Location {
        let start = floor(all, span.start.min(all.len()));
        let begin = all[..start].rfind('\n').map_or(0, |i| i + 1);
        let text = all[begin..].lines().next().unwrap_or_default();
        let end = floor(all, span.end.clamp(start, begin + text.len().max(start - begin)));
        Location::Span {
            path: path.into(),
            line: all[..begin].bytes().filter(|byte| *byte == b'\n').count() + 1,
            column: all[begin..start].chars().count() + 1,
            width: all[start..end].chars().count().max(1),
            text: text.into(),
        }
    }

    pub(crate) fn line(&self) -> usize {
        if let Location::Span { line, .. } = self { *line } else { 0 }
    }
}

fn floor(text: &str, mut i: usize) -> usize {
    while !text.is_char_boundary(i) {
        i -= 1;
    }
    i
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Location::Argument(word) | Location::File(word) => f.write_str(word),
            Location::Span { path, line, column, .. } => write!(f, "{path}:{line}:{column}"),
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let margin =
            if let Location::Span { line, .. } = &self.at { line.to_string().len() } else { 1 };
        writeln!(f, "error: {}", self.message)?;
        writeln!(f, "{:margin$}--> {}", "", self.at)?;
        if let Location::Span { line, column, width, text, .. } = &self.at {
            writeln!(f, "{:margin$} |", "")?;
            writeln!(f, "{line} | {text}")?;
            writeln!(f, "{:margin$} | {}{}", "", " ".repeat(column - 1), "^".repeat(*width))?;
        }
        match &self.help {
            Some(help) => writeln!(f, "{:margin$} = help: {help}", ""),
            None => Ok(()),
        }
    }
}

/// The first errors found in the settings.
#[derive(Debug, Default)]
pub struct Faults {
    first: Vec<Fault>,
    has_more: bool,
}

impl Faults {
    pub(crate) fn add(&mut self, fault: Fault) {
        if self.first.len() < MAX_FAULTS {
            self.first.push(fault.redacted());
        } else {
            self.has_more = true;
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.first.is_empty()
    }

    /// Returns whether further errors would make no difference.
    pub(super) fn is_full(&self) -> bool {
        self.has_more
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Fault> {
        self.first.iter()
    }
}

impl fmt::Display for Faults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.first.iter().try_for_each(|fault| writeln!(f, "{fault}"))?;
        if self.has_more {
            return write!(f, "more than {MAX_FAULTS} errors in the settings; these are the first");
        }
        let s = if self.first.len() == 1 { "" } else { "s" };
        write!(f, "{} error{s} in the settings", self.first.len())
    }
}

/// Returns the candidate closest to `word`, if one is close enough to suggest.
pub(crate) fn nearest<'a>(
    word: &str,
    candidates: impl Iterator<Item = &'a str>,
) -> Option<&'a str> {
    candidates
        .map(|c| (strsim::osa_distance(word, c), c))
        .filter(|x| x.0 <= MAX_SUGGESTION_DISTANCE && x.0 < x.1.len())
        .min()
        .map(|x| x.1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn near_misses_are_found() {
        let keys = ["node", "join", "advertise"];
        assert_eq!(nearest("nodee", keys.into_iter()), Some("node"));
        assert_eq!(nearest("jion", keys.into_iter()), Some("join"));
        assert_eq!(nearest("advertize", keys.into_iter()), Some("advertise"));
        assert_eq!(nearest("service_host", keys.into_iter()), None);
    }

    #[test]
    fn error_underlines_its_span() {
        let text = "a = 1\né = [\n";
        let at = Location::span("x.toml", text, 6..8);
        let fault = Fault { message: "m".into(), at, help: Some("h".into()) };
        assert_eq!(
            fault.to_string(),
            "error: m\n --> x.toml:2:1\n  |\n2 | é = [\n  | ^\n  = help: h\n"
        );
        for i in 0..=text.len() + 2 {
            for j in 0..=text.len() + 2 {
                let _ = Fault {
                    message: String::new(),
                    at: Location::span("x", text, i..j.max(i)),
                    help: None,
                }
                .to_string();
            }
        }
    }
}
