//! The request and the response of an HTTP check.
//!
//! hyper refuses responses that curl accepts and that health endpoints do send: irregular status
//! lines, malformed fields, and answers that precede the request. A check needs only the status,
//! the location and the body, so it reads them itself.

use super::connection::{Stream, USER_AGENT, io_reason, is_closed};
use super::output::EXAMINED_BYTES;
use super::request::HttpRequest;
use axum::http::{Method, header};
use futures_util::future::BoxFuture;
use std::io::{self, ErrorKind};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout_at};

/// The most that a check reads of a response's head, including interim responses.
const MAX_HEAD_BYTES: u64 = 256 << 10;
/// The most that it reads of a body, so that an endless one does not occupy the agent for the whole
/// timeout.
const MAX_BODY_BYTES: u64 = 64 << 20;
/// The longest line between the chunks of a body.
const MAX_LINE_BYTES: u64 = 16 << 10;
const VERSION_PREFIX: &[u8] = b"HTTP/";
const INCOMPLETE: &str = "incomplete HTTP response";
const INVALID: &str = "invalid HTTP response";

/// How a body ends.
#[derive(Clone, Copy, PartialEq)]
enum Framing {
    Length(u64),
    Chunked,
    Close,
}

struct Head {
    status: u16,
    location: Option<String>,
    /// `None` if a length is not a number, or differs from another.
    framing: Option<Framing>,
}

/// A response whose head has been read.
pub(super) struct Response {
    pub(super) status: u16,
    pub(super) location: Option<String>,
    /// The start of what has been read of the body.
    body: watch::Sender<Vec<u8>>,
    framing: Framing,
    stream: BufReader<Box<dyn Stream>>,
}

/// As much of a body as decides a check.
pub(super) struct Body {
    pub(super) start: Vec<u8>,
    /// Whether it is cut off or malformed. One that is still arriving is not.
    pub(super) is_broken: bool,
    pub(super) rest: Option<Rest>,
}

/// Discards the rest of a body until the deadline of its check, and closes the connection.
pub(super) type Rest = BoxFuture<'static, ()>;

/// Sends the request and reads the head of the response. An error has no text from the server.
pub(super) async fn send(
    mut stream: Box<dyn Stream>,
    request: &HttpRequest,
) -> Result<Response, String> {
    // A server may have answered and closed the connection already.
    _ = stream.write_all(&encode(request)).await;
    _ = stream.flush().await;
    let mut stream = BufReader::new(stream);
    let mut head = (&mut stream).take(MAX_HEAD_BYTES);
    let Head { status, location, framing } = loop {
        match read_head(&mut head).await {
            _ if head.limit() == 0 => return Err(INVALID.into()),
            Ok(Head { status: 100 | 102..200, .. }) => {}
            outcome => break outcome?,
        }
    };
    let has_body = request.method != Method::HEAD && ![101, 204, 304].contains(&status);
    let framing = if has_body { framing.ok_or(INVALID)? } else { Framing::Length(0) };
    Ok(Response { status, location, body: watch::Sender::default(), framing, stream })
}

fn encode(request: &HttpRequest) -> Vec<u8> {
    let body = request.body.0.as_bytes();
    let length = body.len().to_string();
    let authorization = request.url.authorization();
    let mut defaults = vec![
        (header::HOST, request.url.authority.as_str()),
        (header::USER_AGENT, USER_AGENT),
        (header::ACCEPT, "*/*"),
        (header::CONNECTION, "close"),
    ];
    defaults.extend(authorization.as_deref().map(|value| (header::AUTHORIZATION, value)));
    if !body.is_empty() || ![Method::GET, Method::HEAD].contains(&request.method) {
        defaults.push((header::CONTENT_LENGTH, &length));
    }
    defaults.retain(|(name, _)| request.headers.iter().all(|(given, _)| given != name));
    let given = request.headers.iter().map(|(name, value)| (name, value.as_bytes()));
    let mut bytes = format!("{} {} HTTP/1.1\r\n", request.method, request.url.path).into_bytes();
    for (name, value) in defaults.iter().map(|(name, value)| (name, value.as_bytes())).chain(given)
    {
        // Some small servers compare names with their usual capitals.
        let mut previous = b'-';
        for byte in name.as_str().bytes() {
            bytes.push(if previous == b'-' { byte.to_ascii_uppercase() } else { byte });
            previous = byte;
        }
        bytes.extend([b": ", value, b"\r\n"].concat());
    }
    bytes.extend(b"\r\n");
    bytes.extend(body);
    bytes
}

