//! The forwarded messages. Each follows from its serial, so that the receiver can tell whether it
//! was altered.

use crate::node::Node;

/// A body repeats its serial this often, which makes it larger than a TCP segment.
const BODY_REPEATS: usize = 200;

/// A complete request, as an upstream received it.
#[derive(Debug, PartialEq)]
pub(super) struct Received {
    /// The bytes that it took on the connection.
    pub(super) length: usize,
    /// `None` if the request is not one of the workload's.
    pub(super) serial: Option<u64>,
    pub(super) is_intact: bool,
}

pub(super) fn request(serial: u64, key: &str, is_post: bool) -> String {
    let (method, body) = if is_post { ("POST", body(serial)) } else { ("GET", String::new()) };
    let length =
        if is_post { format!("content-length: {}\r\n", body.len()) } else { String::new() };
    let headers = format!(
        "host: service\r\nconnection: close\r\nring-key: {key}\r\nx-serial: {serial}\r\n{length}"
    );
    format!("{method} {} HTTP/1.1\r\n{headers}\r\n{body}", target(serial, key))
}

pub(super) fn response_body(upstream: Node, serial: u64) -> String {
    format!("{upstream} {}", body(serial))
}

/// Parses the request at the start of `bytes`. Returns `None` until it is complete.
pub(super) fn parse_request(bytes: &[u8]) -> Option<Received> {
    let mut headers = [httparse::EMPTY_HEADER; 32];
    let mut request = httparse::Request::new(&mut headers);
    let httparse::Status::Complete(head_length) = request.parse(bytes).ok()? else { return None };
    let header = |name: &str| {
        let header = request.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name));
        header.and_then(|header| str::from_utf8(header.value).ok()).unwrap_or_default()
    };
    let content = bytes[head_length..].get(..header("content-length").parse().unwrap_or(0))?;
    let serial = header("x-serial").parse().ok();
    let is_intact = serial.is_some_and(|serial| {
        let has_body = match request.method {
            Some("POST") => content == body(serial).as_bytes(),
            method => method == Some("GET") && content.is_empty(),
        };
        has_body
            && request.path == Some(&target(serial, header("ring-key")))
            && header("host") == "service"
    });
    Some(Received { length: head_length + content.len(), serial, is_intact })
}

fn target(serial: u64, key: &str) -> String {
    format!("/a%2Fb/{serial}?key={key}")
}

fn body(serial: u64) -> String {
    format!("{serial:09} ").repeat(BODY_REPEATS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upstream_recognises_incomplete_and_altered_requests() {
        for is_post in [false, true] {
            let sent = request(7, "key-1", is_post);
            assert_eq!(
                parse_request(sent.as_bytes()),
                Some(Received { length: sent.len(), serial: Some(7), is_intact: true })
            );
            assert_eq!(parse_request(&sent.as_bytes()[..sent.len() - 1]), None);
        }
        for (from, to) in [
            ("%2F", "/"),
            ("POST", "GET"),
            ("007 ", "008 "),
            ("service", "other"),
            ("ring-key", "other"),
        ] {
            assert!(
                !parse_request(request(7, "key-1", true).replacen(from, to, 1).as_bytes())
                    .unwrap()
                    .is_intact,
                "{from}"
            );
        }
    }
}
