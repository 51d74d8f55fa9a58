//! A minimal HTTP client for the control socket, independent of the client that the binary uses.

use crate::machine::Machine;
use crate::wait::TIMEOUT;
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;

/// Sends a raw request and returns the status and the body of the response.
pub(crate) fn http(machine: &Machine, agent: &str, request: &str) -> (u16, String) {
    try_http(machine, agent, request).expect("a response")
}

/// Like [`http`], but returns an error if the agent is not running or exits before it responds.
pub(crate) fn try_http(machine: &Machine, agent: &str, request: &str) -> io::Result<(u16, String)> {
    let mut stream = open(machine, agent)?;
    stream.write_all(request.as_bytes())?;
    read_response(stream)
}

/// Reads until the server closes the connection, and returns the status and the body of the
/// response.
pub(crate) fn read_response(mut stream: impl Read) -> io::Result<(u16, String)> {
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    let (head, body) = response.split_once("\r\n\r\n").ok_or(ErrorKind::UnexpectedEof)?;
    let status =
        head.split(' ').nth(1).and_then(|s| s.parse().ok()).ok_or(ErrorKind::InvalidData)?;
    Ok((status, body.to_owned()))
}

pub(crate) fn connect(machine: &Machine, agent: &str) -> UnixStream {
    open(machine, agent).expect("the server accepts connections")
}

fn open(machine: &Machine, agent: &str) -> io::Result<UnixStream> {
    let stream = UnixStream::connect(machine.0.join(format!("bruit/{agent}.sock")))?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    Ok(stream)
}

pub(crate) fn get(machine: &Machine, path: &str) -> (u16, String) {
    get_from(machine, "a", path)
}

pub(crate) fn get_from(machine: &Machine, agent: &str, path: &str) -> (u16, String) {
    http(machine, agent, &format!("GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"))
}

pub(crate) fn post(machine: &Machine, method: &str, path: &str, body: &str) -> (u16, String) {
    http(machine, "a", &request(method, path, "", body))
}

/// Formats a request. Each line of `headers` ends in CR LF.
pub(crate) fn request(method: &str, path: &str, headers: &str, body: &str) -> String {
    let length = body.len();
    format!(
        "{method} {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{headers}Content-Length: \
         {length}\r\n\r\n{body}"
    )
}
