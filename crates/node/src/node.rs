use crate::address_book::{Destination, Directory};
use crate::blocked_dials::BlockedDials;
use crate::counters::{Counters, Group};
use crate::effect_sink::EffectSink;
use crate::failures::Failure;
use crate::output::{Output, Wake};
use crate::scratch::Scratch;
use crate::settings::{Now, Settings};
use crate::stream::Stream;
use crate::streams::MAX_INBOUND;
use crate::tap::{Direction, Tap, Tapped};
use bruit_proto::{
    Context, Lost, Malformed, Origin, Path, PeerId, Peers, Protocol, Reader, Receipt, Rng, StreamId, StreamNews, Time, Wall, Why,
    Wire,
};
use bruit_wire::{
    Arrival, Channel, Envelope, Hello, KeyId, MAX_PACKET, MIN_PACKET, Mismatch, Opened, Piece, Seal, Tally, take_message,
};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// A deadline met later than this is a pause: the process or its machine stood still. Half a second is far above any
/// scheduler's delay and below the shortest timeout of the slowest probe.
pub const PAUSE: Duration = Duration::from_millis(500);

/// A protocol, its effect sink and its address book.
pub struct Node<P: Protocol> {
    pub(crate) protocol: P,
    pub(crate) effects: EffectSink<P>,
    pub(crate) rng: Rng,
    pub(crate) outer: Box<dyn Peers + Send>,
    pub(crate) wall: Wall,
    /// When the protocol was last told of a pause: what was due before is overdue by that one only until then.
    told_pause: Time,
}

impl<P: Protocol> Node<P> {
    /// The protocol, to look at.
    pub fn protocol(&self) -> &P {
        &self.protocol
    }

    /// Sums of what came, went and was dropped.
    pub fn counters(&self) -> &Counters {
        &self.effects.counters
    }

    /// The group of IP multicast, if there is one, and what went by it.
    pub fn group(&self) -> Option<&Group> {
        self.effects.group.as_deref()
    }

    /// What sealing did; `None` in the open.
    pub fn sealing(&self) -> Option<Tally> {
        self.effects.envelope.tally()
    }

    /// The ids of the keys that are used now, the one that seals first; none in the open.
    pub fn key_ids(&self) -> Vec<KeyId> {
        self.effects.envelope.key_ids()
    }

    /// Seals with other keys, in another mode or not at all, from now on. The first key seals, all open. A node that sealed
    /// before goes on with its session, whatever `seal` says. Streams that are open stay as they are.
    ///
    /// # Panics
    /// If the label is not this node's.
    pub fn reseal(&mut self, label: &str, seal: Option<Seal>) {
        let EffectSink { envelope, book, .. } = &mut self.effects;
        let new = envelope.tally().is_none();
        envelope.reseal(label, seal);
        if new {
            book.records().for_each(|(peer, record)| envelope.know(peer, Some(record.session()), book.find(peer)));
        }
    }

    /// Self.
    pub fn id(&self) -> PeerId {
        self.effects.me
    }

    /// Streams open at this moment, both ways.
    pub fn streams(&self) -> usize {
        self.effects.streams.inbound() + self.effects.streams.outbound()
    }

    /// The contact that stands for this address, to join through: always the same one, as long as it is among the last
    /// [`MAX_CONTACTS`](crate::MAX_CONTACTS) that were named.
    pub fn contact(&mut self, address: SocketAddr) -> PeerId {
        let (peer, full) = self.effects.book.contact(address);
        if full {
            self.effects.counters.drop().contacts += 1;
        }
        peer
    }

    /// Where this member or contact is.
    pub fn address(&self, peer: PeerId) -> Option<SocketAddr> {
        self.effects.book.find(peer)
    }

    /// Why the last stream to this contact led nowhere, if it is known that the two do not fit.
    pub fn mismatch(&self, contact: PeerId) -> Option<Mismatch> {
        self.effects.diagnostics.as_ref()?.mismatches.of(self.address(contact)?)
    }

    /// The next address with whose node this one cannot talk, and why; of a node that dialled this one the port is the
    /// connection's. Of each once a minute at most, and of no more than [`MAX_MISMATCHES`](crate::MAX_MISMATCHES) each way.
    /// Call until `None` after each entry.
    pub fn next_mismatch(&mut self) -> Option<(SocketAddr, Mismatch)> {
        self.effects.diagnostics.as_mut()?.mismatches.next()
    }

