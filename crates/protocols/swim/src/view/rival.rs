//! Decides which of two running processes keeps a name.

/// The number of `Alive` updates from another process under the local name, each superseding the
/// last refutation, after which that process is assumed to keep running.
const NAME_CONFLICT_THRESHOLD: u32 = 5;

/// The last other process seen under the local node's name with a lower session, which wins a name
/// conflict.
pub(super) struct Rival {
    session: u64,
    updates: u32,
}

bruit_data_structures::idle!(Rival { session: 0, updates: 0 });

impl Rival {
    /// Counts an update from the process `theirs` under the local name, and returns whether the
    /// local process, `mine`, has lost the conflict.
    ///
    /// If both keep running, the lower session wins. A process whose join is rejected sends one or
    /// two updates and stops, so the count is per session.
    pub(super) fn takes_name(&mut self, mine: u64, theirs: u64) -> bool {
        if theirs > mine {
            return false;
        }
        if self.session != theirs {
            *self = Rival { session: theirs, updates: 0 };
        }
        self.updates += 1;
        self.updates >= NAME_CONFLICT_THRESHOLD
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_data_structures::Idle;

    /// A supervisor keeps restarting the duplicate, and each of its joins is rejected (simulator
    /// seed 7923702).
    #[test]
    fn only_a_persistent_duplicate_takes_the_name() {
        let mut rival = Rival::FRESH;
        assert!(
            !(1..100).any(|session| rival.takes_name(100, session)),
            "each process sends only one update"
        );
        assert!(
            !(0..100).any(|_| rival.takes_name(100, 101)),
            "the local session is lower and wins"
        );
        assert_eq!((0..10).position(|_| rival.takes_name(100, 50)), Some(4));
    }

    /// The two processes with the higher sessions lose, one after the other.
    #[test]
    fn one_of_three_duplicates_survives() {
        let mut second = Rival::FRESH;
        let mut third = Rival::FRESH;
        assert!(!(0..10).any(|_| third.takes_name(3, 2) || third.takes_name(3, 1)));
        assert!((0..10).any(|_| second.takes_name(2, 3) || second.takes_name(2, 1)));
        assert!((0..10).any(|_| third.takes_name(3, 1)));
    }
}
