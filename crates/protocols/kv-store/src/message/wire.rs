//! The encoding of [`Message`], which `docs/internals/wire.md` specifies.
//!
//! Some variants share a tag, and differ in a value that the others never have. That list is
//! closed: a new message takes the next kind of [`FRAMED`].

use super::{Header, LifetimeAnswer, MAX_ITEMS, Message, Report, UpdatePiece};
use crate::catch_up::Freshness;
use crate::compare::{RangeChecksums, Repair};
use crate::generation::{Generation, MAX_REFUSALS, Refusal, Source};
use crate::item::KeyVersion;
use crate::key_hash::KeyHash;
use crate::origin::Origin;
use crate::peer_generations::{GenerationProgress, Stance};
use crate::row::Lifetime;
use crate::tree::Root;
use bruit_antientropy::PIECE_SIZE;
use bruit_data_structures::Hlc;
use bruit_proto::{Malformed, PeerId, Reader, Wall, Wire, put_bytes, put_varint, varint_size};

const UPDATE: u8 = 120;
const ACK_REQUEST: u8 = 121;
const ACK: u8 = 122;
const HANDSHAKE: u8 = 123;
const REPAIR: u8 = 124;
/// A length, one of the kinds below, and its fields. A receiver ignores any further bytes.
const FRAMED: u8 = 125;

const HANDSHAKE_WITH_GENERATION: u8 = 0;
const DONATION: u8 = 1;
const SURVEY: u8 = 2;
const REPORT: u8 = 3;
const LIFETIME_REQUEST: u8 = 4;
const LIFETIME: u8 = 5;
const VERIFYING: u8 = 6;
const PROBE: u8 = 7;
const PROBE_REPLY: u8 = 8;
const ABSENCE: u8 = 9;
const STOPPED_DISKS: u8 = 10;

const HEADER_SIZE: usize = 4;
/// The bytes that a [`Message::Update`] takes besides its items.
pub(crate) const UPDATE_OVERHEAD: usize = 1 + 16 + 2;
/// The bytes of a [`Message::UpdatePiece`] besides its part of the update: its tags, its offset and
/// size, its length, and the header.
pub(crate) const PIECE_OVERHEAD: usize = 3 + 8 + 2 + HEADER_SIZE;

impl Wire for Message {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Message::Handshake { origin, is_request, progress: None } => {
                out.push(HANDSHAKE);
                origin.encode(out);
                out.push((*is_request).into());
            }
            Message::Handshake { origin, is_request, progress: Some(progress) } => {
                put_framed(out, HANDSHAKE_WITH_GENERATION, |out| {
                    origin.encode(out);
                    out.push((*is_request).into());
                    put_progress(out, progress);
                })
            }
            Message::Absence { millis } => put_framed(out, ABSENCE, |out| put_varint(out, *millis)),
            Message::StoppedDisks { members } => put_framed(out, STOPPED_DISKS, |out| {
                members.iter().for_each(|member| put_words(out, &[member.0]));
            }),
            Message::Update { root, last, items } => {
                out.push(UPDATE);
                put_words(out, &[root.id().0, last.0]);
                put_list(out, items);
            }
            Message::UpdateNotice { root, last } => {
                Message::Update { root: *root, last: *last, items: Vec::new() }.encode(out)
            }
            Message::UpdatePiece(piece) => put_repair(out, &piece_of_update(piece)),
            Message::Receipt { header } => {
                let empty = UpdatePiece { header: *header, at: 0, size: 0, part: Vec::new() };
                put_repair(out, &piece_of_update(&empty));
            }
            Message::AckRequest { id, versions } => {
                out.push(ACK_REQUEST);
                put_varint(out, (*id).into());
                put_list(out, versions);
            }
            Message::Barrier { id } => {
                Message::AckRequest { id: *id, versions: Vec::new() }.encode(out)
            }
            Message::Ack { id, on_disk } => {
                out.push(ACK);
                put_varint(out, (*id).into());
                out.push((*on_disk).into());
            }
            Message::Repair(message) => put_repair(out, message),
            Message::Probe => put_framed(out, PROBE, |_| {}),
            Message::ProbeReply { freshness, checksums } => put_framed(out, PROBE_REPLY, |out| {
                out.push(*freshness as u8);
                put_words(out, checksums);
            }),
            Message::LifetimeRequest { version, id } => put_framed(out, LIFETIME_REQUEST, |out| {
                version.encode(out);
                out.extend(id.to_be_bytes());
            }),
            Message::Lifetime(answer) => put_framed(out, LIFETIME, |out| {
                answer.key.encode(out);
                put_varint(out, answer.lifetime.until);
                put_varint(out, answer.lifetime.horizon);
                out.extend(answer.id.to_be_bytes());
                out.push(answer.is_confirmed.into());
            }),
            Message::Verifying => put_framed(out, VERIFYING, |_| {}),
            Message::EntryRequest { version } => put_repair(out, &entry_request(*version)),
            Message::Survey { id, horizon } => {
                put_framed(out, SURVEY, |out| put_words(out, &[*id, horizon.0]))
            }
            Message::Report(report) => put_framed(out, REPORT, |out| put_report(out, report)),
            Message::Donation { source } => put_framed(out, DONATION, |out| source.encode(out)),
            Message::Unknown { bytes } => {
                out.push(FRAMED);
                put_bytes(out, bytes);
            }
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(match input.u8()? {
            UPDATE => {
                let root = Root::from_id(PeerId(input.u64()?));
                let last = PeerId(input.u64()?);
                match take_list(input)? {
                    items if items.is_empty() => Message::UpdateNotice { root, last },
                    items => Message::Update { root, last, items },
                }
            }
            ACK_REQUEST => Message::ack_request(take_u32(input)?, take_list(input)?),
            ACK => Message::Ack { id: take_u32(input)?, on_disk: take_bool(input)? },
            HANDSHAKE => Message::Handshake {
                origin: Origin::decode(input)?,
                is_request: take_bool(input)?,
                progress: None,
            },
            REPAIR => from_repair(Repair::decode(input)?),
            FRAMED => decode_framed(input.bytes(PIECE_SIZE)?)?,
            _ => return Err(Malformed::UNKNOWN),
        })
    }

    fn size(&self) -> usize {
        match self {
            Message::Handshake { origin, progress: None, .. } => 2 + origin.size(),
            Message::Update { items, .. } => 1 + 16 + list_size(items),
            Message::UpdatePiece(UpdatePiece { part, .. }) => piece_size(part.len()),
            Message::Receipt { .. } => piece_size(0),
            Message::AckRequest { id, versions } => {
                1 + varint_size((*id).into()) + list_size(versions)
            }
            Message::Ack { id, .. } => 2 + varint_size((*id).into()),
            Message::Repair(message) => 1 + message.size(),
            // The others are short and rare.
            _ => {
                let mut encoded = Vec::new();
                self.encode(&mut encoded);
                encoded.len()
            }
        }
    }
}

