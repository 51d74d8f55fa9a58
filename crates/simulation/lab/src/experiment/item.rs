use super::State;
use bruit_cluster::{Cluster, id};
use bruit_events::{self as events, EventId, Filter, InfectionState};
use bruit_proto::{PeerId, Peers, Protocol, Tags};
use bruit_stacks::Message;
use bruit_stacks::{Stack, state};
use bruit_swim as swim;

/// The tag key, event name or state key of the injected item.
const KEY: &str = "lab";

/// The kind of item that is injected into a cluster of full-stack nodes.
#[derive(Clone, Copy, Debug)]
pub(super) enum Item {
    /// A change of a member's tags.
    Tags,
    /// An event.
    Event,
    /// A value of endpoint state.
    Value,
}

/// Identifies an item after it has been injected.
#[derive(Clone, Copy, Debug)]
pub(super) enum Injected {
    /// The record of this member at this incarnation.
    Tags(PeerId, u64),
    Event(EventId),
    Value(PeerId),
}

impl Item {
    /// Injects the item at node `origin`.
    pub(super) fn inject(self, cluster: &mut Cluster, origin: u32) -> Injected {
        match self {
            Item::Tags => {
                let tags: Tags = [(KEY, "1")].into_iter().collect();
                cluster
                    .command(origin, |stack, cx| stack.set_tags(cx, tags))
                    .expect("the tag is within the size limit");
                Injected::Tags(id(origin), cluster.protocol(origin).swim().me().incarnation)
            }
            Item::Event => {
                let sent = cluster
                    .command(origin, |stack, cx| stack.event(cx, KEY, &[7; 32], Filter::all()));
                Injected::Event(sent.expect("the payload is within the size limit"))
            }
            Item::Value => {
                let set = cluster.command(origin, |stack, cx| {
                    stack.in_state(cx, |state, cx| state.set(cx, KEY, "1"))
                });
                set.expect("endpoint state is enabled")
                    .expect("the value is within the size limit");
                Injected::Value(id(origin))
            }
        }
    }

    /// Returns whether `message` carries the item that was injected at node `origin`.
    pub(super) fn is_copy(self, origin: PeerId, message: &<Stack as Protocol>::Message) -> bool {
        match (self, message) {
            (Item::Tags, Message::Swim(swim::Message::Update(update))) => {
                matches!(
                    update,
                    swim::Update::Alive { record, .. }
                        if record.id() == origin && record.tags().get(KEY).is_some()
                )
            }
            (Item::Event, Message::Events(message)) => {
                matches!(message, events::Message::Event { .. })
            }
            (Item::Event, Message::Carrier(message)) => message.parcel().is_some(),
            (Item::Value, Message::State(message)) => {
                let deltas = match message {
                    state::Message::Ack(ack) => &ack.deltas[..],
                    state::Message::Ack2(ack2) => &ack2.deltas[..],
                    state::Message::Batch { deltas } => &deltas[..],
                    state::Message::Push(delta) => std::slice::from_ref(delta),
                    _ => &[],
                };
                deltas.iter().any(|delta| delta.node == origin && !delta.values.is_empty())
            }
            _ => false,
        }
    }
}

impl Injected {
    /// Returns the epidemic state of a node. Endpoint state is exchanged indefinitely, so a node
    /// with the value stays infective.
    pub(super) fn state(&self, stack: &Stack) -> State {
        match *self {
            Injected::Tags(peer, incarnation) => {
                let swim = stack.swim();
                match swim.member(peer).is_some_and(|member| member.incarnation >= incarnation) {
                    false => State::Susceptible,
                    true if swim.diagnostics().is_broadcasting(peer) => State::Infective,
                    true => State::Removed,
                }
            }
            Injected::Event(event) => {
                match stack.events().infection_state(event, stack.swim().len()) {
                    None => State::Susceptible,
                    Some(InfectionState::Infective { .. }) => State::Infective,
                    Some(InfectionState::Removed) => State::Removed,
                }
            }
            Injected::Value(peer) => match stack.state().and_then(|state| state.get(peer, KEY)) {
                None => State::Susceptible,
                Some(_) => State::Infective,
            },
        }
    }
}
