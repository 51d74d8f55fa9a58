//! Turns a node's events into the events of `/v1/stream`, and logs those.

use crate::convert::{member, namespace, unix_ms};
use crate::names::NameCache;
use bruit::proto::CloseReason;
use bruit::ring::Health;
use bruit::{Delivered, Event, Key, Member, Mismatch, Node, PeerId};
use bruit_api::activity::{Activity, ActivityKind as Kind, Delivery, Fault, Gap, StateChange};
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
    let of_key = |kind, key: &Key, value| Activity {
        change: StateChange { namespace: namespace(key), key: Some(key.name.to_string()), value },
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
            let mut activity = delivered(node, names, delivery).await;
            activity.delivery.late = Some(true);
            activity
        }
        Event::Replayed { event, .. } => {
            let mut activity = delivered(node, names, event).await;
            activity.delivery.replayed = Some(true);
            activity
        }
        Event::Quiet(id) => Activity {
            delivery: Delivery {
                id: Some(id.to_string()),
                state: Some(InfectionState::Removed),
                ..Delivery::default()
            },
            ..Activity::new(Kind::Infection)
        },
        Event::State { node: by, key, value } => Activity {
            node: Some(names.get(node, *by).await),
            ..of_key(Kind::State, key, Some(value.to_string()))
        },
        Event::StateRemoved { node: by, key } => Activity {
            node: Some(names.get(node, *by).await),
            ..of_key(Kind::StateRemoved, key, None)
        },
        Event::Mismatch { address, why } => Activity {
            fault: Fault {
                address: Some(address.to_string()),
                why: Some(match why {
                    Mismatch::Name if node.is_manual().await == Ok(true) => Node::SAME_NAME.into(),
                    _ => why.to_string(),
                }),
                ..Fault::default()
            },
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
                fault: Fault { seed: Some(seed.to_string()), why: Some(why), ..Fault::default() },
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
            fault: Fault { why: Some(why.to_string()), ..Fault::default() },
            ..Activity::new(Kind::RingDiffers)
        },
        Event::Missed(n) => Activity {
            gap: Gap { missed: Some(*n), ..Gap::default() },
            ..Activity::new(Kind::Missed)
        },
        Event::Lagged(n) => lagged(*n),
        _ => return None,
    };
    Some(Activity { at: Some(node.name().into()), at_ms: precise_now_ms(), ..activity })
}

/// Creates the event that reports a gap in a stream.
pub(crate) fn lagged(missed: u64) -> Activity {
    Activity { gap: Gap { missed: Some(missed), ..Gap::default() }, ..Activity::new(Kind::Lagged) }
}

async fn delivered(node: &Node, names: &mut NameCache, delivery: &Delivered) -> Activity {
    let (payload, payload_base64) = bytes::encode(&delivery.payload, usize::MAX);
    let via = match delivery.via {
        Some(peer) => Some(names.get(node, peer).await),
        None => None,
    };
    Activity {
        delivery: Delivery {
            id: Some(delivery.id.to_string()),
            ltime: Some(delivery.ltime),
            via: Some(via),
            hop: Some(delivery.hop),
            age_ms: Some(delivery.age.as_millis() as u64),
            payload,
            payload_base64,
            ..Delivery::default()
        },
        name: Some(delivery.name.to_string()),
        from: Some(names.get(node, delivery.origin).await),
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
        fault: Fault {
            address: address.map(|address| address.to_string()),
            seed: contact.and_then(|contact| contact.seed).map(|seed| seed.to_string()),
            why: problem.or_else(|| Some(format!("{reason:?}").to_lowercase())),
        },
        ..Activity::new(Kind::JoinFailed)
    }
}

/// Logs a journal entry at the level that suits its kind.
pub(crate) fn log(entry: &Activity, uptime: Duration) {
    let member = entry.member.as_ref().map(|member| member.name.as_str()).or(entry.name.as_deref());
    let kind = &entry.kind;
    let address = entry.fault.address.as_deref();
    let why = entry.fault.why.as_deref();
    let count = entry.gap.missed;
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
            warn!(target: LOG, count, "lagged: the log has skipped cluster activity")
        }
        Kind::State | Kind::StateRemoved => {
            let key = entry.change.key.as_deref();
            debug!(target: LOG, node = entry.node.as_deref(), key, "{kind}")
        }
        Kind::Missed => {
            warn!(
                target: LOG,
                count,
                "events were missed: peers no longer had them when this node caught up"
            )
        }
        Kind::Infection => {
            debug!(target: LOG, id = entry.delivery.id.as_deref(), "stopped gossiping an event")
        }
        Kind::Event if entry.delivery.replayed.is_some() => {}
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
            warn!(target: LOG, address, seed = entry.fault.seed.as_deref(), why, "join failed")
        }
        _ => info!(target: LOG, member, "{kind}"),
    }
}
