//! [`Node`]: its accessors, and the turns that datagrams, timers and commands cause.

mod delivery;
mod link_input;
mod stream_input;

use crate::address_book::{Destination, Directory, RouteCheck};
use crate::counters::{Counters, Group};
use crate::effect_sink::EffectSink;
use crate::failures::Failure;
use crate::output::{Output, Wake};
use crate::refusals::Refusal;
use crate::scratch::Scratch;
use crate::settings::{Now, Settings};
use crate::tap::{Direction, Tap, Tapped};
use bruit_proto::boundary::Mark;
use bruit_proto::{
    Context, Malformed, Origin, Path, PeerId, Peers, PersistError, Protocol, Reader, Receipt, Rng,
    StreamId, Time, Wall, Wire,
};
use bruit_wire::{
    Arrival, EncryptionConfig, Envelope, KeyId, MAX_PACKET, MIN_PACKET, Mismatch, Opened, REPLAYED,
    Tally, take_message,
};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

/// A deadline missed by more than this means that the process or machine was paused. Half a second
/// is far above any scheduler delay, and below the shortest timeout of the slowest probe.
pub const PAUSE_THRESHOLD: Duration = Duration::from_millis(500);

/// Runs one protocol over packets and streams. The [crate documentation](crate) describes how to
/// drive it.
pub struct Node<P: Protocol> {
    pub(crate) protocol: P,
    pub(crate) effects: EffectSink<P>,
    pub(crate) rng: Rng,
    pub(crate) outer: Box<dyn Peers + Send>,
    pub(crate) wall: Wall,
    /// When the protocol was last notified of a pause. Lateness is measured from this time at the
    /// earliest, so that one pause is not reported twice.
    pause_reported_at: Time,
}

impl<P: Protocol> Node<P> {
    /// Returns the protocol.
    pub fn protocol(&self) -> &P {
        &self.protocol
    }

    /// Returns the traffic, drop and rejection counters.
    pub fn counters(&self) -> &Counters {
        &self.effects.counters
    }

    /// Returns the IP multicast group and its counters, if one is configured.
    pub fn group(&self) -> Option<&Group> {
        self.effects.group.as_deref()
    }

    /// Returns the encryption counters, or `None` if encryption is off.
    pub fn encryption_stats(&self) -> Option<Tally> {
        self.effects.envelope.encryption_stats()
    }

    /// Returns the ids of the keys in use, the primary key first. Empty if encryption is off.
    pub fn key_ids(&self) -> Vec<KeyId> {
        self.effects.envelope.key_ids()
    }

    /// Replaces the encryption keys and mode, or turns encryption off with `None`. The first key
    /// encrypts; any key can decrypt.
    ///
    /// A node that has used encryption before keeps its session, regardless of the one in
    /// `encryption`. Open streams are unaffected.
    ///
    /// # Panics
    /// If `label` is not the node's cluster label.
    pub fn set_encryption(&mut self, label: &str, encryption: Option<EncryptionConfig>) {
        let EffectSink { envelope, book, .. } = &mut self.effects;
        let was_plaintext = envelope.encryption_stats().is_none();
        envelope.set_encryption(label, encryption);
        if was_plaintext {
            for (peer, record) in book.records() {
                envelope.set_peer_session(peer, Some(record.session()), book.find(peer));
            }
        }
    }

    /// Returns whether all traffic is encrypted.
    pub fn requires_encryption(&self) -> bool {
        !self.effects.envelope.accepts_plaintext()
    }

    /// Returns the local node's id.
    pub fn id(&self) -> PeerId {
        self.effects.me
    }

    /// Returns the number of links, which [`streams`](Node::streams) does not count.
    pub fn links(&self) -> usize {
        self.effects.streams.links().count()
    }

    /// Returns the number of open streams, inbound and outbound.
    pub fn streams(&self) -> usize {
        self.effects.streams.inbound() + self.effects.streams.outbound()
    }

