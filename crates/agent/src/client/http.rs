//! A minimal HTTP client.

mod events;
mod foreign;
mod recorded;

pub(super) use events::EventStream;

use super::credentials::Credentials;
use super::{Failure, HEALTH_PATH, Request, searching, tls};
use crate::exit;
use bruit_api::problem::{ProblemCode, ProblemDetails};
use bruit_http::Activity;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::HeaderValue;
use hyper::http::response::Parts;
use hyper::{Response, header};
use hyper_util::rt::TokioIo;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use recorded::Recorded;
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
/// A request fails if no byte moves for this long. It exceeds all of the agent's own timeouts.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(65);
/// What the error then says about the request.
pub(super) const OUTCOME_UNKNOWN: &str = "the request may or may not have been applied";
const USER_AGENT: &str = concat!("bruit/", env!("CARGO_PKG_VERSION"));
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
    activity: Activity,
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
        let activity = Activity::default();
        Socket {
            endpoint: endpoint.into(),
            host: host.into(),
            authorization: None,
            stream: Box::new(Recorded::new(stream, activity.clone())),
            activity,
        }
    }

    /// Performs a TLS handshake with the host.
    pub(super) async fn into_tls(self, credentials: &Credentials) -> Result<Socket, Failure> {
        let stream = Box::new(tls::connect(&self.host, self.stream, credentials).await?);
        Ok(Socket { stream, ..self })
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
        let Socket { endpoint, host, authorization, stream, activity } = self;
        let (sender, connection) =
            http1::handshake(TokioIo::new(stream)).await.map_err(|e| broken(&endpoint, &e))?;
        tokio::spawn(connection);
        Ok(Connection { endpoint, host, authorization, sender, activity, timeout: REQUEST_TIMEOUT })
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
    activity: Activity,
    timeout: Duration,
}

impl Connection {
    /// Sets the time without a byte after which a request fails.
    pub(super) fn with_timeout(self, timeout: Duration) -> Connection {
        Connection { timeout, ..self }
    }

    /// Returns whether the other end is known to have closed the connection.
    pub(super) fn is_closed(&self) -> bool {
        self.sender.is_closed()
    }

    /// Sends a request whose response is a stream of server-sent events.
    pub(super) async fn into_stream(
        mut self,
        request: &Request,
        after: Option<&str>,
    ) -> Result<EventStream, Failure> {
        let open = async |connection: &mut Connection| {
            let (head, body) = connection.send(request, after).await?.into_parts();
            if head.status.is_success() {
                return Ok(body);
            }
            Err(super::error_response(&connection.read_error(&head, body).await?))
        };
        let body = self.until_silent(self.timeout, open).await?;
        Ok(EventStream::new(self, body))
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
        let exchange = async |connection: &mut Connection| {
            let (head, body) = connection.send(request, None).await?.into_parts();
            if !head.status.is_success() {
                return connection.read_error(&head, body).await.map(Err);
            }
            Ok(Ok(connection.read(&head, body).await?))
        };
        let limit = if request.path == HEALTH_PATH { LIVENESS_TIMEOUT } else { self.timeout };
        self.until_silent(limit, exchange).await
    }

    /// Runs `exchange`, unless no byte moves for `limit`.
    async fn until_silent<T>(
        &mut self,
        limit: Duration,
        exchange: impl AsyncFnOnce(&mut Connection) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let activity = self.activity.clone();
        let outcome = activity.timeout(limit, exchange(self)).await;
        outcome.ok_or_else(|| not_responding(&self.endpoint, OUTCOME_UNKNOWN))?
    }

    async fn read<T: DeserializeOwned>(
        &self,
        head: &Parts,
        body: Incoming,
    ) -> Result<Reply<T>, Failure> {
        let foreign = || foreign::failure(&self.endpoint, head);
        let body = Limited::new(body, MAX_RESPONSE_BYTES).collect().await;
        let bytes = body.map_err(|e| broken(&self.endpoint, &e))?.to_bytes();
        // One pass over the body is faster than the parser's check of each string.
        let text = str::from_utf8(&bytes).map_err(|_| foreign())?;
        let value = serde_json::from_str(text)
            .map_err(|e| if e.is_data() { undecodable(&e) } else { foreign() })?;
        Ok(Reply { status: head.status.as_u16(), value })
    }

