//! What both checkers know about a host without asking its node.

use bruit_kv::Kv;
use bruit_proto::PeerId;
use bruit_sim::Disk;
use bruit_stacks::Stack;
use std::sync::Arc;

/// Returns the tag `zone` of a host, if the hosts are dealt out to a number of `zones` above zero.
pub(crate) fn zone_tag(host: u32, zones: u32) -> Option<(&'static str, String)> {
    host.checked_rem(zones).map(|zone| ("zone", format!("zone-{zone}")))
}

/// Returns the key-value replica that node `me` would restore from `disk`.
pub(crate) fn restore_replica(me: PeerId, disk: &Disk) -> Kv {
    Kv::new(me, Arc::default(), Stack::take_kv(&mut disk.restored()))
        .expect("the default settings are valid")
}
