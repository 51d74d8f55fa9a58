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
pub(crate) const LONGEST: usize = MAX_RECORD + 4 * CHUNK;
/// The size of a position tag.
pub(crate) const TAG: usize = 10;
/// The size of a start record: header, position tag, an empty key, the kind of change, and an offset.
pub(crate) const START_RECORD: usize = HEADER + TAG + 2 + 8;
pub(crate) const GONE: u8 = 0;
pub(crate) const VALUE: u8 = 1;
/// The kind of change of a start record. Versions that do not know it refuse the log instead of misreading it.
const START: u8 = 2;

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

/// The position tag of a record at offset `at`, which is the first change of its body.
///
/// Recovery uses it to tell a record from a copy of one inside a value. It is encoded as the deletion of a key that does not
/// exist, so versions that do not know it ignore it.
pub(crate) fn tag(at: usize) -> [u8; TAG] {
    let [a, b, c, d, e, f, ..] = (at as u64).to_le_bytes();
    [8, 0xff, 0xb7, a, b, c, d, e, f, GONE]
}

/// The record that holds these encoded changes, for offset `at` of a log.
pub(crate) fn record(at: usize, changes: &[u8]) -> Vec<u8> {
    let length = ((TAG + changes.len()) as u32).to_le_bytes();
    let mut record = [&length[..], &[0; 4], &tag(at), changes].concat();
    let sum = sum(length, &record[HEADER..]);
    record[4..HEADER].copy_from_slice(&sum.to_le_bytes());
    record
}

/// The record that follows the magic in a log whose records before offset `start` were freed.
pub(crate) fn start_record(start: usize) -> Vec<u8> {
    record(MAGIC.len(), &[&[0, START][..], &(start as u64).to_le_bytes()].concat())
}

/// The offset of the first record of a log that begins with these bytes.
pub(crate) fn start(beginning: &[u8]) -> usize {
    let stated = |record: &[u8]| {
        let start = usize::try_from(u64::from_le_bytes(*record.last_chunk()?)).ok()?;
        (start >= MAGIC.len() + START_RECORD && record == start_record(start)).then_some(start)
    };
    beginning.get(MAGIC.len()..MAGIC.len() + START_RECORD).and_then(stated).unwrap_or(MAGIC.len())
}

/// Encodes the changes of a batch.
pub(crate) fn put_batch(out: &mut Vec<u8>, batch: &Batch) {
    batch.iter().for_each(|(key, value)| put_change(out, key, value.as_deref()));
}

/// Encodes one change.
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

/// The stored checksum of `record` XOR the computed one: zero if it is intact. The length field is taken to be the length of
/// the slice, which must hold at least a header.
pub(crate) fn syndrome(record: &[u8]) -> u32 {
    let stored = u32::from_le_bytes([record[4], record[5], record[6], record[7]]);
    stored ^ sum(((record.len() - HEADER) as u32).to_le_bytes(), &record[HEADER..])
}

/// One change of a record.
pub(crate) struct Change<'a> {
    /// Its place in the body.
    pub(crate) at: usize,
    /// The offset in the body at which it ends, and with it its value.
    pub(crate) end: usize,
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
        GONE => None,
        VALUE => Some(input.bytes(MAX_RECORD)?),
        _ => return Err(Malformed("an unknown change")),
    };
    Ok(Change { at, end: body - input.rest().len(), key, value })
}

fn sum(length: [u8; 4], body: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&length), body)
}
