//! Simulated TCP connections.

use super::fabric::{Fabric, Link};
use crate::runtime::transport::{Stream, StreamWriter};
use std::io::Result;
use std::sync::Arc;
use tokio::io::{
    AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, WriteHalf, duplex, split,
};

/// The size of a socket's buffer in each direction, and the most that crosses the link at once.
const WINDOW: usize = 64 << 10;

/// Returns the two ends of a connection: that of the link's source, and that of its destination.
pub(super) fn pair(fabric: Arc<Fabric>, link: Link) -> [Stream; 2] {
    let (source, source_host) = duplex(WINDOW);
    let (destination, destination_host) = duplex(WINDOW);
    tokio::spawn(async move {
        let (from_source, to_source) = split(source_host);
        let (from_destination, to_destination) = split(destination_host);
        let forward = relay(&fabric, link, from_source, to_destination);
        let backward = relay(&fabric, link.reversed(), from_destination, to_source);
        _ = tokio::join!(forward, backward);
    });
    [source, destination].map(into_stream)
}

impl StreamWriter for WriteHalf<DuplexStream> {}

fn into_stream(end: DuplexStream) -> Stream {
    let (reader, writer) = split(end);
    Stream { reader: Box::new(reader), writer: Box::new(writer) }
}

/// Carries one direction of a connection until either end closes it.
async fn relay(
    fabric: &Fabric,
    link: Link,
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
) -> Result<()> {
    let mut segment = vec![0; WINDOW];
    loop {
        let length = from.read(&mut segment).await?;
        fabric.carry(link, length).await;
        if length == 0 {
            return to.shutdown().await;
        }
        to.write_all(&segment[..length]).await?;
    }
}
