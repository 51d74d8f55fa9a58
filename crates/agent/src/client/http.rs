//! A minimal HTTP client.

use super::credentials::Credentials;
use super::{Failure, HEALTH_PATH, Request, searching};
use crate::client::AGENT_STOPPED;
use crate::exit;
use bruit_api::access::STREAM_DENIED;
use bruit_api::problem::{ProblemCode, ProblemDetails};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::HeaderValue;
use hyper::{Response, header};
use hyper_util::rt::TokioIo;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::convert::identity;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, sleep, timeout};

/// The timeout of the liveness check that precedes each request. It keeps `bruit health` under
/// three seconds if the agent hangs.
pub(super) const LIVENESS_TIMEOUT: Duration = Duration::from_millis(2500);
/// The timeout of a request. It exceeds all of the agent's own timeouts.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(65);
/// How long a read is repeated while the agent is too busy for it.
const BUSY_TIMEOUT: Duration = Duration::from_secs(45);
/// The pause between those attempts, which the agent asks for with `Retry-After`.
const BUSY_INTERVAL: Duration = Duration::from_secs(1);
/// The read timeout of an event stream. An idle stream has a keep-alive every 15 s, so this
/// allows for two late ones.
pub(super) const STREAM_READ_TIMEOUT: Duration = Duration::from_secs(40);
/// The maximum size of a response, in bytes: enough for 100,000 members of 600 bytes each.
const MAX_RESPONSE_BYTES: usize = 64 << 20;
/// The maximum size of a stream event, in bytes: a 1 MiB value whose bytes JSON may escape as six
/// each, plus metadata.
const MAX_EVENT_BYTES: usize = 7 << 20;

/// A new connection to an agent.
pub(super) struct Socket {
    /// The agent's address or socket path, for error messages.
    endpoint: String,
    host: String,
    authorization: Option<Authorization>,
    stream: Box<dyn Io>,
}

/// The `Authorization` header of a connection, and where it came from.
pub(super) struct Authorization {
    header: HeaderValue,
    credentials: &'static Credentials,
}

impl Authorization {
    /// Reads the current token, if there is one.
    pub(super) fn of(credentials: &'static Credentials) -> Result<Option<Authorization>, Failure> {
        Ok(credentials.authorization()?.map(|header| Authorization { header, credentials }))
    }

    /// Returns whether the token's file now holds another.
    fn is_replaced(&self) -> bool {
        self.credentials.authorization().is_ok_and(|now| now.as_ref() != Some(&self.header))
    }
}

/// A byte stream over TCP or a Unix socket.
pub(super) trait Io: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// The agent's response. The body is kept as JSON, so that `-o json` also prints the fields that
/// this version does not know.
pub(super) struct Reply<T = Value> {
    pub(super) status: u16,
    pub(super) value: T,
}

/// A successful response whose body is a `T`, or an error response.
pub(super) type Typed<T> = Result<Reply<T>, Reply>;

impl Reply {
    pub(super) fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }

    /// Returns the details of an error response. They are empty for a success, and for an error
    /// that is not the agent's.
    pub(super) fn problem(&self) -> ProblemDetails {
        if self.is_success() {
            ProblemDetails::default()
        } else {
            ProblemDetails::deserialize(&self.value).unwrap_or_default()
        }
    }

    pub(super) fn has_code(&self, code: &ProblemCode) -> bool {
        self.problem().code == *code
    }

    /// Returns the body of a successful response.
    pub(super) fn into_body(self) -> Result<Value, Failure> {
        if self.is_success() { Ok(self.value) } else { Err(super::error_response(&self)) }
    }

    /// Decodes the body of a successful response.
    pub(super) fn decode<T: DeserializeOwned>(self) -> Result<T, Failure> {
        decode(&self.into_body()?)
    }
}

/// Decodes a response body or a stream event.
pub(super) fn decode<T: DeserializeOwned>(body: &Value) -> Result<T, Failure> {
    T::deserialize(body).map_err(|e| undecodable(&e))
}

fn undecodable(error: &serde_json::Error) -> Failure {
    let why = super::print::sanitize(&bruit_http::abridge(&error.to_string()));
    Failure::new(
        exit::FAILED,
        format!(
            "cannot decode the agent's response: {why}; use the agent's version of this command"
        ),
    )
}

impl Socket {
    pub(super) fn new(endpoint: &str, host: &str, stream: impl Io + 'static) -> Socket {
        Socket {
            endpoint: endpoint.into(),
            host: host.into(),
            authorization: None,
            stream: Box::new(stream),
        }
    }

