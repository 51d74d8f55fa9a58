//! Decodes the parts of a request that determine its response.

use hickory_proto::op::{Header, Query};
use hickory_proto::rr::{Name, RecordType};
use hickory_proto::serialize::binary::{BinDecodable, BinDecoder, DecodeError};

/// The maximum number of records in a request. A query has at most an OPT record and a signature, and IXFR adds an SOA record.
/// The limit bounds the time spent on following compression pointers.
const MAX_RECORDS: u32 = 8;

/// The sections of a request after its header.
#[derive(Default)]
pub(super) struct Request {
    pub(super) question: Option<Query>,
    pub(super) edns: Option<ClientEdns>,
}

/// The fixed fields of a request's OPT record (RFC 6891, section 6.1.3).
#[derive(Clone, Copy)]
pub(super) struct ClientEdns {
    pub(super) max_payload: u16,
    pub(super) version: u8,
    pub(super) dnssec_ok: bool,
}

impl Request {
    /// Returns `None` if the request is malformed.
    pub(super) fn read(header: &Header, decoder: &mut BinDecoder<'_>) -> Option<Request> {
        let counts = &header.counts;
        let before_additionals = u32::from(counts.answers) + u32::from(counts.authorities);
        let records = before_additionals + u32::from(counts.additionals);
        if counts.queries > 1 || records > MAX_RECORDS {
            return None;
        }
        let question = (counts.queries == 1).then(|| Query::read(decoder)).transpose().ok()?;
        let mut edns = None;
        for index in 0..records {
            if let Some((owner, found)) = read_record(decoder).ok()? {
                if edns.is_some() || !owner.is_root() || index < before_additionals {
                    return None;
                }
                edns = Some(found);
            }
        }
        Some(Request { question, edns })
    }
}

/// Reads a record, and returns it if it is an OPT record.
///
/// The record's data is skipped: no option changes the response, and hickory logs a warning for each malformed one, with which
/// a client could flood the log.
fn read_record(decoder: &mut BinDecoder<'_>) -> Result<Option<(Name, ClientEdns)>, DecodeError> {
    let (owner, record_type) = (Name::read(decoder)?, RecordType::read(decoder)?);
    let max_payload = decoder.read_u16()?.unverified();
    let [_, version, flags, _] = decoder.read_u32()?.unverified().to_be_bytes();
    let length = decoder.read_u16()?.unverified();
    decoder.read_slice(length.into())?;
    Ok((record_type == RecordType::OPT).then_some((owner, ClientEdns { max_payload, version, dnssec_ok: flags & 0x80 != 0 })))
}
