//! Decodes the text files that users save, for the library and the agent. Not part of the stable
//! API.
//!
//! Text is UTF-8, unless a byte order mark declares UTF-16. The mark is removed, and line endings
//! are not changed. NUL is invalid, because it is the only sign of UTF-16 without a mark.

use encoding_rs::{Decoder, DecoderResult, UTF_8};
use std::borrow::Cow;
use std::io::{self, BufRead, ErrorKind, Read};
use zeroize::Zeroizing;

pub use bruit_node::text::name_some;

const REMEDY: &str = "save the file as UTF-8, or as UTF-16 with a byte order mark";

/// Decodes the contents of a file. UTF-8 is not copied.
///
/// # Errors
/// Fails with [`ErrorKind::InvalidData`] and the number of the first invalid line. The caller adds
/// the name of the file.
pub fn decode(bytes: &[u8]) -> io::Result<Cow<'_, str>> {
    let (text, _, is_invalid) = UTF_8.decode(bytes);
    if !is_invalid && !text.contains('\0') {
        return Ok(text);
    }
    // The file may hold keys.
    let text = Zeroizing::new(text.into_owned());
    let valid = text.chars().take_while(|c| ![char::REPLACEMENT_CHARACTER, '\0'].contains(c));
    Err(invalid(&format!("line {}", 1 + valid.filter(|c| *c == '\n').count())))
}

fn invalid(subject: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("{subject} is not valid text: {REMEDY}"))
}

/// Like [`decode`], for a stream. It yields UTF-8 up to the first invalid sequence, and then fails.
/// (`encoding_rs_io` would replace that sequence.) A read needs room for at least four bytes.
pub struct Reader<R> {
    input: R,
    decoder: Decoder,
    is_finished: bool,
    is_invalid: bool,
}

impl<R: BufRead> Reader<R> {
    /// Creates a reader that decodes `input`.
    pub fn new(input: R) -> Reader<R> {
        Reader { input, decoder: UTF_8.new_decoder(), is_finished: false, is_invalid: false }
    }
}

impl<R: BufRead> Read for Reader<R> {
    fn read(&mut self, output: &mut [u8]) -> io::Result<usize> {
        while !self.is_finished && !self.is_invalid {
            let input = self.input.fill_buf()?;
            let is_last = input.is_empty();
            let (result, read, written) =
                self.decoder.decode_to_utf8_without_replacement(input, output, is_last);
            self.input.consume(read);
            self.is_finished = is_last && result == DecoderResult::InputEmpty;
            self.is_invalid = matches!(result, DecoderResult::Malformed(..));
            let valid = output[..written].iter().position(|byte| *byte == 0).unwrap_or(written);
            self.is_invalid |= valid < written;
            if valid > 0 || (result == DecoderResult::OutputFull && !self.is_invalid) {
                return Ok(valid);
            }
        }
        if self.is_invalid { Err(invalid("it")) } else { Ok(0) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::BufReader;

    /// Returns what a stream yields if its input arrives in pieces of `size` bytes.
    fn stream(bytes: &[u8], size: usize) -> (Vec<u8>, bool) {
        let mut reader = BufReader::new(Reader::new(BufReader::with_capacity(size, bytes)));
        let mut text = Vec::new();
        let is_valid = io::copy(&mut reader, &mut text).is_ok();
        (text, is_valid)
    }

    #[test]
    fn all_encodings_decode_to_the_same_text() {
        for text in ["# é\nlog = \"info\"\n", "é 東京 🙂\r\n", "\u{fffd}", "a", ""] {
            let marked = format!("\u{feff}{text}");
            let utf16 = |order: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(order).collect();
            let files: [Vec<u8>; 4] = [
                text.into(),
                marked.clone().into(),
                utf16(u16::to_le_bytes),
                utf16(u16::to_be_bytes),
            ];
            for bytes in files {
                assert_eq!(decode(&bytes).unwrap(), text);
                for size in [1, 2, 3, 100] {
                    assert_eq!(stream(&bytes, size), (text.into(), true), "{bytes:?}");
                }
            }
        }
    }

    #[test]
    fn invalid_text_is_refused_with_its_line() {
        for (bytes, valid, line) in [
            (&b"a\n# f\xFCr\n"[..], "a\n# f", 2),
            (b"a\xC3", "a", 1),
            (b"\xEF\xBB", "", 1),
            (b"\xFF\xFEa\0\n\0\0\xD8b\0", "a\n", 2),
            (b"\xFF\xFEa\0\n", "a", 1),
        ] {
            let error = decode(bytes).unwrap_err().to_string();
            assert_eq!(error, format!("line {line} is not valid text: {REMEDY}"));
            for size in [1, 2, 3, 100] {
                assert_eq!(stream(bytes, size), (valid.into(), false), "{bytes:?}");
            }
        }
    }
}