    /// Sets the `Authorization` header of all requests.
    pub(super) fn with_authorization(self, authorization: Option<Authorization>) -> Socket {
        Socket { authorization, ..self }
    }

    /// Returns the agent's socket path or address, in a form that `--agent` accepts.
    pub(super) fn endpoint(&self) -> &str {
        &self.endpoint
    }

    pub(super) async fn request(self, request: &Request) -> Result<Reply, Failure> {
        self.into_checked_connection().await?.request(request).await
    }

    /// Opens a stream of server-sent events, from now on or after the event with this id.
    pub(super) async fn stream(
        self,
        path: &str,
        after: Option<&str>,
    ) -> Result<EventStream, Failure> {
        self.request_stream(&Request::get(path), after).await
    }

    /// Like [`stream`](Socket::stream), for a request with any method and body.
    pub(super) async fn request_stream(
        self,
        request: &Request,
        after: Option<&str>,
    ) -> Result<EventStream, Failure> {
        self.into_checked_connection().await?.into_stream(request, after).await
    }

    /// Returns a connection for requests that do no harm if a stalled agent applies them late.
    pub(super) async fn into_connection(self) -> Result<Connection, Failure> {
        let Socket { endpoint, host, authorization, stream } = self;
        let (sender, connection) =
            http1::handshake(TokioIo::new(stream)).await.map_err(|e| broken(&endpoint, &e))?;
        tokio::spawn(connection);
        Ok(Connection { endpoint, host, authorization, sender })
    }

    /// Checks liveness first: a stalled agent would otherwise apply a request later, after the
    /// command has reported failure.
    pub(super) async fn into_checked_connection(self) -> Result<Connection, Failure> {
        let endpoint = self.endpoint.clone();
        let mut connection = self.into_connection().await?;
        with_timeout(
            LIVENESS_TIMEOUT,
            &endpoint,
            "the request was not sent",
            connection.check_liveness(),
        )
        .await?;
        Ok(connection)
    }
}

/// An HTTP connection to an agent, for one request after another. The agent closes it when it is
/// idle.
pub(super) struct Connection {
    endpoint: String,
    host: String,
    authorization: Option<Authorization>,
    sender: SendRequest<Full<Bytes>>,
}

impl Connection {
    /// Sends a request whose response is a stream of server-sent events.
    pub(super) async fn into_stream(
        mut self,
        request: &Request,
        after: Option<&str>,
    ) -> Result<EventStream, Failure> {
        let endpoint = self.endpoint.clone();
        let response = self.send(request, after);
        let response = with_timeout(
            REQUEST_TIMEOUT,
            &endpoint,
            "the request may or may not have been applied",
            response,
        )
        .await?;
        let status = response.status();
        if !status.is_success() {
            let body = Limited::new(response.into_body(), MAX_EVENT_BYTES)
                .collect()
                .await
                .map(|body| body.to_bytes());
            let value = body.ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
            let value = value.ok_or_else(|| foreign_response(&endpoint, status.as_u16()))?;
            let reply = self.unless_token_replaced(Reply { status: status.as_u16(), value })?;
            return Err(super::error_response(&reply));
        }
        let authorization = self.authorization;
        Ok(EventStream {
            endpoint,
            authorization,
            body: response.into_body(),
            buffer: Vec::new(),
            scanned: 0,
            last_id: None,
        })
    }

    /// Sends a request, and repeats a read that the agent is too busy for.
    pub(super) async fn request(&mut self, request: &Request) -> Result<Reply, Failure> {
        Ok(self.request_as(request).await?.unwrap_or_else(identity))
    }

    /// Like [`request`](Connection::request), but decodes a successful response directly, which is
    /// several times faster than through a [`Value`].
    pub(super) async fn request_as<T: DeserializeOwned>(
        &mut self,
        request: &Request,
    ) -> Result<Typed<T>, Failure> {
        let start = Instant::now();
        loop {
            let reply = match self.request_once(request).await? {
                Err(reply) if request.method == "GET" && reply.status == 429 => reply,
                outcome => return Ok(outcome),
            };
            if start.elapsed() >= BUSY_TIMEOUT {
                return Err(Failure { code: exit::TIMEOUT, ..super::error_response(&reply) });
            }
            sleep(BUSY_INTERVAL).await;
        }
    }