/// Reads a line, and returns it without surrounding space. It is empty at the end of the stream.
async fn read_line(mut stream: impl AsyncBufReadExt + Unpin) -> io::Result<String> {
    let mut line = Vec::new();
    match stream.read_until(b'\n', &mut line).await {
        Err(error) if !is_closed(&error) => Err(error),
        _ if line.last().is_some_and(|last| *last != b'\n') => Err(ErrorKind::UnexpectedEof.into()),
        _ => Ok(String::from_utf8_lossy(line.trim_ascii()).into()),
    }
}

async fn read_head(stream: &mut (impl AsyncBufReadExt + Unpin)) -> Result<Head, String> {
    let mut prefix = [0; VERSION_PREFIX.len()];
    stream.read_exact(&mut prefix).await.map_err(|error| io_reason(&error))?;
    if !prefix.eq_ignore_ascii_case(VERSION_PREFIX) {
        return Err(INVALID.into());
    }
    let line = read_line(&mut *stream).await.map_err(|_| INCOMPLETE)?;
    let status = line
        .split_whitespace()
        .nth(1)
        .and_then(|code| code.parse().ok())
        .filter(|code| (100..1000).contains(code));
    let mut head =
        Head { status: status.ok_or(INVALID)?, location: None, framing: Some(Framing::Close) };
    let mut has_fields = false;
    loop {
        // A server that is a shell script may send only its status line.
        if has_fields && !matches!(stream.fill_buf().await, Ok([_, ..])) {
            return Err(INCOMPLETE.into());
        }
        has_fields = true;
        let line = read_line(&mut *stream).await.map_err(|_| INCOMPLETE)?;
        if line.is_empty() {
            return Ok(head);
        }
        let Some((name, value)) = line.split_once(':') else { continue };
        let value = value.trim_start();
        match name.trim_end().to_ascii_lowercase().as_str() {
            "transfer-encoding" if value.to_ascii_lowercase().contains("chunked") => {
                head.framing = Some(Framing::Chunked);
            }
            "content-length" if head.framing != Some(Framing::Chunked) => {
                // A proxy may have joined repeated fields.
                for length in value.split(',') {
                    let given = length.trim().parse().ok().map(Framing::Length);
                    let agrees = head.framing == Some(Framing::Close) || head.framing == given;
                    head.framing = if agrees { given } else { None };
                }
            }
            "location" => head.location = Some(value.into()),
            _ => {}
        }
    }
}

impl Response {
    /// Reads the body until its end or the deadline. One without a known end may be a stream, so
    /// only its first `wanted` bytes count.
    pub(super) async fn read(mut self, wanted: usize, deadline: Instant) -> Body {
        let has_end = matches!(self.framing, Framing::Length(..=MAX_BODY_BYTES));
        let suffices = move |start: &Vec<u8>| !has_end && start.len() >= wanted.min(EXAMINED_BYTES);
        let mut kept = self.body.subscribe();
        let mut finish = Box::pin(async move { self.finish().await });
        let end = tokio::select! {
            biased;
            end = &mut finish => Some(end),
            _ = kept.wait_for(suffices) => None,
            () = sleep_until(deadline) => None,
        };
        let start = kept.borrow().clone();
        let rest: Rest = Box::pin(async move { _ = timeout_at(deadline, finish).await });
        Body {
            is_broken: matches!(end, Some(Err(_))) && !suffices(&start),
            rest: end.is_none().then_some(rest),
            start,
        }
    }

