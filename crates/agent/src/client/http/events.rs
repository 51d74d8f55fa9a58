//! Reads a response that is a stream of server-sent events.

use super::{Authorization, Connection, MAX_EVENT_BYTES, STREAM_READ_TIMEOUT, with_timeout};
use crate::client::print::sanitize;
use crate::client::{AGENT_STOPPED, Failure};
use crate::exit;
use bruit_api::access::STREAM_DENIED;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use serde_json::Value;

/// A stream of server-sent events.
pub(in crate::client) struct EventStream {
    endpoint: String,
    /// The header with which the stream was opened.
    authorization: Option<Authorization>,
    body: Incoming,
    buffer: Vec<u8>,
    /// The length of the prefix of `buffer` that is known to contain no event terminator.
    scanned: usize,
    /// The id of the last complete event, after which a new stream can resume.
    pub(in crate::client) last_id: Option<String>,
}

impl EventStream {
    pub(super) fn new(connection: Connection, body: Incoming) -> EventStream {
        let Connection { endpoint, authorization, .. } = connection;
        EventStream { endpoint, authorization, body, buffer: Vec::new(), scanned: 0, last_id: None }
    }

    /// Returns the next event's data, or `None` when the agent has closed the stream.
    pub(in crate::client) async fn next(&mut self) -> Result<Option<Value>, Failure> {
        while let Some(message) = self.next_message().await? {
            if message.is_some() {
                return Ok(message);
            }
        }
        Ok(None)
    }

    /// Like [`next`](EventStream::next), but also returns the messages without data: keep-alives
    /// and bare ids. Cancel safe.
    pub(in crate::client) async fn next_message(
        &mut self,
    ) -> Result<Option<Option<Value>>, Failure> {
        loop {
            // Scanned bytes are skipped, except for the last one, which may be the first half of a
            // terminator.
            if let Some(end) = self.buffer[self.scanned..].windows(2).position(|w| w == b"\n\n") {
                let event: Vec<u8> = self.buffer.drain(..self.scanned + end + 2).collect();
                self.scanned = 0;
                if let Some(reason) = field(&event, STREAM_DENIED) {
                    let text = format!("the agent has ended the stream: {}", sanitize(reason));
                    let is_permanent =
                        !self.authorization.as_ref().is_some_and(Authorization::is_replaced);
                    return Err(Failure { is_permanent, ..Failure::new(exit::DENIED, text) });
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
