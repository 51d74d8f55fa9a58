use crate::frames::MAX_FRAME;
use bruit_proto::{Malformed, Reader, Wire, put_varint, varint_size};

/// The first tag whose messages are prefixed with their length. Lower tags belong to membership and
/// events, and every release decodes them without a prefix. An idle cluster sends little else.
pub const FIRST_LENGTH_PREFIXED_TAG: u8 = 44;

/// The flag that marks the first byte of a length prefix. The byte also holds the low six bits of
/// the length.
const LENGTH: u8 = 0x80;
/// The flag that indicates that the remaining bits of the length follow as a varint.
const LONG: u8 = 0x40;
const LOW: u64 = 0x3F;

/// Returns the size of the length prefix for a message of `size` bytes: 1 below 64, 2 below 8 KiB,
/// and at most 3 in a frame.
pub const fn length_size(size: usize) -> usize {
    let high = size as u64 >> 6;
    if high == 0 { 1 } else { 1 + varint_size(high) }
}

/// Appends an encoded message, with a length prefix if its tag requires one.
pub fn put_message<M: Wire>(out: &mut Vec<u8>, message: &M) {
    let start = out.len();
    message.encode(out);
    if out.get(start).is_none_or(|tag| *tag < FIRST_LENGTH_PREFIXED_TAG) {
        return;
    }
    let size = (out.len() - start) as u64;
    let end = out.len();
    let high = size >> 6;
    out.push(LENGTH | if high > 0 { LONG } else { 0 } | (size & LOW) as u8);
    if high > 0 {
        put_varint(out, high);
    }
    let length = out.len() - end;
    out[start..].rotate_right(length);
}

/// Decodes the next message of a packet or frame. Returns `None` after skipping an unknown
/// length-prefixed message, which may come from another version or from a protocol that this node
/// does not run.
///
/// # Errors
/// [`Malformed`] if the message is invalid. The rest of the input is then unreadable.
pub fn take_message<M: Wire>(input: &mut Reader<'_>) -> Result<Option<M>, Malformed> {
    match input.peek() {
        Some(LENGTH..) => {}
        Some(FIRST_LENGTH_PREFIXED_TAG..) => return Err(Malformed("message without its length")),
        _ => return M::decode(input).map(Some),
    }
    let size = length(input)?;
    let mut message = Reader::new(input.take(size)?);
    match M::decode(&mut message) {
        Ok(_) if !message.is_empty() => Err(Malformed("message shorter than its length")),
        Ok(message) => Ok(Some(message)),
        Err(Malformed::UNKNOWN) => Ok(None),
        Err(reason) => Err(reason),
    }
}

fn length(input: &mut Reader<'_>) -> Result<usize, Malformed> {
    let first = input.u8()?;
    let high = if first & LONG == 0 { 0 } else { input.varint()? };
    if high > (MAX_FRAME as u64) >> 6 {
        return Err(Malformed("message longer than a frame"));
    }
    let size = high << 6 | u64::from(first) & LOW;
    if size == 0 || (first & LONG != 0) != (high > 0) {
        return Err(Malformed("length not in its shortest form"));
    }
    Ok(size as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A message with a tag and a length-prefixed payload. Only tags 7 and 200 decode.
    #[derive(Debug, PartialEq)]
    struct Known(u8, Vec<u8>);

    impl Wire for Known {
        fn encode(&self, out: &mut Vec<u8>) {
            out.push(self.0);
            bruit_proto::put_bytes(out, &self.1);
        }
        fn decode(input: &mut Reader<'_>) -> Result<Known, Malformed> {
            match input.u8()? {
                tag @ (7 | 200) => Ok(Known(tag, input.bytes(MAX_FRAME)?.to_vec())),
                _ => Err(Malformed::UNKNOWN),
            }
        }
    }

    fn encoded(tag: u8, len: usize) -> Vec<u8> {
        let mut out = vec![9];
        put_message(&mut out, &Known(tag, vec![tag; len]));
        out.split_off(1)
    }

    /// Tag 200 gets a length prefix, and tag 7 does not.
    #[test]
    fn messages_round_trip_with_the_expected_size() {
        for len in [0, 1, 61, 62, 126, 8_100, 8_200, 200_000] {
            let plain = Known(7, vec![7; len]).size();
            assert_eq!(encoded(7, len).len(), plain);
            let prefixed = encoded(200, len);
            assert_eq!(prefixed.len(), plain + length_size(plain), "{len}");
            let mut input = Reader::new(&prefixed);
            assert_eq!(take_message(&mut input), Ok(Some(Known(200, vec![200; len]))));
            assert!(input.is_empty());
        }
        assert_eq!([63, 64, 8_191, 8_192].map(length_size), [1, 2, 2, 3]);
    }

    #[test]
    fn unknown_messages_are_skipped() {
        let bytes = [encoded(56, 100), encoded(201, 0), encoded(7, 3)].concat();
        let mut input = Reader::new(&bytes);
        let mut next = || take_message::<Known>(&mut input);
        assert_eq!([next(), next(), next()], [Ok(None), Ok(None), Ok(Some(Known(7, vec![7; 3])))]);
    }

    #[test]
    fn invalid_length_prefixes_are_rejected() {
        let reason = |bytes: &[u8]| take_message::<Known>(&mut Reader::new(bytes)).unwrap_err().0;
        assert_eq!(reason(&[0x80]), "length not in its shortest form");
        assert_eq!(reason(&[0xC2, 0, 200, 0]), "length not in its shortest form");
        assert_eq!(reason(&[0xC0, 0x81, 0x80, 1]), "message longer than a frame");
        assert_eq!(reason(&[0x83, 200, 0]), "truncated");
        assert_eq!(reason(&[0x83, 200, 0, 0]), "message shorter than its length");
        assert_eq!(reason(&[0x82, 200, 1]), "truncated");
        assert_eq!(reason(&[60, 0]), "message without its length");
    }
}
