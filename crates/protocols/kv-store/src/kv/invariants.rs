//! The legal combinations of a replica's sync, admission and purge states.

use super::Kv;

impl Kv {
    /// Panics if the replica is inconsistent. Only the simulator calls this, between turns.
    #[doc(hidden)]
    pub fn check_invariants(&self) {
        self.table().check_invariants();
        self.follower.check_invariants(self.table());
        if self.state().is_readable() {
            assert!(self.discovery.has_database(), "a readable replica has a database");
            assert!(!self.discovery.is_set_aside(), "a database that is set aside is not served");
        }
        if self.is_ready() {
            assert!(!self.admission().blocks_readiness(), "a ready replica is not stray");
        }
    }
}