    /// Reads an error response. The agent refuses a request only with a problem, so other JSON
    /// comes from a gateway.
    async fn read_error(&self, head: &Parts, body: Incoming) -> Result<Reply, Failure> {
        let reply = self.read(head, body).await?;
        if !head.status.is_server_error() && !reply.problem().uri.starts_with("urn:bruit:") {
            return Err(foreign::failure(&self.endpoint, head));
        }
        self.unless_token_replaced(reply)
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
            .header(header::USER_AGENT, USER_AGENT)
            .header(header::CONTENT_TYPE, "application/json")
            .body(Full::new(Bytes::from(body)))
            .map_err(|e| Failure::new(exit::USAGE, e.to_string()))?;
        self.sender.ready().await.map_err(|e| broken(&self.endpoint, &e))?;
        let with_causes =
            |error| broken(&self.endpoint, &format!("{:#}", anyhow::Error::new(error)));
        let response = self.sender.send_request(request).await.map_err(with_causes)?;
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
    timeout(limit, response).await.map_err(|_| not_responding(endpoint, consequence))?
}

fn not_responding(endpoint: &str, consequence: &str) -> Failure {
    Failure::new(exit::TIMEOUT, format!("the agent at {endpoint} is not responding; {consequence}"))
}

fn broken(endpoint: &str, error: &dyn std::fmt::Display) -> Failure {
    Failure::new(exit::UNREACHABLE, format!("{endpoint}: {error}"))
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

    /// Sends a request to a server that answers with these status lines, headers and bodies.
    async fn outcome(method: &'static str, responses: &[(&str, &str)]) -> Result<u16, Failure> {
        let (client, mut server) = tokio::io::duplex(1024);
        let responses = Vec::from_iter(responses.iter().map(|(head, body)| {
            format!("HTTP/1.1 {head}\r\nContent-Length: {}\r\n\r\n{body}", body.len())
        }));
        tokio::spawn(async move {
            for response in responses {
                let mut request = [0; 1024];
                _ = server.read(&mut request).await;
                assert!(String::from_utf8_lossy(&request).contains("user-agent: bruit/"));
                _ = server.write_all(response.as_bytes()).await;
            }
        });
        let request = Request { method, ..Request::get("/v1/kv") };
        Ok(Socket::new("a", "a", client).into_connection().await?.request(&request).await?.status)
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_read_is_repeated_while_the_agent_is_busy() {
        let busy = ("429 X", r#"{"type":"urn:bruit:problem:busy"}"#);
        assert_eq!(outcome("GET", &[busy, busy, ("200 X", "{}")]).await.unwrap(), 200);
        assert_eq!(outcome("GET", &[busy; 100]).await.unwrap_err().code, exit::TIMEOUT);
        assert_eq!(outcome("POST", &[busy]).await.unwrap(), 429);
    }

    #[tokio::test]
    async fn the_answer_of_a_proxy_is_explained() {
        for (head, body, code, part) in [
            ("413 X", "<html>", exit::CONFLICT, "raise its limit"),
            ("429 X\r\nRetry-After: 60", "{}", exit::UNREACHABLE, "(Retry-After: 60)"),
            ("301 X\r\nLocation: https://b/", "", exit::UNREACHABLE, "to https://b/"),
            ("403 X", r#"{"detail":"no"}"#, exit::UNREACHABLE, "403 Forbidden"),
            ("502 X", "<html>", exit::UNREACHABLE, "check that the agent runs"),
        ] {
            let failure = outcome("POST", &[(head, body)]).await.unwrap_err();
            assert!(failure.code == code && failure.text.contains(part), "{failure:?}");
            assert!(!failure.is_permanent);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_fails_only_when_no_byte_moves() {
        for (pause, expected) in [(60, Ok(200)), (70, Err(exit::TIMEOUT))] {
            let (client, mut server) = tokio::io::duplex(1);
            tokio::spawn(async move {
                let mut request = Vec::new();
                while !request.ends_with(b"\r\n\r\n") {
                    sleep(Duration::from_secs(pause)).await;
                    request.extend(server.read_u8().await);
                }
                for byte in b"HTTP/1.1 200 X\r\nContent-Length: 2\r\n\r\n{}" {
                    _ = server.write_u8(*byte).await;
                    sleep(Duration::from_secs(pause)).await;
                }
            });
            let mut connection = Socket::new("a", "a", client).into_connection().await.unwrap();
            let reply = connection.request(&Request::get("/")).await;
            assert_eq!(reply.map(|reply| reply.status).map_err(|it| it.code), expected);
        }
    }
}
