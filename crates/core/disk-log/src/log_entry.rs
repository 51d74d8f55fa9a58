//! The on-disk format: magic, records and changes. The crate documentation shows the layout.

use bruit_proto::{Batch, Malformed, Reader, put_bytes, put_varint};
use std::io;

/// The first bytes of a log. The number is [`FORMAT`].
pub const MAGIC: &[u8] = b"bruit 1\n";
/// The format of a new log.
pub const FORMAT: u32 = 1;
/// The first bytes of a log whose format was [raised](crate::Table::raise_format).
pub(crate) const RAISED_MAGIC: &[u8] = b"bruit 2\n";
/// The highest format that this version reads. Its records are the same as in [`FORMAT`].
pub const MAX_FORMAT: u32 = 2;
/// Maximum size of the batches of one record: 16 MiB. The largest batch that bruit writes, for the
/// key-value store, is 1 MiB.
pub const MAX_RECORD: usize = 16 << 20;

/// The size of a record header: length and checksum.
pub(crate) const HEADER: usize = 8;
/// Compaction starts a new record once the current one reaches 64 KiB.
pub(crate) const CHUNK: usize = 64 << 10;
/// Maximum size of a record body: almost a [`CHUNK`] of one-byte keys and values with three bytes
/// of overhead each, followed by a row of the maximum size.
pub(crate) const MAX_BODY: usize = MAX_RECORD + 4 * CHUNK;
/// The size of a position tag.
pub(crate) const TAG: usize = 10;
/// The size of a start record: header, position tag, an empty key, the kind of change, and an
/// offset.
pub(crate) const START_RECORD: usize = HEADER + TAG + 2 + 8;
/// The end of the *head*: the magic, and a start record or a length record of the same size.
pub(crate) const HEAD: usize = MAGIC.len() + START_RECORD;
pub(crate) const DELETE: u8 = 0;
pub(crate) const VALUE: u8 = 1;
/// The first change of the first record in a *run*, whose records are synced together. Like a
/// position tag, it deletes a key that does not exist.
pub(crate) const BEGINS_RUN: &[u8] = &[2, 0xff, 0xba, DELETE];
/// The same for each later record of the run, the last of which is synced at once.
pub(crate) const CONTINUES_RUN: &[u8] = &[2, 0xff, 0xb9, DELETE];
/// The kind of change of a start record. Versions that do not know it refuse the log instead of
/// misreading it.
const START: u8 = 2;

/// The error returned for a file written by a later version, which this version would misread.
///
/// The message is meant to follow the file's name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}, and this version reads up to format {MAX_FORMAT}")]
pub struct UnsupportedFormat(Cause);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
enum Cause {
    #[error("has format {0}")]
    Format(u32),
    /// The offset of a record that cannot be decoded.
    #[error("has a record at byte {0} that cannot be decoded")]
    Record(usize),
}

impl UnsupportedFormat {
    /// Creates the error for a record at offset `at` that has a correct checksum but cannot be
    /// decoded.
    pub(crate) fn record(at: usize) -> UnsupportedFormat {
        UnsupportedFormat(Cause::Record(at))
    }
}

impl From<UnsupportedFormat> for io::Error {
    fn from(error: UnsupportedFormat) -> io::Error {
        io::Error::new(io::ErrorKind::Unsupported, error)
    }
}

/// Checks the first bytes of a file in the data directory for compatibility with this version.
///
/// A file that starts with `bruit` and a number declares the format that a version must support to
/// use the directory. Any other file is ignored.
///
/// # Errors
/// Returns [`UnsupportedFormat`] if the number is higher than [`MAX_FORMAT`].
pub fn check_format(prefix: &[u8]) -> Result<(), UnsupportedFormat> {
    let Some(rest) = prefix.strip_prefix(b"bruit ") else { return Ok(()) };
    let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
    if !rest.get(digits).is_some_and(u8::is_ascii_whitespace) {
        return Ok(());
    }
    match std::str::from_utf8(&rest[..digits]).ok().and_then(|number| number.parse().ok()) {
        Some(found) if found > MAX_FORMAT => Err(UnsupportedFormat(Cause::Format(found))),
        _ => Ok(()),
    }
}

/// Returns the position tag of a record at offset `at`. The tag is the first change of the record's
/// body.
///
/// Recovery uses it to distinguish a record from a copy of one inside a value. It is encoded as the
/// deletion of a key that does not exist, so versions that do not know it ignore it.
pub(crate) fn tag(at: usize) -> [u8; TAG] {
    let [a, b, c, d, e, f, ..] = (at as u64).to_le_bytes();
    [8, 0xff, 0xb7, a, b, c, d, e, f, DELETE]
}

/// Builds the record that holds these encoded changes, for offset `at` of a log.
pub(crate) fn record(at: usize, changes: &[u8]) -> Vec<u8> {
    let length = ((TAG + changes.len()) as u32).to_le_bytes();
    let mut record = [&length[..], &[0; 4], &tag(at), changes].concat();
    let checksum = checksum(length, &record[HEADER..]);
    record[4..HEADER].copy_from_slice(&checksum.to_le_bytes());
    record
}

