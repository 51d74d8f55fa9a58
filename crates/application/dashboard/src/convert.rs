//! Conversions from the library's types to those of the API.

use bruit::proto::Time;
use bruit::stacks::Stack;
use bruit::{Key, Member, Record, Status};
use bruit_api::membership::{self as api, MemberCounts, MemberStatus};
use bruit_api::state::StateValue;
use bruit_api::tags::Tags;
use std::time::SystemTime;

/// Converts a time to Unix milliseconds.
pub fn unix_ms(at: SystemTime) -> u64 {
    at.duration_since(SystemTime::UNIX_EPOCH).map_or(0, |d| d.as_millis() as u64)
}

/// Converts a member status.
pub fn status(status: Status) -> MemberStatus {
    match status {
        Status::Alive => MemberStatus::Alive,
        Status::Suspect => MemberStatus::Suspect,
        Status::Dead => MemberStatus::Dead,
        Status::Left => MemberStatus::Left,
    }
}

/// Converts a member. `now` is the current time on the node's clock.
pub fn member(member: &Member, now: Time) -> api::Member {
    api::Member {
        name: member.record.name().into(),
        status: status(member.status),
        addresses: addresses(&member.record),
        tags: tags(member.record.tags()),
        incarnation: member.incarnation,
        since_ms: member.status_age(now).as_millis() as u64,
        rtt: None,
    }
}

/// Returns a member's advertised addresses.
pub fn addresses(record: &Record) -> Vec<String> {
    record.addresses().iter().map(ToString::to_string).collect()
}

/// Converts a member's tags.
pub fn tags(tags: &bruit::Tags) -> Tags {
    Tags(tags.iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
}

/// Returns the namespace of an endpoint state key, if it is shared.
pub(crate) fn namespace(key: &Key) -> Option<String> {
    key.is_shared().then(|| key.namespace.to_string())
}

/// Converts an endpoint state value, with its key and the node that wrote it.
pub fn state_value(node: &str, key: &Key, entry: &bruit::Value) -> StateValue {
    StateValue {
        node: node.into(),
        namespace: namespace(key),
        key: key.name.to_string(),
        value: entry.value.to_string(),
        version: entry.version,
    }
}

/// Rounds phi to two decimals. More precision is not useful, and would make equivalent views look
/// different.
pub fn rounded(phi: f64) -> f64 {
    (phi * 100.0).round() / 100.0
}

/// Counts the members with each status.
pub fn census(stack: &Stack) -> MemberCounts {
    let count = |status| stack.swim().member_count(status);
    MemberCounts {
        alive: count(Status::Alive),
        suspect: count(Status::Suspect),
        dead: count(Status::Dead),
        left: count(Status::Left),
    }
}

/// Returns a member's ring zone.
pub fn zone(record: &Record) -> Option<String> {
    record.tags().get(&bruit::ring::Config::default().zone).map(str::to_owned)
}
