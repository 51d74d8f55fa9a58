//! The settings for the ring and for request forwarding.

use crate::settings::Shape::{Number, Text, Word};
use crate::settings::value::{choice, number, parse_duration};
use crate::settings::{Fault, Invalid, Setting, Settings, Values, fault, read};
use axum::http::HeaderName;
use bruit::Membership;
use bruit::ring::{Config, OnCrash, RingStatus};
use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::time::Duration;

pub(super) const SETTINGS: &[Setting] = &[
    Setting::new("ring", Word, |s, v| {
        choice(v, &RING_MODES).map(|x| s.edit::<RingSettings>().status = x)
    })
    .flag("--ring", "RING")
    .default("off")
    .takes("`off`, `joining`, `ready`")
    .help(
        "Initial status in the consistent hash ring: off (not a member), ready (own slots once the \
         cluster is reached), or joining (own no slots until `bruit ring ready`)",
    ),
    Setting::new("ring_crash", Word, |s, v| {
        choice(v, &ON_CRASH).map(|x| s.edit::<RingSettings>().on_crash = x)
    })
    .flag("--ring-crash", "WHAT")
    .default("move")
    .takes("`move`, `hold`")
    .help(
        "Policy for the slots of an agent that crashes or stops: move (reassign them immediately), \
         or hold (reserve them until it returns or is drained). Must be the same on all agents",
    ),
    Setting::new("forward", Text, |s, v| {
        read::host_port(v).map(|x| s.edit::<RingSettings>().forward = Some(x))
    })
    .flag("--forward", "HOST:PORT")
    .takes("`host:port`")
    .listens()
    .help(
        "Accept HTTP requests on this address, and proxy each to the upstream of the agent that \
         owns its ring key",
    ),
    Setting::new("upstream", Text, |s, v| {
        read::host_port(v).map(|x| s.edit::<RingSettings>().upstream = Some(x))
    })
    .flag("--upstream", "HOST:PORT")
    .takes("`host:port`")
    .help("Address of the local program that serves the requests for this agent's ring keys"),
    Setting::new("forward_timeout", Text, |s, v| {
        timeout(v).map(|x| s.edit::<RingSettings>().forward_timeout = x)
    })
    .default("1m")
    .takes("a duration above zero")
    .help("How long a forwarded request may make no progress, and a client may accept no data"),
    Setting::new("forward_stream_timeout", Text, |s, v| {
        timeout(v).map(|x| s.edit::<RingSettings>().forward_stream_timeout = x)
    })
    .default("1h")
    .takes("a duration above zero")
    .help("How long a forwarded response body or WebSocket may be idle"),
    Setting::new("forward_connections", Number, connections)
        .default("2048")
        .takes("1 or more")
        .help(
            "Maximum concurrent connections to the forwarder, capped at a third of the open file \
             limit. Others get 503",
        ),
    Setting::new("upstream_keepalive", Text, |s, v| {
        parse_duration(v).map(|x| s.edit::<RingSettings>().upstream_keepalive = x)
    })
    .default("1s")
    .takes("a duration")
    .help(
        "How long an idle connection to `upstream` is reused. Keep it below the program's own \
         keep-alive timeout",
    ),
    Setting::new("key_header", Text, |s, v| {
        read::header(v).map(|x| s.edit::<RingSettings>().key_header = Some(x))
    })
    .flag("--key-header", "NAME")
    .default("ring-key")
    .takes("a header name")
    .help("Request header that contains the ring key. Must be the same on all agents"),
];

/// The values of `ring`.
const RING_MODES: [(&str, Option<RingStatus>); 3] =
    [("off", None), ("joining", Some(RingStatus::Joining)), ("ready", Some(RingStatus::Ready))];

const ON_CRASH: [(&str, OnCrash); 2] = [("move", OnCrash::Move), ("hold", OnCrash::Hold)];

