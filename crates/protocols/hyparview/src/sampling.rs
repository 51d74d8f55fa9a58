//! Random samples of the two views, and additions to the passive view.

use crate::descriptor::PeerDescriptor;
use crate::message::MAX_DESCRIPTOR_BYTES;
use crate::{Cx, HyParView};
use bruit_proto::{PeerId, Wire};

impl HyParView {
    /// Adds a node that another node has listed to the passive view.
    pub(crate) fn add_to_passive_view(&mut self, cx: Cx<'_, '_>, descriptor: PeerDescriptor) {
        self.merge_into_passive_view(cx, [descriptor], &[]);
    }

    /// Adds the nodes of a shuffle to the passive view. If it is full, they first replace the
    /// entries that were `sent` in exchange, and then random ones.
    pub(crate) fn merge_into_passive_view(
        &mut self,
        cx: Cx<'_, '_>,
        received: impl IntoIterator<Item = PeerDescriptor>,
        sent: &[PeerId],
    ) {
        let has_answered = false;
        for descriptor in received {
            self.insert_passive(cx, descriptor, has_answered, sent);
        }
    }

    pub(crate) fn random_neighbour_except(
        &self,
        cx: Cx<'_, '_>,
        except: &[PeerId],
    ) -> Option<PeerDescriptor> {
        self.sample_neighbours(cx, 1, |id| except.contains(&id)).pop()
    }

    /// Picks a random member of the passive view to which no request is pending.
    pub(crate) fn random_candidate(&self, cx: Cx<'_, '_>) -> Option<PeerDescriptor> {
        self.random_passive_except(cx, |id| self.has_request_to(id))
    }

    fn random_passive_except(
        &self,
        cx: Cx<'_, '_>,
        skip: impl Fn(PeerId) -> bool,
    ) -> Option<PeerDescriptor> {
        let prefer_untested = false;
        self.passive.pick(cx.rng, prefer_untested, skip).cloned()
    }

    /// Picks up to `max` distinct members of the passive view.
    pub(crate) fn sample_passive(&self, cx: Cx<'_, '_>, max: usize) -> Vec<PeerDescriptor> {
        let mut picked: Vec<PeerDescriptor> = Vec::new();
        for _ in 0..max {
            let one =
                self.random_passive_except(cx, |id| picked.iter().any(|other| other.id() == id));
            picked.extend(one);
        }
        picked
    }
}

/// Drops the descriptors that do not fit in a packet.
pub(crate) fn truncate_to_packet(descriptors: &mut Vec<PeerDescriptor>) {
    let mut remaining = MAX_DESCRIPTOR_BYTES;
    descriptors.retain(|descriptor| {
        remaining.checked_sub(descriptor.size()).inspect(|rest| remaining = *rest).is_some()
    });
}
