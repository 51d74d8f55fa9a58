//! Records the last exchange that the local node initiated, for display.

use crate::{Ack, Delta, Digest, Exchange, Outbox};
use bruit_proto::{PeerId, Wall};

#[derive(Debug, Default)]
pub(super) struct Tracer {
    /// The exchange that waits for its ACK.
    pending: Option<Exchange>,
    finished: Option<Exchange>,
    finished_at: Wall,
}

impl Tracer {
    pub(super) fn begin(&mut self, with: PeerId, syn: &[Digest]) {
        self.pending = Some(Exchange { with, syn: syn.to_vec(), ..Exchange::default() });
    }

    /// Completes the pending record, if the ACK is from its peer.
    fn finish(&mut self, from: Option<PeerId>, ack: Ack, ack2: &[Delta], at: Wall) {
        if let Some(pending) = self.pending.take_if(|pending| Some(pending.with) == from) {
            let Ack { wants, deltas, .. } = ack;
            self.finished = Some(Exchange { wants, ack: deltas, ack2: ack2.to_vec(), ..pending });
            self.finished_at = at;
        }
    }
}

impl Outbox {
    /// Records the ACK that has arrived, and the deltas with which it is answered.
    pub(crate) fn trace_ack(&mut self, from: Option<PeerId>, ack: Ack, ack2: &[Delta], at: Wall) {
        self.tracer.finish(from, ack, ack2, at);
    }

    /// Returns the last recorded exchange, and when it received its ACK.
    pub(crate) fn trace(&self) -> (Option<&Exchange>, Wall) {
        (self.tracer.finished.as_ref(), self.tracer.finished_at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_ack_of_the_peer_completes_a_record() {
        let syn = vec![Digest { node: PeerId(1), generation: 5, version: 9 }];
        let mut tracer = Tracer::default();
        tracer.begin(PeerId(2), &syn);
        tracer.finish(Some(PeerId(3)), Ack::default(), &[], Wall(1));
        assert_eq!(tracer.finished, None);
        tracer.finish(Some(PeerId(2)), Ack { wants: syn.clone(), ..Ack::default() }, &[], Wall(2));
        tracer.finish(Some(PeerId(2)), Ack::default(), &[], Wall(3));
        let expected = Exchange { with: PeerId(2), wants: syn.clone(), syn, ..Exchange::default() };
        assert_eq!((tracer.finished, tracer.finished_at), (Some(expected), Wall(2)));
    }
}
