//! Follows the progress of large bodies, so that a slow client cannot hold memory that others need.
//!
//! A body goes to the connection in parts. The connection asks for a part when it has nearly
//! written the previous one, and drops it when it is written.

use super::SMALL_BODY;
use super::usage::attach;
use crate::RequestGuard;
use crate::connection_limit::lock;
use axum::body::{Body, Bytes, HttpBody};
use hyper::body::{Frame, SizeHint};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::Instant;

/// The maximum number of shares of a body, or of an event in a stream.
const SHARES: usize = 5;
/// Smaller parts would only add system calls.
const PART_SIZE: usize = 128 << 10;
/// The time in which a client must read a share if others wait for memory. The oldest transfer only
/// has to advance, or slow clients that retry would evict each other for ever.
pub(super) const PART_TIMEOUT: Duration = Duration::from_secs(2);

/// The parts that are being written. Clones share them.
#[derive(Clone, Default)]
pub(super) struct Transfers(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    next: u64,
    /// Oldest first.
    parts: BTreeMap<u64, Pending>,
    evicted: u64,
}

#[derive(Clone)]
struct Pending {
    request: Arc<RequestGuard>,
    /// When the frame, the part's share of it and the part itself began.
    frame_at: Instant,
    share_at: Instant,
    part_at: Instant,
}

impl State {
    /// Returns the request that is the next to miss its deadline.
    fn next_due(&self) -> Option<(Instant, Arc<RequestGuard>)> {
        let oldest = self.parts.values().rev().min_by_key(|part| part.frame_at)?;
        let deadline = |part: &Pending| {
            if Arc::ptr_eq(&part.request, &oldest.request) {
                // Socket buffers drain in steps, so the patience grows with the time of progress.
                oldest.part_at + PART_TIMEOUT + (oldest.part_at - oldest.frame_at)
            } else {
                part.share_at + PART_TIMEOUT
            }
        };
        let next = self.parts.values().min_by_key(|part| deadline(part))?;
        Some((deadline(next), Arc::clone(&next.request)))
    }
}

impl Transfers {
    pub(super) fn follow(&self, body: Body, request: Arc<RequestGuard>) -> Body {
        let now = Instant::now();
        let last = Pending { request, frame_at: now, share_at: now, part_at: now };
        Body::new(Parted {
            transfers: self.clone(),
            last,
            body,
            rest: Bytes::new(),
            share: 1,
            taken: 0,
        })
    }

    /// Closes the connections that have missed a deadline, and returns when the next one may.
    pub(super) fn evict_overdue(&self) -> Instant {
        let now = Instant::now();
        let mut state = lock(&self.0);
        while let Some((deadline, request)) = state.next_due() {
            if deadline > now {
                return deadline.min(now + PART_TIMEOUT);
            }
            request.evict();
            state.parts.retain(|_, part| !Arc::ptr_eq(&part.request, &request));
            state.evicted += 1;
        }
        now + PART_TIMEOUT
    }

    pub(super) fn evicted(&self) -> u64 {
        lock(&self.0).evicted
    }

    fn begin(&self, part: Pending) -> Part {
        let mut state = lock(&self.0);
        let id = state.next;
        state.next += 1;
        state.parts.insert(id, part);
        Part { transfers: self.clone(), id }
    }
}

struct Part {
    transfers: Transfers,
    id: u64,
}

impl Drop for Part {
    fn drop(&mut self) {
        lock(&self.transfers.0).parts.remove(&self.id);
    }
}

/// A body whose large frames are split into parts.
struct Parted {
    transfers: Transfers,
    last: Pending,
    body: Body,
    /// What is left of the current frame.
    rest: Bytes,
    /// The number of parts in each of its shares, and of those taken so far.
    share: usize,
    taken: usize,
}

impl HttpBody for Parted {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let this = self.get_mut();
        if this.rest.is_empty() {
            let frame = ready!(Pin::new(&mut this.body).poll_frame(cx)?);
            match frame.as_ref().and_then(Frame::data_ref) {
                Some(data) if data.len() > SMALL_BODY => this.rest = data.clone(),
                _ => return Poll::Ready(frame.map(Ok)),
            }
            this.share = this.rest.len().div_ceil(SHARES * PART_SIZE);
            this.taken = 0;
            this.last.frame_at = Instant::now();
        }
        this.last.part_at = Instant::now();
        if this.taken.is_multiple_of(this.share) {
            this.last.share_at = this.last.part_at;
        }
        this.taken += 1;
        let part = if PART_SIZE < this.rest.len() {
            this.rest.split_to(PART_SIZE)
        } else {
            std::mem::take(&mut this.rest)
        };
        Poll::Ready(Some(Ok(Frame::data(attach(this.transfers.begin(this.last.clone()), part)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let length = self.body.size_hint().exact().map(|length| length + self.rest.len() as u64);
        length.map(SizeHint::with_exact).unwrap_or_default()
    }
}
