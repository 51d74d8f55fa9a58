//! Formats the agent's responses as text.

mod aggregate;
mod event;
pub(super) mod kv;
pub(super) mod query;
mod ring;
mod service;
mod state;
mod why;

use super::Failure;
use super::http::decode;
use crate::cli::{Client, EventCommand};
pub(super) use crate::text::sanitize;
use crate::text::table;
pub(super) use aggregate::line as aggregate_line;
use bruit_api::activity::{Activity, ActivityKind as Kind};
use bruit_api::dashboard::Overview;
use bruit_api::encryption::{Keys, MemberKeys};
use bruit_api::failure_detection::{Pong, Reachability, RoundTrips};
use bruit_api::history::HistoryEntry;
use bruit_api::membership::{ForcedLeave, Joined, Left, Member, NewCluster, Peer, Peers, Rtt};
use bruit_api::process::{Info, LogFilter, Reloaded};
use bruit_api::tags::Tags;
use bruit_daemon::settings::listing;
use serde_json::Value;
pub(super) use state::rebuilt;
use std::fmt::Display;
use std::time::{Duration, UNIX_EPOCH};

/// Prints the response to `bruit leave`. `name` is the agent's, if it is known.
pub(super) fn left(name: Option<&str>, Left { warning, .. }: &Left) {
    println!("{} left the cluster", sanitize(name.unwrap_or("the agent")));
    if let Some(warning) = warning {
        eprintln!("bruit: warning: {}", sanitize(warning));
    }
}

/// Prints the agent's response to a command.
pub(super) fn text(command: &Client, body: &Value) -> Result<(), Failure> {
    match command {
        Client::Members { name: Some(_), rtt: true, .. } => round_trips(&[decode(body)?]),
        Client::Members { rtt: true, .. } => round_trips(&decode::<Vec<_>>(body)?),
        Client::Members { name: Some(_), .. } => members(&[decode(body)?]),
        Client::Members { .. } => members(&decode::<Vec<_>>(body)?),
        Client::Peers => peers(&decode(body)?),
        Client::Tags { .. } => {
            for tag in tags(&decode(body)?) {
                println!("{tag}");
            }
        }
        Client::Info => info(&decode(body)?),
        Client::Health => super::health::print(&decode(body)?, &Overview::default()),
        Client::Init { .. } => {
            println!("created cluster {}", sanitize(&decode::<NewCluster>(body)?.cluster))
        }
        Client::Join { .. } => println!("joined: {} live members", decode::<Joined>(body)?.live),
        Client::Leave { .. } => left(None, &decode(body)?),
        Client::ForceLeave { left: true, .. } => {
            let count = decode::<Vec<ForcedLeave>>(body)?.len();
            println!("pruned {count} member{} that had left", if count == 1 { "" } else { "s" });
        }
        Client::ForceLeave { name, prune, .. } => {
            println!(
                "{} has left{}",
                name.as_deref().unwrap_or_default(),
                if *prune { " and was pruned" } else { "" }
            )
        }
        Client::Event { subcommand: None, options } if options.wait.is_none() => {
            event::sent(&decode(body)?)
        }
        Client::Event { subcommand: None, .. } => event::coverage(&decode(body)?),
        Client::Event { subcommand: Some(EventCommand::Ls { tree: None }), .. } => {
            event::recent(&decode::<Vec<_>>(body)?)
        }
        Client::Event { subcommand: Some(EventCommand::Ls { tree: Some(_) }), .. } => {
            event::tree(&decode(body)?)
        }
        Client::Ping { name } => {
            println!("{name} responded in {}", micros(decode::<Pong>(body)?.rtt_us))
        }
        Client::Reachability => reachability(&decode(body)?),
        Client::Reload => reload(&decode(body)?),
        Client::History => history(&decode::<Vec<_>>(body)?),
        Client::Keys => keys(&decode(body)?),
        Client::Config { origin } => print!("{}", listing::to_toml(body, *origin)),
        Client::Log { .. } => println!("{}", decode::<LogFilter>(body)?.filter),
        Client::Why { .. } => why::text(&decode(body)?),
        Client::State(command) => state::text(command, body)?,
        Client::Aggregate(command) => aggregate::text(command, body)?,
        Client::Ring(command) => ring::text(command, body)?,
        Client::Service(command) => service::text(command, body)?,
        Client::Monitor { .. } => println!("{}", stream_line(&decode(body)?)),
    }
    Ok(())
}

