//! A request body that can be offered to several owners in turn.
//!
//! A small body is retained while it is sent. A large one is sent only once the receiver has
//! replied `100 Continue`.

use axum_core::body::Body;
use hyper::body::{Body as _, Bytes, Frame, SizeHint};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep};

/// The largest body that is retained: 2,048 requests at once hold 128 MiB.
const MAX_RETAINED: u64 = 64 << 10;
/// How long a body waits for `100 Continue`, which a server need not send (RFC 9110 section
/// 10.1.1).
const CONTINUE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(super) struct Upload(Arc<Mutex<State>>);

struct State {
    body: Body,
    length: Option<u64>,
    /// The data read so far, if the body is small.
    retained: Option<Vec<Bytes>>,
    /// Whether data was read and not retained.
    is_consumed: bool,
    /// The number of the only reader that may still read.
    reader: u32,
    is_released: bool,
    waker: Option<Waker>,
    last_progress: Instant,
    is_waiting_for_client: bool,
    has_failed: bool,
}

impl Upload {
    pub(super) fn new(body: Body) -> Upload {
        let length = if body.is_end_stream() { Some(0) } else { body.size_hint().exact() };
        Upload(Arc::new(Mutex::new(State {
            body,
            length,
            retained: length.filter(|length| *length <= MAX_RETAINED).map(|_| Vec::new()),
            is_consumed: false,
            reader: 0,
            is_released: false,
            waker: None,
            last_progress: Instant::now(),
            is_waiting_for_client: false,
            has_failed: false,
        })))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn length(&self) -> Option<u64> {
        self.state().length
    }

    pub(super) fn is_small(&self) -> bool {
        self.state().retained.is_some()
    }

    /// Whether the client's body ended with an error.
    pub(super) fn has_failed(&self) -> bool {
        self.state().has_failed
    }

    /// The time of the last progress, and whether the client is the one that is being waited for.
    pub(super) fn progress(&self) -> (Instant, bool) {
        let state = self.state();
        (state.last_progress, state.is_waiting_for_client)
    }

    /// Stops the current reader. Returns whether another one can read the body from its start.
    pub(super) fn rewind(&self) -> bool {
        let mut state = self.state();
        state.reader += 1;
        if let Some(waker) = state.waker.take() {
            waker.wake();
        }
        !state.is_consumed
    }

    /// The body from its start. If `awaits_continue`, it is withheld until
    /// [`release`](Upload::release).
    pub(super) fn reader(&self, awaits_continue: bool) -> Body {
        let mut state = self.state();
        state.is_released = !awaits_continue;
        state.last_progress = Instant::now();
        state.is_waiting_for_client = false;
        if state.length == Some(0) {
            return Body::empty();
        }
        Body::new(Reader {
            upload: self.clone(),
            number: state.reader,
            next: 0,
            remaining: state.length,
            timer: None,
        })
    }

    pub(super) fn release(&self) {
        let mut state = self.state();
        state.is_released = true;
        if let Some(waker) = state.waker.take() {
            waker.wake();
        }
    }

    /// Reads the rest of a small body. Closing a connection with unread data would reset it, and
    /// could destroy the response.
    pub(super) async fn discard(&self) {
        if self.is_small() {
            let mut body = self.reader(false);
            let read = async {
                while let Some(Ok(_)) =
                    std::future::poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await
                {
                }
            };
            _ = tokio::time::timeout(CONTINUE_TIMEOUT, read).await;
        }
    }
}

struct Reader {
    upload: Upload,
    number: u32,
    /// The index of the next retained chunk.
    next: usize,
    remaining: Option<u64>,
    timer: Option<Pin<Box<Sleep>>>,
}

impl hyper::body::Body for Reader {
    type Data = Bytes;
    type Error = axum_core::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let this = self.get_mut();
        let mut state = this.upload.state();
        if state.reader != this.number {
            return Poll::Ready(Some(Err(axum_core::Error::new("the request was withdrawn"))));
        }
        state.waker = Some(cx.waker().clone());
        if !state.is_released {
            ready!(
                this.timer
                    .get_or_insert_with(|| Box::pin(sleep(CONTINUE_TIMEOUT)))
                    .as_mut()
                    .poll(cx)
            );
            state.is_released = true;
        }
        let frame = match state.retained.as_ref().and_then(|retained| retained.get(this.next)) {
            Some(chunk) => Some(Ok(Frame::data(chunk.clone()))),
            None => {
                state.is_waiting_for_client = true;
                let frame = ready!(Pin::new(&mut state.body).poll_frame(cx));
                let data = frame.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref());
                match (data, &mut state.retained) {
                    (Some(data), Some(retained)) => retained.push(data.clone()),
                    _ => state.is_consumed |= frame.is_some(),
                }
                state.has_failed |= matches!(frame, Some(Err(_)));
                frame
            }
        };
        state.last_progress = Instant::now();
        state.is_waiting_for_client = false;
        if let Some(data) = frame.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref()) {
            this.next += 1;
            this.remaining =
                this.remaining.map(|remaining| remaining.saturating_sub(data.len() as u64));
        }
        Poll::Ready(frame)
    }

    fn size_hint(&self) -> SizeHint {
        self.remaining.map_or_else(SizeHint::default, SizeHint::with_exact)
    }
}
