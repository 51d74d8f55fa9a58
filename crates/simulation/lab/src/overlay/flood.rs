use super::{Broadcast, BroadcastEvent, Sent};
use bruit_proto::{Change, Context, Duration, Origin, PeerId, Protocol, Time};

/// The gossip protocol of the 2007 HyParView comparison: on first receipt, a node forwards an item
/// once to `fanout` neighbours.
#[derive(Clone, Debug)]
pub struct Flood {
    fanout: usize,
    /// The acknowledgement timeout, or `None` if items are not acknowledged.
    ack: Option<Duration>,
    /// A bitmap of the most recent items received, in which bit 0 is `newest`.
    received: u128,
    newest: u32,
    /// The hop count and the time of the item that was forwarded last.
    last: (u8, Time),
    /// The outstanding acknowledgements, as (peer, item, deadline).
    pending_acks: Vec<(PeerId, u32, Time)>,
    sent: Sent,
}

/// A flooding message.
#[derive(Clone, Debug, PartialEq)]
pub enum Message {
    /// An item and its hop count.
    Item(u32, u8),
    /// An acknowledgement of an item.
    Ack(u32),
}

/// A new neighbour is sent the latest item if that arrived within this time. This models a send
/// that is retried on another connection after a neighbour fails.
const RESEND_WINDOW: Duration = Duration::from_millis(200);

type Cx<'a, 'b> = &'a mut Context<'b, Flood>;

impl Flood {
    /// Creates a node without items. A neighbour that does not acknowledge an item within `ack` is
    /// reported as unreachable, which models a broken connection.
    pub fn new(fanout: usize, ack: Option<Duration>) -> Flood {
        Flood {
            fanout,
            ack,
            received: 0,
            newest: 0,
            last: (0, Time::ZERO),
            pending_acks: Vec::new(),
            sent: Sent::default(),
        }
    }

    /// Returns whether any item has been received.
    pub(crate) fn has_any(&self) -> bool {
        self.newest > 0
    }

    /// Marks `item` as received and returns whether it is new. An item 128 or more behind the
    /// newest counts as a duplicate.
    fn mark_received(&mut self, item: u32) -> bool {
        if item > self.newest {
            self.received = self.received.checked_shl(item - self.newest).unwrap_or(0);
            self.newest = item;
        }
        let Some(bit) = 1_u128.checked_shl(self.newest - item) else { return false };
        let is_new = self.received & bit == 0;
        self.received |= bit;
        is_new
    }

    fn forward(&mut self, cx: Cx<'_, '_>, item: u32, from: Option<PeerId>, hop: u8) {
        self.last = (hop, cx.now);
        let mut all: Vec<PeerId> = (0..cx.peers.len())
            .map(|i| cx.peers.get(i))
            .filter(|peer| Some(*peer) != from)
            .collect();
        while all.len() > self.fanout {
            all.swap_remove(cx.rng.below(all.len() as u32) as usize);
        }
        for peer in all {
            self.send_item(cx, peer, item, hop);
        }
    }

    fn send_item(&mut self, cx: Cx<'_, '_>, peer: PeerId, item: u32, hop: u8) {
        cx.send(peer, Message::Item(item, hop));
        self.sent.items += 1;
        if let Some(ack) = self.ack {
            self.pending_acks.push((peer, item, cx.now + ack));
            self.arm_timer(cx);
        }
    }

    fn arm_timer(&self, cx: Cx<'_, '_>) {
        if let Some(next) = self.pending_acks.first() {
            cx.set((), next.2.since(cx.now));
        }
    }
}

impl Protocol for Flood {
    type Message = Message;
    type Timer = ();
    type Event = BroadcastEvent;

    fn on_start(&mut self, _: &mut Context<'_, Self>) {}

    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Message) {
        match message {
            Message::Item(item, hop) => {
                if self.ack.is_some() {
                    self.sent.control += 1;
                    cx.reply(from.path, Message::Ack(item));
                }
                if self.mark_received(item) {
                    cx.notify(BroadcastEvent::Delivered { item, hop });
                    self.forward(cx, item, from.peer, hop.saturating_add(1));
                }
            }
            Message::Ack(item) => self
                .pending_acks
                .retain(|pending| (Some(pending.0), pending.1) != (from.peer, item)),
        }
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self>, (): ()) {
        while let Some((peer, ..)) =
            self.pending_acks.first().copied().filter(|pending| pending.2 <= cx.now)
        {
            self.pending_acks.retain(|pending| pending.0 != peer);
            cx.notify(BroadcastEvent::Unreachable(peer));
        }
        self.arm_timer(cx);
    }

    fn on_peer(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        let (hop, received_at) = self.last;
        if change == Change::Up && self.newest > 0 && cx.now.since(received_at) < RESEND_WINDOW {
            self.send_item(cx, peer, self.newest, hop);
        }
    }
}

impl Broadcast for Flood {
    fn publish(&mut self, cx: &mut Context<'_, Self>, item: u32) {
        if self.mark_received(item) {
            self.forward(cx, item, None, 1);
        }
    }
    fn map_event(event: BroadcastEvent) -> BroadcastEvent {
        event
    }
    fn sent(&self) -> Sent {
        self.sent
    }
}
