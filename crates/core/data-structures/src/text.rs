//! Shortens the lists in messages for users.

/// Lists the first `max` items for the description of a problem, and counts the rest.
pub fn name_some(items: &[impl ToString], max: usize) -> String {
    let named = items.iter().take(max).map(ToString::to_string).collect::<Vec<_>>().join(", ");
    match items.len().saturating_sub(max) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}
