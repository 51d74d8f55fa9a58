//! The ways to reach an agent: HTTP on its control socket, the CLI, and its forwarding port.
//!
//! Requests to the control socket use HTTP/1.0, so a response has no chunked encoding and ends when
//! its connection closes.

use crate::binaries::Binaries;
use crate::cluster::{command_at, control_socket, forward_address};
use crate::history::Outcome;
use crate::node::Node;
use crate::process::{command, poll};
use serde_json::Value;
use std::fmt;
use std::fs::File;
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

/// After this time without an answer, an operation has an unknown outcome.
pub(crate) const OPERATION_TIMEOUT: Duration = Duration::from_secs(15);
/// The timeout of a forwarded request, which waits for as long as its owner is cut off.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(3);
const JSON_HEADER: &str = "content-type: application/json\r\n";

pub(crate) struct Client {
    binaries: Arc<Binaries>,
}

#[derive(Debug)]
pub(crate) enum HttpError {
    /// No connection was made, so the request had no effect.
    NotSent(io::Error),
    /// The request may have had an effect.
    NoResponse(io::Error),
}

impl fmt::Display for HttpError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            HttpError::NotSent(error) => write!(f, "not sent: {}", error.kind()),
            HttpError::NoResponse(error) => write!(f, "no response: {}", error.kind()),
        }
    }
}

pub(crate) struct Response {
    pub(crate) status: u16,
    pub(crate) etag: Option<String>,
    pub(crate) body: Vec<u8>,
}

impl Response {
    /// The body as JSON, or null if it is something else.
    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }

    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// The stable code of an error response.
    pub(crate) fn problem_code(&self) -> String {
        self.json()["code"].as_str().unwrap_or_default().to_owned()
    }
}

/// Classifies the result of a request that changes something.
pub(crate) fn outcome(result: &Result<Response, HttpError>) -> Outcome {
    match result {
        Ok(Response { status: 200, .. }) => Outcome::Acknowledged,
        Ok(Response { status: 400..500, .. }) | Err(HttpError::NotSent(_)) => {
            Outcome::Refused(describe(result))
        }
        Ok(_) | Err(HttpError::NoResponse(_)) => Outcome::Unknown(describe(result)),
    }
}

/// The JSON body of a successful response, or else a description of the failure.
pub(crate) fn body(result: Result<Response, HttpError>) -> Result<Value, String> {
    match &result {
        Ok(response) if response.status == 200 => Ok(response.json()),
        _ => Err(describe(&result)),
    }
}

fn describe(result: &Result<Response, HttpError>) -> String {
    match result {
        Ok(response) => format!("{} {}", response.status, response.problem_code()),
        Err(error) => error.to_string(),
    }
}

pub(crate) struct CliOutput {
    pub(crate) code: i32,
    pub(crate) stdout: String,
}

impl Client {
    pub(crate) fn new(binaries: Arc<Binaries>) -> Client {
        Client { binaries }
    }

    pub(crate) fn is_ready(&self, node: Node) -> bool {
        self.get(node, "/readyz").is_ok_and(|response| response.status == 200)
    }

    pub(crate) fn get(&self, node: Node, path: &str) -> Result<Response, HttpError> {
        self.request(node, "GET", path, b"")
    }

    /// Sends a request with an opaque body.
    pub(crate) fn request(
        &self,
        node: Node,
        method: &str,
        path: &str,
        body: &[u8],
    ) -> Result<Response, HttpError> {
        receive(send(node, &format!("{method} {path}"), "", body)?)
    }

    /// Sends a put that takes effect only if the resource does not exist.
    pub(crate) fn create(
        &self,
        node: Node,
        path: &str,
        body: &[u8],
    ) -> Result<Response, HttpError> {
        receive(send(node, &format!("PUT {path}"), "if-none-match: *\r\n", body)?)
    }

    pub(crate) fn send_json(
        &self,
        node: Node,
        method: &str,
        path: &str,
        body: &Value,
    ) -> Result<Response, HttpError> {
        receive(send(node, &format!("{method} {path}"), JSON_HEADER, body.to_string().as_bytes())?)
    }