    async fn request_once<T: DeserializeOwned>(
        &mut self,
        request: &Request,
    ) -> Result<Typed<T>, Failure> {
        let endpoint = self.endpoint.clone();
        let exchange = async {
            let response = self.send(request, None).await?;
            let is_success = response.status().is_success();
            let status = response.status().as_u16();
            let body = Limited::new(response.into_body(), MAX_RESPONSE_BYTES).collect().await;
            let bytes = body.map_err(|e| broken(&endpoint, &e))?.to_bytes();
            let invalid = |e: serde_json::Error| {
                if e.is_data() { undecodable(&e) } else { foreign_response(&endpoint, status) }
            };
            // One pass over the body is faster than the parser's check of each string.
            let text = str::from_utf8(&bytes).map_err(|_| foreign_response(&endpoint, status))?;
            if is_success {
                return Ok(Ok(Reply {
                    status,
                    value: serde_json::from_str(text).map_err(invalid)?,
                }));
            }
            let value = serde_json::from_str(text).map_err(invalid)?;
            self.unless_token_replaced(Reply { status, value }).map(Err)
        };
        let limit = if request.path == HEALTH_PATH { LIVENESS_TIMEOUT } else { REQUEST_TIMEOUT };
        with_timeout(limit, &endpoint, "the request may or may not have been applied", exchange)
            .await
    }

    /// Turns the refusal of a token that its file no longer holds into a failure that retry loops
    /// outlast.
    fn unless_token_replaced(&self, reply: Reply) -> Result<Reply, Failure> {
        if [401, 403].contains(&reply.status)
            && self.authorization.as_ref().is_some_and(Authorization::is_replaced)
        {
            return Err(Failure { is_permanent: false, ..super::error_response(&reply) });
        }
        Ok(reply)
    }

    /// Waits for a response to `/livez`, which shows that the node's task is running. The status is
    /// ignored.
    async fn check_liveness(&mut self) -> Result<(), Failure> {
        let response = self.send(&Request::get("/livez"), None).await.map_err(|mut failure| {
            if self.endpoint == self.host {
                failure.text += "; if this is a gossip address, as in `bruit members`, give \
                                 --agent the agent's name or its --http address instead";
            }
            failure
        })?;
        let is_tcp = self.endpoint.trim_start_matches("https://") == self.host;
        if is_tcp
            && response.headers().get(header::CONNECTION).is_some_and(|value| value == "close")
        {
            let why = "the connection was closed before the request was sent; if this is the \
                       agent's --metrics address, which serves no commands, use its --http \
                       address; a proxy must allow keep-alive";
            return Err(broken(&self.endpoint, &why));
        }
        Limited::new(response.into_body(), MAX_EVENT_BYTES)
            .collect()
            .await
            .map(drop)
            .map_err(|e| broken(&self.endpoint, &e))
    }

    async fn send(
        &mut self,
        request: &Request,
        last_event_id: Option<&str>,
    ) -> Result<Response<Incoming>, Failure> {
        let body = request.body.clone().unwrap_or_default();
        let mut builder = hyper::Request::builder();
        if let Some(id) = last_event_id {
            builder = builder.header("last-event-id", id);
        }
        if let Some(authorization) = &self.authorization {
            builder = builder.header(header::AUTHORIZATION, &authorization.header);
        }
        let request = builder
            .method(request.method)
            .uri(&request.path)
            .header(header::HOST, &self.host)
            .header(header::CONTENT_TYPE, "application/json")
            .body(Full::new(Bytes::from(body)))
            .map_err(|e| Failure::new(exit::USAGE, e.to_string()))?;
        self.sender.ready().await.map_err(|e| broken(&self.endpoint, &e))?;
        let response =
            self.sender.send_request(request).await.map_err(|e| broken(&self.endpoint, &e))?;
        searching::record(response.headers());
        Ok(response)
    }
}

/// Awaits `response` for at most `limit`. On timeout, the error says that the agent is not
/// responding, followed by `consequence`.
pub(super) async fn with_timeout<T>(
    limit: Duration,
    endpoint: &str,
    consequence: &str,
    response: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let timed_out = |_| {
        Failure::new(
            exit::TIMEOUT,
            format!("the agent at {endpoint} is not responding; {consequence}"),
        )
    };
    timeout(limit, response).await.map_err(timed_out)?
}

/// Returns the failure for a response that is not JSON.
fn foreign_response(endpoint: &str, status: u16) -> Failure {
    broken(
        endpoint,
        &format!(
            "the response (HTTP {status}) is not an agent's; if this is a proxy, check that the \
             agent runs"
        ),
    )
}

