//! A file's bytes as text, whatever editor saved them.

/// What a file says, and where in it stood what is no text.
#[derive(Debug, Default)]
pub(super) struct Text {
    pub(super) text: String,
    /// Bytes of `text` at which a replacement character stands for what could not be read.
    pub(super) lost: Vec<usize>,
}

impl Text {
    /// UTF-8 or UTF-16, with a byte order mark or without; a file that ends its lines by CR alone has line feeds.
    pub(super) fn read(bytes: &[u8]) -> Text {
        let mut read = Text::default();
        match wide(bytes) {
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
            // As long as before, so that all places stay.
            read.text = read.text.replace('\r', "\n");
        }
        read
    }

    fn push(&mut self, c: Option<char>) {
        if c == Some('\u{feff}') && self.text.is_empty() {
            return;
        }
        if c.is_none() {
            self.lost.push(self.text.len());
        }
        self.text.push(c.unwrap_or(char::REPLACEMENT_CHARACTER));
    }

    /// Whether nothing is said: a disk that was full leaves no bytes, or zeros.
    pub(super) fn is_blank(&self) -> bool {
        self.text.chars().all(|c| c.is_whitespace() || c == '\0')
    }
}

/// The units of UTF-16: its mark comes first or, without one, a letter whose other half is zero.
fn wide(bytes: &[u8]) -> Option<impl Iterator<Item = u16>> {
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
    fn one_text_in_every_encoding() {
        let said = "# é\nlog = \"info\"\n";
        let wide = |bytes: fn(u16) -> [u8; 2], text: &str| text.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
        let marked = format!("\u{feff}{said}");
        for bytes in [
            said.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            wide(u16::to_le_bytes, &marked),
            wide(u16::to_be_bytes, &marked),
            wide(u16::to_le_bytes, said),
            wide(u16::to_be_bytes, said),
            said.replace('\n', "\r").into_bytes(),
        ] {
            let read = Text::read(&bytes);
            assert_eq!((read.text.as_str(), read.lost.len()), (said, 0), "{bytes:?}");
        }
    }

    #[test]
    fn what_is_no_text_has_a_place() {
        let read = Text::read(b"# f\xFCr\nnode = \"a\"\n");
        assert_eq!((read.text.as_str(), read.lost), ("# f\u{fffd}r\nnode = \"a\"\n", vec![3]));
        assert!(Text::read(b"").is_blank() && Text::read(&[0; 512]).is_blank() && Text::read(b"\xEF\xBB\xBF \r\n").is_blank());
        assert!(!Text::read(b"# nothing yet\n").is_blank());
    }
}
