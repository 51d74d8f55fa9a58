//! Text for a terminal: tables, and the escaping of what other nodes sent.

/// Escapes control characters, so that text from other nodes cannot inject terminal escape sequences or reorder a line.
pub(crate) fn sanitize(text: &str) -> String {
    let sets_direction = |c| matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    let escape = |c: char| if c.is_control() || sets_direction(c) { c.escape_default().to_string() } else { c.to_string() };
    text.chars().map(escape).collect()
}

/// Returns the lines of a table in which each column is as wide as its widest cell.
pub(crate) fn table_lines<const N: usize>(header: [String; N], rows: impl Iterator<Item = [String; N]>) -> Vec<String> {
    let rows: Vec<[String; N]> = [header].into_iter().chain(rows).collect();
    let widths: Vec<usize> = (0..N).map(|i| rows.iter().map(|r| r[i].chars().count()).max().unwrap_or_default()).collect();
    let line = |row: &[String; N]| {
        let cells = row.iter().zip(&widths).map(|(cell, width)| cell.clone() + &" ".repeat(width - cell.chars().count()));
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}

/// Prints the table of [`table_lines`].
pub(crate) fn table<const N: usize>(header: [String; N], rows: impl Iterator<Item = [String; N]>) {
    table_lines(header, rows).iter().for_each(|line| println!("{line}"));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_and_direction_characters_are_escaped() {
        assert_eq!(sanitize("é\u{1b}[2J\u{9b}\n\u{202e}שלום"), "é\\u{1b}[2J\\u{9b}\\n\\u{202e}שלום");
    }
}