/// The parsed settings of the ring and the forwarder.
#[derive(Clone, Debug, Default)]
pub(crate) struct RingSettings {
    /// The initial ring status, or `None` if the agent is not a ring member.
    pub(crate) status: Option<RingStatus>,
    /// The policy for the slots of a member that crashes.
    pub(crate) on_crash: OnCrash,
    /// The address on which the agent accepts requests to forward to the owners of their keys.
    pub(crate) forward: Option<String>,
    /// The address of the local program that serves this agent's keys.
    pub(crate) upstream: Option<String>,
    pub(crate) forward_timeout: Duration,
    pub(crate) forward_stream_timeout: Duration,
    pub(crate) forward_connections: usize,
    pub(crate) upstream_keepalive: Duration,
    /// The request header that contains the ring key.
    pub(crate) key_header: Option<HeaderName>,
}

/// The maximum value of the forwarder's timeouts.
const MAX_TIMEOUT: Duration = Duration::from_secs(366 * 86_400);

fn timeout(texts: &[String]) -> Result<Duration, Invalid> {
    let timeout = parse_duration(texts)?;
    if timeout.is_zero() || timeout > MAX_TIMEOUT {
        let message = format!("the timeout {timeout:?} is out of range");
        return Err(Invalid {
            message,
            help: Some("use a duration above zero and up to a year".into()),
        });
    }
    Ok(timeout)
}

fn connections(settings: &mut Settings, texts: &mut Vec<String>) -> Result<(), Invalid> {
    settings.edit::<RingSettings>().forward_connections =
        number::<NonZeroU32>(texts, "a positive integer")?.get() as usize;
    Ok(())
}

/// Returns whether a connection to `upstream` would reach the listener at `forward`, as far as is
/// known without a DNS lookup.
fn is_loop(forward: &str, upstream: &str) -> bool {
    let parse = |at: &str| at.replace("localhost:", "127.0.0.1:").parse::<SocketAddr>().ok();
    let reaches = |(forward, upstream): (SocketAddr, SocketAddr)| {
        forward == upstream
            || (forward.port() == upstream.port()
                && forward.ip().is_unspecified()
                && upstream.ip().is_loopback())
    };
    forward == upstream || parse(forward).zip(parse(upstream)).is_some_and(reaches)
}

/// Checks that `ring`, `forward`, `upstream` and the `zone` tag are consistent with each other.
fn check_dependencies(settings: &Settings, values: &Values) -> Option<Fault> {
    let ring = settings.get::<RingSettings>();
    let zone = Config::default()
        .check(&settings.tags.iter().collect())
        .err()
        .map(|error| error.to_string());
    let (message, help, name) = match (&ring.forward, &ring.upstream, ring.status) {
        (Some(_), None, _) => (
            "forward is set, but upstream is not",
            "set upstream to the program's address",
            "forward",
        ),
        (None, Some(_), _) => (
            "upstream is set, but forward is not",
            "set forward to the address that accepts requests",
            "upstream",
        ),
        (Some(_), Some(_), None) => (
            "forwarding requires the ring, but this agent is not a ring member",
            "set `ring = \"ready\"`, with which it also takes over a share of the slots",
            "forward",
        ),
        (Some(forward), Some(upstream), _) if is_loop(forward, upstream) => (
            "upstream is the forwarder's own address, so requests would loop",
            "set it to the program's address",
            "upstream",
        ),
        (_, _, Some(_)) => (zone.as_deref()?, "shorten the tag `zone`", "tags"),
        _ => return None,
    };
    Some(fault(values, name, message, help))
}

/// Returns the conflicts between the ring's settings and the others.
pub(super) fn errors(settings: &Settings, values: &Values) -> Vec<Fault> {
    let is_refused = settings.get::<RingSettings>().status.is_some()
        && settings.membership == Membership::Partial;
    let message = "the ring requires full membership, but membership is `partial`";
    let partial = is_refused
        .then(|| fault(values, "ring", message, "set ring to `off`, or membership to `full`"));
    check_dependencies(settings, values).into_iter().chain(partial).collect()
}
