//! Recognises the formats whose lines would pass for edges, but describe another graph.

use super::fields::{self, Separator};
use bruit_proto::mix;

/// The formats that the problem line of a DIMACS file names.
const DIMACS_FORMATS: [&str; 9] = ["edge", "edges", "col", "sp", "max", "min", "asn", "tw", "cnf"];
/// The number of rows and columns of a matrix that are examined. No edge list has as many numeric
/// columns as lines from this size on.
const CORNER: usize = 8;
/// A square matrix with more columns exceeds the limit for a file.
const MAX_COLUMNS: usize = 1 << 14;

/// Returns the line that shows `text` to have another format, and the cause with its remedy.
pub(super) fn find(text: &str, separator: Separator) -> Option<(usize, String)> {
    // A matrix may have a header.
    let matrix = || (0..2).find_map(|skipped| matrix(text, separator, skipped));
    dimacs(text).or_else(|| metis(text)).or_else(|| rectangular_matrix_market(text)).or_else(matrix)
}

fn dimacs(text: &str) -> Option<(usize, String)> {
    let is_comment = |line: &str| line.split_whitespace().next() == Some("c");
    let (number, line) = fields::lines(text).find(|(_, line)| !is_comment(line))?;
    let ["p", format, _, _] = line.split_whitespace().take(5).collect::<Vec<_>>()[..] else {
        return None;
    };
    let cause = "this is a DIMACS file, not an edge list; keep only its edges, without the letter \
                 that starts each line";
    DIMACS_FORMATS.contains(&format).then(|| (number, cause.into()))
}

/// Recognises the numbers of nodes and links, followed by a line with the neighbours of each node.
/// Unlike an edge list, with or without weights, that names each link at both of its ends.
fn metis(text: &str) -> Option<(usize, String)> {
    let numbers = |line: &str| -> Option<Vec<u64>> {
        line.split_whitespace().map(|field| field.parse().ok()).collect()
    };
    // A node without neighbours has an empty line.
    let mut lines = (1..).zip(text.lines()).filter(|(_, line)| !line.starts_with('%'));
    let (number, header) = lines.find(|(_, line)| !line.trim().is_empty())?;
    let [nodes, links, ref options @ ..] = numbers(header)?[..] else { return None };
    // The digits of the format say whether there are node sizes, node weights and link weights.
    let has = |digit: u64| options.first().is_some_and(|format| format / digit % 10 == 1);
    let weights = if has(10) { *options.get(1).unwrap_or(&1) as usize } else { 0 };
    let (mut ends, mut unpaired) = (0, 0);
    for (node, (_, line)) in (1..).zip(lines) {
        let fields = numbers(line)?.into_iter().skip(usize::from(has(100))).skip(weights);
        for neighbour in fields.step_by(1 + usize::from(has(1))) {
            if node.max(neighbour) > nodes {
                return None;
            }
            ends += 1;
            unpaired ^= mix(mix(node.min(neighbour)) ^ node.max(neighbour));
        }
    }
    let cause =
        "this is a METIS file, not an edge list; write the two ends of one edge on each line";
    (ends > 0 && ends / 2 == links && unpaired == 0).then(|| (number, cause.into()))
}

/// The size line of a square matrix reads as a self-loop, which adds no link.
fn rectangular_matrix_market(text: &str) -> Option<(usize, String)> {
    let (number, line) = fields::lines(text).next()?;
    let mut size = line.split_whitespace();
    let cause = "this Matrix Market file is not square, so its rows and columns are different \
                 nodes; write one edge per line, with distinct names";
    (text.starts_with("%%MatrixMarket") && size.next() != size.next())
        .then(|| (number, cause.into()))
}

/// Recognises a square of numbers after the `skipped` lines. Each row may start with a label.
fn matrix(text: &str, separator: Separator, skipped: usize) -> Option<(usize, String)> {
    let rows = || fields::lines(text).skip(skipped);
    let split = |line| separator.split(line, MAX_COLUMNS).ok();
    let (number, first) = rows().next()?;
    let width = split(first)?.len();
    let size = rows().take(width + 1).count();
    let labels = width.checked_sub(size).filter(|labels| *labels <= 1 && size > 2)?;
    let mut is_binary = true;
    let mut has_zero_diagonal = true;
    for (row, (_, line)) in rows().take(CORNER).enumerate() {
        let cells = split(line).filter(|cells| cells.len() == width)?;
        for (column, cell) in cells[labels..].iter().take(CORNER).enumerate() {
            let value: f64 = cell.replace(',', ".").parse().ok()?;
            is_binary &= value == 0.0 || value == 1.0;
            has_zero_diagonal &= row != column || value == 0.0;
        }
    }
    let cause = format!(
        "this is a matrix of {size} by {size} numbers, not an edge list; write the two ends of one \
         edge on each line"
    );
    (is_binary || has_zero_diagonal || size >= CORNER).then_some((number, cause))
}
