//! A *pull* fetches all that one peer has and the local node lacks, and shows whether it has.
//!
//! It is a sketch exchange on a stream of its own, in which the peer only gives. The peer therefore
//! answers it even while it is [busy](crate::intake), and says so if it has nothing to give.

use crate::antientropy::RepairContext;
use crate::message::{Flow, Message, NextStep};
use crate::outbox::{Destination, Outbox};
use crate::reconciler::Reconciler;
use crate::session::Purpose;
use bruit_data_structures::{Ledger, Order, Span};
use bruit_proto::{CloseReason, PeerId, StreamId, Wire, mutant};

/// The maximum number of pulls that a node answers at once. Those over a broken path last until they
/// time out. Each holds at most 2 MiB: a sketch, the versions to send and one large item.
pub(crate) const MAX_ANSWERED_PULLS: usize = 32;

/// Whether a pull fetches all that the local node lacks of the peer's items.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Coverage {
    /// The differing items are not known yet.
    Sought,
    /// They are known, and are being fetched.
    Located,
    /// Some requests were left to another session.
    Partial,
}

impl<K, Item> Message<K, Item> {
    /// Returns `true` if the message begins a pull, given that it is the first of its stream.
    pub fn is_pull(&self) -> bool {
        matches!(self, Message::Sketch { flow: Flow { pushes: false, .. }, .. })
            && !mutant("busy replica declines a pull")
    }

    /// Returns `true` if the message leads to the differing items, without a further step that its
    /// sender could decline.
    pub(crate) fn locates_items(&self) -> bool {
        matches!(self, Message::List { .. } | Message::ChildChecksums { .. })
    }
}

impl<L: Ledger<Key: Wire, Item: Wire>> Reconciler<L> {
    /// Starts to fetch what `peer` has, unless a pull from it is running.
    pub fn pull(&mut self, cx: &mut RepairContext<'_, L>, ledger: &L, peer: PeerId) {
        let mut pulls = self.sessions.iter().filter(|it| matches!(it.purpose, Purpose::Pull(_)));
        if pulls.any(|it| it.peer == Some(peer)) {
            return;
        }
        let Some(at) = self.open(cx, peer, Purpose::Pull(Coverage::Sought)) else {
            self.counters.crowded += 1;
            return;
        };
        self.counters.begun += 1;
        let flow = Flow { pushes: false, pulls: true };
        let to = Destination::Stream(self.sessions[at].stream);
        self.with_outbox(cx, ledger, to, |this, out| this.send_sketch(out, flow));
    }

    /// Returns the peer if closing for `reason` completes a [pull](Self::pull). Call it before the
    /// event is handled.
    pub fn pulled_from(&self, stream: StreamId, reason: CloseReason) -> Option<PeerId> {
        let session = self.sessions.iter().find(|session| session.stream == stream)?;
        let is_located = session.purpose == Purpose::Pull(Coverage::Located);
        session.peer.filter(|_| is_located && reason == CloseReason::Done)
    }

    /// Returns `true` if an exchange with `to` answers a pull.
    pub(crate) fn is_answering(&self, to: Destination) -> bool {
        let mut answers = self.sessions.iter().filter(|it| it.purpose == Purpose::Answer);
        answers.any(|it| Some(it.stream) == to.stream())
    }

    /// Handles the end of a comparison with `out`. If that answers a pull, an empty list tells the
    /// peer that it has not been declined.
    pub(crate) fn on_located(&mut self, out: &mut Outbox<'_, '_, L>) {
        if self.is_answering(out.to) {
            out.send(Message::List {
                flow: Flow { pushes: true, pulls: false },
                order: Order::KeyHash,
                span: Span::ALL,
                versions: Vec::new(),
                then: NextStep::Stop,
            });
        }
        for session in self.sessions.iter_mut().filter(|it| Some(it.stream) == out.to.stream()) {
            session.on_located();
        }
    }
}
