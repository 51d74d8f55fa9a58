//! Membership: the member list, joining and leaving.

mod peers;
mod routes;

use super::Feature;
use crate::api::Rule::{FullMembership, WaitsForCluster};

pub(super) const FEATURE: Feature = Feature {
    routes: routes::routes,
    paths: &[
        ("/v1/force-leave", &[FullMembership("force-leave")]),
        ("/v1/force-leave/left", &[WaitsForCluster]),
    ],
    configure: |node, settings, _| node.membership(settings.membership).seeds(&settings.join),
    listings: &["/v1/members"],
    ..Feature::EMPTY
};