    /// Sends a complete HTTP request to a node's forwarding port.
    pub(crate) fn forward(&self, node: Node, request: &str) -> Result<Response, HttpError> {
        exchange(forward_address(node), request, FORWARD_TIMEOUT)
    }

    /// Fetches the metrics of a process that is no agent.
    pub(crate) fn scrape(&self, address: SocketAddr) -> Result<Response, HttpError> {
        let request = format!("GET /metrics HTTP/1.0\r\nhost: {address}\r\n\r\n");
        exchange(address, &request, OPERATION_TIMEOUT)
    }

    /// Opens a stream of server-sent events that resumes after `last_id`, or returns `None` if the
    /// agent does not serve it now.
    pub(crate) fn events(&self, node: Node, path: &str, last_id: &str) -> Option<EventStream> {
        EventStream::open(
            send(node, &format!("GET {path}"), &format!("last-event-id: {last_id}\r\n"), b"")
                .ok()?,
        )
    }

    /// Sends a request whose response is a stream of server-sent events. Returns `None` if it is
    /// refused or not answered.
    pub(crate) fn post_events(&self, node: Node, path: &str, body: &Value) -> Option<EventStream> {
        EventStream::open(
            send(node, &format!("POST {path}"), JSON_HEADER, body.to_string().as_bytes()).ok()?,
        )
    }

    /// Starts a CLI command that keeps running against a node, and appends its output to `log`.
    pub(crate) fn spawn(&self, node: Node, args: &[&str], log: &Path) -> io::Result<Child> {
        self.spawn_at(node, &control_socket(node), args, log)
    }

    /// Like [`spawn`](Client::spawn), for any socket.
    pub(crate) fn spawn_at(
        &self,
        node: Node,
        socket: &Path,
        args: &[&str],
        log: &Path,
    ) -> io::Result<Child> {
        spawn_logged(command(self.binaries.at(node)).env("BRUIT_AGENT", socket).args(args), log)
    }

    /// Like [`spawn`](Client::spawn), in the node's network, where its faults apply.
    pub(crate) fn spawn_in_network(
        &self,
        node: Node,
        args: &[String],
        log: &Path,
    ) -> io::Result<Child> {
        let mut cli = command_at(node, self.binaries.at(node));
        spawn_logged(cli.env("BRUIT_AGENT", control_socket(node)).args(args), log)
    }

    /// Runs a CLI command against a node, and returns whether it exited with 0.
    pub(crate) fn succeeds(&self, node: Node, args: &[&str], timeout: Duration) -> bool {
        self.cli(node, args, timeout).is_some_and(|output| output.code == 0)
    }

    /// Runs a CLI command against a node. Returns `None` if it timed out or was ended by a signal.
    pub(crate) fn cli(&self, node: Node, args: &[&str], timeout: Duration) -> Option<CliOutput> {
        let mut cli = command(self.binaries.at(node));
        cli.args(args)
            .arg("--agent")
            .arg(control_socket(node))
            .stdout(Stdio::piped())
            .stderr(Stdio::null());
        let mut child = cli.spawn().ok()?;
        let stdout = child.stdout.take()?;
        let reader = thread::spawn(|| io::read_to_string(stdout));
        if poll(timeout, Duration::from_millis(10), || child.try_wait().ok()?).is_none() {
            let _ = child.kill();
        }
        Some(CliOutput { code: child.wait().ok()?.code()?, stdout: reader.join().ok()?.ok()? })
    }
}

fn spawn_logged(command: &mut Command, log: &Path) -> io::Result<Child> {
    let log = File::options().create(true).append(true).open(log)?;
    command.stdout(log.try_clone()?).stderr(log).spawn()
}

/// Sends a complete HTTP request over TCP.
fn exchange(address: SocketAddr, request: &str, timeout: Duration) -> Result<Response, HttpError> {
    let mut connection =
        TcpStream::connect_timeout(&address, timeout).map_err(HttpError::NotSent)?;
    connection.set_read_timeout(Some(timeout)).map_err(HttpError::NotSent)?;
    connection.set_write_timeout(Some(timeout)).map_err(HttpError::NotSent)?;
    connection.write_all(request.as_bytes()).map_err(HttpError::NoResponse)?;
    receive(connection)
}

