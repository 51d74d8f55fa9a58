use bruit::{Node, PeerId};
use bruit_http::Problem;
use std::collections::{BTreeMap, VecDeque};

/// A map from peer ids to member names.
pub struct Names(BTreeMap<PeerId, String>);

impl Names {
    /// Returns the names of the node's current members.
    pub async fn of(node: &Node) -> Result<Names, Problem> {
        let members = node.members().await?;
        Ok(Names(members.iter().map(|m| (m.id(), m.record.name().to_owned())).collect()))
    }

    /// Returns the names of the current members, and of former members that appear in the
    /// membership history.
    pub async fn with_history(node: &Node) -> Result<Names, Problem> {
        let Names(mut names) = Names::of(node).await?;
        for entry in node.history().await? {
            names.entry(PeerId::named(&entry.node)).or_insert_with(|| entry.node.to_string());
        }
        Ok(Names(names))
    }

    /// Looks up the name of `id` unless it is already cached. The mapping between names and ids
    /// never changes.
    pub async fn resolve(&mut self, node: &Node, id: PeerId) -> Result<(), Problem> {
        if !self.0.contains_key(&id) {
            let Names(all) = Names::with_history(node).await?;
            self.0.extend(all);
            let unknown = self.name(id);
            self.0.insert(id, unknown);
        }
        Ok(())
    }

    /// Returns the name of `id`, or the formatted id if the name is unknown.
    pub fn name(&self, id: PeerId) -> String {
        self.0.get(&id).cloned().unwrap_or_else(|| format!("{id:?}"))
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