    /// Returns the contact id for `address`, to join through. The id is stable as long as the
    /// address is among the [`MAX_CONTACTS`](crate::MAX_CONTACTS) most recently used.
    pub fn contact(&mut self, address: SocketAddr) -> PeerId {
        let (peer, full) = self.effects.book.contact(address);
        if full {
            self.effects.counters.drop().contacts += 1;
        }
        peer
    }

    /// Returns the address of a member or contact.
    pub fn address(&self, peer: PeerId) -> Option<SocketAddr> {
        self.effects.book.find(peer)
    }

    /// Returns the incompatibility that made the last stream to `contact` fail, if one is known.
    pub fn mismatch(&self, contact: PeerId) -> Option<Mismatch> {
        self.effects.diagnostics.as_ref()?.mismatches.get(self.address(contact)?)
    }

    /// Returns how the last connection to a contact or member was turned away, if it was. Requires
    /// [`report_failures`](Node::report_failures).
    pub fn refusal(&self, address: SocketAddr) -> Option<Refusal> {
        self.effects.diagnostics.as_ref()?.refusals.get(address)
    }

    /// Takes the next address with which the node cannot communicate, and the reason. Call until
    /// `None` after each input.
    ///
    /// For an inbound connection the port is ephemeral. Each mismatch is reported at most once per
    /// minute, and at most [`MAX_MISMATCHES`](crate::MAX_MISMATCHES) are tracked per direction.
    pub fn next_mismatch(&mut self) -> Option<(SocketAddr, Mismatch)> {
        self.effects.diagnostics.as_mut()?.mismatches.next()
    }

    /// Collects failed exchanges for [`next_failure`](Node::next_failure) from now on.
    pub fn report_failures(&mut self) {
        self.effects.diagnostics.get_or_insert_default().failures.get_or_insert_default();
    }

    /// Takes the next failed exchange to log. Failures are rate-limited. Call until `None` after
    /// each input.
    pub fn next_failure(&mut self) -> Option<Failure> {
        self.effects.diagnostics.as_mut()?.failures.as_mut()?.next()
    }

    /// Returns the latest rejection of input whose sender could not be verified, if there was one
    /// in the last minute.
    pub fn last_rejection(&self, now: Now) -> Option<&Failure> {
        self.effects.diagnostics.as_ref()?.failures.as_ref()?.last_rejection(now.mono)
    }

