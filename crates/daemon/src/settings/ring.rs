//! The agent's part in the ring, and the requests that it forwards.

use super::fault::{Fault, Invalid, Location};
use super::value::span;
use super::{Setting, Settings, Value};
use bruit::ring::Config;
use std::net::SocketAddr;
use std::time::Duration;

/// The longest timeout of the forwarder.
const MAX_TIMEOUT: Duration = Duration::from_secs(366 * 86_400);

pub(super) fn timeout(texts: &mut [String]) -> Result<Duration, Invalid> {
    let timeout = span(texts)?;
    if timeout.is_zero() || timeout > MAX_TIMEOUT {
        let message = format!("the timeout {timeout:?} is out of range");
        return Err(Invalid { message, help: Some("use a time above zero and up to a year".into()) });
    }
    Ok(timeout)
}

/// Whether a connection to `upstream` would reach the listener at `forward`, as far as is known without a lookup.
fn is_loop(forward: &str, upstream: &str) -> bool {
    let parse = |at: &str| at.replace("localhost:", "127.0.0.1:").parse::<SocketAddr>().ok();
    let reaches = |(forward, upstream): (SocketAddr, SocketAddr)| {
        forward == upstream || (forward.port() == upstream.port() && forward.ip().is_unspecified() && upstream.ip().is_loopback())
    };
    forward == upstream || parse(forward).zip(parse(upstream)).is_some_and(reaches)
}

/// What one of these settings needs of the others.
pub(super) fn lacking(settings: &Settings, values: &[(&'static Setting, Value)]) -> Option<Fault> {
    let zone = Config::default().check(&settings.tags.iter().collect()).err().map(|error| error.to_string());
    let (message, help, name) = match (&settings.forward, &settings.upstream, settings.ring) {
        (Some(_), None, _) => ("there is no program to forward to", "name its address as upstream", "forward"),
        (None, Some(_), _) => ("nothing is forwarded to upstream", "say where requests come, as forward", "upstream"),
        (Some(_), Some(_), None) => {
            ("requests are forwarded by the ring, of which this agent is no part", "say `ring = \"ready\"`", "forward")
        }
        (Some(forward), Some(upstream), _) if is_loop(forward, upstream) => {
            ("upstream is the forwarder's own address, so requests would loop", "set it to the program's address", "upstream")
        }
        (_, _, Some(_)) => (zone.as_deref()?, "shorten the tag `zone`", "tags"),
        _ => return None,
    };
    let at = values.iter().find(|x| x.0.name == name).map_or(Location::Word(name.into()), |x| x.1.at.clone());
    Some(Fault { message: message.into(), at, help: Some(help.into()) })
}
