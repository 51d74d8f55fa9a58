use crate::blocked_dials::CONCLUSIVE_TIMEOUT;
use crate::effect_sink::EffectSink;
use crate::node::Node;
use crate::output::Output;
use crate::stream::{Flushed, Stream};
use bruit_proto::{Context, FillSink, Offer, Outlet, Protocol, Room, StreamId, StreamNews, Why, Wire};
use bruit_wire::Mismatch;

/// A list longer than this is not kept for the next entry: a node that once wrote to all of a large cluster stays lean.
const KEEP: usize = 16;

/// After the turns of an entry: what they did to streams and packets is done.
impl<P: Protocol> Node<P>
where
    P::Message: Wire,
{
    pub(crate) fn settle(&mut self) {
        // Told of an end, the protocol may touch other streams; each is told once, so this ends.
        while let Some(id) = self.effects.next_touched() {
            self.attend(id);
        }
        self.post();
    }

    fn attend(&mut self, id: StreamId) {
        let Some(stream) = self.effects.streams.get(id) else { return };
        if stream.wants_fill() {
            self.fill_stream(id);
        }
        self.effects.flush(id);
        if let Some((stream, why)) = self.effects.take_over(id) {
            if stream.connected {
                self.effects.output(Output::Drop { stream: id });
            }
            self.note(&stream);
            self.note_failure(&stream, why);
            if stream.known {
                self.turn(|p, cx| p.on_stream(cx, id, StreamNews::Closed(why)));
            } else {
                self.effects.counters.drop().unspoken += 1;
            }
        }
    }

    /// Reports a stream that this node dialled, if it failed.
    fn note_failure(&mut self, stream: &Stream, why: Why) {
        let (Some((exchange, dialled)), now) = (stream.purpose, self.effects.now) else { return };
        let reason = match (why, stream.open) {
            (Why::Done, _) => return,
            _ if !stream.connected => "the address is unknown, or too many streams are open",
            (Why::Late, false) => "the TCP connection timed out",
            (Why::Refused, false) => "the TCP connection was refused",
            (_, false) => "there is no route for a TCP connection",
            (Why::Late, true) => "the peer did not answer in time",
            (_, true) => "the connection broke",
        };
        self.effects.fail((exchange, reason), Some(stream.peer), stream.address);
        let is_conclusive = why != Why::Late || now.since(dialled) >= CONCLUSIVE_TIMEOUT;
        if stream.connected && !stream.open && is_conclusive {
            self.effects.diagnostics.get_or_insert_default().blocked_dials.on_dial_failed(now, stream.peer);
        }
    }

    /// With whom this node cannot talk, or can again.
    fn note(&mut self, stream: &Stream) {
        let (Some(address), now) = (stream.address, self.effects.now) else { return };
        // Asked meanwhile whether it seals, it said yes: the next stream is sealed, too.
        let settled = |what| {
            what == Mismatch::HungUp && stream.channel.is_open() && self.effects.envelope.seals(now, stream.peer, stream.address)
        };
        let what = stream.mismatch.filter(|what| !settled(*what));
        if what.is_none() && (stream.inbound || self.effects.diagnostics.is_none()) {
            return;
        }
        let all = &mut self.effects.diagnostics.get_or_insert_default().mismatches;
        match what.filter(|_| stream.inbound) {
            Some(what) => all.caller(now, address, what),
            None => all.called(now, address, what),
        }
    }

    fn fill_stream(&mut self, id: StreamId) {
        let Some(stream) = self.effects.streams.remove(id) else { return };
        let mut credit = Credit { stream, refused: false };
        self.fill(Outlet::Stream(id), &mut credit);
        credit.stream.hungry = credit.refused;
        self.effects.streams.add(credit.stream);
    }

    /// Closes the packets of this entry, their spare room offered.
    fn post(&mut self) {
        let Some(scratch) = &mut self.effects.scratch else { return };
        let mut drafts = std::mem::take(&mut scratch.drafts);
        for mut draft in drafts.drain(..) {
            if !draft.packer.is_empty() {
                self.fill(Outlet::Packet(draft.to.peer), &mut draft.packer);
                self.effects.dispatch(draft.to, draft.packer);
            }
        }
        if drafts.capacity() <= KEEP {
            self.effects.scratch.get_or_insert_default().drafts = drafts;
        }
    }

    fn fill(&mut self, to: Outlet, offer: &mut dyn Offer<P::Message>) {
        self.effects.begin();
        let Node { protocol, effects, rng, outer, wall, .. } = self;
        let now = effects.now;
        let mut sink = FillSink(effects);
        protocol.fill(&mut Context::new(now, *wall, rng, &**outer, &mut sink), to, &mut Room::new(offer));
    }
}

impl<P: Protocol> EffectSink<P> {
    fn next_touched(&mut self) -> Option<StreamId> {
        self.scratch.as_mut()?.next_touched()
    }

    fn flush(&mut self, id: StreamId) {
        let Some(stream) = self.streams.get(id) else { return };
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

    fn take_over(&mut self, id: StreamId) -> Option<(Box<Stream>, Why)> {
        let why = self.streams.get(id)?.reached()?;
        Some((self.streams.remove(id)?, why))
    }
}

/// The room that a stream offers: what its buffer has left.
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
