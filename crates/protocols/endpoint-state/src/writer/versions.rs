//! The generations and versions of the local node.

use super::{Action, Writer};
use crate::{Cx, Digest, HeartBeat, Table};
use bruit_proto::{mix, mutant};

/// The range of the random step between generations. [`HeartBeat::MAX_GENERATION_JUMP`] allows for
/// 131,072 of the largest.
const GENERATION_SPREAD: u64 = 1 << 16;

#[derive(Debug, Default)]
pub(crate) struct Versions {
    /// The last version issued. It never decreases, even across generations.
    last_version: u64,
    /// The highest generation that this node is known to have had.
    last_generation: Option<u64>,
    /// The random number of this process.
    session: Option<u64>,
}

impl Versions {
    /// Returns the version that [`issue`](Versions::issue) will return next.
    pub(crate) fn peek(&self) -> u64 {
        self.last_version + 1
    }

    /// Issues the next version, for a heartbeat or a value.
    pub(crate) fn issue(&mut self) -> u64 {
        self.last_version += 1;
        self.last_version
    }

    /// Records the generation that an earlier process stored.
    pub(crate) fn restore(&mut self, generation: u64) {
        self.last_generation = Some(generation);
    }

    /// Returns a generation of at least `least` that another process is unlikely to choose.
    fn unique_generation(&self, least: u64) -> u64 {
        let step = match self.session {
            Some(session) if !mutant("restarted process reuses its generation") => {
                mix(session ^ mix(least)) % GENERATION_SPREAD
            }
            _ => 0,
        };
        (least + step).min(HeartBeat::MAX_GENERATION)
    }
}

impl Writer {
    pub(crate) fn set_session(&mut self, session: u64) {
        self.versions.session = Some(session);
    }

    /// Advances the heartbeat.
    pub(crate) fn beat(&mut self, table: &mut Table) {
        let version = self.versions.issue();
        table.change(table.me(), |own| own.heart_beat.version = version);
    }

    /// Starts a generation above all known ones. `seen` is the one that the shadow round found.
    pub(crate) fn start(&mut self, cx: Cx, table: &mut Table, seen: Option<u64>) -> Action {
        let stored = self.versions.last_generation;
        let least = HeartBeat::next_generation(stored, seen, cx.wall.0 / 1000);
        self.switch_to(cx, table, self.versions.unique_generation(least))
    }

    /// Starts a generation that replaces a peer's copy of `generation`.
    pub(crate) fn supersede(&mut self, cx: Cx, table: &mut Table, generation: u64) -> Action {
        self.renewed += 1;
        self.switch_to(cx, table, self.versions.unique_generation(generation + 1))
    }

    /// Switches to `generation`. Values keep their versions, because the counter never resets.
    pub(super) fn switch_to(&mut self, cx: Cx, table: &mut Table, generation: u64) -> Action {
        self.versions.last_generation = Some(generation);
        table.change(table.me(), |own| {
            own.heart_beat.generation = generation;
            own.clear_key_lists();
        });
        self.persist_generation(cx, table);
        self.beat(table);
        Action::PushGeneration
    }

    /// Handles a digest that describes the local node.
    ///
    /// A generation or version ahead of the local one comes from an earlier process, so the node
    /// moves to a higher generation regardless of its clock. A removal of the current generation
    /// stops the node instead.
    pub(crate) fn on_own_digest(&mut self, cx: Cx, table: &mut Table, digest: Digest) -> Action {
        let own = table.own().digest(table.me());
        if mutant("a life that was forgotten is not renewed")
            || (digest.generation, digest.version) <= (own.generation, own.version)
        {
            return Action::None;
        }
        if digest.generation == own.generation && digest.version == HeartBeat::REMOVED {
            return Action::Stop;
        }
        // The generation cannot grow beyond the maximum, so advance the version instead.
        if digest.generation == HeartBeat::MAX_GENERATION {
            self.versions.last_version =
                self.versions.last_version.max(digest.version.min(HeartBeat::MAX_VERSION / 2));
        }
        self.supersede(cx, table, digest.generation)
    }
}
