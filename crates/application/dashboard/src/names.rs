use bruit::stacks::Stack;
use bruit::stacks::kv::CopyOrigin;
use bruit::{Node, PeerId};
use bruit_http::Problem;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};

/// A map from peer ids to member names.
#[derive(Default)]
pub struct Names(BTreeMap<PeerId, String>);

impl Names {
    /// Returns the names of the node's current members.
    pub async fn of(node: &Node) -> Result<Names, Problem> {
        let members = node.members().await?;
        Ok(Names(members.iter().map(|m| (m.id(), m.record.name().to_owned())).collect()))
    }

    /// Returns whether `id` has been looked up.
    pub fn contains(&self, id: PeerId) -> bool {
        self.0.contains_key(&id)
    }

    /// Returns the name of `id`, or the formatted id if the name is unknown.
    pub fn name(&self, id: PeerId) -> String {
        self.0.get(&id).cloned().unwrap_or_else(|| unnamed(id))
    }
}

/// Describes an id that belongs to no known member. That of a copy names the cluster it came from.
fn unnamed(id: PeerId) -> String {
    CopyOrigin::of_writer(id).map_or_else(|| format!("{id:?}"), |origin| format!("mirror:{origin}"))
}

/// Finds the names of one node's current and former members.
#[derive(Default)]
pub struct NameIndex(Arc<Mutex<HistoryNames>>);

/// The names in the membership history. They are collected only if a former member is looked up
/// after the history has changed.
#[derive(Default)]
struct HistoryNames {
    digest: u64,
    names: BTreeMap<PeerId, Arc<str>>,
}

impl NameIndex {
    /// Returns the names of `ids`, at a cost that depends on their number alone.
    pub async fn find(&self, node: &Node, ids: BTreeSet<PeerId>) -> Result<Names, Problem> {
        let history = Arc::clone(&self.0);
        let find = move |stack: &Stack| {
            let mut history = history.lock().unwrap_or_else(PoisonError::into_inner);
            let mut name = |id| match stack.swim().member(id) {
                Some(member) => member.record.name().to_owned(),
                None => history.get(stack, id).map_or_else(|| unnamed(id), str::to_owned),
            };
            Names(ids.into_iter().map(|id| (id, name(id))).collect())
        };
        Ok(node.handle().inspect(find).await?)
    }
}

impl HistoryNames {
    fn get(&mut self, stack: &Stack, id: PeerId) -> Option<&str> {
        let log = stack.history().log();
        // The name of an id never changes, so only a miss needs the latest history.
        if !self.names.contains_key(&id) && self.digest != log.digest() {
            self.digest = log.digest();
            self.names = log
                .iter()
                .map(|entry| (PeerId::named(&entry.node), Arc::clone(&entry.node)))
                .collect();
        }
        self.names.get(&id).map(|name| &**name)
    }
}

/// The maximum number of names in [`Departed`] and in [`NameCache`], each of which takes less than
/// 1 MB. Endpoint state tracks no more nodes.
const MAX_NAMES: usize = 10_000;

/// The names of peers that have appeared in events. It saves a round trip to the node's task for
/// each further event.
#[derive(Default)]
pub(crate) struct NameCache(BTreeMap<PeerId, String>);

impl NameCache {
    /// Returns a peer's name, or its id if the name is unknown.
    pub(crate) async fn get(&mut self, node: &Node, peer: PeerId) -> String {
        if let Some(name) = self.0.get(&peer) {
            return name.clone();
        }
        let found = node
            .handle()
            .inspect(move |core| core.swim().last_known(peer).map(|m| m.record.name().to_owned()))
            .await;
        let Ok(Some(name)) = found else { return format!("{peer:?}") };
        if self.0.len() == MAX_NAMES {
            self.0.clear();
        }
        self.0.insert(peer, name.clone());
        name
    }
}

/// The names of the members that most recently died or left. The keys of a pruned or expired member
/// are reported as removed when it is no longer in the member list.
#[derive(Default)]
pub(crate) struct Departed(VecDeque<(PeerId, String)>);

impl Departed {
    pub(crate) fn insert(&mut self, name: &str) {
        if self.0.len() == MAX_NAMES {
            self.0.pop_front();
        }
        self.0.push_back((PeerId::named(name), name.to_owned()));
    }

    pub(crate) fn name(&self, id: PeerId) -> Option<&str> {
        self.0.iter().rev().find(|(departed, _)| *departed == id).map(|(_, name)| name.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit::stacks::history::Operation;

    async fn record_leave(node: &Node, name: &'static str) {
        let append =
            node.handle().command(move |stack, cx| stack.append(cx, Operation::Leave, name, ""));
        append.await.unwrap().unwrap();
        while node.history().await.unwrap().iter().all(|entry| &*entry.node != name) {}
    }

    #[tokio::test]
    async fn the_history_is_read_only_for_a_name_that_is_not_known_yet() {
        let node = Node::bind("127.0.0.1:0").name("me").start().await.unwrap();
        let index = NameIndex::default();
        let indexed_after = async |name: &str| {
            let id = PeerId::named(name);
            assert_eq!(index.find(&node, [id].into()).await.unwrap().name(id), name);
            index.0.lock().unwrap().names.len()
        };
        record_leave(&node, "a").await;
        assert_eq!(indexed_after("me").await, 0);
        let first = indexed_after("a").await;
        record_leave(&node, "b").await;
        assert_eq!(indexed_after("a").await, first);
        assert!(indexed_after("b").await > first);
    }
}
