//! Connects to a node, and decides whether it may be asked again after a failure.

use super::keyring::NONCE_SIZE;
use super::{Codec, DecodeError, Keyring, LabelError, ViewDecoder};
use crate::{PollError, Session, Source, View};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The time for connecting. It covers two lost SYNs.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
/// The time for the request and its reply. Closing a connection early makes the node log an error,
/// so this is generous.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// The most bytes that are read at once, and therefore the most that are buffered beyond the limit
/// of a reply.
const READ_SIZE: usize = 64 << 10;

/// A client for one Serf cluster or Consul gossip pool.
#[derive(Clone, Debug)]
pub struct Client {
    codec: Codec,
}

impl Client {
    /// Creates a client for the cluster with this label, which is usually empty, and these keys.
    ///
    /// # Errors
    /// Returns a [`LabelError`] if the label is too long.
    pub fn new(label: &str, keys: Option<Keyring>) -> Result<Client, LabelError> {
        Codec::new(label, keys).map(|codec| Client { codec })
    }
}

impl Source for Client {
    type Session = ClientSession;

    const INTERVAL: Duration = Duration::from_secs(10);

    fn session(&self, node: SocketAddr) -> ClientSession {
        ClientSession {
            node,
            codec: self.codec.clone(),
            views: ViewDecoder::default(),
            has_answered: false,
        }
    }
}

/// Asks one node for its view, with a new connection each time.
#[derive(Debug)]
pub struct ClientSession {
    node: SocketAddr,
    codec: Codec,
    views: ViewDecoder,
    /// Whether the node has sent a view since it last closed a connection without replying.
    has_answered: bool,
}

impl Session for ClientSession {
    async fn poll(&mut self) -> Result<View, PollError> {
        let key_index = self.codec.key_index();
        let mut reply = self.exchange().await?;
        let push_pull = match self.codec.open(&reply) {
            // The node lacks our key, but encrypted its error with another key of our keyring. If
            // that fails too, no key can work, since the node encrypts all replies with its primary
            // key.
            Err(DecodeError::Rejected(_)) if self.codec.key_index() != key_index => {
                reply = self.exchange().await?;
                self.codec.open(&reply)?
            }
            result => result?,
        };
        let view = self.views.decode(&push_pull)?;
        self.has_answered = true;
        Ok(View { is_unauthenticated: self.codec.is_unauthenticated(&reply), ..view })
    }
}

impl ClientSession {
    /// Sends a request and returns the reply, which is not empty.
    async fn exchange(&mut self) -> Result<Vec<u8>, PollError> {
        let mut nonce = [0; NONCE_SIZE];
        getrandom::fill(&mut nonce)
            .map_err(|error| PollError::Unreachable(format!("cannot generate a nonce: {error}")))?;
        let stream = (timeout(CONNECT_TIMEOUT, TcpStream::connect(self.node)).await)
            .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
            .map_err(|error| unreachable(&format!("cannot connect: {error}")))?;
        let reply = (timeout(REPLY_TIMEOUT, send_and_receive(stream, &self.codec.request(nonce)))
            .await)
            .map_err(|_| unreachable(&format!("no complete reply within {REPLY_TIMEOUT:?}")))??;
        if reply.is_empty() { Err(self.on_silent_close()) } else { Ok(reply) }
    }

    /// Interprets a connection that the node closed after reading the request, which is how it
    /// rejects a label.
    ///
    /// A node that is stopping usually resets or refuses the connection instead. It can also exit
    /// between reading and replying, but only once, so a node that has accepted our label before
    /// gets a second attempt.
    fn on_silent_close(&mut self) -> PollError {
        if std::mem::take(&mut self.has_answered) {
            return PollError::Unreachable(
                "the node closed the connection without replying; it may be shutting down".into(),
            );
        }
        PollError::Denied(
            "the node closed the connection without replying: its label differs (see --label), or \
             this is not a gossip port of Serf or Consul; for a bruit agent, use `bruit members`"
                .into(),
        )
    }
}

/// Writes the request, and reads until the node closes the connection.
async fn send_and_receive(mut stream: TcpStream, request: &[u8]) -> Result<Vec<u8>, PollError> {
    let failed = |error: io::Error| unreachable(&format!("the connection failed: {error}"));
    stream.write_all(request).await.map_err(failed)?;
    let mut reply = Vec::new();
    let mut chunk = vec![0; READ_SIZE];
    loop {
        match stream.read(&mut chunk).await.map_err(failed)? {
            0 => return Ok(reply),
            count => reply.extend_from_slice(&chunk[..count]),
        }
        Codec::check_prefix(&reply)?;
    }
}

fn unreachable(cause: &str) -> PollError {
    PollError::Unreachable(format!(
        "{cause}; check that the agent is running and that this is its gossip port"
    ))
}