    /// Collects failed exchanges for [`next_failure`](Node::next_failure) from now on.
    pub fn report_failures(&mut self) {
        self.effects.diagnostics.get_or_insert_default().failures.get_or_insert_default();
    }

    /// The next failed exchange to log. They are rate-limited. Call until `None` after each entry.
    pub fn next_failure(&mut self) -> Option<Failure> {
        self.effects.diagnostics.as_mut()?.failures.as_mut()?.next()
    }

    /// The latest rejection of input whose sender could not be verified, if there was one in the last minute.
    pub fn last_rejection(&self, now: Now) -> Option<&Failure> {
        self.effects.diagnostics.as_ref()?.failures.as_ref()?.last_rejection(now.mono)
    }

    /// The peers that send datagrams but cannot be dialled, if every recent dial has failed.
    pub fn undialable(&self, now: Now) -> &[PeerId] {
        self.effects.diagnostics.as_ref().map_or(&[], |diagnostics| diagnostics.blocked_dials.peers(now.mono))
    }

    /// The name of a member.
    pub fn name(&self, peer: PeerId) -> Option<&str> {
        self.effects.book.record(peer).map(|record| record.name())
    }

    /// Which families of addresses the driver can send from; both, unless told. Of a member's several addresses the
    /// first of these is used.
    pub fn bound(&mut self, v4: bool, v6: bool) {
        self.effects.book.bound(v4, v6);
    }

    /// Whom to ask for the address of a peer that the protocol named no record of.
    pub fn directory(&mut self, directory: Arc<dyn Directory>) {
        self.effects.book.directory(directory);
    }

    /// Lends this node what it needs while an entry runs. A driver of thousands lends one to each before its entry and
    /// takes it back when it has polled: then nodes at rest share it and no entry allocates lists of its own.
    pub fn lend(&mut self, scratch: Box<Scratch<P::Event>>) {
        self.effects.scratch = Some(scratch);
    }

    /// Takes back what was lent, or the node's own.
    ///
    /// # Panics
    /// If outputs are left to poll.
    pub fn take_back(&mut self) -> Option<Box<Scratch<P::Event>>> {
        let scratch = self.effects.scratch.take()?;
        assert!(scratch.outputs.is_empty(), "outputs are left to poll");
        Some(scratch)
    }

    /// A datagram of this size to this address was refused as too large (EMSGSIZE): the next ones are a quarter smaller,
    /// down to [`MIN_PACKET`].
    pub fn packet_too_large(&mut self, to: SocketAddr, size: usize) {
        self.effects.book.set_narrow(to, (size - size / 4).max(MIN_PACKET));
    }

    /// The next thing to do; call until `None` after each entry.
    pub fn poll(&mut self) -> Option<Output<P::Event>> {
        self.effects.scratch.as_mut()?.outputs.pop_front()
    }

    /// Somebody watches: keeps what so many packets a second say, sent and received; zero ends it, and forgets them. A node
    /// that nobody watches pays nothing.
    pub fn tap(&mut self, now: Now, per_second: u32) {
        match &mut self.effects.tap {
            _ if per_second == 0 => self.effects.tap = None,
            Some(tap) => tap.rate(per_second),
            None => self.effects.tap = Some(Box::new(Tap::new(per_second, now.mono))),
        }
    }

    /// Of the last [`TAPPED`](crate::TAPPED) packets that were kept those with a higher number, oldest first.
    pub fn tapped(&self, after: u64) -> impl Iterator<Item = &Tapped> {
        self.effects.tap.iter().flat_map(move |tap| tap.after(after))
    }

    /// How many packets were kept since somebody began to watch, and how many were not.
    pub fn tap_counts(&self) -> (u64, u64) {
        self.effects.tap.as_ref().map_or((0, 0), |tap| (tap.sampled, tap.passed))
    }

    /// The protocol's timers that are set, earliest first.
    pub fn timers(&self) -> impl Iterator<Item = (Time, P::Timer)> {
        self.effects.timers.iter()
    }

