//! Starts a purge of the key-value store, after the checks that need membership.

use super::Composite;
use bruit_kv::{PurgeError, PurgeOptions};
use bruit_proto::{Context, Peers, Protocol};
use bruit_swim::{Member, Status};

impl<Q: Protocol, R: Protocol> Composite<Q, R> {
    /// Starts a [purge](bruit_kv::Kv::purge) and returns its id. Returns `None` if the store is not
    /// enabled.
    ///
    /// # Errors
    /// Fails if members are [lost](Composite::lost_members) or the node is cut off from its seeds,
    /// unless the purge is forced. Also fails if the node does not know yet which members are
    /// replicas, or if the store refuses.
    pub fn purge_kv(
        &mut self,
        cx: &mut Context<'_, Self>,
        options: PurgeOptions,
    ) -> Option<Result<u32, PurgeError>> {
        self.kv()?;
        if let Err(error) = self.check_members_for_purge(options) {
            return Some(Err(error));
        }
        let published = self.published_shared_keys();
        self.in_kv(cx, |kv, cx| kv.purge_except(cx, options, &published))
    }

    /// Returns the store keys of the shared keys that some node's endpoint state still has. A purge
    /// keeps their tombstones, because a member with another database takes such a value as its own,
    /// and a merge would bring it back.
    pub fn published_shared_keys(&self) -> Vec<String> {
        self.endpoint_state().map(|state| state.published_keys()).unwrap_or_default()
    }

    /// Returns the sorted names of the members that have failed and were not force-left, including
    /// those that are too old to be listed.
    pub fn lost_members(&self) -> Vec<String> {
        let mut names: Vec<_> =
            self.core.swim().missing_members().map(|member| member.name().to_owned()).collect();
        names.sort_unstable();
        names
    }

    fn check_members_for_purge(&self, options: PurgeOptions) -> Result<(), PurgeError> {
        let swim = self.core.swim();
        let lost: Vec<_> = swim.missing_members().map(Member::id).collect();
        if !options.force && !lost.is_empty() {
            return Err(PurgeError::LostMembers(lost));
        }
        if let Some(lifecycle) = self.lifecycle.get()
            && (lifecycle.is_joining(swim) || (!options.force && lifecycle.awaits_missing_list()))
        {
            return Err(PurgeError::NotSynced);
        }
        let has_unreached_seed = self.lifecycle.get().is_some_and(|lifecycle| {
            !lifecycle.has_reached_seeds() || lifecycle.has_unknown_seed()
        });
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
