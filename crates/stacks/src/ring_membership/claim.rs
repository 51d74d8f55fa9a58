//! Claims, which let a member keep its slots while its process is down.
//!
//! Membership eventually drops dead members, and the history records neither zones nor ring status.
//! So with [`OnCrash::Hold`], each owner writes a claim: a shared key named after its id, with the
//! value `ADDRESS LENGTH-OF-NAME NAMEZONE`. A node that joins after the crash receives the claim
//! too.

use super::{Config, RingStatus};
use crate::stack::{Cx, Protocols, Stack};
use bruit_proto::{PeerId, Record};
use bruit_ring::agreement::OnCrash;
use bruit_state::Refused;

/// The namespace of the shared keys that record which members keep their slots through a crash.
pub const CLAIMS: &str = "ring-owners";

fn key(owner: PeerId) -> String {
    format!("{:016x}", owner.0)
}

fn encode(owner: &Record, config: &Config) -> String {
    format!(
        "{} {} {}{}",
        owner.addresses()[0],
        owner.name().len(),
        owner.name(),
        config.zone_of(owner.tags())
    )
}

fn decode(claim: &str, config: &Config) -> Option<Record> {
    let (address, rest) = claim.split_once(' ')?;
    let (length, rest) = rest.split_once(' ')?;
    let (name, zone) = rest.split_at_checked(length.parse().ok()?)?;
    let tags = (!zone.is_empty()).then_some((config.zone.as_str(), zone)).into_iter().collect();
    Record::new(name, 0, vec![address.parse().ok()?], tags).ok()
}

impl Stack {
    /// Releases the claim of `owner`, so that its slots are no longer held.
    ///
    /// # Errors
    /// Returns [`Refused`] if this node has left the cluster or there is no room for another shared
    /// key.
    pub fn release_claim(&mut self, cx: Cx<'_, '_>, owner: PeerId) -> Result<(), Refused> {
        self.command(cx, |protocols, cx| protocols.clear_claim(cx, owner))
    }
}

impl Protocols {
    /// Returns the owners recorded in claims. The result is empty unless `config.on_crash` is
    /// [`OnCrash::Hold`].
    pub(super) fn claims(&self, config: &Config) -> Vec<Record> {
        if config.on_crash != OnCrash::Hold {
            return Vec::new();
        }
        let Some(state) = self.state() else { return Vec::new() };
        let claim = |name: &str| {
            decode(&state.get_in(CLAIMS, name)?.value.value, config)
                .filter(|owner| key(owner.id()) == name)
        };
        state
            .shared()
            .filter(|key| &*key.namespace == CLAIMS)
            .filter_map(|key| claim(&key.name))
            .collect()
    }

    /// Returns whether the ring depends on claims that the key-value store has yet to supply.
    pub(super) fn awaits_claims(&self, config: &Config) -> bool {
        config.on_crash == OnCrash::Hold && self.kv().is_some_and(|kv| !kv.is_ready())
    }

    /// Writes or releases this node's claim to match `status`. A joining node keeps the claim of
    /// its previous process.
    pub(super) fn update_claim(
        &mut self,
        cx: Cx<'_, '_>,
        status: RingStatus,
        config: &Config,
    ) -> Result<(), Refused> {
        let me = self.swim().me().record.clone();
        match (config.on_crash, status) {
            (OnCrash::Hold, RingStatus::Joining) => Ok(()),
            (OnCrash::Hold, RingStatus::Ready | RingStatus::Leaving) => {
                self.set_claim(cx, me.id(), &encode(&me, config))
            }
            (OnCrash::Hold, RingStatus::Left) | (OnCrash::Move, _) => self.clear_claim(cx, me.id()),
        }
    }

    /// Rewrites this node's claim if it is outdated: the zone has changed, or the claim was
    /// released during a partition.
    pub(super) fn renew_claim(&mut self, cx: Cx<'_, '_>, config: &Config) -> Result<(), Refused> {
        self.ring_member(self.swim().me().id())
            .map_or(Ok(()), |me| self.update_claim(cx, me.standing, config))
    }

    fn clear_claim(&mut self, cx: Cx<'_, '_>, owner: PeerId) -> Result<(), Refused> {
        // Without the key-value store only its writer can remove a key, but any node can set it to
        // the empty string.
        if self.kv().is_some() {
            _ = self.change_state(cx, |state, cx| state.remove_in(cx, CLAIMS, &key(owner)));
        }
        self.set_claim(cx, owner, "")
    }

    fn set_claim(&mut self, cx: Cx<'_, '_>, owner: PeerId, claim: &str) -> Result<(), Refused> {
        let key = key(owner);
        if self
            .state()
            .and_then(|state| state.get_in(CLAIMS, &key))
            .map_or("", |current| &current.value.value)
            == claim
        {
            return Ok(());
        }
        self.change_state(cx, |state, cx| state.set_in(cx, CLAIMS, &key, claim))
            .transpose()
            .map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claim_round_trips_any_name_and_zone() {
        let config = Config::default();
        let owner = Record::new(
            "é 1 2",
            0,
            vec!["[::1]:1".parse().unwrap()],
            [("zone", " a\n")].into_iter().collect(),
        )
        .unwrap();
        assert_eq!(decode(&encode(&owner, &config), &config), Some(owner));
        for invalid in ["", "[::1]:1 9 ab", "[::1]:1 1 é", "[::1]:1 0 a", "here 1 a"] {
            assert_eq!(decode(invalid, &config), None, "{invalid}");
        }
    }
}
