#[cfg(feature = "serde")]
mod serialization;

use crate::{MissingMember, Update};
use bruit_proto::{Duration, PeerId, Record, Tags, Time, mix, mutant};
use std::fmt;
use std::sync::Arc;

/// The status of a member.
///
/// At equal incarnation a later variant overrides an earlier one (SWIM section 4.2). `Left` is an
/// addition to the paper. It ranks above `Dead`, so that an accusation cannot undo a graceful
/// leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(rename_all = "snake_case")
)]
pub enum Status {
    /// The member responds to probes.
    Alive,
    /// The member failed a probe and can still refute the suspicion.
    Suspect,
    /// The member did not refute a suspicion in time.
    Dead,
    /// The member left gracefully, or an operator forced it to leave.
    Left,
}

impl Status {
    /// Returns whether the status is alive or suspect.
    pub fn is_live(self) -> bool {
        self <= Status::Suspect
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Status::Alive => "alive",
            Status::Suspect => "suspect",
            Status::Dead => "dead",
            Status::Left => "left",
        })
    }
}

/// The local node's view of one member.
///
/// Equality and serialisation cover what all nodes agree on: the record, the incarnation and the
/// status.
#[derive(Clone)]
pub struct Member {
    /// The member's name, session, addresses and tags.
    pub record: Arc<Record>,
    /// The incarnation number, which only the member itself increments.
    pub incarnation: u64,
    /// The member's current status.
    pub status: Status,
    /// When the status last changed, by the local clock.
    pub since: Time,
    /// When the local node last received a message from the member, or a new `Alive` update about
    /// it.
    pub heard: Time,
    /// The Lamport time of the last leave, force-leave or prune of this member.
    pub intent: u64,
    /// Whether an operator pruned the member. It then remains only as a tombstone, and is neither
    /// listed nor contacted.
    pub(crate) pruned: bool,
    /// Whether a member that is listed as left was removed by a force-leave on the local node.
    pub(crate) is_removed_here: bool,
    restored: bool,
    pub(crate) id: PeerId,
    /// The member's index in the list of live peers, or `u32::MAX` if it is not in that list.
    pub(crate) live_index: u32,
    /// The last round-trip time in microseconds, or [`NO_RTT`].
    rtt_micros: u32,
    rtt_measured: Time,
    /// When the member entered the table, in seconds of the local clock.
    added_secs: u32,
    /// How long a restored member had been dead at `since`, in seconds. The local clock may not
    /// reach back that far.
    earlier_secs: u32,
}

impl PartialEq for Member {
    fn eq(&self, other: &Member) -> bool {
        self.record == other.record
            && self.incarnation == other.incarnation
            && self.status == other.status
    }
}

impl Eq for Member {}

impl fmt::Debug for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Member")
            .field("record", &self.record)
            .field("incarnation", &self.incarnation)
            .field("status", &self.status)
            .field("since", &self.since)
            .finish_non_exhaustive()
    }
}

/// Marks a member whose round-trip time has not been measured. An `Option` would make every member
/// larger.
const NO_RTT: u32 = u32::MAX;

impl Member {
    pub(crate) fn new(record: Arc<Record>, incarnation: u64, status: Status, now: Time) -> Member {
        let id = record.id();
        Member {
            record,
            incarnation,
            status,
            since: now,
            heard: now,
            intent: 0,
            pruned: false,
            is_removed_here: false,
            restored: false,
            id,
            live_index: u32::MAX,
            rtt_micros: NO_RTT,
            rtt_measured: now,
            added_secs: whole_seconds(now.since(Time::ZERO)),
            earlier_secs: 0,
        }
    }

    /// Creates a dead member that is kept outside the table.
    pub(crate) fn absent(missing: &MissingMember, now: Time) -> Member {
        let member =
            Member::new(Arc::clone(&missing.record), missing.incarnation, Status::Dead, now);
        Member { restored: true, earlier_secs: whole_seconds(missing.age), ..member }
    }

    /// Returns how long the member has had its status. Unlike [`since`](Member::since), this
    /// includes the time before the local node started or joined, if the member is
    /// [restored](Member::is_restored).
    pub fn status_age(&self, now: Time) -> Duration {
        now.since(self.since) + Duration::from_secs(self.earlier_secs.into())
    }

    /// Returns whether a restored member was dead already, as opposed to live when an earlier
    /// process stored it.
    pub fn has_died_earlier(&self) -> bool {
        self.earlier_secs > 0
    }

    /// Returns how long the member had been in the table when its status last changed.
    pub(crate) fn time_known(&self) -> Duration {
        self.since.since(Time::ZERO + Duration::from_secs(self.added_secs.into()))
    }

    /// Returns whether the member is known only from a record of the past: the state that an
    /// earlier process persisted, another node's list of missing members, or an expired tombstone.
    ///
    /// Such a member is listed as dead until an update about it arrives, and its incarnation may be
    /// unknown.
    pub fn is_restored(&self) -> bool {
        self.restored
    }

    /// Returns the member's tags.
    pub fn tags(&self) -> &Tags {
        self.record.tags()
    }

    /// Returns the member's id.
    pub fn id(&self) -> PeerId {
        self.id
    }

    /// Returns the member's name.
    pub fn name(&self) -> &str {
        self.record.name()
    }

