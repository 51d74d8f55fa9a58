//! The consistency of the member table with the suspicions.

use crate::{Status, Swim};

impl Swim {
    /// Panics if the state is inconsistent. Only the simulator calls this, between turns.
    #[doc(hidden)]
    pub fn check_invariants(&self) {
        self.members.check_invariants();
        let suspicions = &self.active.suspicions;
        let mut suspects = 0;
        for member in self.members.iter().filter(|member| member.status == Status::Suspect) {
            suspects += 1;
            let suspected = suspicions.get(member.id()).map(|suspicion| suspicion.incarnation);
            assert_eq!(suspected, Some(member.incarnation), "every suspect has a suspicion");
        }
        assert_eq!(suspicions.count(), suspects, "every suspicion has a suspect");
        let status = self.me().status;
        assert!(matches!(status, Status::Alive | Status::Left), "a node never accuses itself");
    }
}
