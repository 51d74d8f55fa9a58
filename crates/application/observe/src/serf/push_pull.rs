//! Decodes a push/pull: memberlist's list of nodes, followed by the state of the program that
//! embeds it.

use super::DecodeError;
use super::events::{MAX_EVENTS, RawEvent};
use super::msgpack::Reader;
use crate::MAX_MEMBERS;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

/// The type byte of Serf's state.
const SERF_STATE: u8 = 2;
/// memberlist's limit for the metadata of a node, which holds its tags.
const MAX_META: usize = 512;

/// A node's state as it is on the wire.
pub(super) struct PushPull<'a> {
    pub(super) nodes: Vec<Node<'a>>,
    /// `None` if the program uses memberlist without Serf, as Alertmanager does.
    pub(super) serf: Option<SerfState<'a>>,
}

/// A member as memberlist sees it. memberlist forgets a member about 30 s after it has failed or
/// left.
#[derive(Default)]
pub(super) struct Node<'a> {
    pub(super) name: &'a [u8],
    pub(super) address: Option<SocketAddr>,
    pub(super) incarnation: u32,
    pub(super) state: u64,
    pub(super) meta: &'a [u8],
}

/// The state that Serf adds. It keeps a member that has failed or left for a day, and Consul for up
/// to three.
#[derive(Default)]
pub(super) struct SerfState<'a> {
    /// The keys of `StatusLTimes`: all members, whatever their status.
    pub(super) members: BTreeSet<&'a [u8]>,
    /// `LeftMembers`.
    pub(super) left: BTreeSet<&'a [u8]>,
    /// The newest [`MAX_EVENTS`] user events.
    pub(super) events: BTreeSet<RawEvent<'a>>,
}

impl<'a> PushPull<'a> {
    pub(super) fn decode(body: &'a [u8]) -> Result<PushPull<'a>, DecodeError> {
        let mut reader = Reader(body);
        let mut count = 0;
        let mut state_size = 0;
        reader.map(|key, value| match key {
            b"Nodes" => value.unsigned().map(|number| count = number),
            b"UserStateLen" => value.unsigned().map(|number| state_size = number),
            _ => value.skip(),
        })?;
        let count = DecodeError::check_limit(count, MAX_MEMBERS, "members")?;
        let nodes = (0..count).map(|_| Node::decode(&mut reader)).collect::<Result<_, _>>()?;
        let serf = match reader.take(usize::try_from(state_size).unwrap_or(usize::MAX))? {
            state @ [SERF_STATE, 0x80..=0x8f, ..] => {
                Some(SerfState::decode(&mut Reader(&state[1..]))?)
            }
            _ => None,
        };
        Ok(PushPull { nodes, serf })
    }
}

impl<'a> Node<'a> {
    fn decode(reader: &mut Reader<'a>) -> Result<Node<'a>, DecodeError> {
        let mut node = Node::default();
        let mut ip = &[][..];
        let mut port = 0;
        reader.map(|key, value| {
            match key {
                b"Name" => node.name = value.bytes()?,
                b"Addr" => ip = value.bytes()?,
                b"Port" => {
                    port = value
                        .unsigned()?
                        .try_into()
                        .map_err(|_| DecodeError::Expected("a 16-bit port"))?
                }
                b"Incarnation" => {
                    node.incarnation = value
                        .unsigned()?
                        .try_into()
                        .map_err(|_| DecodeError::Expected("a 32-bit incarnation"))?;
                }
                b"State" => node.state = value.unsigned()?,
                b"Meta" => node.meta = value.bytes()?,
                _ => value.skip()?,
            }
            Ok(())
        })?;
        DecodeError::check_limit(node.meta.len() as u64, MAX_META, "bytes of tags for a member")?;
        // An agent that is bound to 0.0.0.0 advertises its IPv4 address in the 16-byte form.
        let ip = <[u8; 4]>::try_from(ip)
            .map(IpAddr::from)
            .or_else(|_| <[u8; 16]>::try_from(ip).map(IpAddr::from));
        node.address = ip.ok().map(|ip| SocketAddr::new(ip.to_canonical(), port));
        Ok(node)
    }
}

impl<'a> SerfState<'a> {
    fn decode(reader: &mut Reader<'a>) -> Result<SerfState<'a>, DecodeError> {
        let mut state = SerfState::default();
        reader.map(|key, value| match key {
            b"StatusLTimes" => value
                .map(|name, time| add_name(&mut state.members, name).and_then(|()| time.skip())),
            b"LeftMembers" => value.array(|name| add_name(&mut state.left, name.bytes()?)),
            b"Events" => value.array(|slot| state.add_events(slot)),
            _ => value.skip(),
        })?;
        Ok(state)
    }

    /// Reads a slot of the event buffer, which is nil or holds the events with one Lamport time.
    fn add_events(&mut self, slot: &mut Reader<'a>) -> Result<(), DecodeError> {
        // The time follows the events, so they are read afterwards.
        let mut time = 0;
        let mut events = None;
        slot.map(|key, value| match key {
            b"LTime" => value.unsigned().map(|number| time = number),
            b"Events" => {
                events = Some(Reader(value.0));
                value.skip()
            }
            _ => value.skip(),
        })?;
        let Some(mut events) = events else { return Ok(()) };
        events.array(|event| {
            self.events.insert(RawEvent::decode(time, event)?);
            if self.events.len() > MAX_EVENTS {
                self.events.pop_first();
            }
            Ok(())
        })
    }
}

fn add_name<'a>(names: &mut BTreeSet<&'a [u8]>, name: &'a [u8]) -> Result<(), DecodeError> {
    names.insert(name);
    DecodeError::check_limit(names.len() as u64, MAX_MEMBERS, "members").map(drop)
}