fn broken(endpoint: &str, error: &dyn std::fmt::Display) -> Failure {
    Failure::new(exit::UNREACHABLE, format!("{endpoint}: {error}"))
}

/// A stream of server-sent events.
pub(super) struct EventStream {
    endpoint: String,
    /// The header with which the stream was opened.
    authorization: Option<Authorization>,
    body: Incoming,
    buffer: Vec<u8>,
    /// The length of the prefix of `buffer` that is known to contain no event terminator.
    scanned: usize,
    /// The id of the last complete event, after which a new stream can resume.
    pub(super) last_id: Option<String>,
}

impl EventStream {
    /// Returns the next event's data, or `None` when the agent has closed the stream.
    pub(super) async fn next(&mut self) -> Result<Option<Value>, Failure> {
        while let Some(message) = self.next_message().await? {
            if message.is_some() {
                return Ok(message);
            }
        }
        Ok(None)
    }

    /// Like [`next`](EventStream::next), but also returns the messages without data: keep-alives
    /// and bare ids. Cancel safe.
    pub(super) async fn next_message(&mut self) -> Result<Option<Option<Value>>, Failure> {
        loop {
            // Scanned bytes are skipped, except for the last one, which may be the first half of a
            // terminator.
            if let Some(end) = self.buffer[self.scanned..].windows(2).position(|w| w == b"\n\n") {
                let event: Vec<u8> = self.buffer.drain(..self.scanned + end + 2).collect();
                self.scanned = 0;
                if let Some(reason) = field(&event, STREAM_DENIED) {
                    let text = format!(
                        "the agent has ended the stream: {}",
                        super::print::sanitize(reason)
                    );
                    let is_permanent =
                        !self.authorization.as_ref().is_some_and(Authorization::is_replaced);
                    return Err(Failure { code: exit::DENIED, text, is_permanent });
                }
                if let Some(id) = field(&event, "id:") {
                    self.last_id = Some(id.to_owned());
                }
                return Ok(Some(data(&event)));
            }
            self.scanned = self.buffer.len().saturating_sub(1);
            if self.buffer.len() > MAX_EVENT_BYTES {
                return Err(Failure::new(
                    exit::FAILED,
                    "the agent sent an event that exceeds the limit of 7 MiB",
                ));
            }
            let frame = async { Ok(self.body.frame().await) };
            match with_timeout(
                STREAM_READ_TIMEOUT,
                &self.endpoint,
                "events may have been missed",
                frame,
            )
            .await?
            {
                Some(Ok(frame)) => self.buffer.extend(frame.into_data().unwrap_or_default()),
                Some(Err(e)) => {
                    return Err(Failure::new(exit::UNREACHABLE, format!("{AGENT_STOPPED}: {e}")));
                }
                None => return Ok(None),
            }
        }
    }
}

/// Returns an event's data, or `None` for a keep-alive comment.
fn data(event: &[u8]) -> Option<Value> {
    serde_json::from_str(field(event, "data:")?).ok()
}

fn field<'a>(event: &'a [u8], prefix: &str) -> Option<&'a str> {
    std::str::from_utf8(event)
        .ok()?
        .lines()
        .find_map(|line| line.strip_prefix(prefix))
        .map(str::trim_start)
}

/// Percent-encodes a path segment or query value.
pub(super) fn escape(text: &str) -> String {
    const RESERVED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    /// Returns the status or exit code of a request to an agent that is busy for some attempts.
    async fn outcome(method: &'static str, refusals: usize) -> Result<u16, u8> {
        let (client, mut server) = tokio::io::duplex(1024);
        tokio::spawn(async move {
            for status in std::iter::repeat_n(429, refusals).chain([200]) {
                _ = server.read(&mut [0; 1024]).await;
                let response = format!("HTTP/1.1 {status} X\r\nContent-Length: 2\r\n\r\n{{}}");
                _ = server.write_all(response.as_bytes()).await;
            }
        });
        let request = Request { method, ..Request::get("/v1/kv") };
        let reply = async {
            Socket::new("a", "a", client).into_connection().await?.request(&request).await
        };
        reply.await.map(|reply| reply.status).map_err(|failure| failure.code)
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_read_is_repeated_while_the_agent_is_busy() {
        assert_eq!(outcome("GET", 3).await, Ok(200));
        assert_eq!(outcome("GET", 100).await, Err(exit::TIMEOUT));
        assert_eq!(outcome("POST", 1).await, Ok(429));
    }
}
