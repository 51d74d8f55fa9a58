//! Metrics for the ring.

use super::{Health, RingStatus};
use crate::node::Node;
use crate::node::metrics::Exposition;
use crate::types::error::Stopped;
use bruit_proto::PeerId;
use bruit_stacks::lifecycle::Unready;

/// The number of ring version bits that are exported, chosen so that a floating-point sample
/// represents them exactly.
const VERSION_BITS: u32 = 48;

pub(in crate::features) async fn write(page: &mut Exposition, node: &Node) -> Result<(), Stopped> {
    let (Ok(snapshot), Ok(health)) = (node.ring().snapshot(), node.ring().health()) else {
        return Ok(());
    };
    let unready = node.handle().call(|node, now| node.protocol().unready(now.mono)).await?;
    page.check("ring", !unready.contains(&Unready::Ring));
    page.check("ring_owned", health != Health::Unowned);
    let by_status = [RingStatus::Joining, RingStatus::Ready, RingStatus::Leaving, RingStatus::Left]
        .map(|standing| {
            let members =
                snapshot.members().iter().filter(|member| member.standing == standing).count();
            (format!("status=\"{standing}\""), members)
        });
    page.family("ring_members", "gauge", "Ring members, by ring status.", by_status);
    let held = snapshot.members().iter().filter(|member| member.held).count();
    page.gauge(
        "ring_held",
        "Ring members that are not serving and whose slots are held for them.",
        held,
    );
    page.gauge(
        "ring_alone",
        "1 if this node has been serving all keys for at least five seconds.",
        u8::from(health == Health::Alone),
    );
    let differs = matches!(health, Health::Differs { .. });
    page.gauge(
        "ring_differs",
        "1 if a member's ring has differed from the local ring for at least five seconds.",
        u8::from(differs),
    );
    if let Ok(ring) = snapshot.ring() {
        let own = ring.slot_counts().get(&PeerId::named(node.name())).map_or(0, |share| share.0);
        page.gauge("ring_slots", "Slots that this node owns, out of 16,384.", own);
        page.gauge(
            "ring_version",
            "Hash of the ring, equal on all nodes that have the same ring.",
            snapshot.version() >> (u64::BITS - VERSION_BITS),
        );
    }
    Ok(())
}