fn send(
    node: Node,
    request_line: &str,
    headers: &str,
    body: &[u8],
) -> Result<UnixStream, HttpError> {
    let mut connection = UnixStream::connect(control_socket(node)).map_err(HttpError::NotSent)?;
    connection.set_read_timeout(Some(OPERATION_TIMEOUT)).map_err(HttpError::NotSent)?;
    connection.set_write_timeout(Some(OPERATION_TIMEOUT)).map_err(HttpError::NotSent)?;
    let head = format!(
        "{request_line} HTTP/1.0\r\nhost: agent\r\ncontent-length: {}\r\n{headers}\r\n",
        body.len()
    );
    connection.write_all(&[head.as_bytes(), body].concat()).map_err(HttpError::NoResponse)?;
    Ok(connection)
}

fn receive(connection: impl Read) -> Result<Response, HttpError> {
    read_response(&mut BufReader::new(connection)).map_err(HttpError::NoResponse)
}

/// Reads the status line and the headers. Returns a response without a body, and the declared
/// length of the body.
fn read_head(reader: &mut impl BufRead) -> io::Result<(Response, Option<usize>)> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        if reader.read_until(b'\n', &mut head)? == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
    }
    let mut headers = [httparse::EMPTY_HEADER; 32];
    let mut parsed = httparse::Response::new(&mut headers);
    parsed.parse(&head).map_err(io::Error::other)?;
    let header = |name: &str| {
        let header = parsed.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name))?;
        Some(String::from_utf8_lossy(header.value).trim_matches('"').to_owned())
    };
    let response = Response {
        status: parsed.code.unwrap_or_default(),
        etag: header("etag"),
        body: Vec::new(),
    };
    Ok((response, header("content-length").and_then(|length| length.parse().ok())))
}

fn read_response(reader: &mut impl BufRead) -> io::Result<Response> {
    let (mut response, length) = read_head(reader)?;
    reader.take(length.map_or(u64::MAX, |length| length as u64)).read_to_end(&mut response.body)?;
    if length.is_some_and(|length| response.body.len() < length) {
        Err(ErrorKind::UnexpectedEof.into())
    } else {
        Ok(response)
    }
}

/// One server-sent event. A keep-alive has neither field.
#[derive(Default)]
pub(crate) struct ServerEvent {
    pub(crate) id: Option<String>,
    pub(crate) data: Value,
}

pub(crate) struct EventStream {
    reader: BufReader<UnixStream>,
    /// The part of the next event that has arrived.
    pending: Vec<u8>,
}

impl EventStream {
    const IDLE_TIMEOUT: Duration = Duration::from_millis(200);

    fn open(connection: UnixStream) -> Option<EventStream> {
        let mut reader = BufReader::new(connection);
        let (response, _) = read_head(&mut reader).ok()?;
        reader.get_ref().set_read_timeout(Some(EventStream::IDLE_TIMEOUT)).ok()?;
        (response.status == 200).then_some(EventStream { reader, pending: Vec::new() })
    }

    /// Returns the next event, an empty one if the stream is idle, or `None` at its end.
    pub(crate) fn next(&mut self) -> Option<ServerEvent> {
        while !self.pending.ends_with(b"\n\n") {
            match self.reader.read_until(b'\n', &mut self.pending) {
                Ok(1..) => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    return Some(ServerEvent::default());
                }
                _ => return None,
            }
        }
        let text = String::from_utf8(std::mem::take(&mut self.pending)).ok()?;
        let field =
            |name: &str| text.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
        let data =
            field("data:").and_then(|data| serde_json::from_str(data).ok()).unwrap_or_default();
        Some(ServerEvent { id: field("id:").map(str::to_owned), data })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_truncated_response_is_no_response() {
        let complete = b"HTTP/1.0 200 OK\r\nETag: \"1a-2\"\r\ncontent-length: 5\r\n\r\nhello";
        let response = read_response(&mut &complete[..]).unwrap();
        assert_eq!(
            (response.status, response.etag.as_deref(), response.text().as_str()),
            (200, Some("1a-2"), "hello")
        );
        for length in 0..complete.len() {
            assert!(read_response(&mut &complete[..length]).is_err(), "{length} bytes");
        }
    }
}