    /// Reads the body to its end and closes the connection, so that the server sees neither a
    /// broken pipe nor a reset. Fails if the body is cut off or malformed.
    async fn finish(&mut self) -> io::Result<()> {
        let mut rest = (&mut self.stream).take(MAX_BODY_BYTES);
        let outcome = match self.framing {
            Framing::Length(length) => read_part(&mut rest, length, &self.body).await,
            Framing::Close => read_part(&mut rest, u64::MAX, &self.body).await,
            Framing::Chunked => read_chunks(&mut rest, &self.body).await,
        };
        let is_at_limit = rest.limit() == 0;
        _ = self.stream.shutdown().await;
        match outcome {
            Err(error) if is_at_limit || (self.framing == Framing::Close && is_closed(&error)) => {
                Ok(())
            }
            outcome => outcome,
        }
    }
}

/// Reads exactly `length` bytes, and adds to `kept` those for which it has room.
async fn read_part(
    body: &mut (impl AsyncBufReadExt + Unpin),
    length: u64,
    kept: &watch::Sender<Vec<u8>>,
) -> io::Result<()> {
    let mut part = body.take(length);
    while let bytes @ [_, ..] = part.fill_buf().await? {
        let count = bytes.len();
        kept.send_if_modified(|kept| {
            let room = EXAMINED_BYTES - kept.len();
            kept.extend(&bytes[..count.min(room)]);
            room > 0
        });
        part.consume(count);
    }
    if part.limit() == 0 { Ok(()) } else { Err(ErrorKind::UnexpectedEof.into()) }
}

