//! Decodes the text files that users save: UTF-8 or UTF-16 in either byte order, with or without a
//! byte order mark. Also shortens the lists in messages for them.

use std::borrow::Cow;

const BYTE_ORDER_MARK: char = '\u{feff}';

/// Returns the function that reads a code unit if a file that begins with `start` is UTF-16, and
/// `None` otherwise.
///
/// Without a byte order mark, UTF-16 is recognised by the zero byte in its first character, which
/// must be ASCII or Latin-1.
pub fn detect_utf16(start: &[u8]) -> Option<fn([u8; 2]) -> u16> {
    match start {
        [0xFF, 0xFE, ..] | [1..=0xFF, 0, ..] => Some(u16::from_le_bytes),
        [0xFE, 0xFF, ..] | [0, 1..=0xFF, ..] => Some(u16::from_be_bytes),
        _ => None,
    }
}

/// Iterates over the characters after the byte order mark, with `None` for each invalid sequence.
///
/// It makes no copy of the text, so it is suitable for secrets.
pub fn chars(bytes: &[u8]) -> impl Iterator<Item = Option<char>> {
    let all: Box<dyn Iterator<Item = Option<char>>> = match detect_utf16(bytes) {
        Some(unit) => {
            let (pairs, odd_byte) = bytes.as_chunks();
            // A tool that is unaware of UTF-16 may have appended a newline, or removed half of one.
            let is_truncated =
                odd_byte.iter().any(|byte| *byte != 0 && !byte.is_ascii_whitespace());
            Box::new(
                char::decode_utf16(pairs.iter().copied().map(unit))
                    .map(Result::ok)
                    .chain(is_truncated.then_some(None)),
            )
        }
        None => Box::new(bytes.utf8_chunks().flat_map(|chunk| {
            let is_invalid = !chunk.invalid().is_empty();
            chunk.valid().chars().map(Some).chain(is_invalid.then_some(None))
        })),
    };
    all.skip_while(|c| *c == Some(BYTE_ORDER_MARK))
}

/// Decodes a file that must be valid. UTF-8 is not copied, and line endings are not changed.
///
/// # Errors
/// Returns the text before the first invalid sequence.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, String> {
    if let (None, Ok(text)) = (detect_utf16(bytes), str::from_utf8(bytes)) {
        return Ok(text.trim_start_matches(BYTE_ORDER_MARK).into());
    }
    let mut text = String::new();
    for c in chars(bytes) {
        let Some(c) = c else { return Err(text) };
        text.push(c);
    }
    Ok(text.into())
}

/// The decoded contents of a file, with the positions of any invalid bytes.
#[derive(Debug, Default)]
pub struct Text {
    /// The text, in which lines end with LF or CRLF.
    pub text: String,
    /// The byte offsets in `text` at which a replacement character stands for invalid input.
    pub invalid_offsets: Vec<usize>,
}

impl Text {
    /// Decodes a file. Bare CR line endings are converted to LF.
    pub fn read(bytes: &[u8]) -> Text {
        let mut read = Text::default();
        for c in chars(bytes) {
            if c.is_none() {
                read.invalid_offsets.push(read.text.len());
            }
            read.text.push(c.unwrap_or(char::REPLACEMENT_CHARACTER));
        }
        if !read.text.contains('\n') {
            // The replacement has the same length, so the offsets remain valid.
            read.text = read.text.replace('\r', "\n");
        }
        read
    }

    /// Returns whether the text has only whitespace and NUL bytes. A write to a full disk can leave
    /// a file empty or zero-filled.
    pub fn is_blank(&self) -> bool {
        self.text.chars().all(|c| c.is_whitespace() || c == '\0')
    }
}

/// Lists the first `max` items for the description of a problem, and counts the rest.
pub fn name_some(items: &[impl ToString], max: usize) -> String {
    let named = items.iter().take(max).map(ToString::to_string).collect::<Vec<_>>().join(", ");
    match items.len().saturating_sub(max) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_encodings_decode_to_the_same_text() {
        for contents in ["# é\nlog = \"info\"\n", "é 東京 🙂\r\n", "a", ""] {
            for saved in [contents.to_owned(), format!("\u{feff}{contents}")] {
                let utf16 = |order: fn(u16) -> [u8; 2]| {
                    saved.encode_utf16().flat_map(order).collect::<Vec<u8>>()
                };
                for bytes in
                    [utf16(u16::to_le_bytes), utf16(u16::to_be_bytes), saved.clone().into_bytes()]
                {
                    let read = Text::read(&bytes);
                    assert_eq!(
                        (read.text.as_str(), read.invalid_offsets.len()),
                        (contents, 0),
                        "{bytes:?}"
                    );
                    assert_eq!(decode(&bytes), Ok(contents.into()), "{bytes:?}");
                }
            }
        }
        assert_eq!(Text::read(b"a\rb\r").text, "a\nb\n");
    }

    #[test]
    fn invalid_bytes_are_located() {
        for (bytes, text, invalid_offset) in [
            (&b"# f\xFCr\nnode = \"a\"\n"[..], "# f\u{fffd}r\nnode = \"a\"\n", Some(3)),
            (b"\xFF\xFEa\0\0\xD8b\0", "a\u{fffd}b", Some(1)),
            (b"a\0b", "a\u{fffd}", Some(1)),
            (b"a\0\n", "a", None),
            (b"\0a\0", "a", None),
        ] {
            let read = Text::read(bytes);
            assert_eq!(
                (read.text.as_str(), read.invalid_offsets.as_slice()),
                (text, invalid_offset.as_slice())
            );
            assert_eq!(
                decode(bytes).err().as_deref(),
                invalid_offset.map(|offset| &text[..offset])
            );
        }
    }

    #[test]
    fn blank_files_are_detected() {
        assert!(
            Text::read(b"").is_blank()
                && Text::read(&[0; 512]).is_blank()
                && Text::read(b"\xEF\xBB\xBF \r\n").is_blank()
        );
        assert!(!Text::read(b"# nothing yet\n").is_blank());
    }
}
