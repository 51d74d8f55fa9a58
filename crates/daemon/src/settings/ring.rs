//! Validates the settings for the ring and for request forwarding.

use super::fault::{Fault, Invalid, Location};
use super::value::parse_duration;
use super::{Setting, Settings, Value};
use bruit::ring::Config;
use std::net::SocketAddr;
use std::time::Duration;

/// The maximum value of the forwarder's timeouts.
const MAX_TIMEOUT: Duration = Duration::from_secs(366 * 86_400);

pub(super) fn timeout(texts: &mut [String]) -> Result<Duration, Invalid> {
    let timeout = parse_duration(texts)?;
    if timeout.is_zero() || timeout > MAX_TIMEOUT {
        let message = format!("the timeout {timeout:?} is out of range");
        return Err(Invalid { message, help: Some("use a duration above zero and up to a year".into()) });
    }
    Ok(timeout)
}

/// Returns whether a connection to `upstream` would reach the listener at `forward`, as far as is known without a DNS lookup.
fn is_loop(forward: &str, upstream: &str) -> bool {
    let parse = |at: &str| at.replace("localhost:", "127.0.0.1:").parse::<SocketAddr>().ok();
    let reaches = |(forward, upstream): (SocketAddr, SocketAddr)| {
        forward == upstream || (forward.port() == upstream.port() && forward.ip().is_unspecified() && upstream.ip().is_loopback())
    };
    forward == upstream || parse(forward).zip(parse(upstream)).is_some_and(reaches)
}

/// Checks that `ring`, `forward`, `upstream` and the `zone` tag are consistent with each other.
pub(super) fn check_dependencies(settings: &Settings, values: &[(&'static Setting, Value)]) -> Option<Fault> {
    let zone = Config::default().check(&settings.tags.iter().collect()).err().map(|error| error.to_string());
    let (message, help, name) = match (&settings.forward, &settings.upstream, settings.ring) {
        (Some(_), None, _) => ("forward is set, but upstream is not", "set upstream to the program's address", "forward"),
        (None, Some(_), _) => {
            ("upstream is set, but forward is not", "set forward to the address that accepts requests", "upstream")
        }
        (Some(_), Some(_), None) => {
            ("forwarding requires the ring, but this agent is not a ring member", "set `ring = \"ready\"`", "forward")
        }
        (Some(forward), Some(upstream), _) if is_loop(forward, upstream) => {
            ("upstream is the forwarder's own address, so requests would loop", "set it to the program's address", "upstream")
        }
        (_, _, Some(_)) => (zone.as_deref()?, "shorten the tag `zone`", "tags"),
        _ => return None,
    };
    let at = values.iter().find(|x| x.0.name == name).map_or(Location::Argument(name.into()), |x| x.1.at.clone());
    Some(Fault { message: message.into(), at, help: Some(help.into()) })
}