async fn read_chunks(
    body: &mut (impl AsyncBufReadExt + Unpin),
    kept: &watch::Sender<Vec<u8>>,
) -> io::Result<()> {
    loop {
        let line = read_line(body.take(MAX_LINE_BYTES)).await?;
        let size =
            line.split(';').next().and_then(|size| u64::from_str_radix(size.trim(), 16).ok());
        let size @ 1.. = size.ok_or(ErrorKind::InvalidData)? else { break };
        read_part(body, size, kept).await?;
        if !read_line(body.take(MAX_LINE_BYTES)).await?.is_empty() {
            return Err(ErrorKind::InvalidData.into());
        }
    }
    // The trailers end with an empty line.
    while !read_line(body.take(MAX_LINE_BYTES)).await?.is_empty() {}
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use std::time::Duration;
    use tokio::io::sink;

    /// Plays a server that sends `response` before it reads, and keeps the connection open. Returns
    /// the status and the request.
    async fn exchange(method: &str, response: &str) -> (Result<u16, String>, String) {
        let headers = json!({ "host": "example.org", "x-api-key": "k" });
        let given = json!({ "method": method, "headers": headers });
        let sent =
            HttpRequest::new("http://localhost/a?b", &serde_json::from_value(given).unwrap())
                .unwrap();
        let (client, server) = tokio::io::duplex(256);
        let (mut input, mut output) = tokio::io::split(server);
        let probe = async {
            let response = send(Box::new(client), &sent).await?;
            let status = response.status;
            let body = response.read(100, Instant::now() + Duration::from_secs(60)).await;
            assert!(!body.is_broken);
            if let Some(rest) = body.rest {
                rest.await;
            }
            Ok(status)
        };
        let mut request = String::new();
        let (status, written, _) = tokio::join!(
            probe,
            output.write_all(response.as_bytes()),
            input.read_to_string(&mut request)
        );
        assert!(status.is_err() || written.is_ok(), "the check has not read all of {response:?}");
        (status, request)
    }

    #[tokio::test]
    async fn irregular_responses_are_read_to_their_end() {
        let body = "x".repeat(100_000);
        for response in [
            format!("HTTP/1.1 200 OK\r\nContent-Length: 100000\r\n\r\n{body}"),
            format!(
                "HTTP/1.1 200\nTransfer-Encoding: Chunked\nContent-Length: \
                 1\n\n186A0;x\r\n{body}\r\n0\r\nA: b\r\n\r\n"
            ),
            "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Hints\r\nLink: a\r\n\r\nHTTP/1.0  200  \
             OK\r\nContent-Length : 0\r\n\r\n"
                .into(),
            "HTTP/2 200 \r\nbad name: \u{1}\r\n folded\r\nContent-Length: 2\r\nContent-Length: \
             2\r\n\r\nok"
                .into(),
            format!(
                "HTTP/1.1 200 OK\r\n{}Content-Length: 0\r\n\r\n",
                "Set-Cookie: a=b\r\n".repeat(500)
            ),
        ] {
            assert_eq!(exchange("GET", &response).await.0, Ok(200), "{:.80}", response);
        }
        assert_eq!(
            exchange("head", "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n").await.0,
            Ok(200)
        );
        for response in
            ["SSH-2.0", "HTTP/1.1 OK\r\n\r\n", &"HTTP/1.1 100 Continue\r\n\r\n".repeat(20_000)]
        {
            assert_eq!(exchange("GET", response).await.0, Err(INVALID.into()), "{:.80}", response);
        }
    }

    #[tokio::test]
    async fn a_response_that_is_cut_off_is_an_error() {
        let request = HttpRequest::new("http://localhost", &Default::default()).unwrap();
        for (rest, expected) in [
            ("", Some("")),
            ("\r\nok", Some("ok")),
            ("Transfer-Encoding: chunked\r\n\r\n1\r\no\r\n1\r\nk\r\n0\r\n\r\n", Some("ok")),
            ("Content-Le", None),
            ("Server: a\r\n", None),
            ("Content-Length: -1\r\n\r\nok", None),
            ("Content-Length: 2, 2\r\n\r\nok", Some("ok")),
            ("Content-Length: 100, 2\r\n\r\nok", None),
            ("Content-Length: junk, 2\r\n\r\nok", None),
            ("Content-Length: 100\r\nContent-Length: 2\r\n\r\nok", None),
            ("Content-Length: 2, 1\r\nContent-Length: 2\r\n\r\nok", None),
            ("Content-Length: 3\r\n\r\nok", None),
            ("Transfer-Encoding: chunked\r\n\r\n2\r\nok\r\n", None),
            ("Transfer-Encoding: chunked\r\n\r\n1\r\nok\r\n0\r\n\r\n", None),
        ] {
            let stream =
                tokio::io::join(io::Cursor::new(format!("HTTP/1.1 200 OK\r\n{rest}")), sink());
            let body = async {
                let response = send(Box::new(stream), &request).await.ok()?;
                let body = response.read(100, Instant::now() + Duration::from_secs(60)).await;
                String::from_utf8(body.start).ok().filter(|_| !body.is_broken)
            };
            assert_eq!(body.await.as_deref(), expected, "{rest:?}");
        }
    }

    #[test]
    fn a_request_has_its_body_and_the_credentials_of_its_url() {
        let given = serde_json::from_value(json!({ "body": "é" })).unwrap();
        let request = HttpRequest::new("http://me:p%40ss@localhost:1", &given).unwrap();
        let text = String::from_utf8(encode(&request)).unwrap();
        assert!(text.starts_with("GET / HTTP/1.1\r\nHost: localhost:1\r\n"), "{text}");
        assert!(text.ends_with(": Basic bWU6cEBzcw==\r\nContent-Length: 2\r\n\r\né"), "{text}");
    }

    #[tokio::test]
    async fn given_headers_replace_the_defaults() {
        let (status, request) = exchange("post", "HTTP/1.1 204 No Content\r\n\r\n").await;
        assert_eq!(status, Ok(204));
        assert!(request.starts_with("POST /a?b HTTP/1.1\r\nUser-Agent: bruit/"), "{request}");
        assert!(
            request.ends_with("\r\nContent-Length: 0\r\nHost: example.org\r\nX-Api-Key: k\r\n\r\n"),
            "{request}"
        );
    }
}
