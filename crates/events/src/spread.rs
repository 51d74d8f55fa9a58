use crate::id::Stamp;
use bruit_kit::{Backlog, Offered, targets, transmit_limit};
use bruit_proto::{PeerId, Peers, Rng};
use std::collections::BTreeSet;

/// How news travels; what is news is decided elsewhere.
pub trait Spread {
    /// `stamp` is news here, told by `from`: adds to `out` whom to tell at once.
    fn news(&mut self, stamp: Stamp, from: Option<PeerId>, me: PeerId, peers: &dyn Peers, rng: &mut Rng, out: &mut Vec<PeerId>);

    /// `stamp` is news here, said to a group: nobody is told at once.
    fn overheard(&mut self, stamp: Stamp) {
        let _ = stamp;
    }

    /// `from` told it again: one copy less is needed, and none there.
    fn again(&mut self, stamp: Stamp, from: Option<PeerId>, peers: u32);

    /// A packet to `to` has room: names events until `offer` takes no more.
    fn fill(&mut self, to: PeerId, peers: u32, offer: &mut dyn FnMut(Stamp) -> bool);

    /// Whether this event is still told.
    fn tells(&self, stamp: &Stamp, peers: u32) -> bool;

    /// This event is kept no more: it cannot be told.
    fn forget(&mut self, stamp: &Stamp) {
        let _ = stamp;
    }

    /// How many copies of an event that is told are left to send, where that is known beforehand.
    fn left(&self, stamp: &Stamp, peers: u32) -> Option<u32>;

    /// Whether nothing is left to say.
    fn is_quiet(&self) -> bool;

    /// News dropped for want of room so far.
    fn dropped(&self) -> u64;
}

/// By the backlog, or by another protocol beside this one, as it is set up.
#[derive(Clone, Debug)]
pub enum Way {
    /// The default.
    Relay(Relay),
    /// Another protocol's matter.
    Carried(Carried),
}

/// Events that another protocol carries: what is new of this node's own, for it to take, and what it still tells.
///
/// Only the origin hands an event over: what came otherwise was carried already, or repairs what was missed.
#[derive(Clone, Debug, Default)]
pub struct Carried {
    /// At most what is said in one turn.
    pub(crate) new: Vec<Stamp>,
    /// At most a window of events.
    pub(crate) told: BTreeSet<Stamp>,
}

/// The default: at once to both ring neighbours and a few others ([`bruit_kit::targets`]), then in the spare room of
/// packets, until copies sent and copies heard together reach a limit that grows with log n.
///
/// What it costs and how fast it is, one event of 64 bytes, links of 0.5-2 ms, checks and repair included; a packet's
/// envelope taken as 20 bytes. `tests/stories/spread.txt` is the whole table; nobody was missed in 2,000 trials each.
///
/// | nodes | loss | copies a node | bytes in all | all have it, ms: median, max of 100 |
/// |---|---|---|---|---|
/// | 64 | 0 % | 3.49 | 26,266 | 5, 8 |
/// | 64 | 5 % | 3.49 | 26,728 | 6, 158 |
/// | 64 | 20 % | 3.50 | 28,625 | 8, 318 |
///
/// Three random targets instead of two cost 29 kB without loss and still leave gaps at 20 %; a check of the ring
/// neighbours costs a sixteenth of that and closes them. Without the check, the same push left 14 % of all events
/// incomplete for over a second at 20 % loss, until a ping happened to show it.
#[derive(Clone, Debug)]
pub struct Relay {
    backlog: Backlog<Stamp, Piggyback>,
    /// What was news, for another protocol to carry as well; nothing without one. At most what comes in one turn.
    pub(crate) onward: Option<Vec<Stamp>>,
}

/// What waits to be sent, and who has it.
#[derive(Clone, Debug)]
struct Piggyback {
    stamp: Stamp,
    told: Vec<PeerId>,
}

impl Relay {
    /// Random targets beside the two ring neighbours. One would do to make the ring a small world; the second is for
    /// loss: a node is missed with probability p^2 e^(-2(1-p)), one in 125 at 20 %.
    pub const RANDOM: u32 = 2;
    /// Copies sent or heard until a node falls silent, as a multiple of ceil(log10(n + 1)): four up to 99 nodes, which
    /// the copies sent at once use up.
    pub const MULT: u32 = 2;
    /// The most events waiting to be sent: as many as the default window holds.
    pub const CAPACITY: usize = 512;
    /// The most peers remembered of one event: more than the limit of a million nodes, 2 x 7.
    const TOLD: usize = 16;
}

impl Default for Relay {
    fn default() -> Self {
        Relay { backlog: Backlog::new(Relay::CAPACITY), onward: None }
    }
}

