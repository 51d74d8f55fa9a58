use crate::name::Name;
use bruit_kit::Version;
use bruit_proto::{Duration, PeerId, Time};

/// The most writes that wait for other nodes' disks.
pub(crate) const MOST: usize = 1024;
/// After how long other nodes are asked once more whether they have it.
const AGAIN: Duration = Duration::from_millis(100);

/// Where a write is safe.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Safe {
    /// On so many disks.
    pub disks: u32,
    /// In the memory of so many nodes that have no disk.
    pub memories: u32,
}

impl Safe {
    pub(crate) fn add(&mut self, disk: bool) {
        if disk { self.disks += 1 } else { self.memories += 1 }
    }

    /// At so many nodes.
    pub fn nodes(self) -> u32 {
        self.disks + self.memories
    }
}

/// A write that somebody waits for.
#[derive(Debug)]
pub(crate) struct PendingWrite {
    pub(crate) id: u32,
    /// Safe here when so much of what changed is.
    pub(crate) place: u64,
    pub(crate) here: bool,
    pub(crate) safe: Safe,
    /// At how many nodes it is to be.
    pub(crate) wanted: u32,
    versions: Vec<Version<Name>>,
    has: Vec<PeerId>,
    until: Time,
    again: Time,
}

impl PendingWrite {
    pub(crate) fn new(
        id: u32,
        place: u64,
        wanted: u32,
        versions: Vec<Version<Name>>,
        (now, until): (Time, Time),
    ) -> PendingWrite {
        PendingWrite { id, place, here: false, safe: Safe::default(), wanted, versions, has: Vec::new(), until, again: now }
    }

    pub(crate) fn is_done(&self) -> bool {
        self.here && self.safe.nodes() >= self.wanted
    }

    pub(crate) fn is_late(&self, now: Time) -> bool {
        now >= self.until
    }

    /// When it wants to be looked at again.
    pub(crate) fn next(&self) -> Time {
        if self.wanted > 1 { self.again.min(self.until) } else { self.until }
    }

    /// What to ask others now, if it is time.
    pub(crate) fn ask(&mut self, now: Time) -> Option<&[Version<Name>]> {
        if self.wanted <= 1 || now < self.again {
            return None;
        }
        self.again = now + AGAIN;
        Some(&self.versions)
    }

    /// How many more nodes must have it.
    pub(crate) fn lacks(&self) -> u32 {
        self.wanted.saturating_sub(self.has.len() as u32 + 1)
    }

    pub(crate) fn has(&self, peer: PeerId) -> bool {
        self.has.contains(&peer)
    }

    /// A node has it.
    pub(crate) fn on_kept(&mut self, peer: PeerId, disk: bool) {
        if !self.has(peer) {
            self.has.push(peer);
            self.safe.add(disk);
        }
    }
}
