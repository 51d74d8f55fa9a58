//! Parses `host:port` addresses in the forms that users commonly write.

use std::net::Ipv6Addr;

/// The error for a malformed address.
#[derive(Debug, thiserror::Error)]
#[error("{message}; {help}")]
#[non_exhaustive]
pub struct InvalidAddress {
    /// What is wrong.
    pub message: String,
    /// What to write instead.
    pub help: String,
}

/// The default gossip port.
pub const DEFAULT_PORT: u16 = 7946;

/// A host and an optional port. An IPv6 address is enclosed in brackets.
pub type HostPort = (String, Option<u16>);

/// Parses `host` or `host:port`, with IPv6 addresses in brackets. A URL is reduced to its host and
/// port.
///
/// # Errors
/// Returns [`InvalidAddress`] if the text is malformed or ambiguous.
pub fn parse(text: &str) -> Result<HostPort, InvalidAddress> {
    let text = text.split_once("://").map_or(text, |url| url.1.trim_end_matches('/')).trim();
    let (host, port) = match (text.starts_with('['), text.rsplit_once(':')) {
        (true, _) if text.ends_with(']') => (text, None),
        (false, None) => (text, None),
        (_, Some((host, port))) => {
            (host, Some(port.trim().parse::<u16>().map_err(|_| invalid_address(text))?))
        }
        (true, None) => return Err(invalid_address(text)),
    };
    // Templates enclose any host in brackets, so that they suit both address families.
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    let host = bare.filter(|bare| !bare.contains(':')).unwrap_or(host);
    if host.is_empty() || port.is_none() && host.bytes().all(|b| b.is_ascii_digit()) {
        return Err(invalid_address(text));
    }
    if bare.is_some_and(is_v6) || !host.contains([':', '[', ']']) {
        return Ok((host.into(), port));
    }
    // In an IPv6 address without brackets, the digits after the last colon could be either a port
    // or the last group.
    if is_v6(text) {
        return Err(ambiguous_ipv6(text, host, port));
    }
    if is_v6(host) { Ok((format!("[{host}]"), port)) } else { Err(invalid_address(text)) }
}

fn invalid_address(text: &str) -> InvalidAddress {
    let help = match text.strip_prefix(':').unwrap_or(text).parse::<u16>() {
        Ok(port) => format!("{port} is only a port: add a host, as in 10.0.0.1:{port}"),
        Err(_) => "expected an address such as 10.0.0.1:7946 or [::1]:7946".into(),
    };
    InvalidAddress { message: format!("`{text}` is not host:port"), help }
}

/// Returns the error for an IPv6 address such as `2001:db8::a1:1001`, which can be read with or
/// without a port.
fn ambiguous_ipv6(text: &str, host: &str, port: Option<u16>) -> InvalidAddress {
    let bracketed = format!("[{text}]:{DEFAULT_PORT}");
    let help = match port {
        Some(port) if is_v6(host) => format!(
            "write {bracketed} if it is an address without a port, [{host}]:{port} if {port} is \
             the port"
        ),
        _ => format!("write {bracketed}"),
    };
    InvalidAddress {
        message: format!(
            "`{text}` is ambiguous: an IPv6 address needs brackets to separate it from the port"
        ),
        help,
    }
}

fn is_v6(text: &str) -> bool {
    text.split('%').next().is_some_and(|ip| ip.parse::<Ipv6Addr>().is_ok())
}

/// Parses a seed: a host with an optional port, or a service name whose DNS SRV records provide the
/// ports.
///
/// # Errors
/// Fails like [`parse`].
pub fn seed(text: &str) -> Result<String, InvalidAddress> {
    let text = text.trim();
    if text.starts_with('_') {
        return Ok(text.into());
    }
    let (host, port) = parse(text)?;
    Ok(format!("{host}:{}", port.unwrap_or(DEFAULT_PORT)))
}

/// Splits a list of addresses that are separated by commas or whitespace.
pub fn split(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| c == ',' || c.is_whitespace()).filter(|item| !item.is_empty())
}

/// Returns the seeds in a list, with their ports. A malformed or empty one is kept, so that its
/// lookup reports the error.
pub(crate) fn seeds(text: &str) -> Vec<String> {
    let seeds: Vec<String> =
        split(text).map(|item| seed(item).unwrap_or_else(|_| item.into())).collect();
    if seeds.is_empty() { vec![text.into()] } else { seeds }
}