impl Spread for Relay {
    fn news(&mut self, stamp: Stamp, from: Option<PeerId>, me: PeerId, peers: &dyn Peers, rng: &mut Rng, out: &mut Vec<PeerId>) {
        targets(peers, rng, me, Relay::RANDOM, from, out);
        let told: Vec<PeerId> = out.iter().copied().chain(from).collect();
        let copies = told.len() as u32;
        self.backlog.put(stamp, Piggyback { stamp, told });
        self.backlog.count(&stamp, copies, transmit_limit(Relay::MULT, peers.cluster_size()));
        self.onward.iter_mut().for_each(|onward| onward.push(stamp));
    }

    fn overheard(&mut self, stamp: Stamp) {
        self.onward.iter_mut().for_each(|onward| onward.push(stamp));
    }

    fn again(&mut self, stamp: Stamp, from: Option<PeerId>, peers: u32) {
        if let Some(piece) = self.backlog.get_mut(&stamp)
            && piece.told.len() < Relay::TOLD
        {
            piece.told.extend(from);
        }
        self.backlog.count(&stamp, 1, transmit_limit(Relay::MULT, peers));
    }

    fn fill(&mut self, to: PeerId, peers: u32, offer: &mut dyn FnMut(Stamp) -> bool) {
        self.backlog.offer(transmit_limit(Relay::MULT, peers), |piece| {
            if piece.told.contains(&to) {
                Offered::Skipped
            } else if offer(piece.stamp) {
                Offered::Taken
            } else {
                Offered::Full
            }
        });
    }

    fn tells(&self, stamp: &Stamp, peers: u32) -> bool {
        self.left(stamp, peers) > Some(0)
    }

    fn forget(&mut self, stamp: &Stamp) {
        self.backlog.remove(stamp);
    }

    fn left(&self, stamp: &Stamp, peers: u32) -> Option<u32> {
        let all_told = self.backlog.get(stamp).is_none_or(|piece| piece.told.len() >= peers as usize);
        let sent = self.backlog.sent(stamp).filter(|_| !all_told);
        Some(sent.map_or(0, |sent| transmit_limit(Relay::MULT, peers).saturating_sub(sent)))
    }

    fn is_quiet(&self) -> bool {
        self.backlog.is_empty()
    }

    fn dropped(&self) -> u64 {
        self.backlog.dropped()
    }
}

impl Spread for Carried {
    fn news(&mut self, stamp: Stamp, from: Option<PeerId>, _: PeerId, _: &dyn Peers, _: &mut Rng, _: &mut Vec<PeerId>) {
        self.told.insert(stamp);
        if from.is_none() {
            self.new.push(stamp);
        }
    }
    fn overheard(&mut self, stamp: Stamp) {
        self.told.insert(stamp);
    }
    fn again(&mut self, _: Stamp, _: Option<PeerId>, _: u32) {}
    fn fill(&mut self, _: PeerId, _: u32, _: &mut dyn FnMut(Stamp) -> bool) {}
    fn tells(&self, stamp: &Stamp, _: u32) -> bool {
        self.told.contains(stamp)
    }
    fn forget(&mut self, stamp: &Stamp) {
        self.told.remove(stamp);
    }
    fn left(&self, _: &Stamp, _: u32) -> Option<u32> {
        None
    }
    fn is_quiet(&self) -> bool {
        self.told.is_empty()
    }
    fn dropped(&self) -> u64 {
        0
    }
}

impl Default for Way {
    fn default() -> Way {
        Way::Relay(Relay::default())
    }
}

impl Way {
    fn as_dyn(&self) -> &dyn Spread {
        match self {
            Way::Relay(relay) => relay,
            Way::Carried(carried) => carried,
        }
    }
    fn as_mut(&mut self) -> &mut dyn Spread {
        match self {
            Way::Relay(relay) => relay,
            Way::Carried(carried) => carried,
        }
    }
}

impl Spread for Way {
    fn news(&mut self, stamp: Stamp, from: Option<PeerId>, me: PeerId, peers: &dyn Peers, rng: &mut Rng, out: &mut Vec<PeerId>) {
        self.as_mut().news(stamp, from, me, peers, rng, out);
    }
    fn overheard(&mut self, stamp: Stamp) {
        self.as_mut().overheard(stamp);
    }
    fn again(&mut self, stamp: Stamp, from: Option<PeerId>, peers: u32) {
        self.as_mut().again(stamp, from, peers);
    }
    fn fill(&mut self, to: PeerId, peers: u32, offer: &mut dyn FnMut(Stamp) -> bool) {
        self.as_mut().fill(to, peers, offer);
    }
    fn tells(&self, stamp: &Stamp, peers: u32) -> bool {
        self.as_dyn().tells(stamp, peers)
    }
    fn forget(&mut self, stamp: &Stamp) {
        self.as_mut().forget(stamp);
    }
    fn left(&self, stamp: &Stamp, peers: u32) -> Option<u32> {
        self.as_dyn().left(stamp, peers)
    }
    fn is_quiet(&self) -> bool {
        self.as_dyn().is_quiet()
    }
    fn dropped(&self) -> u64 {
        self.as_dyn().dropped()
    }
}
