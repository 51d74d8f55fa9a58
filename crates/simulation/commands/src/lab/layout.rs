//! Numbers, paragraphs and tables for the lab's results, within the terminal's width.

use crate::text::{Align, Table, print_lines, wrap};
use ratatui::crossterm::terminal::window_size;
use std::io::{IsTerminal, stdout};

/// The width of a line in a file, a pipe or a wide terminal.
const MAX_WIDTH: usize = 100;
/// The width to which a table's labels are wrapped even if its cells leave less.
const MIN_LABEL_WIDTH: usize = 12;
/// The significant digits of a result.
pub(super) const DIGITS: usize = 3;

/// Returns the columns of the terminal, if standard output is one.
fn terminal_columns() -> Option<usize> {
    let size = stdout().is_terminal().then(window_size)?.ok()?;
    Some(usize::from(size.columns)).filter(|columns| *columns > 0)
}

/// Returns the maximum width of a line.
pub(super) fn width() -> usize {
    terminal_columns().map_or(MAX_WIDTH, |columns| columns.min(MAX_WIDTH))
}

/// Rounds to `digits` significant digits, but keeps all digits before the decimal point.
pub(super) fn number(value: f64, digits: usize) -> String {
    let scientific = format!("{value:.*e}", digits - 1);
    let rounded: f64 = scientific.parse().unwrap_or(value);
    if rounded != 0.0 && rounded.abs() < 1e-4 {
        return format!("{rounded:e}");
    }
    let is_large = value.abs() >= 10_f64.powi(digits as i32);
    let mut text = if is_large { value.round() } else { rounded }.to_string();
    let mut end = text.find('.').unwrap_or(text.len());
    while end > 3 + usize::from(value < 0.0) {
        end -= 3;
        text.insert(end, ',');
    }
    text
}

/// Formats a fraction as a percentage. Nearly all is not rounded up to 100%.
pub(super) fn percent(fraction: f64, digits: usize) -> String {
    let text = number(fraction * 100.0, digits);
    if text == "100" && fraction < 1.0 - 1e-8 { percent(fraction, digits + 1) } else { text + "%" }
}

/// Returns the lines of a list item, which are indented after the first.
pub(super) fn item(text: &str) -> Vec<String> {
    text.lines().flat_map(|line| wrap(line, width(), 2)).collect()
}

/// Prints a list item.
pub(super) fn print_item(text: &str) {
    print_lines(&item(text));
}

/// Prints a paragraph.
pub(super) fn print_paragraph(text: &str) {
    print_lines(&wrap(text, width(), 0));
}

/// Prints a command, so that it can be copied. Only a terminal gets continuation lines.
pub(super) fn print_command(command: &str) {
    print_lines(&continued(command, terminal_columns().unwrap_or(usize::MAX)));
}

/// Breaks a command before options, with the shell's backslash. One with quotes stays whole.
fn continued(command: &str, width: usize) -> Vec<String> {
    if command.chars().count() <= width || command.contains('\'') {
        return vec![command.into()];
    }
    let mut options = command.split(" --");
    let mut line = options.next().unwrap_or_default().to_owned();
    let mut lines = Vec::new();
    for option in options {
        if format!("{line} --{option} \\").chars().count() > width {
            lines.push(std::mem::replace(&mut line, " ".into()) + " \\");
        }
        line = format!("{line} --{option}");
    }
    lines.push(line);
    lines
}

/// A row of a table. Without cells, it is a heading.
pub(super) struct Row {
    pub(super) label: String,
    pub(super) cells: Vec<String>,
}

/// Lays out a table, and wraps its labels to the width that the cells leave. A label of one word
/// that does not fit goes above its cells. A column whose cells are all empty is omitted.
pub(super) fn table(header: &[&str], rows: &[Row]) -> Vec<String> {
    let is_used = |column: &usize| {
        rows.iter().filter_map(|row| row.cells.get(*column)).any(|cell| !cell.is_empty())
    };
    let columns: Vec<usize> = (0..header.len()).filter(is_used).collect();
    let mut cells = Table::new(&[Align::Right]);
    cells.row(columns.iter().map(|column| header[*column]));
    for row in rows {
        cells.row(columns.iter().filter_map(|column| row.cells.get(*column)));
    }
    let cells = cells.lines();
    let cells_width = cells.iter().map(|line| line.chars().count()).max().unwrap_or(0);
    let room = width().saturating_sub(cells_width + 2);
    let label_lines = |label: &str| match (label.contains(' '), label.chars().count() <= room) {
        (false, false) => Vec::new(),
        _ => wrap(label, room.max(MIN_LABEL_WIDTH), 2),
    };
    let labels: Vec<Vec<String>> = rows.iter().map(|row| label_lines(&row.label)).collect();
    let margin = labels.iter().flatten().map(|line| line.chars().count()).max().unwrap_or(0);
    let line = |label: &str, cells: &str| format!("{label:margin$}  {cells}").trim_end().to_owned();
    let mut lines = vec![line("", &cells[0])];
    for ((row, label), cells) in rows.iter().zip(&labels).zip(&cells[1..]) {
        if label.is_empty() {
            lines.extend(item(&row.label));
        }
        lines.push(line(label.first().map_or("", String::as_str), cells));
        lines.extend(label.iter().skip(1).cloned());
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_commands_continue_before_an_option() {
        assert_eq!(continued("run --a 1 --b 2", 15), ["run --a 1 --b 2"]);
        assert_eq!(continued("run --a 1 --b 2 --c", 14), ["run --a 1 \\", "  --b 2 --c"]);
        assert_eq!(continued("run --a '1 --b'", 12), ["run --a '1 --b'"]);
    }

    #[test]
    fn numbers_are_rounded_without_hiding_small_values() {
        let values = [0.0, 999.0, 1.75366, 999.7, 1_234_567.8, -123.0, 4.0e-6, f64::NAN];
        assert_eq!(
            values.map(|value| number(value, DIGITS)),
            ["0", "999", "1.75", "1,000", "1,234,568", "-123", "4e-6", "NaN"]
        );
        assert_eq!(
            [0.1702, 1e-6, 0.99999, 1.0].map(|fraction| percent(fraction, DIGITS)),
            ["17%", "0.0001%", "99.999%", "100%"]
        );
    }
}
