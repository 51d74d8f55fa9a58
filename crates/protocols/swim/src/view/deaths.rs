//! The last death of each member, and its likely cause. It serves operators, and has no effect on
//! the protocol.

use super::members::Members;
use super::suspicion_log::SuspicionLog;
use crate::Status;
use bruit_proto::{Duration, PeerId, Time};
use std::collections::VecDeque;

/// The maximum number of members whose death is kept; the oldest is evicted. They take 12 kB.
const MAX_DEATHS: usize = 64;

/// Why a member does not answer, to judge by the connections to its host. Of two observations, the
/// greater one counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Silence {
    /// The host has not been tested.
    Untested,
    /// The member that watches its port has declared it dead long before the timeout.
    ProbablyExited,
    /// The host has neither accepted nor refused a connection.
    Unreachable,
    /// The host has refused a connection.
    Exited,
    /// The host has accepted a connection.
    Paused,
}

impl Silence {
    /// Members whose status changes within this time fell silent together.
    pub const TOGETHER: Duration = Duration::from_secs(20);
    /// The maximum number of such members that are examined and named.
    pub const MAX_OTHERS: usize = 5;

    /// Words the diagnosis of the member `name`. `others` lists the members that became unreachable
    /// together with it, if any.
    pub fn describe(self, name: &str, others: Option<&str>) -> String {
        match (self, others) {
            (Silence::Paused, _) => format!(
                "the host of {name} accepts connections, but the process does not answer: it is \
                 paused or hung, or another program has its port"
            ),
            (Silence::Exited, _) => format!(
                "the process is gone: the host of {name} is up and refuses connections to its port"
            ),
            (_, Some(others)) => format!(
                "several members fell silent together and may be partitioned from this one: \
                 {name}, {others}"
            ),
            (Silence::ProbablyExited, None) => format!(
                "the process is probably gone: the member that watches the port of {name} declared \
                 it dead early, as it does if connections are refused"
            ),
            (Silence::Unreachable, None) => format!(
                "the host is silent: {name} neither accepts nor refuses connections, so its \
                 machine is down, or a network fault or a firewall has cut it off"
            ),
            (Silence::Untested, None) => {
                format!("{name} stopped answering, and this node has not tested its host")
            }
        }
    }
}

/// A member's last death, as observed by the local node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Death {
    /// The member concerned.
    pub peer: PeerId,
    /// When the local node marked it as dead.
    pub at: Time,
    /// When it came back, with or without a restart.
    pub returned: Option<Time>,
    pub(crate) accusers: Vec<PeerId>,
    pub(crate) silence: Silence,
    /// The members that became unreachable together with it.
    pub(crate) others: Vec<PeerId>,
}

/// The last [`Death`] of each member, oldest first.
pub(crate) struct Deaths {
    all: VecDeque<Death>,
}

bruit_data_structures::idle!(Deaths { all: VecDeque::new() });

impl Deaths {
    pub(crate) fn get(&self, peer: PeerId) -> Option<&Death> {
        self.all.iter().find(|death| death.peer == peer)
    }

    /// Records the death that has just ended the suspicion log's record of `peer`.
    pub(super) fn record(
        &mut self,
        members: &Members,
        log: &SuspicionLog,
        peer: PeerId,
        now: Time,
    ) {
        let fell_together = |other: &PeerId| {
            members.get(*other).is_some_and(|member| {
                matches!(member.status, Status::Suspect | Status::Dead)
                    && now.since(member.since) <= Silence::TOGETHER
            })
        };
        let mut death = Death {
            peer,
            at: now,
            returned: None,
            accusers: Vec::new(),
            silence: Silence::Untested,
            others: Vec::new(),
        };
        for (record, silence) in log.silences() {
            if record.peer == peer {
                death.accusers.extend(record.accusers.iter().map(|(by, _)| *by));
                death.silence = silence;
            } else if death.others.len() < Silence::MAX_OTHERS
                && matches!(silence, Silence::Untested | Silence::Unreachable)
                && fell_together(&record.peer)
            {
                death.others.push(record.peer);
            }
        }
        let deaths = &mut self.all;
        deaths.retain(|death| death.peer != peer);
        if deaths.len() == MAX_DEATHS {
            deaths.pop_front();
        }
        // Most nodes of a large simulation see one death at most.
        deaths.reserve_exact(1);
        deaths.push_back(death);
    }

    /// Records that `peer` is live after it was not.
    pub(super) fn record_return(&mut self, peer: PeerId, now: Time) {
        if let Some(death) = self.all.iter_mut().find(|death| death.peer == peer) {
            death.returned.get_or_insert(now);
        }
    }
}
