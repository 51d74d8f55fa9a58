//! Decides when the sides are compared, and remembers how far a pass has come.
//!
//! Streams alone can miss a change: after a gap, or if their agent never had the value that a
//! tombstone deletes. A pass that is under way always finishes, and another follows if needed.
//! Starting over instead might never reach the last keys.

use super::due::{FIRST_PAUSE, MAX_PAUSE};
use std::time::Duration;
use tokio::time::Instant;

/// Routine passes take at most one part in this many of the time.
const REST_FACTOR: u32 = 20;

/// How soon the next pass is needed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    Routine,
    /// Keys still differ, so passes back off like a key that fails.
    Soon,
    Now,
}

pub(super) struct Passes {
    running: Option<Pass>,
    need: Need,
    /// Since when there may be a difference that only the next pass can find.
    owed_since: Option<Instant>,
    /// When the last pass ended, and the time that its comparisons took.
    ended: Instant,
    cost: Duration,
    /// The pause before a pass that is needed soon.
    pause: Duration,
}

struct Pass {
    /// The last key that was compared.
    after: Option<String>,
    since: Instant,
    cost: Duration,
}

impl Passes {
    pub(super) fn new(now: Instant) -> Passes {
        Passes {
            running: None,
            need: Need::Routine,
            owed_since: None,
            ended: now,
            cost: Duration::ZERO,
            pause: FIRST_PAUSE,
        }
    }

    /// Makes sure that every key is compared after this moment, without delay.
    pub(super) fn on_missed_changes(&mut self, now: Instant) {
        self.need = Need::Now;
        self.owed_since.get_or_insert(now);
    }

    /// Makes a later pass find a failed key again, which was due from `since`.
    pub(super) fn on_forgotten_key(&mut self, since: Instant) {
        self.on_differences();
        self.owed_since = Some(self.owed_since.map_or(since, |owed| owed.min(since)));
    }

    /// Records that keys differ, although nothing has failed. An agent may merely have been behind.
    pub(super) fn on_differences(&mut self) {
        self.need = self.need.max(Need::Soon);
    }

    /// Starts a pass if it is time, and returns whether it is a routine one. Otherwise returns when
    /// the next one starts.
    pub(super) fn start(&mut self, now: Instant) -> Result<bool, Instant> {
        let rest = MAX_PAUSE.max(self.cost * REST_FACTOR);
        let (pause, next_pause) = match self.need {
            Need::Routine => (rest, FIRST_PAUSE),
            Need::Soon => (self.pause.min(rest), rest.min(2 * self.pause)),
            Need::Now => (Duration::ZERO, FIRST_PAUSE),
        };
        if now < self.ended + pause {
            return Err(self.ended + pause);
        }
        self.pause = next_pause;
        let since = self.owed_since.take().unwrap_or(now);
        self.running = Some(Pass { after: None, since, cost: Duration::ZERO });
        Ok(std::mem::replace(&mut self.need, Need::Routine) == Need::Routine)
    }

    /// Returns the key after which the running pass continues, if there is such a pass.
    pub(super) fn position(&self) -> Option<Option<String>> {
        self.running.as_ref().map(|pass| pass.after.clone())
    }

    /// Records a page that ends with `next`, and returns since when its keys may have differed.
    pub(super) fn on_page(
        &mut self,
        next: Option<String>,
        took: Duration,
        now: Instant,
    ) -> Instant {
        let Pass { since, cost, .. } = self.running.take().expect("a page belongs to a pass");
        let cost = cost + took;
        match next {
            Some(_) => self.running = Some(Pass { after: next, since, cost }),
            None => (self.ended, self.cost) = (now, cost),
        }
        since
    }

    /// Returns whether a pass is running, or is about to.
    pub(super) fn is_busy(&self) -> bool {
        self.running.is_some() || self.need == Need::Now
    }

    /// Returns since when a difference may have existed that no pass has found yet.
    pub(super) fn owed_since(&self) -> Option<Instant> {
        self.running.iter().map(|pass| pass.since).chain(self.owed_since).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs the next pass, and returns the seconds between the end of the last one and its start.
    fn run(passes: &mut Passes, cost: u64) -> u64 {
        let ended = passes.ended;
        let start = passes.start(ended).err().inspect(|at| _ = passes.start(*at)).unwrap_or(ended);
        passes.on_page(None, Duration::from_secs(cost), start);
        (start - ended).as_secs()
    }

    #[test]
    fn passes_back_off_while_keys_differ_and_rest_after_a_costly_one() {
        let mut passes = Passes::new(Instant::now());
        assert_eq!([run(&mut passes, 60), run(&mut passes, 1)], [600, 1200]);
        for pause in [5, 10, 20, 40, 80, 160, 320, 600, 600] {
            passes.on_differences();
            assert_eq!(run(&mut passes, 1), pause);
        }
    }

    #[test]
    fn a_gap_during_a_pass_lets_it_finish_and_adds_another() {
        let now = Instant::now();
        let mut passes = Passes::new(now);
        passes.on_missed_changes(now);
        assert_eq!(passes.start(now), Ok(false));
        passes.on_page(Some("m".into()), Duration::ZERO, now);
        passes.on_missed_changes(now);
        assert_eq!(passes.position(), Some(Some("m".into())));
        passes.on_page(None, Duration::ZERO, now);
        assert!(passes.is_busy() && passes.owed_since() == Some(now));
        assert_eq!((run(&mut passes, 0), passes.owed_since()), (0, None));
    }
}
