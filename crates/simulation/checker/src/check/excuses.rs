//! The documented limits under which a case may deviate from an invariant.

use std::cell::RefCell;
use std::collections::BTreeSet;

/// A reason for which a deviation is no violation. This crate's `INVARIANTS.md` has the same list.
#[derive(Clone, Copy, Debug)]
pub(super) enum Excuse {
    /// The node crashed, or a whole window passed, before it had first joined.
    UnreadyJoiner,
    /// Every process that had the event has ended, and its sender has not returned with it.
    NoHolder,
    /// A whole window has reached a holder after the event, which must be counted as missed.
    Evicted,
    /// The power failed within half a second of the delivery, or of the end of a stall.
    PowerCut,
    /// The disk was full from the delivery until half a second before the process ended.
    FullDisk,
    /// The disk that had the record was since wiped, damaged or restored.
    LostDisk,
    /// Two running processes have the same name.
    DuplicateName,
    /// A process that ran recently reappears after its entry has expired.
    ExpiredTombstone,
    /// The excess is at most two copies per member of each recent event and write.
    Load,
    /// Only one replica has expired the latest write, or collected its tombstone.
    Expiry,
    /// A key with a TTL returns at a node whose clock was changed.
    ClockChange,
    /// A replica that could have been the donor also lacked the write.
    StaleDonor,
    /// A node without seeds has reached no member, and creates a database.
    FirstStart,
    /// The operator has accepted an incomplete replica that lacks the value.
    AcceptedCopy,
    /// A merge or purge has saved the write as discarded, or a merge found it redundant.
    Discarded,
    /// A merge keeps the value of one database for a key that the other has purged.
    Merged,
    /// A replica that was left out of a purge has a client's value, whose delete a mirror delivered
    /// with a timestamp below the horizon.
    LateDelete,
    /// A fault has hindered repair within the last two minutes.
    HinderedRepair,
    /// The only peer of a node crashed before a prompt ack could end the slowdown of an overload.
    Slowdown,
}

impl Excuse {
    /// Returns the name in the manual and in JSON output.
    fn name(self) -> &'static str {
        match self {
            Excuse::UnreadyJoiner => "unready-joiner",
            Excuse::NoHolder => "no-holder",
            Excuse::Evicted => "evicted",
            Excuse::PowerCut => "power-cut",
            Excuse::FullDisk => "full-disk",
            Excuse::LostDisk => "lost-disk",
            Excuse::DuplicateName => "duplicate-name",
            Excuse::ExpiredTombstone => "expired-tombstone",
            Excuse::Load => "load",
            Excuse::Expiry => "expiry",
            Excuse::ClockChange => "clock-change",
            Excuse::StaleDonor => "stale-donor",
            Excuse::FirstStart => "first-start",
            Excuse::AcceptedCopy => "accepted-copy",
            Excuse::Discarded => "discarded",
            Excuse::Merged => "merged",
            Excuse::LateDelete => "late-delete",
            Excuse::HinderedRepair => "hindered-repair",
            Excuse::Slowdown => "slowdown",
        }
    }
}

/// The excuses that a check has needed.
#[derive(Debug, Default)]
pub(super) struct Excuses(RefCell<BTreeSet<&'static str>>);

impl Excuses {
    /// Returns `applies`, and records the excuse if so. Call this after finding a deviation.
    pub(super) fn grant(&self, excuse: Excuse, applies: bool) -> bool {
        if applies {
            self.0.borrow_mut().insert(excuse.name());
        }
        applies
    }

    pub(super) fn take(&self) -> BTreeSet<&'static str> {
        self.0.take()
    }
}
