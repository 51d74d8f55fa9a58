//! The generations and versions of the local node.

use crate::digest::Digest;
use crate::event::Event;
use crate::heart_beat::HeartBeat;
use crate::state::{Phase, State, Timer};
use bruit_proto::{Context, Duration, mutant};

#[derive(Debug, Default)]
pub(crate) struct Versions {
    /// The last version issued. It never decreases, even across generations.
    last_version: u64,
    /// The highest generation that this node is known to have had.
    last_generation: Option<u64>,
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
}

impl State {
    pub(crate) fn beat(&mut self) {
        let version = self.versions.issue();
        self.table.change(self.me, |own| own.heart_beat.version = version);
    }

    /// Starts running in a generation above all known ones. `seen` is the generation that the
    /// shadow round found.
    pub(crate) fn start(&mut self, cx: &mut Context<'_, Self>, seen: Option<u64>) {
        self.phase = Phase::Running;
        let generation = self.unique_generation(HeartBeat::next_generation(
            self.versions.last_generation,
            seen,
            cx.wall.0 / 1000,
        ));
        self.switch_generation(cx, generation);
        self.restore_shared(cx);
        if self.config.beats() {
            let first = cx.rng.between(Duration::ZERO, self.config.every);
            cx.set(Timer::Round, first);
        }
    }

    /// Switches to `generation` and disseminates the whole state. Values keep their versions,
    /// because the counter never resets.
    pub(crate) fn switch_generation(&mut self, cx: &mut Context<'_, Self>, generation: u64) {
        self.versions.last_generation = Some(generation);
        self.table.change(self.me, |own| {
            own.heart_beat.generation = generation;
            own.clear_key_lists();
        });
        self.persist_generation(cx);
        self.beat();
        self.spread.forget(self.me);
        self.disseminate(cx, self.me, 0, None);
    }

    /// Handles a digest that may describe the local node.
    ///
    /// A generation or version ahead of the local one comes from an earlier process, so the node
    /// moves to a higher generation regardless of its clock. A removal of the current generation
    /// stops the node instead.
    pub(crate) fn on_own_digest(&mut self, cx: &mut Context<'_, Self>, digest: Digest) {
        if digest.node != self.me {
            return;
        }
        let own = self.own().digest(self.me);
        if mutant("a life that was forgotten is not renewed")
            || (digest.generation, digest.version) <= (own.generation, own.version)
        {
            return;
        }
        if digest.generation == own.generation && digest.version == HeartBeat::REMOVED {
            self.stop(cx);
            cx.notify(Event::Removed(self.me));
        } else {
            self.counters.renewed += 1;
            // The generation cannot grow beyond the maximum, so advance the version instead.
            if digest.generation == HeartBeat::MAX_GENERATION {
                self.versions.last_version =
                    self.versions.last_version.max(digest.version.min(HeartBeat::MAX_VERSION / 2));
            }
            self.switch_generation(cx, self.unique_generation(digest.generation + 1));
        }
    }
}
