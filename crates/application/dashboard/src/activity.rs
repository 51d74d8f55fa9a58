//! Turns a node's events into the events of `/v1/stream`, and logs those.

use crate::convert::{member, namespace, unix_ms};
use crate::names::NameCache;
use bruit::proto::CloseReason;
use bruit::ring::Health;
use bruit::{Delivered, Event, Key, Member, Mismatch, Node, PeerId};
use bruit_api::activity::{Activity, ActivityKind as Kind};
use bruit_api::bytes;
use bruit_api::events::InfectionState;
use serde_json::Number;
use std::time::{Duration, SystemTime};
use tracing::{debug, info, warn};

const LOG: &str = "bruit::cluster";

/// Seeds that start together with the agent may refuse it for this long. After that, it warns of a
/// cluster that it has not found.
const COLD_START: Duration = Duration::from_secs(5);

/// Creates an event that happens now, with its time in whole milliseconds.
pub(crate) fn now(kind: Kind) -> Activity {
    Activity { at_ms: Some(unix_ms(SystemTime::now()).into()), ..Activity::new(kind) }
}

/// Returns Unix milliseconds with microsecond precision. On one machine, an event reaches all nodes
/// within 1 ms.
fn precise_now_ms() -> Option<Number> {
    Number::from_f64(
        SystemTime::UNIX_EPOCH.elapsed().map_or(0.0, |d| d.as_micros() as f64 / 1000.0),
    )
}

pub(crate) fn to_json(activity: &Activity) -> String {
    serde_json::to_string(activity).expect("an event is plain data")
}

/// Describes an event of `node`, or returns `None` for events that are only relevant to library
/// users.
pub(crate) async fn describe(
    node: &Node,
    names: &mut NameCache,
    event: &Event,
) -> Option<Activity> {
    let now = node.now();
    let of_member =
        |kind, m: &Member| Activity { member: Some(member(m, now)), ..Activity::new(kind) };
    let of_key = |kind, key: &Key| Activity {
        namespace: namespace(key),
        key: Some(key.name.to_string()),
        ..Activity::new(kind)
    };
    let activity = match event {
        Event::Up(m) => of_member(Kind::Up, m),
        Event::Suspect { member, by } => {
            Activity { by: Some(names.get(node, *by).await), ..of_member(Kind::Suspect, member) }
        }
        Event::Refuted(m) => of_member(Kind::Refuted, m),
        Event::Down(m) => of_member(Kind::Dead, m),
        Event::Left(m) => of_member(Kind::Left, m),
        Event::Changed(m) => of_member(Kind::Changed, m),
        Event::Delivered(delivery) => delivered(node, names, delivery).await,
        Event::Late(delivery) => {
            Activity { late: Some(true), ..delivered(node, names, delivery).await }
        }
        Event::Replayed { event, .. } => {
            Activity { replayed: Some(true), ..delivered(node, names, event).await }
        }
        Event::Quiet(id) => Activity {
            id: Some(id.to_string()),
            state: Some(InfectionState::Removed),
            ..Activity::new(Kind::Infection)
        },
        Event::State { node: by, key, value } => Activity {
            node: Some(names.get(node, *by).await),
            value: Some(value.to_string()),
            ..of_key(Kind::State, key)
        },
        Event::StateRemoved { node: by, key } => {
            Activity { node: Some(names.get(node, *by).await), ..of_key(Kind::StateRemoved, key) }
        }
        Event::Mismatch { address, why } => Activity {
            address: Some(address.to_string()),
            why: Some(match why {
                Mismatch::Name if node.is_manual().await == Ok(true) => Node::SAME_NAME.into(),
                _ => why.to_string(),
            }),
            ..Activity::new(Kind::Mismatch)
        },
        // Agents that wait for `init` turn each other away, and the node logs another cluster.
        Event::JoinFailed { contact, why: CloseReason::Refused }
            if node.is_outside_cluster(*contact).await == Ok(true) =>
        {
            return None;
        }
        Event::JoinFailed { contact, why } => join_failed(node, *contact, *why).await,
        Event::SeedUnresolved { seed, why } => {
            let why = format!("cannot resolve the name: {why}");
            Activity {
                seed: Some(seed.to_string()),
                why: Some(why),
                ..Activity::new(Kind::JoinFailed)
            }
        }
        Event::Joined { .. } => Activity::new(Kind::Joined),
        Event::NameTaken => {
            Activity { name: Some(node.name().into()), ..Activity::new(Kind::NameTaken) }
        }
        Event::Isolated(true) => Activity::new(Kind::Isolated),
        Event::Isolated(false) => Activity::new(Kind::Reconnected),
        Event::Ring(Health::Well) => Activity::new(Kind::RingHealthy),
        Event::Ring(Health::Alone) => Activity::new(Kind::RingAlone),
        Event::Ring(Health::Unowned) => Activity::new(Kind::RingUnowned),
        Event::Ring(Health::Differs { member, why }) => Activity {
            name: Some(member.to_string()),
            why: Some(why.to_string()),
            ..Activity::new(Kind::RingDiffers)
        },
        Event::Missed(n) => Activity { missed: Some(*n), ..Activity::new(Kind::Missed) },
        Event::Lagged(n) => lagged(*n),
        _ => return None,
    };
    Some(Activity { at: Some(node.name().into()), at_ms: precise_now_ms(), ..activity })
}