/// Formats an event of `/v1/stream` as one line.
pub(super) fn stream_line(event: &Activity) -> String {
    let kind = &event.kind;
    let name = or_empty(&event.name);
    let why = or_empty(&event.fault.why);
    let member = event
        .member
        .as_ref()
        .map(|member| format!("{} {}", member.name, first(&member.addresses)))
        .unwrap_or_default();
    let node = or_empty(&event.node);
    let value = or_empty(&event.change.value);
    let key = state::key(&event.change.namespace, or_empty(&event.change.key));
    let missed = event.gap.missed.unwrap_or_default();
    let line = match kind {
        Kind::Event => {
            let payload = event
                .delivery
                .payload
                .as_deref()
                .unwrap_or(or_empty(&event.delivery.payload_base64));
            let late = if event.delivery.late == Some(true) { " (late)" } else { "" };
            format!("event {name} from {}{late}: {payload}", or_empty(&event.from))
        }
        Kind::State if event.change.namespace.is_some() => format!("state {key}={value} by {node}"),
        Kind::State => format!("state {node} {key}={value}"),
        Kind::StateRemoved if event.change.namespace.is_some() => {
            format!("state {key} removed by {node}")
        }
        Kind::StateRemoved => format!("state {node} {key} removed"),
        Kind::Suspect => format!("suspect {member} by {}", or_empty(&event.by)),
        Kind::Up | Kind::Refuted | Kind::Dead | Kind::Left | Kind::Changed => {
            format!("{kind} {member}")
        }
        Kind::Missed => format!("missed: {missed} events never reached this agent"),
        Kind::Lagged if event.gap.restarted == Some(true) => {
            "lagged: the agent was restarted".into()
        }
        Kind::Lagged => format!("lagged: {missed} missed"),
        Kind::RingDiffers => format!("ring-differs {name}: {why}"),
        Kind::Mismatch => format!("mismatch: {} {why}", or_empty(&event.fault.address)),
        Kind::JoinFailed => format!(
            "join-failed: {} {why}",
            [&event.fault.address, &event.fault.seed].map(or_empty).join(" ").trim()
        ),
        _ => format!("{kind} {name}").trim_end().into(),
    };
    sanitize(&line)
}

fn members(all: &[Member]) {
    let header = ["NAME", "STATUS", "ADDRESS", "INCARNATION", "SINCE", "TAGS"].map(str::to_owned);
    let row = |m: &Member| {
        [
            sanitize(&m.name),
            m.status.to_string(),
            first(&m.addresses).into(),
            m.incarnation.to_string(),
            seconds(m.since_ms),
            tags(&m.tags).join(","),
        ]
    };
    table(header, all.iter().map(row));
}

fn round_trips(all: &[Member]) {
    let row = |m: &Member| {
        let Rtt { us, age_ms } = m.rtt.unwrap_or_default();
        [
            sanitize(&m.name),
            m.status.to_string(),
            first(&m.addresses).into(),
            plain(&us.map(|us| format!("{:.3}ms", us as f64 / 1000.0))),
            age_ms.map_or_else(|| "never".into(), |ms| format!("{} ago", seconds(ms))),
            tags(&m.tags).join(","),
        ]
    };
    table(
        ["NAME", "STATUS", "ADDRESS", "RTT", "MEASURED", "TAGS"].map(str::to_owned),
        all.iter().map(row),
    );
}

fn peers(peers: &Peers) {
    let row = |peer: &Peer, role: &str| {
        [sanitize(&peer.name), first(&peer.addresses).into(), role.into()]
    };
    let neighbours = peers.neighbours.iter().map(|peer| row(peer, "neighbour"));
    let reserve = peers.reserve.iter().map(|peer| row(peer, "reserve"));
    table(["NAME", "ADDRESS", "ROLE"].map(str::to_owned), neighbours.chain(reserve));
    println!("about {} nodes in the cluster", peers.size);
    if let Some(name) = &peers.full {
        println!(
            "{} uses full membership: to join its cluster, this agent needs `membership = \
             \"both\"`",
            sanitize(name)
        );
    }
}

fn info(info: &Info) {
    for (name, value) in [
        ("name", sanitize(&info.name)),
        ("version", sanitize(&info.version)),
        ("pid", info.pid.to_string()),
        ("state", sanitize(info.phase.as_str())),
        ("bound", sanitize(&info.bound)),
        ("http", plain(&info.http)),
        ("membership", sanitize(info.membership.as_str())),
        ("profile", sanitize(info.profile.as_str())),
        ("bootstrap", sanitize(info.bootstrap.as_str())),
        ("cluster", plain(&info.cluster)),
        ("label", sanitize(&info.label)),
        ("encrypt", sanitize(info.encrypt.as_str())),
        ("data_dir", plain(&info.data_dir)),
        ("advertised", info.advertised.join(", ")),
        ("uptime", seconds(info.uptime_ms)),
        ("tags", tags(&info.tags).join(",")),
        ("members", info.members.by_status().map(|(status, n)| format!("{n} {status}")).join(", ")),
    ] {
        println!("{name:<12} {value}");
    }
}

fn history(entries: &[HistoryEntry]) {
    for HistoryEntry { at_ms, what, node, by, .. } in entries {
        println!("{}  {what:<11}  {}  by {}", timestamp(*at_ms), sanitize(node), sanitize(by));
    }
}

