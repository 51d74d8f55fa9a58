//! Decides whether the first line of an edge list is a header.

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
/// The endings that a title may have, as in `FromNodeId`.
const SUFFIXES: [&str; 7] = ["", "id", "node", "nodeid", "name", "a", "b"];

/// Returns the title that `name` is a form of: `node` for `Node_1`.
fn title(name: &str) -> Option<&'static str> {
    let word = name.split(|c: char| !c.is_alphabetic()).next()?.to_lowercase();
    TITLES.into_iter().find(|title| word.strip_prefix(title).is_some_and(|suffix| SUFFIXES.contains(&suffix)))
}

fn is_number(field: &str) -> bool {
    field.contains(|c: char| c.is_ascii_digit()) && field.replace(',', ".").parse::<f64>().is_ok()
}

/// Returns the columns of the two ends if the first line is a header that puts another column before them, such as the row
/// numbers that pandas and R write.
pub(super) fn shifted_columns(first: &[Cow<'_, str>]) -> Option<[usize; 2]> {
    let find = |titles: &[&str]| first.iter().position(|field| title(field).is_some_and(|title| titles.contains(&title)));
    let titled = find(&["source", "from", "src"]).zip(find(&["target", "to", "dst", "dest", "destination"]));
    match (titled, first) {
        (Some((source, target)), _) => (source.max(target) > 1).then_some([source, target]),
        (None, [index, a, b, ..]) if index.is_empty() && !is_number(a) && !is_number(b) => Some([1, 2]),
        (None, _) => None,
    }
}

/// Returns whether the `first` line is a header, given the `second` line and the `names` of the nodes in all other lines.
pub(super) fn is_header<'a>(
    first: &[Cow<'_, str>],
    second: &[Cow<'_, str>],
    mut names: impl Iterator<Item = &'a str> + Clone,
) -> bool {
    let [a, b, ..] = first else { return false };
    if is_number(a) || is_number(b) || names.clone().any(|name| name == a || name == b) {
        return false;
    }
    let has_weight_title =
        first.get(2).zip(second.get(2)).is_some_and(|(above, below)| above.starts_with(char::is_alphabetic) && is_number(below));
    if has_weight_title || !second.is_empty() && names.clone().all(is_number) {
        return true;
    }
    // `node1,node2` is an edge if other nodes have such names.
    let titles = [title(a), title(b)];
    !titles.contains(&None) && !names.any(|name| titles.contains(&title(name)))
}