    /// Returns whether the member is alive or suspect.
    pub fn is_live(&self) -> bool {
        self.status.is_live()
    }

    /// Returns whether the member is absent without having left of its own accord, so that it may
    /// only be unreachable.
    pub(crate) fn may_return(&self) -> bool {
        !self.pruned
            && (self.status == Status::Dead
                || (self.status == Status::Left && self.is_removed_here))
    }

    /// Returns the round-trip time of the last direct ping that the member acknowledged, and when
    /// the ack arrived.
    ///
    /// This is a single sample. A node probes one member per period, so in a cluster of N members
    /// it can be 2N periods old. Returns `None` for the local node, and until the member's current
    /// process has acknowledged a direct ping.
    pub fn rtt(&self) -> Option<(Duration, Time)> {
        (self.rtt_micros != NO_RTT)
            .then(|| (Duration::from_micros(self.rtt_micros.into()), self.rtt_measured))
    }

    pub(crate) fn set_rtt(&mut self, sent: Time, now: Time) {
        self.rtt_micros = u32::try_from(now.since(sent).as_micros()).unwrap_or(NO_RTT);
        self.rtt_measured = now;
    }

    pub(crate) fn clear_rtt(&mut self) {
        self.rtt_micros = NO_RTT;
    }

    /// Returns what [`supersedes`] compares.
    pub(crate) fn rank(&self) -> (u64, Status) {
        (self.incarnation, self.status)
    }

    /// Returns the `Alive` update for the member's current record and incarnation.
    pub(crate) fn alive(&self) -> Update {
        Update::Alive { incarnation: self.incarnation, record: self.record.clone() }
    }

    /// Returns the member's contribution to the view digest: zero unless it is live. Suspicion is
    /// transient and has no effect.
    pub(crate) fn hash(&self) -> u64 {
        if self.is_live() {
            fingerprint(self.id, self.incarnation, self.record.digest())
        } else {
            0
        }
    }
}

fn whole_seconds(duration: Duration) -> u32 {
    u32::try_from(duration.as_secs()).unwrap_or(u32::MAX)
}

/// Hashes one version of one member. The result is the same on every node.
pub(crate) fn fingerprint(id: PeerId, incarnation: u64, record: u64) -> u64 {
    mix(id.0 ^ mix(incarnation ^ mix(record)))
}

/// The largest accepted increase of an incarnation. Members increment by one, so a larger jump
/// cannot be genuine.
const MAX_JUMP: u64 = 1 << 20;

/// Returns whether a claimed incarnation exceeds the known one by more than [`MAX_JUMP`].
pub(crate) fn is_far_ahead(claim: u64, known: u64) -> bool {
    claim.saturating_sub(known) > MAX_JUMP
}

/// Returns whether the incarnation and status in `claim` override those in `held` (SWIM section
/// 4.2, with `Left` highest).
///
/// The higher incarnation wins regardless of status. At equal incarnation the higher [`Status`]
/// wins.
pub fn supersedes(claim: (u64, Status), held: (u64, Status)) -> bool {
    if mutant("dead overrides a higher incarnation")
        && claim.1 == Status::Dead
        && held.1 < Status::Dead
    {
        return true;
    }
    if mutant("left turned into dead by a late accusation")
        && claim.1 == Status::Dead
        && held.1 == Status::Left
    {
        return claim.0 >= held.0;
    }
    claim.0 > held.0 || claim.0 == held.0 && claim.1 > held.1
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: [Status; 4] = [Status::Alive, Status::Suspect, Status::Dead, Status::Left];

    /// Checks every pair in SWIM section 4.2. {Alive,i} overrides Suspect and Alive with j < i.
    /// {Suspect,i} overrides Suspect with j < i and Alive with j <= i. {Confirm,i} overrides both
    /// with j <= i: the paper allows any j, but a restarted member must be able to return with a
    /// higher incarnation.
    #[test]
    fn override_order_of_the_paper() {
        for i in 0..4 {
            for j in 0..4 {
                assert_eq!(supersedes((i, Status::Alive), (j, Status::Alive)), i > j);
                assert_eq!(supersedes((i, Status::Alive), (j, Status::Suspect)), i > j);
                assert_eq!(supersedes((i, Status::Suspect), (j, Status::Suspect)), i > j);
                assert_eq!(supersedes((i, Status::Suspect), (j, Status::Alive)), i >= j);
                assert_eq!(supersedes((i, Status::Dead), (j, Status::Alive)), i >= j);
                assert_eq!(supersedes((i, Status::Dead), (j, Status::Suspect)), i >= j);
                assert_eq!(supersedes((i, Status::Dead), (j, Status::Left)), i > j);
                assert_eq!(supersedes((i, Status::Left), (j, Status::Dead)), i >= j);
            }
        }
    }

    /// A total order makes merging commutative, associative and idempotent, so the order of arrival
    /// does not matter.
    #[test]
    fn order_is_total() {
        let claims: Vec<_> = (0..4).flat_map(|i| ALL.map(|s| (i, s))).collect();
        for a in &claims {
            assert!(!supersedes(*a, *a));
            for b in &claims {
                assert_eq!(supersedes(*a, *b), a != b && !supersedes(*b, *a));
                for c in &claims {
                    assert!(!(supersedes(*a, *b) && supersedes(*b, *c)) || supersedes(*a, *c));
                }
            }
        }
    }
}
