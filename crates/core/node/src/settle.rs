use crate::blocked_tcp::CONCLUSIVE_TIMEOUT;
use crate::effect_sink::EffectSink;
use crate::node::Node;
use crate::output::Output;
use crate::refusals::Refusal;
use crate::stream::{Flushed, Reaction, Stream};
use bruit_proto::{
    CloseReason, Context, FillSink, Offer, Outlet, Protocol, Room, StreamEvent, StreamId, Wire,
};
use bruit_wire::Mismatch;

/// The largest capacity of the draft list that is reused, so that sending to a whole large cluster
/// once does not pin memory.
const MAX_REUSED_DRAFTS: usize = 16;

/// The end of a call: applies the effects of its turns to streams and packets.
impl<P: Protocol> Node<P>
where
    P::Message: Wire,
{
    /// Lets the following calls share packets, until [`release_packets`](Node::release_packets).
    /// Full packets and all other outputs are not held back.
    pub fn hold_packets(&mut self) {
        self.effects.scratch.get_or_insert_default().holds_drafts = true;
    }

    /// Outputs the packets that [`hold_packets`](Node::hold_packets) has kept open.
    pub fn release_packets(&mut self) {
        self.effects.scratch.get_or_insert_default().holds_drafts = false;
        self.settle();
    }

    pub(crate) fn settle(&mut self) {
        // A close notification may make the protocol mark other streams. Each stream closes only
        // once, so the loops end. Packets mark the links that carry them.
        loop {
            while let Some(id) = self.effects.next_touched() {
                self.process_stream(id);
            }
            self.send_drafts();
            let Some(link) = self.effects.next_touched() else { return };
            self.process_stream(link);
        }
    }

    fn process_stream(&mut self, id: StreamId) {
        let Some(stream) = self.effects.streams.get(id) else { return };
        if stream.wants_fill() {
            self.fill_stream(id);
        }
        self.effects.flush(id);
        if let Some((stream, why)) = self.effects.take_finished(id) {
            if stream.connected {
                self.effects.output(Output::Drop { stream: id });
            }
            if let Some(link) = stream.link {
                return self.effects.on_link_ended(&stream, link, why);
            }
            self.note_mismatch(&stream);
            self.note_refusal(&stream, why);
            self.note_failure(&stream, why);
            if stream.known {
                self.turn(|p, cx| p.on_stream(cx, id, StreamEvent::Closed(why)));
            } else {
                self.effects.counters.drop().unspoken += 1;
            }
        }
    }

    /// Reports an outbound stream if it failed.
    fn note_failure(&mut self, stream: &Stream, why: CloseReason) {
        let (Some((exchange, opened_at)), now) = (stream.purpose, self.effects.now) else { return };
        let reason = match (why, stream.open) {
            (CloseReason::Done, _) => return,
            _ if !stream.connected => "the address is unknown, or too many streams are open",
            (CloseReason::Late, false) => "the TCP connection timed out",
            (CloseReason::Refused, false) => "the TCP connection was refused",
            (_, false) => "there is no route for a TCP connection",
            (CloseReason::Late, true) => "the peer did not answer in time",
            (_, true) => "the connection broke",
        };
        self.effects.fail((exchange, reason), Some(stream.peer), stream.address);
        let is_conclusive = why != CloseReason::Late || now.since(opened_at) >= CONCLUSIVE_TIMEOUT;
        if stream.connected && !stream.open && is_conclusive {
            self.effects
                .diagnostics
                .get_or_insert_default()
                .blocked_tcp
                .on_connect_failed(now, stream.peer);
        }
    }

    fn note_refusal(&mut self, stream: &Stream, why: CloseReason) {
        let Some(diagnostics) = &mut self.effects.diagnostics else { return };
        let Some(address) = stream.address else { return };
        if stream.inbound || !stream.connected || diagnostics.failures.is_none() {
            return;
        }
        let refusal = match (stream.reaction, why) {
            // Requests run concurrently, so a single exit may end several of them.
            (Some(Reaction::HungUp), _) if stream.is_request() => return,
            (Some(Reaction::HungUp), _) => Some(Refusal::HungUp),
            (None, CloseReason::Refused) => Some(Refusal::PortClosed),
            (None, CloseReason::Reset) if !stream.open => Some(Refusal::NoRoute),
            // This node has cancelled the attempt.
            (None, CloseReason::Done) => return,
            _ => None,
        };
        diagnostics.refusals.record(self.effects.now, address, refusal);
    }

    /// Records the mismatch of a closed stream, or clears an earlier one for its address.
    fn note_mismatch(&mut self, stream: &Stream) {
        let (Some(address), now) = (stream.address, self.effects.now) else { return };
        // Requests to an address are calls to a seed that may be exiting, which also hangs up. A
        // join reveals a real mismatch.
        if stream.is_request() && stream.mismatch == Some(Mismatch::HungUp) {
            return;
        }
        // Ignore a hang-up on a plaintext stream if the peer has since been found to encrypt: the
        // next stream is encrypted.
        let is_resolved = |mismatch| {
            mismatch == Mismatch::HungUp
                && stream.channel.is_plaintext()
                && self.effects.envelope.encrypts_to(now, stream.peer, stream.address)
        };
        let mismatch = stream.mismatch.filter(|mismatch| !is_resolved(*mismatch));
        if mismatch.is_none() && (stream.inbound || self.effects.diagnostics.is_none()) {
            return;
        }
        let mismatches = &mut self.effects.diagnostics.get_or_insert_default().mismatches;
        match mismatch {
            Some(mismatch) if stream.inbound => mismatches.on_inbound(now, address, mismatch),
            _ => mismatches.on_outbound(now, address, mismatch),
        }
    }

    fn fill_stream(&mut self, id: StreamId) {
        let Some(stream) = self.effects.streams.remove(id) else { return };
        let mut credit = Credit { stream, refused: false };
        self.fill(Outlet::Stream(id), &mut credit);
        credit.stream.wants_write = credit.refused;
        self.effects.streams.add(credit.stream);
    }

    /// Offers the spare room of this call's packets for piggybacking, then sends them.
    fn send_drafts(&mut self) {
        let Some(scratch) = self.effects.scratch.as_mut().filter(|it| !it.holds_drafts) else {
            return;
        };
        let mut drafts = std::mem::take(&mut scratch.drafts);
        for mut draft in drafts.drain(..) {
            if !draft.packer.is_empty() {
                self.fill(Outlet::Packet(draft.to.peer), &mut draft.packer);
                self.effects.dispatch(draft.to, draft.packer);
            }
        }
        if drafts.capacity() <= MAX_REUSED_DRAFTS {
            self.effects.scratch.get_or_insert_default().drafts = drafts;
        }
    }

    fn fill(&mut self, to: Outlet, offer: &mut dyn Offer<P::Message>) {
        self.effects.begin_turn();
        let Node { protocol, effects, rng, outer, wall, .. } = self;
        let now = effects.now;
        let mut sink = FillSink(effects);
        protocol.fill(
            &mut Context::new(now, *wall, rng, &**outer, &mut sink),
            to,
            &mut Room::new(offer),
        );
    }
}

