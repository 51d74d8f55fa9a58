//! Converts the events of the protocol stack into an [`Event`].

use crate::node::Node;
use crate::runtime::subscribers::Lagged;
use crate::runtime::task::Inspect;
use crate::types::event::Event;
use bruit_node::Mismatch;
use bruit_proto::Change;
use bruit_stacks::events::{Delivered, Mark};
use bruit_stacks::swim::Member;
use bruit_stacks::{Stack, history};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::Instant;
use tracing::{info, warn};

/// The target of the warnings about a name conflict, an incompatible peer, a seed that does not
/// resolve and missed events. A program that logs the corresponding [`Event`]s itself can turn it
/// off.
pub const SETUP_LOG_TARGET: &str = "bruit::setup";

const CLUSTER_LOG_TARGET: &str = "bruit::cluster";

/// The minimum time between two [`Event::Missed`]. Losses in between are added up.
const MISSED_REPORT_INTERVAL: Duration = Duration::from_secs(1);

impl From<Lagged> for Event {
    fn from(Lagged(n): Lagged) -> Event {
        Event::Lagged(n)
    }
}

/// Returns whether this is the one delivery of a user event.
pub(crate) fn is_user_event(event: &Event) -> bool {
    matches!(event, Event::Delivered(_) | Event::Late(_))
}

/// Logs a change of a member's status or record. Programs parse these lines in an agent's log.
pub(crate) fn log_member_change(stack: &Stack, event: &Event) {
    match event {
        Event::Up(member) => info!(target: CLUSTER_LOG_TARGET, member = member.name(), "up"),
        Event::Suspect { member, by } => {
            let accuser = stack.swim().last_known(*by);
            let by = accuser.map_or_else(|| format!("{by:?}"), |it| it.name().to_owned());
            info!(target: CLUSTER_LOG_TARGET, member = member.name(), by, "suspect");
        }
        Event::Refuted(member) => {
            info!(target: CLUSTER_LOG_TARGET, member = member.name(), "refuted");
        }
        Event::Down(member) => {
            let swim = stack.swim();
            let death = swim.diagnostics().last_death(member.id());
            warn!(
                target: CLUSTER_LOG_TARGET,
                member = member.name(),
                accusers = death.map(|death| death.accusers(swim).join(", ")),
                cause = death.map(|death| death.diagnosis(swim, member.name())),
                "dead"
            );
        }
        Event::Left(member) => info!(target: CLUSTER_LOG_TARGET, member = member.name(), "left"),
        Event::Changed(member) => {
            info!(target: CLUSTER_LOG_TARGET, member = member.name(), "changed");
        }
        _ => {}
    }
}

/// Converts a configuration mismatch into an event.
pub(crate) fn map_mismatch(address: SocketAddr, why: Mismatch) -> Option<Event> {
    warn!(target: SETUP_LOG_TARGET, "the node at {address} {why}");
    Some(Event::Mismatch { address, why })
}

/// Does the same for a node with manual bootstrap.
pub(crate) fn map_manual_mismatch(address: SocketAddr, why: Mismatch) -> Option<Event> {
    if why != Mismatch::Name {
        return map_mismatch(address, why);
    }
    warn!(target: SETUP_LOG_TARGET, "the node at {address} {}", Node::SAME_NAME);
    Some(Event::Mismatch { address, why })
}

/// Reports each increase of the number of missed events.
pub(crate) fn report_missed() -> Inspect<Stack, Event> {
    let mut reported = 0;
    let mut next_report = Instant::now();
    Box::new(move |stack| {
        let missed = stack.events().missed();
        if missed == reported || Instant::now() < next_report {
            return None;
        }
        next_report = Instant::now() + MISSED_REPORT_INTERVAL;
        let count = missed - std::mem::replace(&mut reported, missed);
        warn!(
            target: SETUP_LOG_TARGET,
            count,
            "events were missed: peers no longer had them when this node caught up"
        );
        Some(Event::Missed(count))
    })
}

/// Converts an event of the history.
pub(crate) fn from_history_event(stack: &Stack, event: history::Event) -> Option<Event> {
    match event {
        history::Event::Stored(id) => stack.history().log().get(&id).cloned().map(Event::Recorded),
        history::Event::Learned(entry) => Some(Event::Recorded(entry)),
        history::Event::Lost(id) => Some(Event::NotRecorded(id)),
        history::Event::Shared(id) => Some(Event::HandedOn(id)),
        history::Event::Unsaved(entries) => Some(Event::Unsaved(entries)),
    }
}

fn from_delivery(stack: &Stack, event: Delivered) -> Event {
    if !stack.events().has_marks() {
        return Event::Delivered(event);
    }
    match stack.events().mark(&event) {
        Some(Mark::Late) => Event::Late(event),
        Some(Mark::Replayed { age }) => Event::Replayed { event, age },
        _ => Event::Delivered(event),
    }
}

/// Converts a membership or user event, resolving peer ids to members.
pub(crate) fn from_core_event(stack: &Stack, event: bruit_stacks::Event) -> Option<Event> {
    let member = |peer, make: fn(Member) -> Event| stack.swim().last_known(peer).cloned().map(make);
    match event {
        bruit_stacks::Event::Member { peer, change: Change::Up } => member(peer, Event::Up),
        bruit_stacks::Event::Member { peer, change: Change::Down } => member(peer, Event::Down),
        bruit_stacks::Event::Member { peer, change: Change::Left } => member(peer, Event::Left),
        bruit_stacks::Event::Member { peer, change: Change::Changed } => {
            member(peer, Event::Changed)
        }
        // The separate `Suspected` event below also names the accuser.
        bruit_stacks::Event::Member { change: Change::Suspected, .. } => None,
        bruit_stacks::Event::Suspected { peer, by } => {
            stack.swim().member(peer).cloned().map(|member| Event::Suspect { member, by })
        }
        bruit_stacks::Event::Refuted { peer } => member(peer, Event::Refuted),
        bruit_stacks::Event::Joined { contact } => Some(Event::Joined { contact }),
        bruit_stacks::Event::JoinFailed { contact, why } => {
            Some(Event::JoinFailed { contact, why })
        }
        bruit_stacks::Event::Pinged { peer, seq, rtt } => Some(Event::Pinged { peer, seq, rtt }),
        bruit_stacks::Event::NameTaken => {
            let name = stack.swim().me().name();
            warn!(
                target: SETUP_LOG_TARGET,
                name,
                "another running node has this name, so this node stops; give it another name"
            );
            Some(Event::NameTaken)
        }
        bruit_stacks::Event::Gone => Some(Event::Gone),
        bruit_stacks::Event::Isolated(is) => Some(Event::Isolated(is)),
        bruit_stacks::Event::Delivered(event) => Some(from_delivery(stack, event)),
        bruit_stacks::Event::Quiet(id) => Some(Event::Quiet(id)),
        bruit_stacks::Event::Covered(id) => Some(Event::Covered(id)),
        bruit_stacks::Event::Traced { peer, id, trace } => Some(Event::Traced { peer, id, trace }),
        bruit_stacks::Event::History(_) | bruit_stacks::Event::State(_) => None,
    }
}
