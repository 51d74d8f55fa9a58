//! Opens the connection of a check.

use super::check::Probe;
use super::endpoint::Endpoint;
use super::target::Resolver;
use super::tls;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::sleep;

pub(super) const USER_AGENT: &str = concat!("bruit/", env!("CARGO_PKG_VERSION"));
/// The number of a host's addresses that are tried. `localhost` has two, of which a server may use
/// only one.
const MAX_ADDRESSES: usize = 4;
/// How long an address may be silent before the next one is tried as well.
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);
const CLOSED: &str = "connection closed without a response";
pub(super) const CLOSED_FOR_CERTIFICATE: &str =
    "connection closed after a request for a client certificate";

pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

pub(super) struct Connection {
    pub(super) stream: Box<dyn Stream>,
    /// Whether the server has asked for a client certificate. It may do without one.
    pub(super) wants_certificate: bool,
}

impl Connection {
    /// Runs an exchange whose error is a reason. A server may refuse a client without a certificate
    /// after the handshake, and without an alert.
    pub(super) async fn run<T, F: Future<Output = Result<T, String>>>(
        self,
        exchange: impl FnOnce(Box<dyn Stream>) -> F,
    ) -> Result<T, Failure> {
        let Connection { stream, wants_certificate } = self;
        match exchange(stream).await {
            Err(why) if why == CLOSED && wants_certificate => Err(CLOSED_FOR_CERTIFICATE.into()),
            result => Ok(result?),
        }
    }
}

/// Why a check has no response.
pub(super) struct Failure {
    /// It is published, so it has no text from the server.
    pub(super) reason: String,
    /// What the output adds to the reason.
    pub(super) detail: Option<String>,
}

impl<T: Into<String>> From<T> for Failure {
    fn from(reason: T) -> Failure {
        Failure { reason: reason.into(), detail: None }
    }
}

/// Connects to a permitted address of the endpoint.
pub(super) async fn open(
    endpoint: &Endpoint,
    probe: &Probe,
    resolver: &mut Resolver,
) -> Result<Connection, Failure> {
    let mut addresses = resolver.resolve(endpoint).await.map_err(|error| error.reason())?;
    addresses.truncate(MAX_ADDRESSES);
    let delay = ATTEMPT_DELAY.min(probe.timeout / MAX_ADDRESSES as u32);
    let stream = connect(&addresses, delay).await.map_err(|error| io_reason(&error))?;
    _ = stream.set_nodelay(true);
    if endpoint.is_tls {
        tls::connect(stream, &endpoint.host, &probe.tls).await
    } else {
        Ok(Connection { stream: Box::new(stream), wants_certificate: false })
    }
}

/// Tries the addresses in turn, so that a server which listens on several sees one connection.
async fn connect(mut addresses: &[SocketAddr], delay: Duration) -> io::Result<TcpStream> {
    let mut attempts = FuturesUnordered::new();
    let mut failure = io::Error::from(ErrorKind::AddrNotAvailable);
    loop {
        attempts.extend(addresses.split_off_first().copied().map(TcpStream::connect));
        tokio::select! {
            biased;
            attempt = attempts.next() => match attempt {
                Some(Ok(stream)) => return Ok(stream),
                // A refusal says more than the error of an address family that the host lacks.
                Some(Err(_)) if failure.kind() == ErrorKind::ConnectionRefused => {}
                Some(Err(error)) => failure = error,
                None => return Err(failure),
            },
            () = sleep(delay), if !addresses.is_empty() => {}
        }
    }
}

/// Returns whether an error only means that the server has closed the connection.
pub(super) fn is_closed(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe
    )
}

/// Returns the reason for a check whose connection has failed.
pub(super) fn io_reason(error: &io::Error) -> String {
    match bruit_tls::cause(error) {
        Some(cause) => format!("TLS failed: {}", bruit_tls::describe(cause)),
        None if is_closed(error) => CLOSED.into(),
        None if error.kind() == ErrorKind::ConnectionRefused => "connection refused".into(),
        None => error.to_string().to_lowercase(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;
    use tokio::net::TcpSocket;

    #[tokio::test]
    async fn only_the_first_address_that_accepts_gets_a_connection() {
        let closed = TcpSocket::new_v4().unwrap();
        closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let [first, second] = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let addresses =
            [closed.local_addr(), first.local_addr(), second.local_addr()].map(Result::unwrap);
        let stream = connect(&addresses, Duration::from_secs(600)).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap(), addresses[1]);
        second.set_nonblocking(true).unwrap();
        assert_eq!(second.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
    }
}
