//! Derives a node's view from its push/pull, so that it agrees with `serf members` on that node.

use super::DecodeError;
use super::events::RawEvent;
use super::msgpack::{Reader, text};
use super::push_pull::{Node, PushPull, SerfState};
use crate::{Details, MAX_MEMBERS, Member, SerfDetails, Status, View};
use std::collections::BTreeMap;

// memberlist's node states.
const ALIVE: u64 = 0;
const SUSPECT: u64 = 1;
const DEAD: u64 = 2;
const LEFT: u64 = 3;

/// The first byte of metadata that holds a map of tags.
const TAGS: u8 = 0xff;

/// Turns the push/pulls of one node into views.
///
/// Soon after a member has failed or left, the node sends only its name. Its address and tags then
/// come from the previous view.
#[derive(Debug, Default)]
pub struct ViewDecoder {
    previous: BTreeMap<String, Member>,
}

impl ViewDecoder {
    /// Decodes a push/pull that [`Codec::open`](super::Codec::open) has returned.
    ///
    /// # Errors
    /// Returns a [`DecodeError`] if it is malformed or exceeds a limit.
    pub fn decode(&mut self, push_pull: &[u8]) -> Result<View, DecodeError> {
        let PushPull { nodes, serf } = PushPull::decode(push_pull)?;
        let mut members: BTreeMap<String, Member> = nodes
            .iter()
            .filter_map(|node| Some((text(node.name), listed_member(node, serf.as_ref())?)))
            .collect();
        let serf = serf.unwrap_or_default();
        for name in serf.members.union(&serf.left) {
            members
                .entry(text(name))
                .or_insert_with_key(|key| self.unlisted_member(key, final_status(&serf, name)));
        }
        DecodeError::check_limit(members.len() as u64, MAX_MEMBERS, "members")?;
        self.previous.clone_from(&members);
        Ok(View {
            members,
            events: serf.events.iter().map(RawEvent::to_user_event).collect(),
            ..View::default()
        })
    }

    fn unlisted_member(&self, name: &str, status: Status) -> Member {
        let (address, tags) = match self.previous.get(name) {
            Some(Member { address, details: Details::Serf(details), .. }) => {
                (*address, details.tags.clone())
            }
            _ => (None, BTreeMap::new()),
        };
        Member { address, status, details: Details::Serf(SerfDetails { incarnation: None, tags }) }
    }
}

/// Converts an entry of the node list. Returns `None` if Serf has already removed the member, as
/// `force-leave -prune` does.
fn listed_member(node: &Node<'_>, serf: Option<&SerfState<'_>>) -> Option<Member> {
    let status = match (node.state, serf) {
        (ALIVE, _) => Status::Alive,
        (SUSPECT, _) => Status::Suspect,
        (DEAD | LEFT, Some(serf)) => {
            serf.members.contains(node.name).then(|| final_status(serf, node.name))?
        }
        (DEAD, None) => Status::Failed,
        (LEFT, None) => Status::Left,
        (number, _) => Status::Unknown(number),
    };
    let details =
        SerfDetails { incarnation: Some(node.incarnation), tags: tags(node.meta, serf.is_some()) };
    Some(Member { address: node.address, status, details: Details::Serf(details) })
}

/// Returns the status of a member that is not running.
///
/// memberlist's own state does not decide it: a member stays dead there after `force-leave`, and
/// before version 0.1.6 also after a graceful leave.
fn final_status(serf: &SerfState<'_>, name: &[u8]) -> Status {
    if serf.left.contains(name) { Status::Left } else { Status::Failed }
}

/// Decodes a node's metadata. If it is in no format of Serf, it becomes the tag `meta`.
fn tags(meta: &[u8], is_serf: bool) -> BTreeMap<String, String> {
    let single = |key: &str| BTreeMap::from([(key.to_owned(), text(meta))]);
    match meta {
        [TAGS, map @ ..] => {
            let mut tags = BTreeMap::new();
            let read = Reader(map).map(|key, value| {
                value.bytes().map(|value| drop(tags.insert(text(key), text(value))))
            });
            if read.is_ok() { tags } else { single("meta") }
        }
        // Before protocol version 3, Serf had a role instead of tags.
        _ if is_serf => single("role"),
        [] => BTreeMap::new(),
        _ => single("meta"),
    }
}
