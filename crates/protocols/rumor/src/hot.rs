use crate::config::{Config, Stop};
use bruit_proto::{PeerId, Peers};

/// The number of cycles without a reply after which a rumor is removed. A rumor that never arrives,
/// for example because its packet exceeds the path MTU, must not be retransmitted forever.
const MAX_UNANSWERED_CYCLES: u32 = 64;

/// A rumor that the local node is spreading.
#[derive(Clone, Debug)]
pub(crate) struct Hot<Id> {
    pub(crate) id: Id,
    /// The cycle in which the rumor was received.
    pub(crate) received_in: u32,
    /// The number of hops that the rumor took to get here.
    pub(crate) hop: u8,
    /// The counter of [`Stop::Counter`]. The rumor is removed when it reaches `k`.
    pub(crate) counter: u32,
    /// Whether any contact in this cycle counted against the rumor.
    pub(crate) had_counted_contact: bool,
    /// Whether the rumor was new to any peer contacted in this cycle.
    pub(crate) had_useful_contact: bool,
    /// The number of contacts since the last reply.
    pub(crate) unanswered: u32,
    /// The peer that last offered this rumor in a comparison. The reply to that peer's pull omits
    /// it.
    pub(crate) offered_by: PeerId,
    /// The peers known to have the rumor, sorted. Only tracked for [`Stop::Linked`].
    #[expect(clippy::box_collection, reason = "takes 8 bytes when unused, whereas a Vec takes 24")]
    holders: Option<Box<Vec<PeerId>>>,
}

impl<Id> Hot<Id> {
    pub(crate) fn new(id: Id, received_in: u32, hop: u8) -> Self {
        Hot {
            id,
            received_in,
            hop,
            counter: 0,
            had_counted_contact: false,
            had_useful_contact: false,
            unanswered: 0,
            offered_by: PeerId::NONE,
            holders: None,
        }
    }

    fn holders(&self) -> &[PeerId] {
        self.holders.as_ref().map_or(&[], |holders| holders)
    }

    /// Records that a peer has the rumor, if the stop rule needs that.
    pub(crate) fn add_holder(&mut self, peer: Option<PeerId>, stop: Stop, peers: &dyn Peers) {
        if stop == Stop::Linked
            && let Some(peer) = peer
            && let Err(i) = self.holders().binary_search(&peer)
            && self.holders().len() < Config::LINKS
            && peers.contains(peer)
        {
            self.holders.get_or_insert_default().insert(i, peer);
        }
    }

    /// Forgets a peer that has failed or left.
    pub(crate) fn forget(&mut self, peer: PeerId) {
        if let Some(holders) = &mut self.holders {
            holders.retain(|holders| *holders != peer);
        }
    }

    /// Returns `true` if the peer is known to have the rumor.
    pub(crate) fn is_held_by(&self, peer: PeerId) -> bool {
        self.holders().binary_search(&peer).is_ok()
    }

    /// Returns `true` if all the peers that [`Stop::Linked`] waits for are known to have the rumor.
    pub(crate) fn is_held_by_all(&self, peers: &dyn Peers) -> bool {
        self.holders().len() >= Config::LINKS.min(peers.len() as usize)
    }

    /// Returns `true` if the expected replies have been missing for too long.
    pub(crate) fn is_undeliverable(&self, config: &Config) -> bool {
        config.stop.needs_feedback() && self.unanswered >= MAX_UNANSWERED_CYCLES * config.contacts
    }

    /// Returns a peer that is not known to have the rumor.
    pub(crate) fn lacking(&self, peers: &dyn Peers) -> Option<PeerId> {
        (0..peers.len())
            .map(|i| peers.get(i))
            .take(Config::LINKS + 1)
            .find(|peer| !self.is_held_by(*peer))
    }
}
