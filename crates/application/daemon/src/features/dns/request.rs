//! Decodes the parts of a request that determine its response.

use hickory_proto::op::{Header, Query};
use hickory_proto::rr::{Name, RecordType};
use hickory_proto::serialize::binary::{BinDecodable, BinDecoder, DecodeError};

/// The maximum number of records in a request. A query has at most an OPT record and a signature,
/// and IXFR adds an SOA record. The limit bounds the time spent on following compression pointers.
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
    /// Reads a request. A malformed one has no question, but keeps its OPT record if that can be
    /// found (RFC 6891, section 7).
    pub(super) fn read(header: &Header, decoder: &mut BinDecoder<'_>) -> Request {
        let mut request = Request::default();
        if request.read_sections(header, decoder) != Some(true) {
            request.question = None;
        }
        request
    }

    /// Returns whether the sections follow the rules, or `None` if they cannot be decoded.
    fn read_sections(&mut self, header: &Header, decoder: &mut BinDecoder<'_>) -> Option<bool> {
        let counts = &header.counts;
        let before_additionals = u32::from(counts.answers) + u32::from(counts.authorities);
        let records = before_additionals + u32::from(counts.additionals);
        if u32::from(counts.queries) > MAX_RECORDS {
            return None;
        }
        for _ in 0..counts.queries {
            self.question = Some(Query::read(decoder).ok()?);
        }
        let mut is_valid = counts.queries <= 1 && records <= MAX_RECORDS;
        for index in 0..records.min(MAX_RECORDS) {
            if let Some((owner, found)) = read_record(decoder).ok()? {
                is_valid &= self.edns.is_none() && owner.is_root() && index >= before_additionals;
                self.edns.get_or_insert(found);
            }
            skip_data(decoder).ok()?;
        }
        Some(is_valid)
    }
}

/// Skips the data of a record: no option changes the response, and hickory logs a warning for each
/// malformed one, with which a client could flood the log.
fn skip_data(decoder: &mut BinDecoder<'_>) -> Result<(), DecodeError> {
    let length = decoder.read_u16()?.unverified();
    decoder.read_slice(length.into()).map(drop)
}

/// Reads the fields of a record that precede its data, and returns them if it is an OPT record.
fn read_record(decoder: &mut BinDecoder<'_>) -> Result<Option<(Name, ClientEdns)>, DecodeError> {
    let owner = Name::read(decoder)?;
    let record_type = RecordType::read(decoder)?;
    let max_payload = decoder.read_u16()?.unverified();
    let [_, version, flags, _] = decoder.read_u32()?.unverified().to_be_bytes();
    Ok((record_type == RecordType::OPT)
        .then_some((owner, ClientEdns { max_payload, version, dnssec_ok: flags & 0x80 != 0 })))
}
