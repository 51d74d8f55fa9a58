use bruit_proto::{Batch, Malformed, Reader, put_bytes, put_varint};
use std::{fmt, io};

/// What a log begins with: the number is [`FORMAT`].
pub const MAGIC: &[u8] = b"bruit 1\n";
/// The format that this version reads and writes.
pub const FORMAT: u32 = 1;
/// The most bytes that a batch may have: 16 MiB. The largest of ours, of the database, has 1 MiB.
pub const MAX_RECORD: usize = 16 << 20;

/// Length and sum.
pub(crate) const HEADER: usize = 8;
/// From this size on, a record of a log that is written anew takes no more rows: 64 KiB.
pub(crate) const CHUNK: usize = 64 << 10;
/// The longest body of a record: almost a chunk of keys and values, if each is of a byte with three more bytes about it, and
/// then a row of the largest.
const LONGEST: usize = MAX_RECORD + 4 * CHUNK;
const GONE: u8 = 0;
const VALUE: u8 = 1;

/// A later version wrote this, and this one would misread it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Later(What);

#[derive(Clone, Debug, PartialEq, Eq)]
enum What {
    Format(u32),
    /// Its place in the log.
    Record(usize),
}

impl Later {
    /// A record with a right checksum, at this place of the log, that cannot be read.
    pub(crate) fn record(at: usize) -> Later {
        Later(What::Record(at))
    }
}

impl fmt::Display for Later {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            What::Format(found) => write!(f, "has format {found}, and this version reads format {FORMAT}"),
            What::Record(at) => {
                write!(f, "has a record at byte {at} that this version, which reads format {FORMAT}, does not know")
            }
        }
    }
}

impl std::error::Error for Later {}

impl From<Later> for io::Error {
    fn from(later: Later) -> io::Error {
        io::Error::new(io::ErrorKind::Unsupported, later)
    }
}

/// Whether a file with this beginning is one that this version may work beside. Each file of a data directory that begins
/// with `bruit` and a number says by it what a version must read that runs there; any other may be whosever it is.
///
/// # Errors
/// [`Later`], if the number is higher than [`FORMAT`].
pub fn check(beginning: &[u8]) -> Result<(), Later> {
    let Some(rest) = beginning.strip_prefix(b"bruit ") else { return Ok(()) };
    let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let found = std::str::from_utf8(&rest[..digits]).ok().and_then(|number| number.parse().ok());
    match found.filter(|_| rest.get(digits).is_some_and(u8::is_ascii_whitespace)) {
        Some(found) if found > FORMAT => Err(Later(What::Format(found))),
        _ => Ok(()),
    }
}

/// Appends one batch as a record.
pub(crate) fn put(out: &mut Vec<u8>, batch: &Batch) {
    let start = begin(out);
    batch.iter().for_each(|(key, value)| put_change(out, key, value.as_deref()));
    finish(out, start);
}

/// Begins a record at the end of these bytes: its place, for [`finish`].
pub(crate) fn begin(out: &mut Vec<u8>) -> usize {
    out.extend_from_slice(&[0; HEADER]);
    out.len() - HEADER
}

/// Adds a change to the record that was begun.
pub(crate) fn put_change(out: &mut Vec<u8>, key: &[u8], value: Option<&[u8]>) {
    put_bytes(out, key);
    match value {
        None => put_varint(out, GONE.into()),
        Some(value) => {
            out.push(VALUE);
            put_bytes(out, value);
        }
    }
}

/// Writes length and sum of the record that was begun there.
pub(crate) fn finish(out: &mut [u8], start: usize) {
    let length = ((out.len() - start - HEADER) as u32).to_le_bytes();
    let sum = sum(length, &out[start + HEADER..]).to_le_bytes();
    out[start..start + 4].copy_from_slice(&length);
    out[start + 4..start + HEADER].copy_from_slice(&sum);
}

/// Bytes of the record of a batch, at most.
pub(crate) fn size(batch: &Batch) -> usize {
    let change = |(key, value): &(Vec<u8>, Option<Vec<u8>>)| 11 + key.len() + value.as_ref().map_or(0, Vec::len);
    HEADER + batch.iter().map(change).sum::<usize>()
}

/// Bytes of the record that begins so, by its own account; `None` if no record is as long.
pub(crate) fn stated(header: &[u8]) -> Option<usize> {
    let length = u32::from_le_bytes(*header.first_chunk()?) as usize;
    (length <= LONGEST).then_some(HEADER + length)
}

/// The body of the record at the front.
pub(crate) fn body(log: &[u8]) -> Result<&[u8], Malformed> {
    let mut input = Reader::new(log);
    let torn = |_| Malformed("a torn record");
    let (length, wanted) = (input.array::<4>().map_err(torn)?, u32::from_le_bytes(input.array().map_err(torn)?));
    let body = input.take(u32::from_le_bytes(length) as usize).map_err(torn)?;
    if sum(length, body) != wanted {
        return Err(Malformed("a record with a wrong checksum"));
    }
    Ok(body)
}

/// One change of a record.
pub(crate) struct Change<'a> {
    /// Its place in the body.
    pub(crate) at: usize,
    pub(crate) key: &'a [u8],
    /// `None`: gone.
    pub(crate) value: Option<&'a [u8]>,
}

/// The changes of a body, in order; the first that cannot be read is the last.
pub(crate) fn changes(body: &[u8]) -> impl Iterator<Item = Result<Change<'_>, Malformed>> {
    let mut input = Reader::new(body);
    std::iter::from_fn(move || {
        let at = body.len() - input.rest().len();
        (!input.is_empty()).then(|| {
            let change = change(&mut input, at);
            if change.is_err() {
                input = Reader::new(&[]);
            }
            change
        })
    })
}

fn change<'a>(input: &mut Reader<'a>, at: usize) -> Result<Change<'a>, Malformed> {
    let key = input.bytes(MAX_RECORD)?;
    let value = match input.u8()? {
        GONE => None,
        VALUE => Some(input.bytes(MAX_RECORD)?),
        _ => return Err(Malformed("an unknown change")),
    };
    Ok(Change { at, key, value })
}

fn sum(length: [u8; 4], body: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&length), body)
}
