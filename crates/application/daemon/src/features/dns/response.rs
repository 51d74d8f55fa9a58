//! Encodes a response record by record, so that no work is spent on records that do not fit.

use super::request::Request;
use hickory_proto::ProtoError;
use hickory_proto::op::{Edns, Header, HeaderCounts, Metadata, ResponseCode};
use hickory_proto::rr::rdata::opt::EdnsOption;
use hickory_proto::rr::{DNSClass, Name, RData, RecordType};
use hickory_proto::serialize::binary::{BinEncodable, BinEncoder, Place};

/// The size limit of a UDP response without EDNS (RFC 1035, section 4.2.1).
const MAX_PLAIN_UDP: u16 = 512;
/// The size limit of any UDP response. It avoids fragmentation at IPv6's minimum MTU: 1,280 bytes
/// less 48 of headers.
const MAX_UDP: u16 = 1_232;
/// The size of an OPT record without options.
const OPT_SIZE: usize = 11;
/// The option code of an extended error, and the size of one without text (RFC 8914, section 2).
const EXTENDED_ERROR_OPTION: u16 = 15;
const EXTENDED_ERROR_SIZE: usize = 6;
/// A compression pointer to the question's name, which follows the header of 12 bytes.
const QUESTION_POINTER: u16 = 0xC000 | 12;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Transport {
    Udp,
    Tcp,
}

/// The extended errors that the server uses (RFC 8914, section 4).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ExtendedError {
    StaleAnswer = 3,
    NotReady = 14,
    StaleNxDomain = 19,
    NotAuthoritative = 20,
}

/// What a response contains, for the metrics.
#[derive(Clone, Copy, Debug)]
pub(super) struct Summary {
    pub(super) code: ResponseCode,
    pub(super) extended_error: Option<ExtendedError>,
    /// Whether records other than additional ones were left out.
    pub(super) is_truncated: bool,
    /// Whether there is an answer, apart from an alias that was not asked for.
    pub(super) has_data: bool,
}

/// A response that is being encoded. Sections must be added in order: answers, authority,
/// additional.
pub(super) struct Response<'a> {
    encoder: BinEncoder<'a>,
    header: Header,
    header_place: Place<Header>,
    edns: Option<Edns>,
    /// The size that the records must not exceed, which leaves room for the OPT record.
    limit: usize,
    transport: Transport,
    ttl: u32,
    asks_for_alias: bool,
    summary: Summary,
}