/// Builds the record that follows the magic in a log whose records before offset `start` were
/// freed.
pub(crate) fn start_record(start: usize) -> Vec<u8> {
    record(MAGIC.len(), &[&[0, START][..], &(start as u64).to_le_bytes()].concat())
}

/// Returns the offset of the first record of a log that begins with these bytes.
pub(crate) fn start(prefix: &[u8]) -> usize {
    let stated = |record: &[u8]| {
        let start = usize::try_from(u64::from_le_bytes(*record.last_chunk()?)).ok()?;
        (start >= HEAD && record == start_record(start)).then_some(start)
    };
    prefix.get(MAGIC.len()..HEAD).and_then(stated).unwrap_or(MAGIC.len())
}

/// Builds the record that follows the magic in a log that has at least `length` bytes. Like a
/// position tag, it deletes a key that does not exist.
pub(crate) fn length_record(length: usize) -> Vec<u8> {
    let [a, b, c, d, e, f, ..] = (length as u64).to_le_bytes();
    record(MAGIC.len(), &[8, 0xff, 0xb8, a, b, c, d, e, f, DELETE])
}

/// Returns the length that a log with these first bytes must have, if it has a length record. One
/// that was copied while it was being overwritten demands only the head.
pub(crate) fn recorded_length(prefix: &[u8]) -> Option<usize> {
    const NUMBER: usize = HEADER + TAG + 3;
    let record = prefix.get(MAGIC.len()..HEAD)?;
    if record[HEADER..NUMBER] != length_record(0)[HEADER..NUMBER] {
        return None;
    }
    let bytes = record[NUMBER..START_RECORD - 1].iter();
    let length = bytes.rfold(0, |length, byte| length << 8 | usize::from(*byte));
    Some(if record == length_record(length) { length } else { HEAD })
}

/// Encodes the changes of a batch.
pub(crate) fn put_batch(out: &mut Vec<u8>, batch: &Batch) {
    for (key, value) in batch.iter() {
        put_change(out, key, value.as_deref());
    }
}

/// Encodes one change.
pub(crate) fn put_change(out: &mut Vec<u8>, key: &[u8], value: Option<&[u8]>) {
    put_bytes(out, key);
    match value {
        None => put_varint(out, DELETE.into()),
        Some(value) => {
            out.push(VALUE);
            put_bytes(out, value);
        }
    }
}

/// Returns an upper bound on the size of a batch's record, in bytes.
pub(crate) fn size(batch: &Batch) -> usize {
    let change = |(key, value): &(Vec<u8>, Option<Vec<u8>>)| {
        11 + key.len() + value.as_ref().map_or(0, Vec::len)
    };
    HEADER + batch.iter().map(change).sum::<usize>()
}

/// Returns the size of a record according to its header, or `None` if the length field is
/// incomplete or exceeds the maximum.
pub(crate) fn declared_size(header: &[u8]) -> Option<usize> {
    let length = u32::from_le_bytes(*header.first_chunk()?) as usize;
    (length <= MAX_BODY).then_some(HEADER + length)
}

/// Returns the stored checksum of `record` XOR the computed one, which is zero if the record is
/// intact. The length field is taken to be the length of the slice, which must hold at least a
/// header.
pub(crate) fn syndrome(record: &[u8]) -> u32 {
    let stored = u32::from_le_bytes([record[4], record[5], record[6], record[7]]);
    stored ^ checksum(((record.len() - HEADER) as u32).to_le_bytes(), &record[HEADER..])
}

/// One change of a record.
pub(crate) struct Change<'a> {
    /// The offset of the change in the body.
    pub(crate) at: usize,
    /// The offset in the body at which the change, and thus its value, ends.
    pub(crate) end: usize,
    pub(crate) key: &'a [u8],
    /// The new value, or `None` for a deletion.
    pub(crate) value: Option<&'a [u8]>,
}

/// Iterates over the changes of a record body, and stops after the first one that cannot be
/// decoded.
pub(crate) fn changes(body: &[u8]) -> impl Iterator<Item = Result<Change<'_>, Malformed>> {
    let mut input = Reader::new(body);
    std::iter::from_fn(move || {
        let at = body.len() - input.rest().len();
        (!input.is_empty()).then(|| {
            let change = change(&mut input, at, body.len());
            if change.is_err() {
                input = Reader::new(&[]);
            }
            change
        })
    })
}

fn change<'a>(input: &mut Reader<'a>, at: usize, body: usize) -> Result<Change<'a>, Malformed> {
    let key = input.bytes(MAX_RECORD)?;
    let value = match input.u8()? {
        DELETE => None,
        VALUE => Some(input.bytes(MAX_RECORD)?),
        _ => return Err(Malformed("unknown operation")),
    };
    Ok(Change { at, end: body - input.rest().len(), key, value })
}

fn checksum(length: [u8; 4], body: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&length), body)
}
