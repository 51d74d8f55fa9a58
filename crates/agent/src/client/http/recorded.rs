//! A byte stream that records when it last moved a byte.

use super::Io;
use bruit_http::Activity;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

pub(super) struct Recorded<S> {
    stream: S,
    activity: Activity,
}

impl<S: Io> Recorded<S> {
    pub(super) fn new(stream: S, activity: Activity) -> Recorded<S> {
        Recorded { stream, activity }
    }

    fn record<T>(&mut self, transfer: impl FnOnce(Pin<&mut S>) -> Poll<T>) -> Poll<T> {
        let poll = transfer(Pin::new(&mut self.stream));
        if poll.is_ready() {
            self.activity.record();
        }
        poll
    }
}

impl<S: Io> AsyncRead for Recorded<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.record(|stream| stream.poll_read(cx, buffer))
    }
}

impl<S: Io> AsyncWrite for Recorded<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.record(|stream| stream.poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