    /// Returns the reasons of the [recent rejections](Node::last_rejection) of input from one host.
    pub fn rejections_from(&self, now: Now, host: IpAddr) -> impl Iterator<Item = &'static str> {
        let failures = self.effects.diagnostics.as_ref().and_then(|all| all.failures.as_ref());
        let is_host = move |from: SocketAddr| from.ip().to_canonical() == host.to_canonical();
        failures
            .into_iter()
            .flat_map(move |failures| failures.rejections(now.mono))
            .filter(move |failure| failure.address.is_some_and(is_host))
            .map(|failure| failure.reason)
    }

    /// Returns up to 64 addresses whose input in the last minute was encrypted with an unknown key.
    /// Requires [`report_failures`](Node::report_failures).
    pub fn unknown_key_senders(&self, now: Now) -> impl Iterator<Item = SocketAddr> {
        let failures = self.effects.diagnostics.as_ref().and_then(|all| all.failures.as_ref());
        failures.into_iter().flat_map(move |failures| failures.unknown_key_senders(now.mono))
    }

    /// Returns the peers that send datagrams but cannot be reached over TCP, if every recent
    /// connection attempt has failed.
    pub fn tcp_blocked_peers(&self, now: Now) -> &[PeerId] {
        self.effects
            .diagnostics
            .as_ref()
            .map_or(&[], |diagnostics| diagnostics.blocked_tcp.peers(now.mono))
    }

    /// Returns the name of a member.
    pub fn name(&self, peer: PeerId) -> Option<&str> {
        self.effects.book.record(peer).map(|record| record.name())
    }

    /// Sets the address families that the driver can send from. The default is both. A member is
    /// contacted at its first address in one of these families.
    pub fn set_address_families(&mut self, v4: bool, v6: bool) {
        self.effects.book.set_address_families(v4, v6);
    }

    /// Makes the node pass over those of a member's addresses to which it has no route. Call it
    /// before [`start`](Node::start).
    pub fn set_route_check(&mut self, has_route: RouteCheck) {
        self.effects.book.set_route_check(has_route);
    }

    /// Reports that a datagram to `to` found no route. Later packets go to another address of that
    /// member, if one passes the [route check](Node::set_route_check).
    pub fn packet_unroutable(&mut self, to: SocketAddr) {
        let EffectSink { envelope, book, .. } = &mut self.effects;
        for peer in book.reroute(to) {
            let session = book.record(peer).map(|record| record.session());
            envelope.set_peer_session(peer, session, book.find(peer));
        }
    }

    /// Sets the fallback source of addresses for peers whose record the protocol has not supplied.
    pub fn set_directory(&mut self, directory: Arc<dyn Directory>) {
        self.effects.book.set_directory(directory);
    }

    /// Supplies the buffers that the node uses during a call.
    ///
    /// A driver of thousands of nodes sets one [`Scratch`] before each call and takes it back after
    /// polling. Idle nodes then hold no buffers, and calls do not allocate new ones.
    pub fn set_scratch(&mut self, scratch: Box<Scratch<P::Event>>) {
        self.effects.scratch = Some(scratch);
    }

    /// Removes and returns the node's buffers, whether they were supplied or the node allocated
    /// them.
    ///
    /// # Panics
    /// If there are outputs that have not been polled.
    pub fn take_scratch(&mut self) -> Option<Box<Scratch<P::Event>>> {
        let scratch = self.effects.scratch.take()?;
        assert!(
            scratch.outputs.is_empty(),
            "outputs must be polled before the scratch buffers are taken"
        );
        Some(scratch)
    }

    /// Reports that a datagram of `size` bytes to `to` failed with EMSGSIZE. Later packets to that
    /// address are a quarter smaller, down to [`MIN_PACKET`].
    pub fn packet_too_large(&mut self, to: SocketAddr, size: usize) {
        self.effects.book.set_packet_limit(to, (size - size / 4).max(MIN_PACKET));
    }

    /// Takes the next output for the driver to execute. Call until `None` after each input.
    pub fn poll(&mut self) -> Option<Output<P::Event>> {
        self.effects.scratch.as_mut()?.outputs.pop_front()
    }

    /// Samples up to `per_second` sent and received packets per second. Zero disables the tap and
    /// discards its packets. A disabled tap costs nothing.
    pub fn tap(&mut self, now: Now, per_second: u32) {
        match &mut self.effects.tap {
            _ if per_second == 0 => self.effects.tap = None,
            Some(tap) => tap.set_rate(per_second),
            None => self.effects.tap = Some(Box::new(Tap::new(per_second, now.mono))),
        }
    }

    /// Returns the sampled packets numbered above `after`, oldest first. The last
    /// [`TAP_CAPACITY`](crate::TAP_CAPACITY) are kept.
    pub fn tapped(&self, after: u64) -> impl Iterator<Item = &Tapped> {
        self.effects.tap.iter().flat_map(move |tap| tap.after(after))
    }

    /// Returns the numbers of packets sampled and skipped since the tap was enabled.
    pub fn tap_counts(&self) -> (u64, u64) {
        self.effects.tap.as_ref().map_or((0, 0), |tap| (tap.sampled, tap.skipped))
    }

    /// Returns the protocol's pending timers, earliest first.
    pub fn timers(&self) -> impl Iterator<Item = (Time, P::Timer)> {
        self.effects.timers.iter()
    }

    /// Returns when [`tick`](Node::tick) is next due, and the cause.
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
    /// Creates a node without starting it. `outer` is the protocol's peer table; pass
    /// [`bruit_proto::NoPeers`] if the protocol maintains its own.
    pub fn new(settings: Settings, protocol: P, outer: Box<dyn Peers + Send>) -> Self {
        let envelope = match settings.encryption {
            Some(encryption) => Envelope::encrypted(&settings.label, settings.id, encryption),
            None => Envelope::plaintext(&settings.label, settings.id),
        };
        Node {
            protocol,
            effects: EffectSink::new(
                settings.id,
                envelope,
                settings.packet.clamp(MIN_PACKET, MAX_PACKET),
                settings.group,
            ),
            rng: Rng::named(settings.seed, settings.id, "node"),
            outer,
            wall: Wall(0),
            pause_reported_at: Time::ZERO,
        }
    }

    /// Starts the protocol. Call once, before any other input.
    pub fn start(&mut self, now: Now) {
        self.command(now, |p, cx| p.on_start(cx));
    }

    /// Runs `f` as one turn of the protocol and returns its result, as in
    /// `node.command(now, |swim, cx| swim.leave(cx))`.
    pub fn command<R>(&mut self, now: Now, f: impl FnOnce(&mut P, &mut Context<'_, P>) -> R) -> R {
        self.enter(now);
        let result = self.turn(f);
        self.settle();
        result
    }

    /// Like [`set_encryption`](Node::set_encryption), but also resets the streams that the new
    /// settings would not accept, and those that were opened while encryption was required and
    /// could now start in plaintext.
    pub fn change_encryption(
        &mut self,
        now: Now,
        label: &str,
        encryption: Option<EncryptionConfig>,
    ) {
        self.enter(now);
        // Open packets have left room only for the present envelope.
        self.release_packets();
        let was_required = self.requires_encryption();
        self.set_encryption(label, encryption);
        let is_weakened = was_required && !self.requires_encryption();
        for id in self.effects.streams.ids() {
            let Some(s) = self.effects.streams.get(id) else { continue };
            if s.channel.is_revoked(&self.effects.envelope)
                || (is_weakened && !s.inbound && !s.channel.has_sent_hello())
            {
                self.effects.reset_stream(id);
            }
        }
        self.settle();
    }

    /// Handles a received datagram.
    pub fn receive(&mut self, now: Now, from: SocketAddr, bytes: &[u8]) {
        self.enter(now);
        self.effects.counters.datagrams.received += 1;
        self.effects.counters.datagrams.bytes_received += bytes.len() as u64;
        self.open_packet(from, None, bytes);
    }

    /// Handles a datagram that has arrived by UDP or on a link.
    fn open_packet(&mut self, from: SocketAddr, link: Option<StreamId>, bytes: &[u8]) {
        match self.effects.envelope.open(self.effects.now, from, bytes) {
            Ok(Arrival::Packet(opened)) if opened.sender == self.effects.me => self
                .effects
                .reject_from(None, Some(from), "packet from a sender with this node's name"),
            Ok(Arrival::Packet(opened)) => {
                if self.effects.samples() {
                    let from = Destination { peer: opened.sender, address: from };
                    self.effects.tap(Direction::In, from, bytes, opened.body.to_vec());
                }
                self.on_packet(from, &opened);
            }
            Ok(Arrival::Reply(bytes, why)) => {
                // The reply reconnects the nodes after a restart, so this is counted but is no
                // failure.
                if let Some(why) = why {
                    self.effects.counters.reject(why.0);
                    self.on_stray_packet(why);
                }
                match link {
                    Some(link) => _ = self.effects.send_on_link(link, &bytes),
                    None => self.effects.send_datagram(from, bytes),
                }
            }
            Ok(Arrival::Nothing) => {}
            // Its copy by UDP has come first.
            Err(REPLAYED) if link.is_some() => {}
            Err(why) => {
                self.effects.reject_from(None, Some(from), why.0);
                self.on_stray_packet(why);
            }
        }
    }

    fn on_stray_packet(&mut self, why: Malformed) {
        if self.effects.counters.rejected().contains(&(why.0, 1)) {
            self.turn(|p, cx| p.on_stray_packet(cx));
            self.settle();
        }
    }

    /// Handles a datagram received through the multicast group. It is accepted only if it comes
    /// from a member and all its messages are [allowed in a group](Wire::for_group).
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
            Err(why) => {
                if let Some(group) = &mut self.effects.group {
                    group.refused.add(why.0);
                }
            }
        }
    }

    /// Verifies and opens a group datagram. Returns `None` for the node's own looped-back datagram.
    fn group_body<'a>(
        &mut self,
        from: SocketAddr,
        bytes: &'a [u8],
    ) -> Result<Option<Opened<'a>>, Malformed> {
        let Some(opened) = self.effects.envelope.open_group(bytes)? else { return Ok(None) };
        if let Some(group) = &mut self.effects.group {
            group.received += 1;
        }
        if self.effects.book.find(opened.sender).is_none() {
            return Err(Malformed("multicast packet from a node that is not a member"));
        }
        let mut input = Reader::new(&opened.body);
        if self.effects.refuses(Mark::take(&mut input)) {
            return Err(Malformed("multicast packet of another cluster"));
        }
        while !input.is_empty() {
            if take_message::<P::Message>(&mut input)?.is_some_and(|message| !message.for_group()) {
                return Err(Malformed("message not allowed in a multicast packet"));
            }
        }
        if self.effects.samples() {
            let from = Destination { peer: opened.sender, address: from };
            self.effects.tap(Direction::In, from, bytes, opened.body.to_vec());
        }
        Ok(Some(opened))
    }

    fn on_packet(&mut self, from: SocketAddr, opened: &Opened<'_>) {
        if let Some(diagnostics) = &mut self.effects.diagnostics {
            diagnostics.blocked_tcp.on_datagram(self.effects.now, opened.sender);
        }
        while let Some((address, pending)) =
            self.effects.envelope.release(self.effects.now, opened.sender, from)
        {
            self.effects.send_packet(Destination { peer: opened.sender, address }, pending);
        }
        if !opened.body.is_empty() {
            let path = self.effects.book.path(opened.sender, from);
            self.deliver(Origin { peer: Some(opened.sender), path }, &opened.body);
        }
        self.settle();
    }

    /// Reports the result of an [`Output::Persist`].
    pub fn stored(&mut self, now: Now, receipt: Receipt, outcome: Result<(), PersistError>) {
        self.command(now, |p, cx| p.on_stored(cx, receipt, outcome));
    }

    /// Runs every timer and stream deadline that is due.
    pub fn tick(&mut self, now: Now) {
        self.enter(now);
        while let Some(timer) = self.effects.timers.take_due(now.mono) {
            self.effects.scratch.get_or_insert_default().is_periodic = false;
            self.turn(|p, cx| p.on_timer(cx, timer));
            if self.effects.scratch.as_ref().is_some_and(|scratch| scratch.is_periodic) {
                self.settle();
            }
        }
        for stream in self.effects.streams.expire(now.mono) {
            self.effects.touch(stream);
        }
        self.settle();
    }

    /// Reports that the machine was suspended for `span`, which `now` includes. Call it before any
    /// other input.
    ///
    /// The protocol sees a pause. Encryption sees clocks that have diverged, because a hibernated
    /// machine may have been copied.
    pub fn resume(&mut self, now: Now, span: Duration) {
        self.effects.envelope.note_suspend(span);
        self.enter(now);
    }

    fn enter(&mut self, now: Now) {
        let late = self
            .deadline()
            .map_or(Duration::ZERO, |(due, _)| now.mono.since(due.max(self.pause_reported_at)));
        self.effects.now = now.mono;
        self.wall = now.wall;
        let clocks_diverged = self.effects.envelope.check_clocks(now.mono, now.wall);
        // Report a pause on the first call after it. Otherwise a packet could be handled against
        // timers that ran on during it.
        if late > PAUSE_THRESHOLD {
            self.pause_reported_at = now.mono;
            self.turn(|p, cx| p.on_pause(cx, late));
            self.settle();
        }
        if clocks_diverged {
            for stream in self.effects.streams.ids() {
                self.effects.reset_stream(stream);
            }
            self.settle();
        }
    }

    pub(crate) fn turn<R>(&mut self, f: impl FnOnce(&mut P, &mut Context<'_, P>) -> R) -> R {
        self.effects.begin_turn();
        let Node { protocol, effects, rng, outer, wall, .. } = self;
        f(protocol, &mut Context::new(effects.now, *wall, rng, &**outer, effects))
    }
}
