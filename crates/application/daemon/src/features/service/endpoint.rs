//! The server to which a check connects.

use crate::settings::redact;
use axum::http::uri::Authority;
use bruit_http::abridge;
use std::fmt;

/// The maximum length of a URL or an address.
pub(super) const MAX_TARGET_BYTES: usize = 2048;

/// A server. Two URLs with the same endpoint have the same origin.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Endpoint {
    /// A host name in lower case, or an IP address without brackets.
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) is_tls: bool,
}

impl Endpoint {
    /// Parses `host:port`.
    pub(super) fn parse(text: &str, is_tls: bool) -> Result<Endpoint, String> {
        let invalid = |why: &str| format!("invalid check address {:?}: {why}", quotable(text));
        let is_plausible = text.len() <= MAX_TARGET_BYTES && !text.contains('@');
        match text.parse::<Authority>() {
            Ok(authority) if is_plausible && authority.host() != text => {
                Endpoint::of_authority(&authority, is_tls).map_err(invalid)
            }
            _ => Err(invalid("expected host:port, such as 127.0.0.1:5432")),
        }
    }

    /// Converts an authority without credentials. The default port is that of http or https.
    pub(super) fn of_authority(
        authority: &Authority,
        is_tls: bool,
    ) -> Result<Endpoint, &'static str> {
        let host = authority.host().trim_matches(['[', ']']);
        if host.is_empty() {
            return Err("the host is missing; use 127.0.0.1 for this machine");
        }
        // `port_u16` does not tell a missing port from an invalid one.
        let port = if authority.as_str() == authority.host() {
            Some(if is_tls { 443 } else { 80 })
        } else {
            authority.port_u16()
        };
        let port = port.filter(|port| *port != 0).ok_or("the port must be between 1 and 65535")?;
        // The zone of an IPv6 address is case-sensitive.
        let host = if host.contains('%') { host.into() } else { host.to_ascii_lowercase() };
        Ok(Endpoint { host, port, is_tls })
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Endpoint { host, port, .. } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

/// Returns what an error may quote of a malformed target. Anything before an `@` may be a password,
/// and anything after a `?` a token.
pub(super) fn quotable(target: &str) -> String {
    let start = target.rfind('@').unwrap_or(0);
    let end = target.find('?').map_or(target.len(), |at| at + 1);
    let [before, after] = [start > 0, end < target.len()].map(|cut| if cut { "..." } else { "" });
    redact(&abridge(&format!("{before}{}{after}", target.get(start..end).unwrap_or_default())))
}