/// Creates the event that reports a gap in a stream.
pub(crate) fn lagged(missed: u64) -> Activity {
    Activity { missed: Some(missed), ..Activity::new(Kind::Lagged) }
}

async fn delivered(node: &Node, names: &mut NameCache, delivery: &Delivered) -> Activity {
    let (payload, payload_base64) = bytes::encode(&delivery.payload, usize::MAX);
    let via = match delivery.via {
        Some(peer) => Some(names.get(node, peer).await),
        None => None,
    };
    Activity {
        id: Some(delivery.id.to_string()),
        name: Some(delivery.name.to_string()),
        ltime: Some(delivery.ltime),
        from: Some(names.get(node, delivery.origin).await),
        via: Some(via),
        hop: Some(delivery.hop),
        age_ms: Some(delivery.age.as_millis() as u64),
        payload,
        payload_base64,
        ..Activity::new(Kind::Event)
    }
}

async fn join_failed(node: &Node, contact: PeerId, reason: CloseReason) -> Activity {
    let contact = node.contact(contact).await.ok().flatten();
    let address = contact.as_ref().map(|contact| contact.address);
    let problem = match address {
        Some(address) if reason != CloseReason::Refused => {
            let lacks_route = node.lacks_route(address).await == Ok(true);
            node.loopback_problem(address)
                .or_else(|| lacks_route.then(|| "there is no route to the seed".into()))
        }
        _ => None,
    };
    Activity {
        address: address.map(|address| address.to_string()),
        seed: contact.and_then(|contact| contact.seed).map(|seed| seed.to_string()),
        why: problem.or_else(|| Some(format!("{reason:?}").to_lowercase())),
        ..Activity::new(Kind::JoinFailed)
    }
}

/// Logs a journal entry at the level that suits its kind.
pub(crate) fn log(entry: &Activity, uptime: Duration) {
    let member = entry.member.as_ref().map(|member| member.name.as_str()).or(entry.name.as_deref());
    let kind = &entry.kind;
    let address = entry.address.as_deref();
    let why = entry.why.as_deref();
    match kind {
        // The library logs these.
        Kind::Up | Kind::Suspect | Kind::Refuted | Kind::Dead | Kind::Left | Kind::Changed => {}
        Kind::Isolated => {
            warn!(target: LOG, "isolated: this agent has lost contact with all other members")
        }
        Kind::NameTaken => {
            warn!(target: LOG, member, "name-taken: another running node has this agent's name")
        }
        Kind::Lagged => {
            warn!(target: LOG, count = entry.missed, "lagged: the log has skipped cluster activity")
        }
        Kind::State | Kind::StateRemoved => {
            debug!(target: LOG, node = entry.node.as_deref(), key = entry.key.as_deref(), "{kind}")
        }
        Kind::Missed => {
            warn!(
                target: LOG,
                count = entry.missed,
                "events were missed: peers no longer had them when this node caught up"
            )
        }
        Kind::Infection => {
            debug!(target: LOG, id = entry.id.as_deref(), "stopped gossiping an event")
        }
        Kind::Event if entry.replayed.is_some() => {}
        Kind::Event => debug!(target: LOG, name = member, from = entry.from.as_deref(), "event"),
        Kind::RingAlone => {
            warn!(target: LOG, "this agent is the only ring member and serves all keys")
        }
        Kind::RingUnowned => warn!(target: LOG, "no running member of the ring owns any slot"),
        Kind::RingHealthy => info!(target: LOG, "the ring agrees with the other members"),
        Kind::RingDiffers => {
            warn!(target: LOG, member, why, "a member's ring differs from the local ring")
        }
        Kind::Mismatch => warn!(target: LOG, address, why, "cannot communicate with a node"),
        Kind::JoinFailed if why == Some("refused") && uptime < COLD_START => {
            debug!(target: LOG, address, why, "join failed")
        }
        Kind::JoinFailed => {
            let why = why.map(|why| match why {
                "late" => "timed out",
                "refused" => "the TCP connection was refused",
                "reset" => {
                    "the seed hung up, as it does if the keys or labels differ; see `bruit health`"
                }
                _ => why,
            });
            warn!(target: LOG, address, seed = entry.seed.as_deref(), why, "join failed")
        }
        _ => info!(target: LOG, member, "{kind}"),
    }
}
