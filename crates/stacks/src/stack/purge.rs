//! Starts a purge of the key-value store, after the checks that need membership.

use super::shared::path;
use super::{Cx, Protocols, Stack};
use bruit_kv::{PurgeError, PurgeOptions};
use bruit_proto::Peers;
use bruit_swim::{Member, Status};

impl Stack {
    /// Starts a [purge](bruit_kv::Kv::purge) and returns its id. Returns `None` if the store is not
    /// enabled.
    ///
    /// # Errors
    /// Fails if members are [lost](Protocols::lost_members) or the node is cut off from its seeds,
    /// unless the purge is forced. Also fails if the node does not know yet which members are
    /// replicas, or if the store refuses.
    pub fn purge_kv(
        &mut self,
        cx: Cx<'_, '_>,
        options: PurgeOptions,
    ) -> Option<Result<u32, PurgeError>> {
        self.kv()?;
        if let Err(error) = self.check_members_for_purge(options) {
            return Some(Err(error));
        }
        let published = self.published_shared_keys();
        self.in_kv(cx, |kv, cx| kv.purge(cx, options, &published))
    }
}

impl Protocols {
    /// Returns the store keys of the shared keys that some node's endpoint state still has. A purge
    /// keeps their tombstones, because a member with another database takes such a value as its own,
    /// and a merge would bring it back.
    pub fn published_shared_keys(&self) -> Vec<String> {
        let keys = self.state().into_iter().flat_map(|state| state.published_shared_keys());
        keys.map(path::encode).collect()
    }

    /// Returns the sorted names of the members that have failed and were not force-left, including
    /// those that are too old to be listed.
    pub fn lost_members(&self) -> Vec<String> {
        let mut names: Vec<_> =
            self.swim.missing().iter().map(|member| member.name().to_owned()).collect();
        names.sort_unstable();
        names
    }

    fn check_members_for_purge(&self, options: PurgeOptions) -> Result<(), PurgeError> {
        let swim = &self.swim;
        let lost: Vec<_> = swim.missing().iter().map(Member::id).collect();
        if !options.force && !lost.is_empty() {
            return Err(PurgeError::LostMembers(lost));
        }
        let lifecycle = &self.lifecycle;
        if lifecycle.is_joining(swim) || (!options.force && lifecycle.awaits_missing_list()) {
            return Err(PurgeError::NotSynced);
        }
        let has_unreached_seed = !lifecycle.has_reached_seeds() || lifecycle.has_unknown_seed();
        if !options.force && swim.is_empty() && has_unreached_seed {
            return Err(PurgeError::UnreachedSeed);
        }
        // A member whose announcements have not arrived may be a replica.
        let unknown: Vec<_> = self
            .possible_replicas()
            .filter(|(_, status)| *status != Status::Dead)
            .map(|(peer, _)| peer)
            .collect();
        if unknown.is_empty() { Ok(()) } else { Err(PurgeError::Unanswered(unknown)) }
    }
}