fn keys(Keys { encrypt, keys }: &Keys) {
    println!("encrypt = {encrypt}");
    crate::keys::print(keys.iter().map(String::as_str));
}

pub(super) fn member_keys(members: &[MemberKeys]) {
    let lacking = |member: &MemberKeys| {
        let primary = member.keys.first()?;
        members.iter().find(|other| {
            other.status.as_str() != "left"
                && !other.keys.is_empty()
                && !other.keys.contains(primary)
        })
    };
    let row = |member: &MemberKeys| {
        let notes = [
            member.keys.is_empty().then(|| {
                "not opted in to rotation, too old, not encrypting, or unreachable".into()
            }),
            member.rotating_to.as_ref().map(|key| format!("rotating to {key}")),
            (!member.keys.is_empty() && !member.stored).then(|| "unable to persist".into()),
            lacking(member).map(|other| format!("encrypts with a key that {} lacks", other.node)),
            member.key_file_outdated.then(|| "key file is outdated".into()),
            member.permissive.then(|| "accepts plaintext".into()),
        ];
        let notes: Vec<String> = notes.into_iter().flatten().collect();
        let others =
            member.keys.get(1..).filter(|others| !others.is_empty()).map(|others| others.join(","));
        [
            sanitize(&member.node),
            sanitize(member.status.as_str()),
            plain(&member.keys.first()),
            plain(&others),
            sanitize(&notes.join("; ")),
        ]
    };
    table(
        ["NAME", "STATUS", "ENCRYPTS", "ALSO ACCEPTS", "NOTES"].map(str::to_owned),
        members.iter().map(row),
    );
}

fn reachability(Reachability { asked, answered, silent, rtt_us }: &Reachability) {
    println!("{answered} of {asked} members responded");
    if let RoundTrips { median: Some(median), max: Some(max) } = *rtt_us {
        println!("round trip: median {}, max {}", micros(median), micros(max));
    }
    for name in silent.iter() {
        println!("no response: {}", sanitize(name));
    }
}

fn reload(Reloaded { changed, restart, warnings }: &Reloaded) {
    for warning in warnings {
        eprintln!("warning: {}", sanitize(warning));
    }
    if changed.is_empty() && restart.is_empty() {
        println!("no settings changed");
    }
    for (label, names) in
        [("changed", changed), ("needs a restart", restart)].into_iter().filter(|x| !x.1.is_empty())
    {
        println!("{label}: {}", names.join(", "));
    }
}

fn tags(Tags(tags): &Tags) -> Vec<String> {
    tags.iter().map(|(key, value)| sanitize(&format!("{key}={value}"))).collect()
}

/// Formats Unix milliseconds as an RFC 3339 timestamp, to the second.
fn timestamp(at_ms: u64) -> String {
    humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(at_ms)).to_string()
}

/// Formats a number of milliseconds as a duration, rounded down to the second.
fn seconds(ms: u64) -> String {
    humantime::format_duration(Duration::from_secs(ms / 1000)).to_string()
}

fn millis(ms: u64) -> String {
    humantime::format_duration(Duration::from_millis(ms)).to_string()
}

fn micros(us: u64) -> String {
    humantime::format_duration(Duration::from_micros(us)).to_string()
}

/// Formats a value for a table cell, with a dash for `None`.
fn plain(value: &Option<impl Display>) -> String {
    value.as_ref().map_or_else(|| "-".into(), |value| sanitize(&value.to_string()))
}

fn or_empty(text: &Option<String>) -> &str {
    text.as_deref().unwrap_or_default()
}

fn first(texts: &[String]) -> &str {
    texts.first().map_or("", String::as_str)
}

fn sanitize_all(texts: &[String]) -> Vec<String> {
    texts.iter().map(|text| sanitize(text)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn line(event: Value) -> String {
        stream_line(&decode(&event).unwrap())
    }

    #[test]
    fn stream_events_are_formatted_as_single_lines() {
        let event =
            json!({ "kind": "event", "name": "deploy", "from": "a", "payload": "v2\n\u{1b}[2J" });
        assert_eq!(line(event), "event deploy from a: v2\\n\\u{1b}[2J");
        let up = json!({ "kind": "up", "member": { "name": "b", "addresses": ["127.0.0.1:1"] } });
        assert_eq!(line(up), "up b 127.0.0.1:1");
        let reordered =
            json!({ "kind": "event", "name": "x\u{202e}", "from": "a\u{200f}", "payload": "" });
        assert_eq!(line(reordered), "event x\\u{202e} from a\\u{200f}: ");
        assert_eq!(line(json!({ "kind": "isolated" })), "isolated");
        let own = json!({ "kind": "state", "node": "b", "key": "load", "value": "1" });
        assert_eq!(line(own), "state b load=1");
        let shared = json!({
            "kind": "state",
            "node": "b",
            "namespace": "bucket",
            "key": "n_val",
            "value": "3",
        });
        assert_eq!(line(shared), "state bucket/n_val=3 by b");
    }
}
