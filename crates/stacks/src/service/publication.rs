//! Confirms that the other members have this process's services, so that a rolling restart can move
//! on to the next node.
//!
//! A member lists an instance once it has both the record of this process and the instance's key of
//! endpoint state. Each awaited member is sent the record until its digest matches, and then the
//! state until it reports the version of the last instance.

use super::encoding;
use crate::arrival::Arrival;
use crate::lifecycle;
use crate::stack::{Cx, Protocols, Stack};
use bruit_proto::{Duration, PeerId, Peers, Time, mutant};
use std::collections::BTreeMap;

/// The largest number of other members that are all asked.
const MAX_ASKED: u32 = 64;
/// The number of members that are asked in a larger cluster.
const SAMPLE_SIZE: u32 = 16;
/// The minimum time without progress before a member is asked again. It grows with the wait, which
/// limits the requests to a silent member to about ten.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// The time without progress after which the remaining members are taken to be faulty.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(3);

/// The progress of the confirmation.
#[derive(Default)]
pub(super) struct Publication {
    phase: Phase,
    /// The version of the last instance when the latest round began.
    version: u64,
}

#[derive(Default)]
enum Phase {
    /// The node does not know the members yet.
    #[default]
    Pending,
    Asking(Round),
    Published,
}

struct Round {
    /// The members that have not confirmed yet. They are selected once, so joiners do not prolong
    /// the wait.
    awaited: BTreeMap<PeerId, Awaited>,
    /// Whether silence can be blamed on the awaited members: another member has responded, or there
    /// is only one.
    may_give_up: bool,
    timeout: Duration,
    last_progress: Time,
}

#[derive(Default)]
struct Awaited {
    /// The version of this node's state that the member holds, or `None` if it may lack the record.
    version: Option<u64>,
    ask_at: Time,
}

impl Publication {
    fn is_complete(&self, now: Time) -> bool {
        match &self.phase {
            Phase::Pending => false,
            Phase::Asking(round) => {
                round.may_give_up
                    && (round.awaited.is_empty() || now.since(round.last_progress) >= round.timeout)
            }
            Phase::Published => true,
        }
    }

    /// Call this after the initial services have been written.
    pub(super) fn advance(&mut self, protocols: &mut Protocols, cx: Cx<'_, '_>) {
        if matches!(self.phase, Phase::Pending) {
            self.version = protocols.last_instance_version();
            self.phase =
                if self.version == 0 { Phase::Published } else { protocols.begin_round(cx.now) };
        }
        let was_complete = self.is_complete(cx.now);
        let Phase::Asking(round) = &mut self.phase else { return };
        if !was_complete {
            protocols.ask_members(cx, round, self.version);
        }
        if round.awaited.is_empty() && !round.may_give_up {
            // All members have failed without a response, so this node may be cut off.
            self.phase = Phase::Pending;
            protocols.clear_checks(cx);
        } else if self.is_complete(cx.now) {
            self.phase = Phase::Published;
            protocols.clear_checks(cx);
        }
    }
}

impl Stack {
    /// Returns whether the live members have shown that they hold the services with which this
    /// process started.
    ///
    /// All members are asked in a cluster of up to 65, and 16 in a larger one. Those that stay
    /// silent for three seconds are not awaited any longer. Once this is `true`, only
    /// [`confirm_services`](Stack::confirm_services) makes it `false` again.
    pub fn are_services_published(&self, now: Time) -> bool {
        self.publication().is_none_or(|publication| publication.is_complete(now))
            || mutant("ready before peers have its services")
    }

    /// Returns the names of the members for which
    /// [`are_services_published`](Stack::are_services_published) is waiting. There are none before
    /// the node has found its cluster.
    pub fn members_awaiting_services(&self, now: Time) -> Vec<String> {
        let waiting = self.publication().filter(|publication| !publication.is_complete(now));
        let Some(Publication { phase: Phase::Asking(round), .. }) = waiting else {
            return Vec::new();
        };
        let members = round.awaited.keys().filter_map(|peer| self.swim().member(*peer));
        let mut names: Vec<String> =
            members.map(|member| member.record.name().to_owned()).collect();
        names.sort_unstable();
        names
    }

