use super::BroadcastEvent;
use bruit_hyparview::{self as hyparview, HyParView};
use bruit_plumtree::{self as plumtree, Plumtree};
use bruit_proto::{Change, Context, PeerId, Peers, Protocol, Rng, Wiring, compose};
use std::collections::BTreeSet;

/// A partial membership protocol, which serves as the peer table of the broadcast protocol.
pub trait View: Protocol + Peers {
    /// Joins the overlay through `contact`.
    fn join(&mut self, cx: &mut Context<'_, Self>, contact: PeerId);
    /// Returns the neighbour change that `event` reports, if any.
    fn change(event: Self::Event) -> Option<(PeerId, Change)>;
    /// Reports that the neighbour `peer` did not respond.
    fn unreachable(&mut self, cx: &mut Context<'_, Self>, peer: PeerId);
}

impl View for HyParView {
    fn join(&mut self, cx: &mut Context<'_, Self>, contact: PeerId) {
        HyParView::join(self, cx, &[contact]);
    }
    fn change(event: hyparview::Event) -> Option<(PeerId, Change)> {
        if let hyparview::Event::Peer { peer, change } = event {
            Some((peer, change))
        } else {
            None
        }
    }
    fn unreachable(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        HyParView::unreachable(self, cx, peer);
    }
}

/// A protocol that broadcasts numbered items from neighbour to neighbour.
pub trait Broadcast: Protocol {
    /// Starts broadcasting `item`.
    fn publish(&mut self, cx: &mut Context<'_, Self>, item: u32);
    /// Converts an event of this protocol to a [`BroadcastEvent`].
    fn map_event(event: Self::Event) -> BroadcastEvent;
    /// Returns the counts of sent messages.
    fn sent(&self) -> Sent;
}

/// The numbers of messages that a node has sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sent {
    /// Messages that carry an item.
    pub items: u64,
    /// Control messages.
    pub control: u64,
}

impl Broadcast for Plumtree<BTreeSet<u32>> {
    fn publish(&mut self, cx: &mut Context<'_, Self>, item: u32) {
        Plumtree::publish(self, cx, item);
    }
    fn map_event(plumtree::Event::News { item, hop, .. }: plumtree::Event<u32>) -> BroadcastEvent {
        BroadcastEvent::Delivered { item, hop }
    }
    fn sent(&self) -> Sent {
        let counters = self.counters();
        Sent {
            items: counters.data,
            control: counters.announcements + counters.grafts + counters.prunes,
        }
    }
}

/// An overlay node: a partial view and the broadcast protocol that runs over it.
#[derive(Debug)]
pub struct Node<V: View, S: Broadcast> {
    /// The partial view, which supplies the peers of the broadcast protocol.
    pub view: V,
    pub(crate) broadcast: S,
    rngs: (Rng, Rng),
    wiring: Wiring<PartEvent<V::Event, S::Event>>,
}

compose! {
    impl [V: View, S: Broadcast] Node<V, S>;
    generic: [Links = V, Items = S];
    event: BroadcastEvent;
    markers: part;
    piggyback: [];
    parts in self: Node<V, S> {
        /// The partial view.
        Links: <Links = V> {
            index: 0, field: [view], rng: [rngs.0], peers: [outer], accessor: in_view,
        }
        /// The broadcast protocol.
        Items: <Items = S> {
            index: 1, field: [broadcast], rng: [rngs.1], peers: [view], accessor: in_broadcast,
        }
    }
}

impl<V: View, S: Broadcast> Node<V, S> {
    /// Creates the node `me`. `seed` seeds the RNGs of both parts.
    pub fn new(me: PeerId, seed: u64, view: V, broadcast: S) -> Self {
        Node {
            view,
            broadcast,
            rngs: (Rng::named(seed, me, "view"), Rng::named(seed, me, "spread")),
            wiring: Wiring::default(),
        }
    }

    /// Joins the overlay through `contact`.
    pub fn join(&mut self, cx: &mut Context<'_, Self>, contact: PeerId) {
        self.in_view(cx, |view, cx| view.join(cx, contact));
        self.drain(cx);
    }

    /// Starts broadcasting `item`.
    pub fn publish(&mut self, cx: &mut Context<'_, Self>, item: u32) {
        self.in_broadcast(cx, |broadcast, cx| broadcast.publish(cx, item));
        self.drain(cx);
    }

    fn drain(&mut self, cx: &mut Context<'_, Self>) {
        while let Some(output) = self.wiring.next_event() {
            match output {
                PartEvent::Links(event) => {
                    if let Some((peer, change)) = V::change(event) {
                        self.in_broadcast(cx, |broadcast, cx| broadcast.on_peer(cx, peer, change));
                    }
                }
                PartEvent::Items(event) => match S::map_event(event) {
                    BroadcastEvent::Unreachable(peer) => {
                        self.in_view(cx, |view, cx| view.unreachable(cx, peer))
                    }
                    delivered => cx.notify(delivered),
                },
            }
        }
    }
}
