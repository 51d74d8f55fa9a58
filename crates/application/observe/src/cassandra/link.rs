//! Connections. Each carries messages in one direction, from the side that opened it.

use super::codec::{
    Accept, Category, DecodeError, Decoder, Framing, Initiate, MAX_VERSION, MIN_VERSION, Message,
};
use super::tls::Tls;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, SystemTime};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

/// Cassandra's own limit. A node logs an error if a handshake is abandoned, so a slow one gets all
/// this time.
pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);
/// Allows for three retransmissions.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(8);
/// The first byte of a TLS handshake.
const TLS_HANDSHAKE: u8 = 0x16;
const READ_SIZE: usize = 32 << 10;

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// The reason why a connection was not established.
#[derive(Debug)]
pub(super) enum HandshakeError {
    /// There is no TCP connection.
    Connect(io::Error),
    /// The connection or its TLS session failed.
    Io(io::Error),
    /// The peer speaks another protocol.
    OtherProtocol,
    /// The peer chose this messaging version.
    Version(u32),
    /// The peer began a TLS handshake, and we have no certificate.
    TlsRequired,
}

impl From<io::Error> for HandshakeError {
    fn from(error: io::Error) -> HandshakeError {
        HandshakeError::Io(error)
    }
}

/// Reads byte by byte, so that nothing after the handshake is consumed.
async fn read_handshake<T>(
    stream: &mut Box<dyn Stream>,
    decode: fn(&[u8]) -> Result<Option<T>, DecodeError>,
) -> Result<T, HandshakeError> {
    let mut bytes = Vec::new();
    loop {
        bytes.push(stream.read_u8().await?);
        if let Some(message) = decode(&bytes).map_err(|_| HandshakeError::OtherProtocol)? {
            return Ok(message);
        }
    }
}

async fn write(stream: &mut Box<dyn Stream>, bytes: &[u8]) -> io::Result<()> {
    stream.write_all(bytes).await?;
    stream.flush().await
}

/// A connection on which we send.
pub(super) struct Outbound {
    stream: Box<dyn Stream>,
    framing: Framing,
    last_id: u64,
}

impl Outbound {
    pub(super) async fn open(
        to: SocketAddr,
        initiate: Initiate,
        tls: Option<Tls>,
    ) -> Result<Outbound, HandshakeError> {
        let timed_out = || io::Error::from(io::ErrorKind::TimedOut);
        let connected = timeout(CONNECT_TIMEOUT, TcpStream::connect(to))
            .await
            .unwrap_or_else(|_| Err(timed_out()));
        let handshake =
            Self::handshake(connected.map_err(HandshakeError::Connect)?, to, initiate, tls);
        timeout(HANDSHAKE_TIMEOUT, handshake).await.unwrap_or_else(|_| Err(timed_out().into()))
    }

    async fn handshake(
        tcp: TcpStream,
        to: SocketAddr,
        initiate: Initiate,
        tls: Option<Tls>,
    ) -> Result<Outbound, HandshakeError> {
        tcp.set_nodelay(true)?;
        let mut stream: Box<dyn Stream> = match tls {
            Some(tls) => Box::new(tls.connector.connect(to.ip().into(), tcp).await?),
            None => Box::new(tcp),
        };
        write(&mut stream, &initiate.encode()).await?;
        let Accept { version, .. } = read_handshake(&mut stream, Accept::decode).await?;
        if !(MIN_VERSION.into()..=MAX_VERSION.into()).contains(&version) {
            return Err(HandshakeError::Version(version));
        }
        Ok(Outbound { stream, framing: initiate.framing, last_id: 0 })
    }

    pub(super) async fn send(&mut self, message: &Message) -> io::Result<()> {
        self.last_id += 1;
        let created = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u32;
        write(&mut self.stream, &self.framing.encode(&message.encode(self.last_id, created))).await
    }

    /// Completes when the connection has ended. The peer never writes to it.
    pub(super) fn poll_closed(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        Pin::new(&mut self.stream).poll_read(cx, &mut ReadBuf::new(&mut [0])).map(drop)
    }
}

/// A connection on which we receive.
pub(super) struct Inbound {
    stream: Box<dyn Stream>,
    decoder: Decoder,
    /// The address that the peer claims.
    pub(super) from: SocketAddr,
    pub(super) category: Category,
    pub(super) encrypted: bool,
    /// The time at which bytes last arrived.
    pub(super) last_read: Instant,
}

impl Inbound {
    /// Answers the handshake of a peer, which chooses whether to use TLS.
    pub(super) async fn accept(
        tcp: TcpStream,
        tls: Option<Tls>,
    ) -> Result<Inbound, HandshakeError> {
        tcp.set_nodelay(true)?;
        let mut first = [0];
        tcp.peek(&mut first).await?;
        let encrypted = first == [TLS_HANDSHAKE];
        let mut stream: Box<dyn Stream> = match tls {
            Some(tls) if encrypted => Box::new(tls.acceptor.accept(tcp).await?),
            None if encrypted => return Err(HandshakeError::TlsRequired),
            _ => Box::new(tcp),
        };
        let initiate = read_handshake(&mut stream, Initiate::decode).await?;
        write(&mut stream, &Accept::answering(&initiate).encode()).await?;
        let Initiate { from, category, framing, .. } = initiate;
        Ok(Inbound {
            stream,
            decoder: Decoder::new(framing),
            from,
            category,
            encrypted,
            last_read: Instant::now(),
        })
    }

    /// Polls for the next message. Returns `None` when the connection has ended.
    pub(super) fn poll_message(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Message, DecodeError>>> {
        let mut bytes = [0; READ_SIZE];
        loop {
            if let Some(result) = self.decoder.next_message().transpose() {
                return Poll::Ready(Some(result));
            }
            let mut buffer = ReadBuf::new(&mut bytes);
            if ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buffer)).is_err()
                || buffer.filled().is_empty()
            {
                return Poll::Ready(None);
            }
            self.decoder.push(buffer.filled());
            self.last_read = Instant::now();
        }
    }
}
