//! The messages of purges, TTL audits and probes, which share one tag because [`Message`] cannot
//! grow.
//!
//! They do not belong to the stack's `Extension`, because they must also travel in the store's
//! tunnels, and a [`Kv`](crate::Kv) outside that stack must understand them. In memory, [`Message`]
//! carries them as an anti-entropy piece with an impossible offset.

use crate::catch_up::Freshness;
use crate::compare::{RangeChecksums, Repair};
use crate::generation::{Generation, MAX_REFUSALS, Refusal, Source};
use crate::item::KeyVersion;
use crate::key_hash::KeyHash;
use crate::message::{Message, take_bool};
use crate::origin::Origin;
use crate::row::Lifetime;
use bruit_data_structures::Hlc;
use bruit_proto::{Malformed, Reader, Wall, Wire, put_varint};

/// The number of tombstones that a report can list, in half a packet.
pub(crate) const MAX_KEPT: usize = 64;

const HANDSHAKE: u8 = 0;
const DONATION: u8 = 1;
const SURVEY: u8 = 2;
const REPORT: u8 = 3;
const LIFETIME_REQUEST: u8 = 4;
const LIFETIME: u8 = 5;
const VERIFYING: u8 = 6;
const PROBE: u8 = 7;
const CHECKSUMS: u8 = 8;

#[derive(Debug, PartialEq)]
pub(crate) enum ExtendedMessage {
    /// Replaces [`Message::Meet`] if either side has been purged.
    Handshake {
        origin: Origin,
        is_request: bool,
        progress: GenerationProgress,
    },
    /// Precedes a full transfer on its stream, and identifies the copy that follows.
    Donation(Source),
    /// Asks for a [`Report`] before a purge, or before a copy.
    Survey {
        id: u64,
        horizon: Hlc,
    },
    Report(Report),
    /// Asks how long a value that the sender has will live.
    LifetimeRequest {
        version: KeyVersion,
        id: u16,
    },
    /// The answer, as remaining durations. If the value has expired, its tombstone is sent instead.
    Lifetime(LifetimeAnswer),
    /// The answer of a replica that has the version, but is still verifying its own deadlines.
    Verifying,
    /// Asks for [`Checksums`](ExtendedMessage::Checksums).
    Probe,
    /// The reply to a probe.
    Checksums {
        freshness: Freshness,
        checksums: RangeChecksums,
    },
}

#[derive(Debug, PartialEq)]
pub(crate) struct LifetimeAnswer {
    pub key: KeyHash,
    pub lifetime: Lifetime,
    /// The id of the request, which names the version.
    pub id: u16,
    /// Whether the sender's own deadline is known to include no delay.
    pub is_confirmed: bool,
}

/// How far a replica has followed the purges of its database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GenerationProgress {
    pub(crate) generation: Generation,
    /// Whether the generation is complete and on disk, and the replica is not moving to another.
    pub(crate) is_settled: bool,
    /// Whether the replica is readable. The origin denies that while its database is withheld.
    pub(crate) is_readable: bool,
    /// Whether its copy of a later generation is stalled.
    pub(crate) is_stalled: bool,
    pub(crate) stance: Stance,
}

/// Which generations a replica does not follow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Stance {
    /// It drops no value for an earlier horizon.
    pub(crate) protected_until: Wall,
    /// Whether it has diverged from any live replica.
    pub(crate) is_divided: bool,
    pub(crate) refusals: Vec<Refusal>,
}

impl Stance {
    fn decode(input: &mut Reader<'_>) -> Result<Stance, Malformed> {
        let protected_until = Wall(input.u64()?);
        let is_divided = take_bool(input)?;
        let count = usize::from(input.u8()?).min(MAX_REFUSALS);
        let refusals = (0..count).map(|_| Refusal::decode(input)).collect::<Result<_, _>>()?;
        Ok(Stance { protected_until, is_divided, refusals })
    }
}

/// The answer to a survey.
#[derive(Debug, PartialEq)]
pub(crate) struct Report {
    pub(crate) id: u64,
    pub(crate) source: Source,
    pub(crate) wall: Wall,
    /// Whether the replica is synced and settled, and its disk works.
    pub(crate) can_follow: bool,
    /// The checksums of its values up to the survey's horizon.
    pub(crate) checksums: RangeChecksums,
    /// The positions of the old tombstones that its generation still needs. `None` if there are
    /// more than [`MAX_KEPT`].
    pub(crate) kept: Option<Vec<u64>>,
}

/// Returns the message that carries an encoded extended message.
pub(crate) fn wrap(bytes: Vec<u8>) -> Message {
    Message::Repair(Repair::Piece { at: u32::MAX, size: u32::MAX, bytes })
}

/// Returns the encoded extended message that a message carries, if any.
pub(crate) fn payload(message: &Message) -> Option<&[u8]> {
    match message {
        Message::Repair(Repair::Piece { at: u32::MAX, size: u32::MAX, bytes }) => Some(bytes),
        _ => None,
    }
}

/// Returns `true` if a message belongs to a purge.
pub(crate) fn is_purge(message: &Message) -> bool {
    matches!(payload(message), Some([HANDSHAKE..=REPORT, ..]))
}