    /// When to `tick` next, and why.
    pub fn deadline(&self) -> Option<(Time, Wake<P::Timer>)> {
        let timer = self.effects.timers.next().map(|(at, timer)| (at, Wake::Timer(timer)));
        let stream = self.effects.streams.next().map(|(at, stream)| (at, Wake::Stream(stream)));
        match (timer, stream) {
            (Some(t), Some(s)) => Some(if s.0 < t.0 { s } else { t }),
            (t, s) => t.or(s),
        }
    }
}

impl<P: Protocol> Node<P>
where
    P::Message: Wire,
{
    /// A node that has not started. `outer` is the protocol's table of peers; [`bruit_proto::Nobody`] when it brings its own.
    pub fn new(settings: Settings, protocol: P, outer: Box<dyn Peers + Send>) -> Self {
        let envelope = match settings.seal {
            Some(seal) => Envelope::sealed(&settings.label, settings.id, seal),
            None => Envelope::clear(&settings.label, settings.id),
        };
        Node {
            protocol,
            effects: EffectSink::new(settings.id, envelope, settings.packet.clamp(MIN_PACKET, MAX_PACKET), settings.group),
            rng: Rng::named(settings.seed, settings.id, "node"),
            outer,
            wall: Wall(0),
            told_pause: Time::ZERO,
        }
    }

    /// First call, once.
    pub fn start(&mut self, now: Now) {
        self.command(now, |p, cx| p.on_start(cx));
    }

    /// Runs one turn of the protocol: `node.command(now, |core, cx| core.say(cx, ..))`.
    pub fn command<R>(&mut self, now: Now, f: impl FnOnce(&mut P, &mut Context<'_, P>) -> R) -> R {
        self.enter(now);
        let result = self.turn(f);
        self.settle();
        result
    }

    /// A datagram came.
    pub fn receive(&mut self, now: Now, from: SocketAddr, bytes: &[u8]) {
        self.enter(now);
        self.effects.counters.datagrams.received += 1;
        self.effects.counters.datagrams.bytes_received += bytes.len() as u64;
        match self.effects.envelope.open(now.mono, from, bytes) {
            Ok(Arrival::Packet(opened)) if opened.sender == self.effects.me => {
                self.effects.reject_from(None, Some(from), "packet from myself")
            }
            Ok(Arrival::Packet(opened)) => {
                if self.effects.samples() {
                    let from = Destination { peer: opened.sender, address: from };
                    self.effects.tap(Direction::In, from, bytes, opened.body.to_vec());
                }
                self.opened(from, &opened);
            }
            Ok(Arrival::Answer(bytes, why)) => {
                why.into_iter().for_each(|why| self.effects.reject_from(None, Some(from), why.0));
                self.effects.post(from, bytes);
            }
            Ok(Arrival::Nothing) => {}
            Err(why) => self.effects.reject_from(None, Some(from), why.0),
        }
    }

    /// A datagram came by the group. It says something only if it is a member's, and only what is [for a group](Wire::for_group).
    pub fn receive_group(&mut self, now: Now, from: SocketAddr, bytes: &[u8]) {
        self.enter(now);
        self.effects.counters.datagrams.received += 1;
        self.effects.counters.datagrams.bytes_received += bytes.len() as u64;
        if self.effects.group.is_none() {
            return;
        }
        match self.group_body(from, bytes) {
            Ok(Some(Opened { sender, body })) => {
                let path = Path::new(sender.0, None).by_group();
                self.deliver(Origin { peer: Some(sender), path }, &body);
                self.settle();
            }
            Ok(None) => {}
            Err(why) => self.effects.group.iter_mut().for_each(|group| group.refused.add(why.0)),
        }
    }

    /// What a group datagram says; `None`: it is one's own.
    fn group_body<'a>(&mut self, from: SocketAddr, bytes: &'a [u8]) -> Result<Option<Opened<'a>>, Malformed> {
        let Some(opened) = self.effects.envelope.open_group(bytes)? else { return Ok(None) };
        self.effects.group.iter_mut().for_each(|group| group.received += 1);
        if self.effects.book.find(opened.sender).is_none() {
            return Err(Malformed("group packet of no member"));
        }
        let mut input = Reader::new(&opened.body);
        while !input.is_empty() {
            if take_message::<P::Message>(&mut input)?.is_some_and(|message| !message.for_group()) {
                return Err(Malformed("not for a group"));
            }
        }
        if self.effects.samples() {
            let from = Destination { peer: opened.sender, address: from };
            self.effects.tap(Direction::In, from, bytes, opened.body.to_vec());
        }
        Ok(Some(opened))
    }

    fn opened(&mut self, from: SocketAddr, opened: &Opened<'_>) {
        if let Some(diagnostics) = &mut self.effects.diagnostics {
            diagnostics.blocked_dials.on_datagram(self.effects.now, opened.sender);
        }
        while let Some((to, waited)) = self.effects.envelope.release(self.effects.now, opened.sender, from) {
            self.effects.post(to, waited);
        }
        if !opened.body.is_empty() {
            let path = self.effects.book.path(opened.sender, from);
            self.deliver(Origin { peer: Some(opened.sender), path }, &opened.body);
        }
        self.settle();
    }

    /// Somebody connected. `None`: too many already, drop the connection. Who it is says its hello, not its address.
    pub fn stream_accepted(&mut self, now: Now, from: SocketAddr) -> Option<StreamId> {
        self.enter(now);
        if self.effects.streams.inbound() >= MAX_INBOUND {
            self.effects.counters.drop().inbound_full += 1;
            return None;
        }
        let id = self.effects.streams.number();
        self.effects.streams.add(Box::new(Stream::accepted(id, from, now.mono)));
        Some(id)
    }

    /// A dial was answered.
    pub fn stream_opened(&mut self, now: Now, stream: StreamId) {
        self.enter(now);
        let Some(s) = self.effects.streams.get(stream).filter(|s| !s.open) else { return };
        (s.open, s.hungry) = (true, true);
        s.touch(now.mono);
        if let Some(diagnostics) = &mut self.effects.diagnostics {
            diagnostics.blocked_dials = BlockedDials::default();
        }
        self.effects.touch(stream);
        self.turn(|p, cx| p.on_stream(cx, stream, StreamNews::Opened));
        self.settle();
    }

    /// Bytes came on a stream, in order, cut anywhere.
    pub fn stream_receive(&mut self, now: Now, stream: StreamId, bytes: &[u8]) {
        self.enter(now);
        self.effects.counters.streams.bytes_received += bytes.len() as u64;
        if self.effects.streams.get(stream).is_some_and(|s| !s.hears()) {
            return;
        }
        let Some(mut channel) = self.effects.streams.lend(stream) else { return };
        channel.push(bytes);
        self.hear(stream, &mut channel);
        if !self.effects.streams.put(stream, channel) {
            self.effects.counters.drop().held_full += 1;
            self.effects.touch(stream);
        }
        self.settle();
    }

    /// The connection took this many bytes of what was to be written: credit.
    pub fn stream_sent(&mut self, now: Now, stream: StreamId, bytes: usize) {
        self.enter(now);
        let Some(s) = self.effects.streams.get(stream) else { return };
        s.taken(bytes);
        s.touch(now.mono);
        self.effects.touch(stream);
        self.settle();
    }

    /// The other side half-closed (FIN).
    pub fn stream_ended(&mut self, now: Now, stream: StreamId) {
        self.enter(now);
        let Some(s) = self.effects.streams.get(stream) else { return };
        s.ended();
        self.effects.touch(stream);
        self.settle();
    }

    /// The dial failed or the connection broke.
    pub fn stream_failed(&mut self, now: Now, stream: StreamId, why: Why) {
        self.enter(now);
        let Some(s) = self.effects.streams.get(stream) else { return };
        s.broke(why);
        self.effects.touch(stream);
        self.settle();
    }

    /// What `Persist` asked for is done, or lost.
    pub fn stored(&mut self, now: Now, receipt: Receipt, outcome: Result<(), Lost>) {
        self.command(now, |p, cx| p.on_stored(cx, receipt, outcome));
    }

    /// Time passed: runs every timer and stream deadline that is due.
    pub fn tick(&mut self, now: Now) {
        self.enter(now);
        while let Some(timer) = self.effects.timers.take_due(now.mono) {
            self.turn(|p, cx| p.on_timer(cx, timer));
        }
        for stream in self.effects.streams.expire(now.mono) {
            self.effects.touch(stream);
        }
        self.settle();
    }

    fn enter(&mut self, now: Now) {
        let late = self.deadline().map_or(Duration::ZERO, |(due, _)| now.mono.since(due.max(self.told_pause)));
        self.effects.now = now.mono;
        self.wall = now.wall;
        let parted = self.effects.envelope.clocks(now.mono, now.wall);
        // Told in whatever entry comes first: a packet read before it would be judged by timers that ran on without us.
        if late > PAUSE {
            self.told_pause = now.mono;
            self.turn(|p, cx| p.on_pause(cx, late));
            self.settle();
        }
        if parted {
            self.effects.streams.ids().into_iter().for_each(|stream| self.broken(stream));
            self.settle();
        }
    }

    pub(crate) fn turn<R>(&mut self, f: impl FnOnce(&mut P, &mut Context<'_, P>) -> R) -> R {
        self.effects.begin();
        let Node { protocol, effects, rng, outer, wall, .. } = self;
        f(protocol, &mut Context::new(effects.now, *wall, rng, &**outer, effects))
    }

    /// Each message is a turn. What is not known is skipped; what cannot be read makes the rest unreadable: it is dropped.
    /// Whether all was heard.
    fn deliver(&mut self, origin: Origin, body: &[u8]) -> bool {
        let mut input = Reader::new(body);
        let mut all = true;
        while !input.is_empty() {
            match take_message(&mut input) {
                Ok(Some(message)) => self.turn(|p, cx| p.on_message(cx, origin, message)),
                Ok(None) => {
                    self.effects.counters.drop().unknown_message += 1;
                    all = false;
                }
                Err(why) => {
                    self.effects.reject_from(origin.peer, None, why.0);
                    return false;
                }
            }
        }
        all
    }

    fn hear(&mut self, stream: StreamId, channel: &mut Channel) {
        while let Some(s) = self.effects.streams.get(stream).filter(|s| s.hears()) {
            match channel.next(&self.effects.envelope) {
                Ok(None) => return,
                Ok(Some(Piece::Hello(hello))) => self.greeted(stream, hello),
                Ok(Some(Piece::Body(body))) => {
                    s.touch(self.effects.now);
                    s.known = true;
                    let origin = Origin { peer: Some(s.peer), path: Path::new(s.peer.0, Some(stream)) };
                    self.effects.counters.streams.received += 1;
                    if !self.deliver(origin, body) {
                        self.broken(stream);
                    }
                }
                Err(why) => {
                    s.mismatch = Mismatch::of(why);
                    let address = s.address;
                    self.effects.reject_from(None, address, why.0);
                    self.broken(stream);
                }
            }
        }
    }

    /// No reason to wait longer: a hello may be a recorded one.
    fn greeted(&mut self, stream: StreamId, hello: Hello) {
        let Some(s) = self.effects.streams.get(stream) else { return };
        let stranger = !s.inbound && !s.peer.is_contact() && s.peer != hello.sender;
        s.peer = hello.sender;
        if hello.sender == self.effects.me {
            self.namesake(stream);
        } else if stranger {
            let address = s.address;
            self.effects.reject_from(None, address, "stream answered by another node");
            self.broken(stream);
        } else {
            // A sealed stream now has something to say: its side of the handshake, or what waited for it.
            self.effects.touch(stream);
        }
    }

    /// This node itself, by an address of its own, or another of its name. The first has both ends here.
    fn namesake(&mut self, stream: StreamId) {
        self.effects.counters.reject("stream from myself");
        let calling = self.effects.streams.is_calling();
        let echo = &mut self.effects.diagnostics.get_or_insert_default().mismatches.echo;
        let Some(s) = self.effects.streams.get(stream) else { return };
        if s.inbound {
            *echo = Some(stream);
            s.mismatch = (!calling).then_some(Mismatch::Name);
            s.turn_away();
            self.effects.touch(stream);
        } else {
            s.mismatch = Some(if *echo > Some(stream) { Mismatch::Itself } else { Mismatch::Name });
            self.broken(stream);
        }
    }

    fn broken(&mut self, stream: StreamId) {
        if let Some(s) = self.effects.streams.get(stream) {
            s.end(Why::Reset);
            self.effects.touch(stream);
        }
    }
}
