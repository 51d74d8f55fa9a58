//! Membership: the member list, joining and leaving.

mod peers;
mod routes;

use super::{Builder, Feature, Launch, Paths, Prepared, Routes};
use crate::api::Rule::{FullMembership, WaitsForCluster};

pub(super) struct MembershipFeature;

impl Feature for MembershipFeature {
    fn routes(&self) -> Routes {
        routes::routes()
    }

    fn paths(&self) -> Paths {
        &[
            ("/v1/force-leave", &[FullMembership("force-leave")]),
            ("/v1/force-leave/left", &[WaitsForCluster]),
        ]
    }

    fn listings(&self) -> &'static [&'static str] {
        &["/v1/members"]
    }

    fn configure(&self, node: Builder, launch: &Launch, _: &Prepared) -> Builder {
        node.membership(launch.settings.membership).seeds(&launch.settings.join)
    }
}
