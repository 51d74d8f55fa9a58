//! Response bodies and upgraded connections. Both end when they are idle for too long, or their
//! owner is declared dead.

use super::pool::Connection;
use hyper::body::{Body, Bytes, Frame, Incoming, SizeHint};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, split};
use tokio::time::{Sleep, sleep};

/// The buffer for each direction of a tunnel.
const TUNNEL_BUFFER: usize = 16 << 10;
/// A tunnel checks for activity this many times per idle timeout.
const IDLE_CHECKS: u32 = 8;

/// Completes when the owner that serves a request is declared dead.
pub(super) type Death = Pin<Box<dyn Future<Output = ()> + Send>>;

pub(super) struct Download {
    body: Incoming,
    connection: Option<Connection>,
    death: Option<Death>,
    idle_timeout: Duration,
    timer: Option<Pin<Box<Sleep>>>,
}

impl Download {
    pub(super) fn new(
        body: Incoming,
        connection: Connection,
        death: Death,
        idle_timeout: Duration,
    ) -> Download {
        Download {
            body,
            connection: Some(connection),
            death: Some(death),
            idle_timeout,
            timer: None,
        }
    }
}

impl Drop for Download {
    fn drop(&mut self) {
        if let Some(connection) = self.connection.take() {
            connection.release();
        }
    }
}

impl Body for Download {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let this = self.get_mut();
        if let Poll::Ready(frame) = Pin::new(&mut this.body).poll_frame(cx) {
            this.timer = None;
            return Poll::Ready(frame.map(|frame| frame.map_err(io::Error::other)));
        }
        if this.death.as_mut().is_none_or(|death| death.as_mut().poll(cx).is_ready()) {
            this.death = None;
            return Poll::Ready(Some(Err(io::Error::other("the owner was declared dead"))));
        }
        let timer = this.timer.get_or_insert_with(|| Box::pin(sleep(this.idle_timeout)));
        timer.as_mut().poll(cx).map(|()| Some(Err(io::ErrorKind::TimedOut.into())))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    /// An empty body gives no hint. axum would turn it into `Content-Length: 0`, which is false in
    /// a response to HEAD.
    fn size_hint(&self) -> SizeHint {
        if self.body.is_end_stream() { SizeHint::default() } else { self.body.size_hint() }
    }
}

/// Copies between two upgraded connections until both directions have ended.
pub(super) async fn tunnel(
    client: OnUpgrade,
    server: OnUpgrade,
    death: Death,
    idle_timeout: Duration,
) {
    let is_active = AtomicBool::new(false);
    let relay = async {
        let (client, server) = tokio::try_join!(client, server).map_err(io::Error::other)?;
        let (from_client, to_client) = split(TokioIo::new(client));
        let (from_server, to_server) = split(TokioIo::new(server));
        tokio::try_join!(
            copy(from_client, to_server, &is_active),
            copy(from_server, to_client, &is_active)
        )
    };
    let idle = async {
        let mut idle_checks = 0;
        while idle_checks < IDLE_CHECKS {
            sleep(idle_timeout / IDLE_CHECKS).await;
            idle_checks = if is_active.swap(false, Relaxed) { 0 } else { idle_checks + 1 };
        }
    };
    tokio::select! {
        _ = relay => {}
        () = idle => {}
        () = death => {}
    }
}

async fn copy(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    is_active: &AtomicBool,
) -> io::Result<()> {
    let mut buffer = vec![0; TUNNEL_BUFFER];
    loop {
        let length = from.read(&mut buffer).await?;
        if length == 0 {
            return to.shutdown().await;
        }
        is_active.store(true, Relaxed);
        to.write_all(&buffer[..length]).await?;
        to.flush().await?;
    }
}
