//! The body of a read and its fingerprint, within a budget of memory.

use axum::body::Bytes;
use axum::http::StatusCode;
use bruit_http::{Problem, ProblemCode};
use serde::Serialize;
use std::io::{self, Write};
use tokio::sync::{Semaphore, SemaphorePermit};

/// The limit on one body. Consul's listings have no pages.
const MAX_BODY_BYTES: usize = 32 << 20;
/// A body takes one unit of the budget for each further block of this size, until it has been sent.
const BLOCK_BYTES: usize = 64 << 10;
/// The memory of all large bodies: 256 MiB.
static BUDGET: Semaphore = Semaphore::const_new(4096);

/// A hash that is the same on all agents, and in all releases that render the same JSON.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Fingerprint(pub(super) u32);

impl Fingerprint {
    pub(super) fn of(value: &impl Serialize) -> Fingerprint {
        Fingerprint::default().and(value)
    }

    #[must_use]
    pub(super) fn and(self, value: &impl Serialize) -> Fingerprint {
        self.and_bytes(&serde_json::to_vec(value).expect("plain data serializes to JSON"))
    }

    /// CRCs are linear, so the state is scrambled first: inputs contain other fingerprints, which
    /// could cancel each other.
    #[must_use]
    pub(super) fn and_bytes(self, bytes: &[u8]) -> Fingerprint {
        let crc = crc32c::crc32c(bytes);
        Fingerprint(bruit::proto::mix(u64::from(self.0) << 32 | u64::from(crc)) as u32)
    }

    /// Returns the `CreateIndex` and `ModifyIndex` of an object with this fingerprint.
    pub(super) fn object_index(self) -> u64 {
        1 << 32 | u64::from(self.0)
    }
}

/// The outcome of a read. Clones share the body.
#[derive(Clone)]
pub(super) struct Answer {
    pub(super) body: Body,
    pub(super) fingerprint: Fingerprint,
}

#[derive(Clone)]
pub(super) enum Body {
    Json(Bytes),
    Raw(Bytes),
    NotFound,
}

impl Answer {
    pub(super) fn json(value: &impl Serialize) -> Result<Answer, Problem> {
        let mut buffer = Buffer::default();
        buffer.push_json(value)?;
        Ok(buffer.into_answer())
    }

    pub(super) fn bytes(&self) -> &[u8] {
        match &self.body {
            Body::Json(bytes) | Body::Raw(bytes) => bytes,
            Body::NotFound => &[],
        }
    }
}

/// A body that is being written.
#[derive(Default)]
pub(super) struct Buffer {
    bytes: Vec<u8>,
    blocks: Option<SemaphorePermit<'static>>,
    /// Why a write has failed.
    refusal: Option<Problem>,
}

impl Buffer {
    pub(super) fn push(&mut self, bytes: &[u8]) -> Result<(), Problem> {
        let length = self.bytes.len() + bytes.len();
        let missing = (length / BLOCK_BYTES)
            .saturating_sub(self.blocks.as_ref().map_or(0, SemaphorePermit::num_permits));
        if length > MAX_BODY_BYTES {
            let detail = format!(
                "the listing exceeds the limit of {} MiB: ask for a part of it",
                MAX_BODY_BYTES >> 20
            );
            return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, ProblemCode::TooLarge, detail));
        }
        if missing > 0 {
            let busy = |_| {
                Problem::new(
                    StatusCode::TOO_MANY_REQUESTS,
                    ProblemCode::Busy,
                    "too many large listings are being sent",
                )
            };
            let more = BUDGET.try_acquire_many(missing as u32).map_err(busy)?;
            match &mut self.blocks {
                Some(blocks) => blocks.merge(more),
                None => self.blocks = Some(more),
            }
        }
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }

    pub(super) fn push_json(&mut self, value: &impl Serialize) -> Result<(), Problem> {
        serde_json::to_writer(&mut *self, value)
            .map_err(|_| self.refusal.take().expect("only a write can fail"))
    }

    /// Opens a JSON array or object with `bracket` before its first item, and adds a comma before
    /// each other one.
    pub(super) fn begin_item(&mut self, bracket: &[u8]) -> Result<(), Problem> {
        self.push(if self.is_empty() { bracket } else { b"," })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    pub(super) fn into_bytes(mut self) -> Bytes {
        self.bytes.shrink_to_fit();
        Bytes::from_owner(self)
    }

    /// Returns the JSON that was written, with its own fingerprint.
    pub(super) fn into_answer(self) -> Answer {
        Answer {
            fingerprint: Fingerprint::default().and_bytes(&self.bytes),
            body: Body::Json(self.into_bytes()),
        }
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Write for Buffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.push(bytes).map(|()| bytes.len()).map_err(|refusal| {
            self.refusal = Some(refusal);
            io::ErrorKind::OutOfMemory.into()
        })
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
