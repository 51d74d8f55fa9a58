//! Decides whether the first line of an edge list is a header.

use super::fields::Separator;
use std::borrow::Cow;

/// The usual titles of the columns that hold the ends of an edge.
const TITLES: [&str; 20] = [
    "source",
    "target",
    "from",
    "to",
    "src",
    "dst",
    "dest",
    "destination",
    "origin",
    "start",
    "end",
    "parent",
    "child",
    "node",
    "vertex",
    "host",
    "peer",
    "id",
    "u",
    "v",
];
/// The usual titles of a column of row numbers.
const INDEX_TITLES: [&str; 7] = ["", "id", "index", "row", "no", "edge", "edge_id"];
/// The endings that a title may have, as in `FromNodeId`.
const SUFFIXES: [&str; 7] = ["", "id", "node", "nodeid", "name", "a", "b"];

/// Returns the title that `name` is a form of: `node` for `Node_1`.
fn title(name: &str) -> Option<&'static str> {
    let word = name.split(|c: char| !c.is_alphabetic()).next()?.to_lowercase();
    TITLES
        .into_iter()
        .find(|title| word.strip_prefix(title).is_some_and(|suffix| SUFFIXES.contains(&suffix)))
}

fn is_number(field: &str) -> bool {
    field.contains(|c: char| c.is_ascii_digit()) && field.replace(',', ".").parse::<f64>().is_ok()
}

/// Returns the columns of the two ends if the first line is a header that puts another column
/// before them, such as the row numbers that pandas and R write. `second` is the text of the next
/// line.
pub(super) fn shifted_columns(first: &[Cow<'_, str>], second: &str) -> Option<[usize; 2]> {
    let find = |titles: &[&str]| {
        first.iter().position(|field| title(field).is_some_and(|title| titles.contains(&title)))
    };
    let titled =
        find(&["source", "from", "src"]).zip(find(&["target", "to", "dst", "dest", "destination"]));
    let is_index = |name: &str| INDEX_TITLES.iter().any(|title| name.eq_ignore_ascii_case(title));
    match (titled, first) {
        // R's `write.table` quotes its row numbers, and gives them no title.
        (_, [a, _, ..])
            if !is_number(a) && !is_index(a) && is_first_row_of_r(second, first.len()) =>
        {
            Some([1, 2])
        }
        (Some((source, target)), _) => (source.max(target) > 1).then_some([source, target]),
        (None, [index, a, b, ..])
            if index.is_empty() && (!is_number(a) && !is_number(b) || a == "0" && b == "1") =>
        {
            Some([1, 2])
        }
        (None, [index, a, b, ..])
            if is_index(index) && title(a).is_some() && title(b).is_some() =>
        {
            Some([1, 2])
        }
        (None, _) => None,
    }
}

/// Returns whether `line` starts with the row name `"1"`, and has one field more than a header of
/// so many `titles`.
fn is_first_row_of_r(line: &str, titles: usize) -> bool {
    let separator = Separator::infer(line);
    line.starts_with("\"1\"")
        && separator.split(line, titles + 2).is_ok_and(|fields| fields.len() == titles + 1)
}

/// Returns whether the `first` line is a header, given the `second` line and the `names` of the
/// nodes in all other lines.
pub(super) fn is_header<'a>(
    first: &[Cow<'_, str>],
    second: &[Cow<'_, str>],
    mut names: impl Iterator<Item = &'a str> + Clone,
) -> bool {
    let [a, b, ..] = first else { return false };
    if is_number(a) || is_number(b) || names.clone().any(|name| name == a || name == b) {
        return false;
    }
    let has_weight_title = first
        .get(2)
        .zip(second.get(2))
        .is_some_and(|(above, below)| above.starts_with(char::is_alphabetic) && is_number(below));
    if has_weight_title || !second.is_empty() && names.clone().all(is_number) {
        return true;
    }
    // `node1,node2` is an edge if other nodes have such names.
    let titles = [title(a), title(b)];
    !titles.contains(&None) && !names.any(|name| titles.contains(&title(name)))
}
