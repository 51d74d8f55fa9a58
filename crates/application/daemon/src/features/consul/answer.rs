//! The body of a read and its fingerprint.

use axum::body::Bytes;
use axum::http::StatusCode;
use bruit_http::{Problem, ProblemCode, Rendered, Room};
use serde::Serialize;
use std::io::{self, Write};

/// The limit on one body. Consul's listings have no pages.
const MAX_BODY_BYTES: usize = 32 << 20;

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

    /// Counts the body against the budget for responses.
    pub(super) fn hold(self, room: &Room) -> Result<Rendered, Problem> {
        let bytes = match self.body {
            Body::Json(bytes) | Body::Raw(bytes) => bytes.into(),
            Body::NotFound => Vec::new(),
        };
        Ok(Rendered { body: room.hold(bytes)?, tag: self.fingerprint.0.into() })
    }

    /// Reverses [`hold`](Self::hold) for JSON.
    pub(super) fn from_held(Rendered { body, tag }: Rendered) -> Answer {
        Answer { body: Body::Json(body), fingerprint: Fingerprint(tag as u32) }
    }
}

/// A body that is being written.
#[derive(Default)]
pub(super) struct Buffer {
    bytes: Vec<u8>,
    /// Why a write has failed.
    refusal: Option<Problem>,
}

impl Buffer {
    pub(super) fn push(&mut self, bytes: &[u8]) -> Result<(), Problem> {
        if self.bytes.len() + bytes.len() > MAX_BODY_BYTES {
            let detail = format!(
                "the listing exceeds the limit of {} MiB: ask for a part of it",
                MAX_BODY_BYTES >> 20
            );
            return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, ProblemCode::TooLarge, detail));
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

    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }

    pub(super) fn into_bytes(self) -> Bytes {
        self.bytes.into()
    }

    /// Returns the JSON that was written, with its own fingerprint.
    pub(super) fn into_answer(self) -> Answer {
        Answer {
            fingerprint: Fingerprint::default().and_bytes(&self.bytes),
            body: Body::Json(self.into_bytes()),
        }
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