impl<P: Protocol> EffectSink<P> {
    fn next_touched(&mut self) -> Option<StreamId> {
        self.scratch.as_mut()?.next_touched()
    }

    fn flush(&mut self, id: StreamId) {
        let Some(stream) = self.streams.get(id) else { return };
        stream.mark(self.boundary.as_ref().and_then(|boundary| boundary.mark(stream.peer)));
        let Flushed { bytes, frames, shut } = stream.flush(self.now, &self.envelope);
        if !bytes.is_empty() {
            self.counters.streams.sent += frames;
            self.counters.streams.bytes_sent += bytes.len() as u64;
            self.output(Output::Write { stream: id, bytes });
        }
        if shut {
            self.output(Output::Shut { stream: id });
        }
    }

    fn take_finished(&mut self, id: StreamId) -> Option<(Box<Stream>, CloseReason)> {
        let why = self.streams.get(id)?.end_reason()?;
        Some((self.streams.remove(id)?, why))
    }
}

/// Offers the free space in a stream's buffer to the protocol's `fill`.
struct Credit {
    stream: Box<Stream>,
    refused: bool,
}

impl<M: Wire> Offer<M> for Credit {
    fn offer(&mut self, message: M) -> Result<(), M> {
        if self.stream.write(&message) {
            return Ok(());
        }
        self.refused = true;
        Err(message)
    }
    fn left(&self) -> usize {
        self.stream.room()
    }
}
