//! The legal combinations of the link, the published status and the member list.

use super::link::Link;
use super::{Lifecycle, Phase};
use bruit_proto::Peers;
use bruit_swim::Swim;

impl Lifecycle {
    pub(crate) fn check_invariants(&self, swim: &Swim) {
        let phase = self.status.phase;
        if !matches!(phase, Phase::HandingOver | Phase::Leaving | Phase::Left) {
            assert_eq!(phase, self.link.phase(), "the published phase is that of the link");
        }
        let wait = self.link.search().map(|search| search.wait);
        assert_eq!(self.status.wait, wait, "the published wait is that of the link");
        if matches!(self.link, Link::Founder { .. }) {
            assert!(swim.is_empty(), "a founder has no peer");
        }
        for peer in self.link.lost() {
            let is_live = swim.member(peer).is_some_and(|member| member.is_live());
            assert!(!is_live, "a lost member is not live");
        }
    }
}
