//! Numbers, paragraphs and tables for the lab's results, within 100 columns.

use crate::text::{Align, Table, print_lines, wrap};

/// The maximum width of a line. Command lines are exempt, so that they can be copied.
pub(super) const WIDTH: usize = 100;
/// The width that a table's first column may use even if the others leave less.
const MIN_LABEL_WIDTH: usize = 12;
/// The significant digits of a result.
pub(super) const DIGITS: usize = 3;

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
    text.lines().flat_map(|line| wrap(line, WIDTH, 2)).collect()
}

/// Prints a list item.
pub(super) fn print_item(text: &str) {
    print_lines(&item(text));
}

/// Prints a paragraph.
pub(super) fn print_paragraph(text: &str) {
    print_lines(&wrap(text, WIDTH, 0));
}

/// A row of a table. Without cells, it is a heading.
pub(super) struct Row {
    pub(super) label: String,
    pub(super) cells: Vec<String>,
}

/// Lays out a table, and wraps its labels to the width that the cells leave. A column whose cells
/// are all empty is omitted.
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
    let label_width = WIDTH.saturating_sub(cells_width + 2).max(MIN_LABEL_WIDTH);
    let mut table = Table::new(&[Align::Left]);
    table.row(["", cells[0].as_str()]);
    for (row, cells) in rows.iter().zip(&cells[1..]) {
        for (i, line) in wrap(&row.label, label_width, 2).iter().enumerate() {
            table.row([line.as_str(), if i == 0 { cells.as_str() } else { "" }]);
        }
    }
    table.lines()
}

#[cfg(test)]
mod tests {
    use super::*;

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
