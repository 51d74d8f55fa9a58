//! The status that a member publishes if it has endpoint state. It spares `bruit keys ls` a
//! request, and coordinators of earlier releases ask only the members that publish it.

use bruit_node::rotation::Status;
use bruit_proto::{Context, PeerId};
use bruit_stacks::Full;
use bruit_stacks::swim::Member;

#[cfg(feature = "state")]
const STATE_KEY: &str = "bruit.keys";

/// What a member has published. It may be from an earlier process of that member.
#[derive(Default)]
pub(super) struct Published {
    pub(super) has_state: bool,
    pub(super) status: Option<Status>,
}

/// Returns all members, starting with this node, and what each has published.
pub(super) fn members(full: &Full) -> Vec<(Member, Published)> {
    let published = |member: &Member| read(full, member.id()).unwrap_or_default();
    full.swim().members().map(|member| (member.clone(), published(member))).collect()
}

#[cfg(feature = "state")]
fn read(full: &Full, member: PeerId) -> Option<Published> {
    let state = full.state()?;
    Some(Published {
        has_state: state.endpoint(member).is_some_and(|endpoint| !endpoint.is_blank()),
        status: state.get(member, STATE_KEY).and_then(|entry| Status::parse(&entry.value)),
    })
}

/// Publishes this node's status, if it has changed.
#[cfg(feature = "state")]
pub(super) fn publish(full: &mut Full, cx: &mut Context<'_, Full>, status: Option<&Status>) {
    let Some(state) = full.state() else { return };
    let value = status.map(Status::to_string);
    if state.get(full.swim().me().id(), STATE_KEY).map(|entry| entry.value.to_string()) == value {
        return;
    }
    let error = full.in_state(cx, |state, cx| match &value {
        Some(value) => state.advertise(cx, STATE_KEY, value).err().map(|error| error.to_string()),
        None => state.remove(cx, STATE_KEY).err().map(|error| error.to_string()),
    });
    if let Some(error) = error.flatten() {
        tracing::warn!(target: super::LOG, %error, "cannot publish the key ids in endpoint state");
    }
}

#[cfg(not(feature = "state"))]
fn read(_: &Full, _: PeerId) -> Option<Published> {
    None
}

#[cfg(not(feature = "state"))]
pub(super) fn publish(_: &mut Full, _: &mut Context<'_, Full>, _: Option<&Status>) {}
