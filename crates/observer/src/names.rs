use bruit::{Node, PeerId};
use bruit_http::Problem;
use std::collections::BTreeMap;

/// Names of members, by id.
pub struct Names(BTreeMap<PeerId, String>);

impl Names {
    /// Of those that a node knows now.
    pub async fn of(node: &Node) -> Result<Names, Problem> {
        let members = node.members().await?;
        Ok(Names(members.iter().map(|m| (m.id(), m.record.name().to_owned())).collect()))
    }

    /// With those of nodes that are long gone, as far as the history names them.
    pub async fn of_all_times(node: &Node) -> Result<Names, Problem> {
        let Names(mut names) = Names::of(node).await?;
        for entry in node.history().await? {
            names.entry(PeerId::named(&entry.node)).or_insert_with(|| entry.node.to_string());
        }
        Ok(Names(names))
    }

    /// Learns who this is, if it is not known yet. A name never belongs to another id later.
    pub async fn learn(&mut self, node: &Node, id: PeerId) -> Result<(), Problem> {
        if !self.0.contains_key(&id) {
            let Names(all) = Names::of_all_times(node).await?;
            self.0.extend(all);
            let unknown = self.name(id);
            self.0.insert(id, unknown);
        }
        Ok(())
    }

    /// The id, if nobody is known by it.
    pub fn name(&self, id: PeerId) -> String {
        self.0.get(&id).cloned().unwrap_or_else(|| format!("{id:?}"))
    }
}
