//! Decides whether a node should receive traffic: it must be part of its cluster, and serve every
//! feature that it runs.

use super::{Phase, Wait};
use crate::Stack;
use bruit_proto::{Peers, Time};
use bruit_swim as swim;

/// A reason why a node is not ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Unready {
    /// It has not found its cluster.
    #[error("it has not found its cluster")]
    Searching,
    /// It is cut off, and the evidence points to its own network.
    #[error("it is cut off from its cluster")]
    CutOff,
    /// It is leaving.
    #[error("it is leaving")]
    Leaving,
    /// Its replica of the key-value store is incomplete, or has not caught up since the start.
    #[error("its key-value store is incomplete, or has not caught up")]
    Store,
    /// It has no list of services.
    #[error("it has no list of services yet")]
    Catalog,
    /// Its ring may lack members.
    #[error("its ring may lack members")]
    Ring,
    /// The members have not confirmed yet that they have its services.
    #[error("the members have not confirmed its services yet")]
    Services,
    /// It has yet to learn and store which events precede its join.
    #[error("it has yet to learn which events precede its join")]
    Events,
    /// Its own network or advertised address does not work. Only a driver can tell.
    #[error("its network or its advertised address does not work")]
    Network,
    /// It has not copied the counts of its rate limits.
    #[error("it has not copied the counts of its cluster yet")]
    Counters,
}

impl Stack {
    /// Returns the first reason why the node is not ready.
    ///
    /// # Errors
    /// Fails if there is one.
    pub fn readiness(&self, now: Time) -> Result<(), Unready> {
        self.unready(now).first().map_or(Ok(()), |reason| Err(*reason))
    }

    /// Returns all reasons why the node is not ready.
    pub fn unready(&self, now: Time) -> Vec<Unready> {
        let phase = self.lifecycle().status().phase;
        // That mutant shows on a clone, whose wait for events would hide it.
        let is_member = phase == Phase::Member
            && !bruit_proto::mutant("stranded node resumes with its first peer");
        let is_store_ready = |kv: &bruit_kv::Kv| {
            kv.is_ready()
                || (bruit_proto::mutant("ready before the store has caught up")
                    && kv.state().is_readable())
        };
        let reasons = [
            (Unready::Searching, phase == Phase::Searching),
            (Unready::CutOff, phase == Phase::CutOff && self.is_fault_local()),
            (
                Unready::Leaving,
                phase.is_departing() || self.kv().is_some_and(|kv| kv.handover().is_leaving()),
            ),
            (Unready::Store, self.kv().is_some_and(|kv| !is_store_ready(kv))),
            (
                Unready::Catalog,
                self.catalog().is_err_and(|error| error == crate::service::ServiceError::NotSynced),
            ),
            (Unready::Ring, self.ring_control().is_some_and(|control| !control.is_discovered())),
            (Unready::Services, !self.are_services_published(now)),
            (Unready::Events, is_member && !self.swim().is_empty() && self.events().is_joining()),
            (Unready::Counters, self.counters().is_some_and(|counters| !counters.is_ready())),
        ];
        if phase != Phase::Searching
            && bruit_proto::mutant("ready although features refuse requests")
        {
            return Vec::new();
        }
        reasons.into_iter().filter_map(|(reason, applies)| applies.then_some(reason)).collect()
    }

    /// Returns whether the node runs a feature that is unavailable until the node has found its
    /// cluster.
    pub fn has_cluster_data(&self) -> bool {
        if self.ring_control().is_some()
            || self.catalog().err() != Some(crate::service::ServiceError::Disabled)
        {
            return true;
        }
        self.kv().is_some() || self.counters().is_some()
    }

    /// Returns what the node waits for, or [`Wait::Members`] if it remains a member although no
    /// other one answers.
    pub fn missing_contact(&self) -> Option<Wait> {
        let hears_nobody = match self.has_live_peers() {
            true => self.swim().is_isolated(),
            false => self.swim().missing().iter().next().is_some(),
        };
        self.lifecycle().status().wait.or(hears_nobody.then_some(Wait::Members))
    }

    /// Returns whether the node knows no other member, and the name of a seed does not exist.
    pub fn is_alone_without_seed(&self) -> bool {
        self.swim().members().nth(1).is_none()
            && !self.has_live_peers()
            && self.lifecycle().has_unknown_seed()
    }

    /// Returns whether the node has a neighbour, or lists another live member.
    pub fn has_live_peers(&self) -> bool {
        // While a cluster migrates between membership modes, neighbours may be missing from the
        // member table.
        self.view().is_some_and(|view| view.neighbours().next().is_some())
            || self.swim().members().skip(1).any(|member| member.is_live())
    }

    /// Returns whether a node that is cut off is more likely to have failed than its peers. If
    /// their hosts refuse connections, or no seed is left, it is the last survivor.
    fn is_fault_local(&self) -> bool {
        let swim = self.swim();
        let others =
            swim.members().skip(1).filter(|member| member.status != swim::Status::Left).count();
        // Neighbours in a partial view are not probed over TCP, so that evidence is missing and the
        // threshold is one higher.
        let tolerated = if swim.is_partial() { 2 } else { 1 };
        let hears_nobody =
            if swim.is_empty() { self.lifecycle().has_other_seeds() } else { swim.is_isolated() };
        hears_nobody && others > tolerated && !swim.diagnostics().last_failure_was_remote()
    }
}
