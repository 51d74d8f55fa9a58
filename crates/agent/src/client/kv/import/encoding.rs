//! Presents a file as UTF-8, whether it was saved as UTF-8 or, as by Windows PowerShell's `>`, as
//! UTF-16.

use std::io::{self, BufRead, BufReader, Cursor, ErrorKind, Read};

/// Detects the encoding from the first bytes. JSON begins with an ASCII character, so this works
/// without a byte order mark too.
pub(super) fn utf8(mut input: impl Read + 'static) -> io::Result<Box<dyn BufRead>> {
    let mut start = Vec::new();
    input.by_ref().take(4).read_to_end(&mut start)?;
    let unit = match start[..] {
        [0xFF, 0xFE, 0, 0] | [0, 0, 0xFE, 0xFF] | [_, 0, 0, 0] | [0, 0, 0, _] => {
            return Err(invalid("it is UTF-32 or binary: save it as UTF-8"));
        }
        [0x1F, 0x8B, ..] => {
            return Err(invalid("it is compressed: use `gzip -dc FILE | bruit kv import -`"));
        }
        _ => bruit::text::detect_utf16(&start),
    };
    let input = BufReader::with_capacity(64 << 10, Cursor::new(start).chain(input));
    Ok(match unit {
        Some(unit) => Box::new(BufReader::new(Utf16 { input, unit })),
        None => Box::new(input),
    })
}

fn invalid(why: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why)
}

/// Yields one character per read, and so needs a buffer of at least four bytes.
struct Utf16<R> {
    input: R,
    unit: fn([u8; 2]) -> u16,
}

impl<R: BufRead> Utf16<R> {
    fn next_unit(&mut self) -> io::Result<u16> {
        let mut bytes = [0; 2];
        match self.input.read_exact(&mut bytes) {
            Err(e) if e.kind() == ErrorKind::UnexpectedEof => {
                Err(invalid("the UTF-16 text ends in the middle of a character"))
            }
            read => read.map(|()| (self.unit)(bytes)),
        }
    }
}

impl<R: BufRead> Read for Utf16<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.input.fill_buf()?.is_empty() {
            return Ok(0);
        }
        let first = self.next_unit()?;
        let second = if (0xD800..0xDC00).contains(&first) { Some(self.next_unit()?) } else { None };
        let character =
            char::decode_utf16([first].into_iter().chain(second)).next().and_then(Result::ok);
        Ok(character
            .ok_or_else(|| invalid("the UTF-16 text has an unpaired surrogate"))?
            .encode_utf8(buffer)
            .len())
    }
}
