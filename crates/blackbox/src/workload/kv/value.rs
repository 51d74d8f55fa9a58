//! Self-describing values: a value repeats its id up to its size, so a reader can identify it and
//! verify every byte.

use crate::history::kv::ValueId;

/// The number of leading bytes that listings and watches ask for. It is enough to identify a value.
pub(super) const PREVIEW_BYTES: usize = 32;

#[derive(Clone, Copy)]
pub(crate) enum Size {
    Small = 0,
    Large = 1,
}

/// The lowest bit of an id selects the size of its value.
pub(crate) fn id(serial: u64, size: Size) -> ValueId {
    serial << 1 | size as u64
}

fn size(id: ValueId) -> usize {
    if id & 1 == Size::Large as u64 { 8192 } else { 48 }
}

pub(crate) fn text(id: ValueId) -> String {
    let pattern = format!("{id}.");
    let mut text = pattern.repeat(size(id).div_ceil(pattern.len()));
    text.truncate(size(id));
    text
}

/// Identifies a value of `full_size` bytes from all or some of its leading bytes. Returns `None` if
/// they are damaged.
pub(super) fn identify(leading: &str, full_size: usize) -> Option<ValueId> {
    let id = leading.split_once('.')?.0.parse().ok()?;
    (full_size == size(id) && text(id).starts_with(leading)).then_some(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_intact_values_are_identified() {
        for id in [id(7, Size::Small), id(123_456, Size::Large)] {
            let text = text(id);
            assert_eq!(identify(&text, text.len()), Some(id));
            assert_eq!(identify(&text[..PREVIEW_BYTES], text.len()), Some(id));
            assert_eq!(identify(&text[..PREVIEW_BYTES], PREVIEW_BYTES), None, "truncated");
            assert_eq!(
                identify(&format!("{}x", &text[..text.len() - 1]), text.len()),
                None,
                "damaged"
            );
        }
    }
}