    /// Makes [`are_services_published`](Stack::are_services_published) wait for the services as
    /// they are now, if they have changed since the start. An agent calls this once, when its first
    /// health checks have ended.
    pub fn confirm_services(&mut self, cx: Cx<'_, '_>) {
        let version = self.last_instance_version();
        if let Some(services) = &mut self.features.services
            && version > services.publication.version
        {
            services.publication.phase = Phase::Pending;
        }
        self.drain(cx);
    }

    fn publication(&self) -> Option<&Publication> {
        self.features.services.as_ref().map(|services| &services.publication)
    }
}

impl Protocols {
    /// Selects the members to ask, if the node knows its cluster.
    fn begin_round(&self, now: Time) -> Phase {
        let swim = self.swim();
        if self.lifecycle().status().phase != lifecycle::Phase::Member {
            return Phase::Pending;
        }
        if swim.is_empty() {
            return Phase::Published;
        }
        let count = if swim.len() <= MAX_ASKED { swim.len() } else { SAMPLE_SIZE };
        // The session is random, so different nodes ask different members.
        let offset = (swim.me().record.session() % u64::from(swim.len())) as u32;
        let sample = (0..count).map(|i| swim.get((offset + i * (swim.len() / count)) % swim.len()));
        let awaited = sample.map(|peer| (peer, Awaited::default())).collect();
        Phase::Asking(Round {
            awaited,
            may_give_up: count == 1,
            timeout: SILENCE_TIMEOUT,
            last_progress: now,
        })
    }

    fn ask_members(&mut self, cx: Cx<'_, '_>, round: &mut Round, initial_version: u64) {
        // An instance that has changed since the round began is sent only in its new version.
        let required = self.last_instance_version();
        round.timeout = SILENCE_TIMEOUT.mul_f64(self.swim().diagnostics().slowdown());
        let Round { awaited, may_give_up, last_progress, timeout } = round;
        awaited.retain(|peer, member| {
            let copy = match self.state() {
                Some(state) if self.swim().has_own_record(*peer) => Some(state.copy_version(*peer)),
                _ => None,
            };
            // Each answer is followed by a packet of state, which must arrive before the next
            // check.
            let round_trips = Peers::round_trip(self.swim(), *peer) * 2;
            let interval = RETRY_INTERVAL.max(round_trips);
            *timeout = (round_trips * 2).max(*timeout);
            // Later changes do not count as progress, so that they cannot prolong the wait.
            let version = copy.map(|version| version.min(initial_version));
            if version > member.version {
                member.ask_at = if member.version.is_none() { cx.now } else { cx.now + interval };
                member.version = version;
                *may_give_up = true;
                *last_progress = cx.now;
            }
            let needs_no_copy =
                copy.is_some() && matches!(self.arrival(*peer), Arrival::PublishesNone { .. });
            if copy >= Some(required) || needs_no_copy || !self.swim().contains(*peer) {
                return false;
            }
            if cx.now >= member.ask_at {
                member.ask_at =
                    cx.now + interval + cx.now.since(*last_progress).min(SILENCE_TIMEOUT) / 3;
                // A member rejects endpoint state from a node that it does not know.
                match copy {
                    None => self.call_swim(cx, |swim, cx| swim.check_own_record(cx, *peer)),
                    Some(_) => _ = self.change_state(cx, |state, cx| state.check_copy(cx, *peer)),
                }
            }
            true
        });
    }

    fn clear_checks(&mut self, cx: Cx<'_, '_>) {
        self.swim.clear_record_checks();
        self.change_state(cx, |state, _| state.clear_copy_checks());
    }

    /// Returns the highest version among this node's instances, or zero if it has none.
    fn last_instance_version(&self) -> u64 {
        let own = self.state().and_then(|state| state.endpoint(self.swim().me().id()));
        let values = own.into_iter().flat_map(|endpoint| endpoint.values());
        let instances = values.filter(|(key, value)| {
            !key.is_shared() && encoding::is_instance(&key.name, &value.value)
        });
        instances.map(|(_, value)| value.version).max().unwrap_or(0)
    }
}
