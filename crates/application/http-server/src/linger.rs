//! The last stage of closing a connection (RFC 9112 section 9.6).
//!
//! A socket that is closed while input arrives resets its connection, which can destroy a response
//! that the client has not read yet.

use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::time::{sleep, timeout};

/// How long input is discarded at most. This is nginx's `lingering_time`.
const MAX_DURATION: Duration = Duration::from_secs(30);
/// How long the client may be silent meanwhile. This is nginx's `lingering_timeout`.
const MAX_SILENCE: Duration = Duration::from_secs(5);
/// The silence after which a server that is stopping expects nothing more from its clients.
pub(super) const QUIET_PERIOD: Duration = Duration::from_millis(100);
const BUFFER_SIZE: usize = 16 << 10;

/// Discards input until the client closes its side or falls silent. The writing side must be shut
/// down already. `stopping` completes if the server is stopping.
pub(super) async fn linger<F: Future>(
    mut stream: impl AsyncRead + Unpin,
    stopping: impl Fn() -> F,
) {
    let mut buffer = vec![0; BUFFER_SIZE];
    let discard = async move {
        loop {
            let stopping = stopping();
            let silence = async {
                _ = timeout(MAX_SILENCE - QUIET_PERIOD, stopping).await;
                sleep(QUIET_PERIOD).await;
            };
            tokio::select! {
                biased;
                read = stream.read(&mut buffer) => if !matches!(read, Ok(1..)) { return },
                () = silence => return,
            }
        }
    };
    _ = timeout(MAX_DURATION, discard).await;
}
