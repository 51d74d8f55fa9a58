//! Text for a terminal: tables, paragraphs, and the escaping of what other nodes sent.

use textwrap::core::Word;
use textwrap::{Options, WordSeparator, WordSplitter};

/// Breaks `text` at spaces into lines of at most `width` columns. Further lines are indented by
/// `hang` more than the first. A text without spaces, such as a list of settings, breaks at commas.
pub fn wrap(text: &str, width: usize, hang: usize) -> Vec<String> {
    let words = text.trim_start_matches(' ');
    let margin = &text[..text.len() - words.len()];
    let indent = " ".repeat(margin.len() + hang);
    let separator = if words.contains(' ') {
        WordSeparator::AsciiSpace
    } else {
        WordSeparator::Custom(|line| Box::new(line.split_inclusive(',').map(Word::from)))
    };
    let options = Options::new(width)
        .initial_indent(margin)
        .subsequent_indent(&indent)
        .word_separator(separator)
        .word_splitter(WordSplitter::NoHyphenation);
    textwrap::wrap(words, options).into_iter().map(Into::into).collect()
}

/// Returns whether `c` is a control character, or has Unicode's property `Bidi_Control`.
fn needs_escape(c: char) -> bool {
    c.is_control()
        || matches!(
            c,
            '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
        )
}

/// Escapes control characters, so that text from other nodes cannot inject terminal escape
/// sequences or reorder a line.
pub fn sanitize(text: &str) -> String {
    escape_with(text, |c| c.escape_default().to_string())
}

/// Escapes the same characters in compact JSON, without changing its value.
pub fn sanitize_json(json: &str) -> String {
    escape_with(json, |c| format!("\\u{:04x}", u32::from(c)))
}

fn escape_with(text: &str, escape: fn(char) -> String) -> String {
    let plain = text.bytes().position(|byte| !(b' '..=b'~').contains(&byte));
    let (plain, rest) = text.split_at(plain.unwrap_or(text.len()));
    let mut escaped = String::with_capacity(text.len());
    escaped.push_str(plain);
    for c in rest.chars() {
        if needs_escape(c) { escaped.push_str(&escape(c)) } else { escaped.push(c) }
    }
    escaped
}

/// The side of its column to which a cell is aligned.
#[derive(Clone, Copy, Debug)]
pub enum Align {
    /// For text.
    Left,
    /// For numbers.
    Right,
}

/// A table in which each column is as wide as its widest cell.
#[derive(Debug)]
pub struct Table {
    alignments: &'static [Align],
    rows: Vec<Vec<String>>,
}

impl Table {
    /// Creates an empty table. The last of the `alignments` also applies to any further columns.
    pub fn new(alignments: &'static [Align]) -> Table {
        Table { alignments, rows: Vec::new() }
    }

    /// Creates an empty table for a name in the first column, and numbers in the others.
    pub fn of_figures() -> Table {
        Table::new(&[Align::Left, Align::Right])
    }

    /// Appends a row. It may have fewer cells than other rows.
    pub fn row(&mut self, cells: impl IntoIterator<Item = impl Into<String>>) {
        self.rows.push(cells.into_iter().map(Into::into).collect());
    }

    /// Returns one line for each row.
    pub fn lines(&self) -> Vec<String> {
        let width = |column| {
            self.rows
                .iter()
                .filter_map(|row| row.get(column))
                .map(|cell: &String| cell.chars().count())
                .max()
        };
        let widths: Vec<usize> = (0..).map_while(width).collect();
        let pad = |(column, cell): (usize, &String)| match self
            .alignments
            .get(column)
            .or(self.alignments.last())
        {
            Some(Align::Right) => " ".repeat(widths[column] - cell.chars().count()) + cell,
            _ => cell.clone() + &" ".repeat(widths[column] - cell.chars().count()),
        };
        let line = |row: &Vec<String>| {
            row.iter().enumerate().map(pad).collect::<Vec<_>>().join("  ").trim_end().to_owned()
        };
        self.rows.iter().map(line).collect()
    }

    /// Prints the table.
    pub fn print(&self) {
        print_lines(&self.lines());
    }
}

/// Returns the lines of a table of left-aligned text.
pub fn table_lines<const N: usize>(
    header: [String; N],
    rows: impl Iterator<Item = [String; N]>,
) -> Vec<String> {
    Table {
        alignments: &[Align::Left],
        rows: [header].into_iter().chain(rows).map(Vec::from).collect(),
    }
    .lines()
}

/// Prints the table of [`table_lines`].
pub fn table<const N: usize>(header: [String; N], rows: impl Iterator<Item = [String; N]>) {
    print_lines(&table_lines(header, rows));
}

/// Prints each of `lines`.
pub fn print_lines(lines: &[String]) {
    crate::output::buffered(|| {
        for line in lines {
            println!("{line}");
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_fit_their_widest_cell_and_rows_may_be_short() {
        let mut table = Table::of_figures();
        table.row(["", "min", "max"]);
        table.row(["größe", "1", "1000"]);
        table.row(["n", "20"]);
        assert_eq!(table.lines(), ["       min   max", "größe    1  1000", "n       20"]);
    }

    #[test]
    fn every_bidirectional_control_is_escaped_in_text_and_json() {
        let controls = "\u{61c}\u{200e}\u{200f}\u{202a}\u{202b}\u{202c}\u{202d}\u{202e}\
                        \u{2066}\u{2067}\u{2068}\u{2069}";
        assert!(sanitize(controls).is_ascii());
        let json = sanitize_json(&serde_json::to_string(controls).unwrap());
        assert!(json.is_ascii());
        assert_eq!(serde_json::from_str::<String>(&json).unwrap(), controls);
    }

    #[test]
    fn control_and_direction_characters_are_escaped() {
        assert_eq!(
            sanitize("é\u{1b}[2J\u{9b}\n\u{202e}שלום"),
            "é\\u{1b}[2J\\u{9b}\\n\\u{202e}שלום"
        );
    }

    #[test]
    fn lines_break_at_spaces_then_at_commas_then_anywhere() {
        assert_eq!(wrap(" ab cd ef", 6, 2), [" ab cd", "   ef"]);
        assert_eq!(wrap("a=1,éééééé", 5, 0), ["a=1,", "ééééé", "é"]);
        assert_eq!(wrap("of 1,000 --dry-run", 7, 0), ["of", "1,000", "--dry-r", "un"]);
    }

    #[test]
    fn wrapping_keeps_inner_spacing_and_counts_columns() {
        assert_eq!(wrap("alive 3  dead 21", 16, 0), ["alive 3  dead 21"]);
        assert_eq!(wrap("alive 3  dead 21", 10, 0), ["alive 3", "dead 21"]);
        assert_eq!(wrap("a → b ≈ c", 9, 0), ["a → b ≈ c"]);
        assert_eq!(wrap("a b", 0, 0), ["a", "b"]);
    }
}
