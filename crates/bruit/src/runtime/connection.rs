//! TCP connections. Each runs in its own task and reports to the node's task over a bounded
//! channel.

use crate::runtime::platform::{BoxFuture, Platform};
use crate::runtime::traffic::Meter;
use crate::runtime::transport::{Stream, StreamWriter};
use bruit_proto::{CloseReason, StreamId};
use std::io::{ErrorKind, Result};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::sync::Notify;
use tokio::sync::mpsc::Sender;
use tokio::task::AbortHandle;

/// The size of a connection's read buffer, in bytes.
const READ_BUFFER_SIZE: usize = 16 << 10;
/// The capacity of the event queue that a node's connections share: 64 chunks are 1 MiB. When it is
/// full the connections stop reading, and TCP applies backpressure to the peers.
pub(crate) const EVENT_CAPACITY: usize = 64;

/// The maximum number of unwritten bytes on one connection. The node's flow control credit is
/// smaller than this.
const MAX_UNWRITTEN: usize = 4 << 20;

/// The bytes that are waiting to be written to a connection, and whether to shut down the write
/// half after them.
#[derive(Debug, Default)]
struct Outbox {
    unwritten: Mutex<(Vec<u8>, bool)>,
    notify: Notify,
}

impl Outbox {
    fn put(&self, bytes: &[u8], shut: bool) {
        let mut unwritten = self.unwritten.lock().unwrap_or_else(PoisonError::into_inner);
        assert!(
            unwritten.0.len() + bytes.len() <= MAX_UNWRITTEN,
            "the node wrote more than its flow control credit"
        );
        unwritten.0.extend_from_slice(bytes);
        unwritten.1 |= shut;
        self.notify.notify_one();
    }

    /// Waits for bytes to write and takes all of them, with whether they are the last. Returns
    /// `None` once the outbox is shut down and empty.
    async fn take(&self) -> Option<(Vec<u8>, bool)> {
        loop {
            {
                let mut unwritten = self.unwritten.lock().unwrap_or_else(PoisonError::into_inner);
                if !unwritten.0.is_empty() {
                    return Some((std::mem::take(&mut unwritten.0), unwritten.1));
                }
                if unwritten.1 {
                    return None;
                }
            }
            self.notify.notified().await;
        }
    }
}

/// An event that a connection reports to the node's task.
#[derive(Debug)]
pub(crate) enum ConnectionEvent {
    Opened,
    Received(Vec<u8>),
    Sent(usize),
    Ended,
    Failed(CloseReason),
}

/// The driver's handle to a connection. Dropping it closes the socket and discards unwritten data.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) peer: SocketAddr,
    outbox: Arc<Outbox>,
    task: AbortHandle,
}

impl Connection {
    pub(crate) fn write(&self, bytes: &[u8]) {
        self.outbox.put(bytes, false);
    }

    /// Half-closes once everything is written.
    pub(crate) fn shut(&self) {
        self.outbox.put(&[], true);
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The state that a node's connections share: the event queue, the traffic counters and the
/// platform.
#[derive(Clone)]
pub(crate) struct ConnectionContext {
    pub(crate) reports: Sender<(StreamId, ConnectionEvent)>,
    pub(crate) meter: Arc<Meter>,
    pub(crate) platform: Arc<dyn Platform>,
}

impl ConnectionContext {
    /// Spawns the task for an incoming connection.
    pub(crate) fn accepted(
        &self,
        stream: StreamId,
        socket: Stream,
        peer: SocketAddr,
    ) -> Connection {
        let outbox = Arc::default();
        let task =
            self.platform.spawn(Box::pin(run(self.clone(), stream, socket, Arc::clone(&outbox))));
        Connection { peer, outbox, task }
    }

    /// Spawns the task for an outgoing connection.
    pub(crate) fn connect(
        &self,
        stream: StreamId,
        peer: SocketAddr,
        attempt: BoxFuture<Result<Stream>>,
    ) -> Connection {
        let outbox = Arc::<Outbox>::default();
        let context = self.clone();
        let unwritten = Arc::clone(&outbox);
        let task = self.platform.spawn(Box::pin(async move {
            match attempt.await {
                Ok(socket) => {
                    context.report(stream, ConnectionEvent::Opened).await;
                    run(context, stream, socket, unwritten).await;
                }
                Err(error) => {
                    tracing::trace!(
                        target: crate::runtime::task::LOG_TARGET,
                        %peer,
                        %error,
                        "cannot connect"
                    );
                    // Only a refusal shows that the peer's host was reached.
                    let why = match error.kind() {
                        ErrorKind::ConnectionRefused => CloseReason::Refused,
                        ErrorKind::TimedOut => CloseReason::Late,
                        _ => CloseReason::Reset,
                    };
                    context.report(stream, ConnectionEvent::Failed(why)).await;
                }
            }
        }));
        Connection { peer, outbox, task }
    }

    async fn report(&self, stream: StreamId, event: ConnectionEvent) {
        let _ = self.reports.send((stream, event)).await;
    }
}

/// Reads and writes until both sides have closed or an I/O error occurs.
async fn run(context: ConnectionContext, stream: StreamId, socket: Stream, outbox: Arc<Outbox>) {
    let Stream { reader, writer } = socket;
    if tokio::try_join!(read(&context, stream, reader), write(&context, stream, writer, &outbox))
        .is_err()
    {
        context.report(stream, ConnectionEvent::Failed(CloseReason::Reset)).await;
    }
}

async fn read(
    context: &ConnectionContext,
    stream: StreamId,
    mut reader: impl AsyncRead + Unpin,
) -> Result<()> {
    let mut chunk = vec![0; READ_BUFFER_SIZE];
    loop {
        let n = reader.read(&mut chunk).await?;
        if n == 0 {
            context.report(stream, ConnectionEvent::Ended).await;
            return Ok(());
        }
        context.meter.stream_bytes_in.add(n);
        context.report(stream, ConnectionEvent::Received(chunk[..n].to_vec())).await;
    }
}

/// Writes the outbox to the socket. Returns the write half, because dropping it would close it
/// before the node decides to.
async fn write(
    context: &ConnectionContext,
    stream: StreamId,
    mut writer: Box<dyn StreamWriter>,
    outbox: &Outbox,
) -> Result<Box<dyn StreamWriter>> {
    while let Some((bytes, is_last)) = outbox.take().await {
        if is_last {
            writer.expect_shutdown();
        }
        writer.write_all(&bytes).await?;
        context.meter.stream_bytes_out.add(bytes.len());
        context.report(stream, ConnectionEvent::Sent(bytes.len())).await;
    }
    match writer.shutdown().await {
        // The peer may have closed already, after receiving everything it needed.
        Err(e) if e.kind() != ErrorKind::NotConnected => Err(e),
        _ => Ok(writer),
    }
}