impl<'a> Response<'a> {
    /// Starts a response in `buffer`, with the request's question.
    pub(super) fn new(
        buffer: &'a mut Vec<u8>,
        (header, request): (&Header, &Request),
        transport: Transport,
        ttl: u32,
        (code, extended_error): (ResponseCode, Option<ExtendedError>),
    ) -> Response<'a> {
        buffer.clear();
        let mut encoder = BinEncoder::new(buffer);
        let header_place = encoder.place().expect("the buffer is empty");
        if let Some(question) = &request.question {
            question.emit(&mut encoder).expect("a decoded question can be encoded");
        }
        let mut metadata = Metadata::response_from_request(&header.metadata);
        metadata.response_code = code;
        metadata.authoritative = matches!(code, ResponseCode::NoError | ResponseCode::NXDomain);
        let counts = HeaderCounts {
            queries: request.question.is_some().into(),
            answers: 0,
            authorities: 0,
            additionals: 0,
        };
        let edns = request.edns.map(|client| {
            let mut edns = Edns::new();
            edns.set_max_payload(MAX_UDP)
                .set_dnssec_ok(client.dnssec_ok)
                .set_rcode_high(code.high());
            if let Some(error) = extended_error {
                edns.options_mut().insert(EdnsOption::Unknown(
                    EXTENDED_ERROR_OPTION,
                    (error as u16).to_be_bytes().into(),
                ));
            }
            edns
        });
        let max_size = match transport {
            Transport::Udp => request
                .edns
                .map_or(MAX_PLAIN_UDP, |client| client.max_payload.clamp(MAX_PLAIN_UDP, MAX_UDP)),
            Transport::Tcp => u16::MAX,
        };
        let reserved = if edns.is_some() {
            OPT_SIZE + extended_error.map_or(0, |_| EXTENDED_ERROR_SIZE)
        } else {
            0
        };
        let limit = usize::from(max_size) - reserved;
        let summary = Summary { code, extended_error, is_truncated: false, has_data: false };
        Response {
            encoder,
            header: Header { metadata, counts },
            header_place,
            edns,
            limit,
            transport,
            ttl,
            asks_for_alias: (request.question.as_ref())
                .is_some_and(|question| question.query_type() == RecordType::CNAME),
            summary,
        }
    }

    pub(super) fn has_answers(&self) -> bool {
        self.header.counts.answers > 0
    }

    /// Adds a record for the question's name. If it does not fit, marks the response as truncated
    /// and returns `false`.
    pub(super) fn add_answer(&mut self, data: &RData) -> bool {
        self.add_answer_for(None, data)
    }

    /// Like [`add_answer`](Self::add_answer), but for the target of an alias if one is given.
    pub(super) fn add_answer_for(&mut self, target: Option<&Name>, data: &RData) -> bool {
        let fits = self.add(target, data);
        self.header.counts.answers += u16::from(fits);
        self.summary.has_data |= self.asks_for_alias || !matches!(data, RData::CNAME(_));
        self.summary.is_truncated |= !fits;
        fits
    }

    /// Declares the answers so far a sample, so that a client need not ask for those left out.
    pub(super) fn accept_sample(&mut self) {
        self.summary.is_truncated = false;
    }

    /// Adds an authority record. If it does not fit, marks the response as truncated.
    pub(super) fn add_authority(&mut self, owner: &Name, data: &RData) {
        let fits = self.add(Some(owner), data);
        self.header.counts.authorities += u16::from(fits);
        self.summary.is_truncated |= !fits;
    }

    /// Adds a record that the client can do without (RFC 2181, section 9). Returns whether it fits.
    pub(super) fn add_additional(&mut self, owner: &Name, data: &RData) -> bool {
        let fits = self.add(Some(owner), data);
        self.header.counts.additionals += u16::from(fits);
        fits
    }

    /// The size is checked afterwards, because the encoder's own limit applies to a name before it
    /// is compressed.
    fn add(&mut self, owner: Option<&Name>, data: &RData) -> bool {
        let start = self.encoder.offset();
        let fits = self.encode(owner, data).is_ok() && self.encoder.offset() <= self.limit;
        if !fits {
            self.encoder.set_offset(start);
            self.encoder.trim();
        }
        fits
    }

    /// Unlike hickory's `Record`, this compresses the question's name without a search, and however
    /// often it occurs.
    fn encode(&mut self, owner: Option<&Name>, data: &RData) -> Result<(), ProtoError> {
        let encoder = &mut self.encoder;
        match owner {
            Some(owner) => owner.emit(encoder)?,
            None => encoder.emit_u16(QUESTION_POINTER)?,
        }
        data.record_type().emit(encoder)?;
        DNSClass::IN.emit(encoder)?;
        encoder.emit_u32(self.ttl)?;
        let length_place = encoder.place::<u16>()?;
        data.emit(encoder)?;
        let length = encoder.len_since_place(&length_place) as u16;
        length_place.replace(encoder, length)
    }

    pub(super) fn finish(mut self) -> Summary {
        if let Some(edns) = &self.edns {
            edns.emit(&mut self.encoder).expect("room for the OPT record is reserved");
            self.header.counts.additionals += 1;
        }
        // The flag asks for a retry over TCP. If it is set there too, resolvers discard the
        // response.
        self.header.metadata.truncation =
            self.summary.is_truncated && self.transport == Transport::Udp;
        self.header_place
            .replace(&mut self.encoder, self.header)
            .expect("room for the header is reserved");
        self.summary
    }
}
