//! One request on one connection to an agent.

use super::{Failure, HEALTH, Request};
use crate::client::NODE_GONE;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::{Response, header};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;

/// An agent that runs says so within this, and then is asked: `health` ends within three seconds whatever it is.
pub(super) const ALIVE: Duration = Duration::from_millis(2500);
/// Longer than an agent takes for anything.
const PATIENCE: Duration = Duration::from_secs(65);
/// A stream on which nothing happens has a comment every 15 s; two may be late.
const SILENCE: Duration = Duration::from_secs(40);
/// The longest answer: a hundred thousand members of 600 bytes.
const MAX_ANSWER: usize = 64 << 20;
/// The longest event of a stream: a value of 1 MiB, of which JSON writes some bytes as six, and what belongs to it.
const MAX_EVENT: usize = 7 << 20;

/// A connection to an agent, for one request.
pub(super) struct Socket {
    /// Where it leads, for people.
    place: String,
    host: String,
    stream: Box<dyn Io>,
}

/// A connection's bytes, whatever carries them.
pub(super) trait Io: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// What the agent answered.
pub(super) struct Reply {
    pub(super) status: u16,
    pub(super) value: Value,
}

impl Socket {
    pub(super) fn new(place: &str, host: &str, stream: impl Io + 'static) -> Socket {
        Socket { place: place.into(), host: host.into(), stream: Box::new(stream) }
    }

    pub(super) async fn ask(self, request: &Request) -> Result<Reply, Failure> {
        let place = self.place.clone();
        let asked = async {
            let response = self.send(request, None).await?;
            let status = response.status().as_u16();
            let body = Limited::new(response.into_body(), MAX_ANSWER).collect().await;
            let bytes = body.map_err(|e| broken(&place, &e))?.to_bytes();
            let value = serde_json::from_slice(&bytes).map_err(|e| broken(&place, &e))?;
            Ok(Reply { status, value })
        };
        let patience = if request.path == HEALTH { ALIVE } else { PATIENCE };
        within(patience, &place, "whether it did what it was asked for is not known", asked).await
    }

    /// Opens a stream of server-sent events, from now on or after the event with this id.
    pub(super) async fn stream(self, path: &str, after: Option<&str>) -> Result<EventStream, Failure> {
        let place = self.place.clone();
        let response = self.send(&Request { method: "GET", path: path.into(), body: None }, after).await?;
        let status = response.status();
        if !status.is_success() {
            let body = Limited::new(response.into_body(), MAX_EVENT).collect().await.map(|body| body.to_bytes());
            let problem = body.ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or(Value::Null);
            return Err(super::refused(status.as_u16(), &problem));
        }
        Ok(EventStream { place, body: response.into_body(), held: Vec::new(), seen: 0, last_id: None })
    }

    async fn send(self, request: &Request, last_event_id: Option<&str>) -> Result<Response<Incoming>, Failure> {
        let Socket { place, host, stream } = self;
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(|e| broken(&place, &e))?;
        tokio::spawn(connection);
        // Whoever hangs would do it later, when nobody expects it any more.
        within(ALIVE, &place, "nothing was asked of it", alive(&mut sender, &host, &place)).await?;
        let body = request.body.as_ref().map(ToString::to_string).unwrap_or_default();
        let mut builder = hyper::Request::builder();
        if let Some(id) = last_event_id {
            builder = builder.header("last-event-id", id);
        }
        let request = builder
            .method(request.method)
            .uri(&request.path)
            .header(header::HOST, host)
            .header(header::CONTENT_TYPE, "application/json")
            .body(Full::new(Bytes::from(body)))
            .map_err(|e| Failure::new(Failure::USAGE, e.to_string()))?;
        sender.send_request(request).await.map_err(|e| broken(&place, &e))
    }
}

/// Waits until the agent's node takes a turn; what it answers does not matter.
async fn alive(sender: &mut SendRequest<Full<Bytes>>, host: &str, place: &str) -> Result<(), Failure> {
    let question = hyper::Request::get("/livez").header(header::HOST, host).body(Full::default());
    let question = question.map_err(|e| Failure::new(Failure::USAGE, e.to_string()))?;
    let answer = sender.send_request(question).await.map_err(|e| broken(place, &e))?;
    Limited::new(answer.into_body(), MAX_EVENT).collect().await.map_err(|e| broken(place, &e))?;
    sender.ready().await.map_err(|e| broken(place, &e))
}

/// What becomes of it in time, or that the agent does not answer, and what that means.
pub(super) async fn within<T>(
    limit: Duration,
    place: &str,
    means: &str,
    answer: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let late = |_| Failure::new(Failure::TIMEOUT, format!("the agent at {place} does not answer; {means}"));
    timeout(limit, answer).await.map_err(late)?
}

fn broken(place: &str, error: &dyn std::fmt::Display) -> Failure {
    Failure::new(Failure::UNREACHABLE, format!("{place}: {error}"))
}

/// Server-sent events, as they come.
pub(super) struct EventStream {
    place: String,
    body: Incoming,
    held: Vec<u8>,
    /// So much of that has no end of an event.
    seen: usize,
    /// The id of the last complete event, after which a new stream can resume.
    pub(super) last_id: Option<String>,
}

impl EventStream {
    /// The next one's data; `None` when the agent has ended the stream.
    pub(super) async fn next(&mut self) -> Result<Option<Value>, Failure> {
        loop {
            // What was looked through is not looked through again, but for a line's end that may be half of the event's.
            while let Some(end) = self.held[self.seen..].windows(2).position(|w| w == b"\n\n") {
                let event: Vec<u8> = self.held.drain(..self.seen + end + 2).collect();
                self.seen = 0;
                if let Some(id) = field(&event, "id:") {
                    self.last_id = Some(id.to_owned());
                }
                if let Some(data) = data(&event) {
                    return Ok(Some(data));
                }
            }
            self.seen = self.held.len().saturating_sub(1);
            if self.held.len() > MAX_EVENT {
                return Err(Failure::new(Failure::FAILED, "the agent sends an event without end"));
            }
            let frame = async { Ok(self.body.frame().await) };
            match within(SILENCE, &self.place, "what happened since is not known", frame).await? {
                Some(Ok(frame)) => self.held.extend(frame.into_data().unwrap_or_default()),
                Some(Err(e)) => return Err(Failure::new(Failure::UNREACHABLE, format!("{NODE_GONE}: {e}"))),
                None => return Ok(None),
            }
        }
    }
}

/// The data of one event; nothing of a comment that keeps the connection.
fn data(event: &[u8]) -> Option<Value> {
    serde_json::from_str(field(event, "data:")?).ok()
}

fn field<'a>(event: &'a [u8], prefix: &str) -> Option<&'a str> {
    std::str::from_utf8(event).ok()?.lines().find_map(|line| line.strip_prefix(prefix)).map(str::trim_start)
}

/// A segment of a path.
pub(super) fn escape(text: &str) -> String {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
    text.bytes().map(|b| if plain(b) { char::from(b).to_string() } else { format!("%{b:02X}") }).collect()
}
