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

/// The maximum number of parts of a body, or of an event in a stream.
const PARTS: usize = 5;
/// Smaller parts would only add system calls.
const MIN_PART: usize = 128 << 10;
/// The time in which a client must read a part if others wait for memory.
pub(super) const PART_TIMEOUT: Duration = Duration::from_secs(2);

/// The parts that are being written. Clones share them.
#[derive(Clone, Default)]
pub(super) struct Transfers(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    next: u64,
    /// The deadline and request of each part, oldest first.
    parts: BTreeMap<u64, (Instant, Arc<RequestGuard>)>,
    evicted: u64,
}

impl Transfers {
    pub(super) fn follow(&self, body: Body, request: Arc<RequestGuard>) -> Body {
        Body::new(Parted { transfers: self.clone(), request, body, rest: Bytes::new(), part: 0 })
    }

    /// Closes the connections that have missed a deadline, and returns when the next one may.
    pub(super) fn evict_overdue(&self) -> Instant {
        let now = Instant::now();
        let mut state = lock(&self.0);
        while let Some((deadline, request)) = state.parts.values().next().cloned() {
            if deadline > now {
                return deadline;
            }
            request.evict();
            state.parts.retain(|_, (_, other)| !Arc::ptr_eq(other, &request));
            state.evicted += 1;
        }
        now + PART_TIMEOUT
    }

    pub(super) fn evicted(&self) -> u64 {
        lock(&self.0).evicted
    }

    fn begin(&self, request: &Arc<RequestGuard>) -> Part {
        let mut state = lock(&self.0);
        let id = state.next;
        state.next += 1;
        state.parts.insert(id, (Instant::now() + PART_TIMEOUT, Arc::clone(request)));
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
    request: Arc<RequestGuard>,
    body: Body,
    /// What is left of the current frame.
    rest: Bytes,
    /// The size of its parts.
    part: usize,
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
            this.part = this.rest.len().div_ceil(PARTS).max(MIN_PART);
        }
        let part = if this.part < this.rest.len() {
            this.rest.split_to(this.part)
        } else {
            std::mem::take(&mut this.rest)
        };
        Poll::Ready(Some(Ok(Frame::data(attach(this.transfers.begin(&this.request), part)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let length = self.body.size_hint().exact().map(|length| length + self.rest.len() as u64);
        length.map(SizeHint::with_exact).unwrap_or_default()
    }
}