fn take_checksums(input: &mut Reader<'_>) -> Result<RangeChecksums, Malformed> {
    let mut checksums = RangeChecksums::default();
    for checksum in &mut checksums {
        *checksum = input.u64()?;
    }
    Ok(checksums)
}

impl ExtendedMessage {
    /// Returns the mechanism that the message belongs to.
    pub(crate) fn topic(&self) -> &'static str {
        match self {
            Self::Handshake { .. } | Self::Donation(_) | Self::Survey { .. } | Self::Report(_) => {
                "purge"
            }
            Self::LifetimeRequest { .. } | Self::Lifetime(_) | Self::Verifying => "audit",
            Self::Probe | Self::Checksums { .. } => "catch-up",
        }
    }

    pub(crate) fn into_message(self) -> Message {
        let mut out = Vec::new();
        match self {
            ExtendedMessage::Handshake { origin, is_request, progress } => {
                out.push(HANDSHAKE);
                origin.encode(&mut out);
                out.push(is_request.into());
                progress.generation.encode(&mut out);
                out.push(progress.is_settled.into());
                out.push(progress.is_readable.into());
                out.push(progress.is_stalled.into());
                let stance = progress.stance;
                out.extend_from_slice(&stance.protected_until.0.to_be_bytes());
                out.push(stance.is_divided.into());
                out.push(stance.refusals.len() as u8);
                for refusal in stance.refusals {
                    refusal.encode(&mut out);
                }
            }
            ExtendedMessage::Donation(source) => {
                out.push(DONATION);
                source.encode(&mut out);
            }
            ExtendedMessage::Survey { id, horizon } => {
                out.push(SURVEY);
                out.extend_from_slice(&id.to_be_bytes());
                out.extend_from_slice(&horizon.0.to_be_bytes());
            }
            ExtendedMessage::Report(report) => {
                out.push(REPORT);
                out.extend_from_slice(&report.id.to_be_bytes());
                report.source.encode(&mut out);
                out.extend_from_slice(&report.wall.0.to_be_bytes());
                out.push(report.can_follow.into());
                for checksum in report.checksums {
                    out.extend_from_slice(&checksum.to_be_bytes());
                }
                if let Some(kept) = report.kept {
                    out.push(kept.len() as u8);
                    out.extend(kept.into_iter().flat_map(u64::to_be_bytes));
                }
            }
            ExtendedMessage::LifetimeRequest { version, id } => {
                out.push(LIFETIME_REQUEST);
                version.encode(&mut out);
                out.extend(id.to_be_bytes());
            }
            ExtendedMessage::Lifetime(LifetimeAnswer { key, lifetime, id, is_confirmed }) => {
                out.push(LIFETIME);
                key.encode(&mut out);
                put_varint(&mut out, lifetime.until);
                put_varint(&mut out, lifetime.horizon);
                out.extend(id.to_be_bytes());
                out.push(u8::from(is_confirmed));
            }
            ExtendedMessage::Verifying => out.push(VERIFYING),
            ExtendedMessage::Probe => out.push(PROBE),
            ExtendedMessage::Checksums { freshness, checksums } => {
                out.extend([CHECKSUMS, freshness as u8]);
                out.extend(checksums.into_iter().flat_map(u64::to_be_bytes));
            }
        }
        wrap(out)
    }

    /// Decodes a message. An unknown kind yields `None`, and later releases may append fields.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Option<ExtendedMessage>, Malformed> {
        let input = &mut Reader::new(bytes);
        Ok(Some(match input.u8()? {
            HANDSHAKE => ExtendedMessage::Handshake {
                origin: Origin::decode(input)?,
                is_request: take_bool(input)?,
                progress: GenerationProgress {
                    generation: Generation::decode(input)?,
                    is_settled: take_bool(input)?,
                    is_readable: take_bool(input)?,
                    is_stalled: take_bool(input)?,
                    stance: Stance::decode(input)?,
                },
            },
            DONATION => ExtendedMessage::Donation(Source::decode(input)?),
            SURVEY => ExtendedMessage::Survey { id: input.u64()?, horizon: Hlc(input.u64()?) },
            REPORT => ExtendedMessage::Report(Report {
                id: input.u64()?,
                source: Source::decode(input)?,
                wall: Wall(input.u64()?),
                can_follow: take_bool(input)?,
                checksums: take_checksums(input)?,
                kept: input.u8().and_then(|count| (0..count).map(|_| input.u64()).collect()).ok(),
            }),
            LIFETIME_REQUEST => ExtendedMessage::LifetimeRequest {
                version: KeyVersion::decode(input)?,
                id: input.u16()?,
            },
            LIFETIME => ExtendedMessage::Lifetime(LifetimeAnswer {
                key: KeyHash::decode(input)?,
                lifetime: Lifetime { until: input.varint()?, horizon: input.varint()? },
                id: input.u16()?,
                is_confirmed: take_bool(input)?,
            }),
            PROBE => ExtendedMessage::Probe,
            CHECKSUMS => ExtendedMessage::Checksums {
                freshness: match input.u8()? {
                    0 => Freshness::Synced,
                    2 => Freshness::Repairing,
                    _ => Freshness::Stale,
                },
                checksums: take_checksums(input)?,
            },
            VERIFYING => ExtendedMessage::Verifying,
            _ => return Ok(None),
        }))
    }
}