fn put_framed(out: &mut Vec<u8>, kind: u8, put_fields: impl FnOnce(&mut Vec<u8>)) {
    let mut frame = vec![kind];
    put_fields(&mut frame);
    out.push(FRAMED);
    put_bytes(out, &frame);
}

fn decode_framed(bytes: &[u8]) -> Result<Message, Malformed> {
    let input = &mut Reader::new(bytes);
    Ok(match input.u8()? {
        HANDSHAKE_WITH_GENERATION => Message::Handshake {
            origin: Origin::decode(input)?,
            is_request: take_bool(input)?,
            progress: Some(Box::new(take_progress(input)?)),
        },
        ABSENCE => Message::Absence { millis: input.varint()? },
        STOPPED_DISKS => Message::StoppedDisks {
            members: std::iter::from_fn(|| input.u64().ok().map(PeerId)).collect(),
        },
        DONATION => Message::Donation { source: Source::decode(input)? },
        SURVEY => Message::Survey { id: input.u64()?, horizon: Hlc(input.u64()?) },
        REPORT => Message::Report(Box::new(take_report(input)?)),
        LIFETIME_REQUEST => {
            Message::LifetimeRequest { version: KeyVersion::decode(input)?, id: input.u16()? }
        }
        LIFETIME => Message::Lifetime(LifetimeAnswer {
            key: KeyHash::decode(input)?,
            lifetime: Lifetime { until: input.varint()?, horizon: input.varint()? },
            id: input.u16()?,
            is_confirmed: take_bool(input)?,
        }),
        VERIFYING => Message::Verifying,
        PROBE => Message::Probe,
        PROBE_REPLY => Message::ProbeReply {
            freshness: match input.u8()? {
                0 => Freshness::Synced,
                2 => Freshness::Repairing,
                _ => Freshness::Stale,
            },
            checksums: take_checksums(input)?,
        },
        _ => Message::Unknown { bytes: bytes.to_vec() },
    })
}

fn put_repair(out: &mut Vec<u8>, message: &Repair) {
    out.push(REPAIR);
    message.encode(out);
}

/// Recognises the store's own messages among those of anti-entropy.
fn from_repair(message: Repair) -> Message {
    match message {
        // An update in datagrams is smaller than a single piece on a stream.
        Repair::Piece { at, size, mut bytes }
            if size as usize <= PIECE_SIZE && bytes.len() >= HEADER_SIZE =>
        {
            let word = |at: usize| u16::from_be_bytes([bytes[at], bytes[at + 1]]);
            let header = Header { id: word(0), sent: word(2) };
            bytes.drain(..HEADER_SIZE);
            match (at as usize, size as usize, bytes) {
                (0, 0, part) if part.is_empty() => Message::Receipt { header },
                (at, size, part) => Message::UpdatePiece(UpdatePiece { header, at, size, part }),
            }
        }
        Repair::ItemRequest { version }
            if version.at.0.checked_add(1) == Some(version.active.0) =>
        {
            Message::EntryRequest { version: KeyVersion { active: version.at, ..version } }
        }
        message => Message::Repair(message),
    }
}

