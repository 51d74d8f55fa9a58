//! Text for a terminal: tables, and the escaping of what other nodes sent.

/// Returns whether `c` is a control character, or has Unicode's property `Bidi_Control`.
fn needs_escape(c: char) -> bool {
    c.is_control() || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Escapes control characters, so that text from other nodes cannot inject terminal escape sequences or reorder a line.
pub fn sanitize(text: &str) -> String {
    let escape = |c: char| if needs_escape(c) { c.escape_default().to_string() } else { c.to_string() };
    text.chars().map(escape).collect()
}

/// Escapes the same characters in compact JSON, without changing its value.
pub fn sanitize_json(json: &str) -> String {
    let mut escaped = String::with_capacity(json.len());
    for c in json.chars() {
        if needs_escape(c) { escaped += &format!("\\u{:04x}", u32::from(c)) } else { escaped.push(c) }
    }
    escaped
}

/// Returns the lines of a table in which each column is as wide as its widest cell.
pub fn table_lines<const N: usize>(header: [String; N], rows: impl Iterator<Item = [String; N]>) -> Vec<String> {
    let rows: Vec<[String; N]> = [header].into_iter().chain(rows).collect();
    let widths: Vec<usize> = (0..N).map(|i| rows.iter().map(|r| r[i].chars().count()).max().unwrap_or_default()).collect();
    let line = |row: &[String; N]| {
        let cells = row.iter().zip(&widths).map(|(cell, width)| cell.clone() + &" ".repeat(width - cell.chars().count()));
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}

/// Prints the table of [`table_lines`].
pub fn table<const N: usize>(header: [String; N], rows: impl Iterator<Item = [String; N]>) {
    table_lines(header, rows).iter().for_each(|line| println!("{line}"));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_bidirectional_control_is_escaped_in_text_and_json() {
        let controls = "\u{61c}\u{200e}\u{200f}\u{202a}\u{202b}\u{202c}\u{202d}\u{202e}\u{2066}\u{2067}\u{2068}\u{2069}";
        assert!(sanitize(controls).is_ascii());
        let json = sanitize_json(&serde_json::to_string(controls).unwrap());
        assert!(json.is_ascii());
        assert_eq!(serde_json::from_str::<String>(&json).unwrap(), controls);
    }

    #[test]
    fn control_and_direction_characters_are_escaped() {
        assert_eq!(sanitize("é\u{1b}[2J\u{9b}\n\u{202e}שלום"), "é\\u{1b}[2J\\u{9b}\\n\\u{202e}שלום");
    }
}
