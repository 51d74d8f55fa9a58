//! Reads text files, accepting the encodings and line endings that common editors produce.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// The maximum size of a file: 1 MiB.
const MAX_FILE_SIZE: u64 = 1 << 20;

/// Reads a file in UTF-8 or UTF-16, without its byte order mark. Invalid bytes become replacement characters.
///
/// # Errors
/// Fails if the file cannot be read or is larger than 1 MiB.
pub fn read_text(path: &Path) -> io::Result<String> {
    Ok(Text::read(&read_bytes(path)?).text)
}

pub(super) fn read_bytes(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let size = File::open(path)?.take(MAX_FILE_SIZE + 1).read_to_end(&mut bytes)?;
    if size as u64 > MAX_FILE_SIZE { Err(io::Error::other("it is larger than 1 MiB")) } else { Ok(bytes) }
}

/// The decoded contents of a file, with the positions of any invalid bytes.
#[derive(Debug, Default)]
pub(super) struct Text {
    pub(super) text: String,
    /// The byte offsets in `text` at which a replacement character stands for invalid input.
    pub(super) invalid_offsets: Vec<usize>,
}

impl Text {
    /// Decodes UTF-8 or UTF-16, with or without a byte order mark. Bare CR line endings are converted to LF.
    pub(super) fn read(bytes: &[u8]) -> Text {
        let mut read = Text::default();
        match utf16_units(bytes) {
            Some(units) => char::decode_utf16(units).for_each(|unit| read.push(unit.ok())),
            None => {
                for chunk in bytes.utf8_chunks() {
                    chunk.valid().chars().for_each(|c| read.push(Some(c)));
                    if !chunk.invalid().is_empty() {
                        read.push(None);
                    }
                }
            }
        }
        if !read.text.contains('\n') {
            // The replacement has the same length, so the offsets remain valid.
            read.text = read.text.replace('\r', "\n");
        }
        read
    }

    fn push(&mut self, c: Option<char>) {
        if c == Some('\u{feff}') && self.text.is_empty() {
            return;
        }
        if c.is_none() {
            self.invalid_offsets.push(self.text.len());
        }
        self.text.push(c.unwrap_or(char::REPLACEMENT_CHARACTER));
    }

    /// Returns whether the text has only whitespace and NUL bytes. A write to a full disk can leave a file empty or zero-filled.
    pub(super) fn is_blank(&self) -> bool {
        self.text.chars().all(|c| c.is_whitespace() || c == '\0')
    }
}

/// Returns the code units if the input is UTF-16, which is detected by a byte order mark or by a zero byte in the first unit.
fn utf16_units(bytes: &[u8]) -> Option<impl Iterator<Item = u16>> {
    let unit = match bytes {
        [0xFF, 0xFE, ..] => u16::from_le_bytes,
        [0xFE, 0xFF, ..] => u16::from_be_bytes,
        [first, 0, ..] if *first != 0 => u16::from_le_bytes,
        [0, second, ..] if *second != 0 => u16::from_be_bytes,
        _ => return None,
    };
    Some(bytes.chunks(2).map(move |pair| unit([pair[0], *pair.get(1).unwrap_or(&0)])))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_encodings_decode_to_the_same_text() {
        let contents = "# é\nlog = \"info\"\n";
        let utf16_units = |bytes: fn(u16) -> [u8; 2], text: &str| text.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
        let marked = format!("\u{feff}{contents}");
        for bytes in [
            contents.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            utf16_units(u16::to_le_bytes, &marked),
            utf16_units(u16::to_be_bytes, &marked),
            utf16_units(u16::to_le_bytes, contents),
            utf16_units(u16::to_be_bytes, contents),
            contents.replace('\n', "\r").into_bytes(),
        ] {
            let read = Text::read(&bytes);
            assert_eq!((read.text.as_str(), read.invalid_offsets.len()), (contents, 0), "{bytes:?}");
        }
    }

    #[test]
    fn invalid_bytes_are_located_and_blank_files_detected() {
        let read = Text::read(b"# f\xFCr\nnode = \"a\"\n");
        assert_eq!((read.text.as_str(), read.invalid_offsets), ("# f\u{fffd}r\nnode = \"a\"\n", vec![3]));
        assert!(Text::read(b"").is_blank() && Text::read(&[0; 512]).is_blank() && Text::read(b"\xEF\xBB\xBF \r\n").is_blank());
        assert!(!Text::read(b"# nothing yet\n").is_blank());
    }
}
