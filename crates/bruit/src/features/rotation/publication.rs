//! The status that a member publishes if it has endpoint state. It spares `bruit keys ls` a
//! request.

use bruit_node::rotation::Status;
use bruit_proto::{Context, PeerId};
use bruit_stacks::Stack;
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
pub(super) fn members(stack: &Stack) -> Vec<(Member, Published)> {
    let published = |member: &Member| read(stack, member.id()).unwrap_or_default();
    stack.swim().members().map(|member| (member.clone(), published(member))).collect()
}

#[cfg(feature = "state")]
fn read(stack: &Stack, member: PeerId) -> Option<Published> {
    let state = stack.state()?;
    Some(Published {
        has_state: state.endpoint(member).is_some_and(|endpoint| !endpoint.is_blank()),
        status: state.get(member, STATE_KEY).and_then(|entry| Status::parse(&entry.value)),
    })
}

/// Publishes this node's status, if it has changed.
#[cfg(feature = "state")]
pub(super) fn publish(stack: &mut Stack, cx: &mut Context<'_, Stack>, status: Option<&Status>) {
    let Some(state) = stack.state() else { return };
    let value = status.map(Status::to_string);
    if state.get(stack.swim().me().id(), STATE_KEY).map(|entry| entry.value.to_string()) == value {
        return;
    }
    let error = stack.in_state(cx, |state, cx| match &value {
        Some(value) => state.advertise(cx, STATE_KEY, value).err().map(|error| error.to_string()),
        None => state.remove(cx, STATE_KEY).err().map(|error| error.to_string()),
    });
    if let Some(error) = error.flatten() {
        tracing::warn!(target: super::LOG, %error, "cannot publish the key ids in endpoint state");
    }
}

#[cfg(not(feature = "state"))]
fn read(_: &Stack, _: PeerId) -> Option<Published> {
    None
}

#[cfg(not(feature = "state"))]
pub(super) fn publish(_: &mut Stack, _: &mut Context<'_, Stack>, _: Option<&Status>) {}
