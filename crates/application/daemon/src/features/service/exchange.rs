//! The request and the response of an HTTP check.
//!
//! hyper refuses responses that curl accepts and that health endpoints do send: irregular status
//! lines, conflicting lengths, and answers that precede the request. A check needs only the status
//! and the end of the body, so it reads them itself.

use super::check::HttpRequest;
use axum::http::{Method, header};
use std::io;
use tokio::io::{
    AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, copy_buf, sink,
};

/// The most that a check reads of a response's head, including interim responses.
const MAX_HEAD_BYTES: u64 = 256 << 10;
/// The most that it reads of a body, so that an endless one does not occupy the agent for the whole
/// timeout.
const MAX_BODY_BYTES: u64 = 64 << 20;
/// The longest line between the chunks of a body.
const MAX_LINE_BYTES: u64 = 16 << 10;
const VERSION_PREFIX: &[u8] = b"HTTP/";
const INVALID: &str = "invalid HTTP response";
const CLOSED: &str = "connection closed without a response";

pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// How a body ends.
#[derive(Clone, Copy, PartialEq)]
enum Framing {
    Length(u64),
    Chunked,
    Close,
}

/// A response whose head has been read.
pub(super) struct Response {
    pub(super) status: u16,
    framing: Framing,
    stream: BufReader<Box<dyn Stream>>,
}

/// Sends the request and reads the head of the response. An error has no text from the server.
pub(super) async fn send(
    mut stream: Box<dyn Stream>,
    request: &HttpRequest,
) -> Result<Response, &'static str> {
    // A server may have answered and closed the connection already.
    _ = stream.write_all(&encode(request)).await;
    _ = stream.flush().await;
    let mut stream = BufReader::new(stream);
    let mut head = (&mut stream).take(MAX_HEAD_BYTES);
    let (status, framing) = loop {
        match read_head(&mut head).await {
            _ if head.limit() == 0 => return Err(INVALID),
            Ok((100 | 102..200, _)) => {}
            outcome => break outcome?,
        }
    };
    let has_body = request.method != Method::HEAD && ![101, 204, 304].contains(&status);
    Ok(Response { status, framing: if has_body { framing } else { Framing::Length(0) }, stream })
}

fn encode(request: &HttpRequest) -> Vec<u8> {
    let mut defaults = vec![
        (header::HOST, request.authority.as_str()),
        (header::USER_AGENT, concat!("bruit/", env!("CARGO_PKG_VERSION"))),
        (header::ACCEPT, "*/*"),
        (header::CONNECTION, "close"),
    ];
    if ![Method::GET, Method::HEAD].contains(&request.method) {
        defaults.push((header::CONTENT_LENGTH, "0"));
    }
    defaults.retain(|(name, _)| request.headers.iter().all(|(given, _)| given != name));
    let given = request.headers.iter().map(|(name, value)| (name, value.as_bytes()));
    let mut bytes = format!("{} {} HTTP/1.1\r\n", request.method, request.path).into_bytes();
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
    bytes
}

/// Reads a line, and returns it in lower case without surrounding space. It is empty at the end of
/// the stream.
async fn read_line(mut stream: impl AsyncBufReadExt + Unpin) -> io::Result<String> {
    let mut line = Vec::new();
    stream.read_until(b'\n', &mut line).await?;
    Ok(String::from_utf8_lossy(line.trim_ascii()).to_ascii_lowercase())
}

async fn read_head(
    stream: &mut (impl AsyncBufReadExt + Unpin),
) -> Result<(u16, Framing), &'static str> {
    let mut prefix = [0; VERSION_PREFIX.len()];
    stream.read_exact(&mut prefix).await.map_err(|_| CLOSED)?;
    if !prefix.eq_ignore_ascii_case(VERSION_PREFIX) {
        return Err(INVALID);
    }
    let line = read_line(&mut *stream).await.map_err(|_| CLOSED)?;
    let status = line
        .split_whitespace()
        .nth(1)
        .and_then(|code| code.parse().ok())
        .filter(|code| (100..1000).contains(code));
    let status = status.ok_or(INVALID)?;
    let mut framing = Framing::Close;
    loop {
        let line = read_line(&mut *stream).await.unwrap_or_default();
        match line.split_once(':').map(|(name, value)| (name.trim_end(), value.trim_start())) {
            None if line.is_empty() => return Ok((status, framing)),
            Some(("transfer-encoding", value)) if value.contains("chunked") => {
                framing = Framing::Chunked
            }
            Some(("content-length", value)) if framing != Framing::Chunked => {
                framing = value.parse().map_or(Framing::Close, Framing::Length);
            }
            _ => {}
        }
    }
}

impl Response {
    /// Reads the body to its end and closes the connection, so that the server sees neither a
    /// broken pipe nor a reset.
    pub(super) async fn finish(mut self) -> io::Result<()> {
        let mut body = (&mut self.stream).take(MAX_BODY_BYTES);
        match self.framing {
            Framing::Length(length) => _ = copy_buf(&mut body.take(length), &mut sink()).await?,
            Framing::Close => _ = copy_buf(&mut body, &mut sink()).await?,
            Framing::Chunked => skip_chunks(&mut body).await?,
        }
        self.stream.shutdown().await
    }
}

async fn skip_chunks(body: &mut (impl AsyncBufReadExt + Unpin)) -> io::Result<()> {
    loop {
        let line = read_line(body.take(MAX_LINE_BYTES)).await?;
        let size =
            line.split(';').next().and_then(|size| u64::from_str_radix(size.trim(), 16).ok());
        let Some(size @ 1..) = size else { break };
        copy_buf(&mut body.take(size), &mut sink()).await?;
        read_line(body.take(MAX_LINE_BYTES)).await?;
    }
    // The trailers end with an empty line.
    while !read_line(body.take(MAX_LINE_BYTES)).await?.is_empty() {}
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::check::Check;
    use super::*;
    use serde_json::json;

    /// Plays a server that sends `response` before it reads, and keeps the connection open. Returns
    /// the status and the request.
    async fn exchange(method: &str, response: &str) -> (Result<u16, &'static str>, String) {
        let headers = json!({ "host": "example.org", "x-api-key": "k" });
        let given = json!({ "http": "http://localhost/a?b", "method": method, "headers": headers });
        let check = Check::new(&serde_json::from_value(given).unwrap()).unwrap();
        let (client, server) = tokio::io::duplex(256);
        let (mut input, mut output) = tokio::io::split(server);
        let probe = async {
            let response =
                send(Box::new(client), check.probe().unwrap().http.as_ref().unwrap()).await?;
            let status = response.status;
            response.finish().await.unwrap();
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
            "HTTP/2 200 \r\nbad name: \u{1}\r\n folded\r\nContent-Length: 9\r\nContent-Length: \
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
            assert_eq!(exchange("GET", response).await.0, Err(INVALID), "{:.80}", response);
        }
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
