//! Opens the connection of a check.

use super::check::Probe;
use super::endpoint::Endpoint;
use super::target::Resolver;
use super::tls;
use bruit_http::connect_any;
use std::io::{self, ErrorKind};
use tokio::io::{AsyncRead, AsyncWrite};

pub(super) const USER_AGENT: &str = concat!("bruit/", env!("CARGO_PKG_VERSION"));
/// The number of a host's addresses that are tried. `localhost` has two, of which a server may use
/// only one.
const MAX_ADDRESSES: usize = 4;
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
    let stream = connect_any(&addresses, probe.timeout).await.map_err(|error| io_reason(&error))?;
    _ = stream.set_nodelay(true);
    if endpoint.is_tls {
        tls::connect(stream, &endpoint.host, &probe.tls).await
    } else {
        Ok(Connection { stream: Box::new(stream), wants_certificate: false })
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