/// Returns the anti-entropy piece that carries `piece`: its bytes start with the header.
pub(crate) fn piece_of_update(UpdatePiece { header, at, size, part }: &UpdatePiece) -> Repair {
    let bytes = [&header.id.to_be_bytes(), &header.sent.to_be_bytes(), &part[..]].concat();
    Repair::Piece { at: *at as u32, size: *size as u32, bytes }
}

fn piece_size(part: usize) -> usize {
    3 + 8 + varint_size((HEADER_SIZE + part) as u64) + HEADER_SIZE + part
}

/// Returns the anti-entropy request that carries a [`Message::EntryRequest`]. It is marked by its
/// activation time, which the store does not otherwise use.
pub(crate) fn entry_request(version: KeyVersion) -> Repair {
    let active = Hlc(version.at.0.saturating_add(1));
    Repair::ItemRequest { version: KeyVersion { active, ..version } }
}

fn put_progress(out: &mut Vec<u8>, progress: &GenerationProgress) {
    let GenerationProgress { generation, is_settled, is_readable, is_stalled, stance } = progress;
    generation.encode(out);
    out.extend([*is_settled, *is_readable, *is_stalled].map(u8::from));
    put_words(out, &[stance.protected_until.0]);
    out.extend([stance.is_divided.into(), stance.refusals.len() as u8]);
    for refusal in &stance.refusals {
        refusal.encode(out);
    }
}

fn take_progress(input: &mut Reader<'_>) -> Result<GenerationProgress, Malformed> {
    Ok(GenerationProgress {
        generation: Generation::decode(input)?,
        is_settled: take_bool(input)?,
        is_readable: take_bool(input)?,
        is_stalled: take_bool(input)?,
        stance: Stance {
            protected_until: Wall(input.u64()?),
            is_divided: take_bool(input)?,
            refusals: (0..usize::from(input.u8()?).min(MAX_REFUSALS))
                .map(|_| Refusal::decode(input))
                .collect::<Result<_, _>>()?,
        },
    })
}

fn put_report(out: &mut Vec<u8>, report: &Report) {
    put_words(out, &[report.id]);
    report.source.encode(out);
    put_words(out, &[report.wall.0]);
    out.push(report.can_follow.into());
    put_words(out, &report.checksums);
    if let Some(kept) = &report.kept {
        out.push(kept.len() as u8);
        put_words(out, kept);
    }
}

fn take_report(input: &mut Reader<'_>) -> Result<Report, Malformed> {
    Ok(Report {
        id: input.u64()?,
        source: Source::decode(input)?,
        wall: Wall(input.u64()?),
        can_follow: take_bool(input)?,
        checksums: take_checksums(input)?,
        kept: input.u8().and_then(|count| (0..count).map(|_| input.u64()).collect()).ok(),
    })
}

fn put_words(out: &mut Vec<u8>, words: &[u64]) {
    for word in words {
        out.extend_from_slice(&word.to_be_bytes());
    }
}

fn take_checksums(input: &mut Reader<'_>) -> Result<RangeChecksums, Malformed> {
    let mut checksums = RangeChecksums::default();
    for checksum in &mut checksums {
        *checksum = input.u64()?;
    }
    Ok(checksums)
}

fn put_list<T: Wire>(out: &mut Vec<u8>, list: &[T]) {
    put_varint(out, list.len() as u64);
    for element in list.iter() {
        element.encode(out);
    }
}

fn take_list<T: Wire>(input: &mut Reader<'_>) -> Result<Vec<T>, Malformed> {
    let count = input.varint()?;
    if count > MAX_ITEMS as u64 {
        return Err(Malformed("too many items in one message"));
    }
    (0..count).map(|_| T::decode(input)).collect()
}

fn list_size<T: Wire>(list: &[T]) -> usize {
    varint_size(list.len() as u64) + list.iter().map(Wire::size).sum::<usize>()
}

fn take_bool(input: &mut Reader<'_>) -> Result<bool, Malformed> {
    match input.u8()? {
        0 => Ok(false),
        1 => Ok(true),
        _ => Err(Malformed("invalid boolean")),
    }
}

fn take_u32(input: &mut Reader<'_>) -> Result<u32, Malformed> {
    u32::try_from(input.varint()?).map_err(|_| Malformed("number too large"))
}
