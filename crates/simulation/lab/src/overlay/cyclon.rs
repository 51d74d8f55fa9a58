use super::View;
use bruit_proto::{Change, Context, Duration, Origin, PeerId, Peers, Protocol};

/// Cyclon, after Voulgaris, Gavidia, van Steen 2005, "CYCLON: inexpensive membership management for
/// unstructured P2P overlays": the baseline that HyParView is compared with. It has a single view
/// of one-way links, which are not monitored for failures.
#[derive(Debug)]
pub struct Cyclon {
    me: PeerId,
    /// The interval between shuffles, or `None` if the node does not shuffle.
    every: Option<Duration>,
    /// The neighbours, each with its age in cycles.
    view: Vec<Entry>,
    /// The peers sent in the last shuffle, kept until the reply arrives.
    sent: Vec<PeerId>,
}

type Entry = (PeerId, u32);

/// The number of entries that a shuffle sends.
const SHUFFLE_LEN: usize = 14;
/// The length of the random walks of a join, in hops.
const WALK_LEN: u8 = 5;

/// A Cyclon message.
#[derive(Clone, Debug, PartialEq)]
pub enum Message {
    /// A request to join the overlay.
    Join,
    /// A random walk for a joining node, with the number of remaining hops.
    Walk(PeerId, u8),
    /// An entry for the joining node's view, usually the one that it displaced at the end of a
    /// walk.
    Give(Entry),
    /// A shuffle request with a sample of the sender's view.
    Shuffle(Vec<Entry>),
    /// A shuffle reply with a sample of the responder's view.
    ShuffleReply(Vec<Entry>),
}

type Cx<'a, 'b> = &'a mut Context<'b, Cyclon>;

impl Cyclon {
    /// The capacity of the view. It equals HyParView's two views combined, as in the 2007
    /// comparison.
    pub const VIEW: usize = 35;

    /// Creates a node with an empty view that shuffles at the interval `every`.
    pub fn new(me: PeerId, every: Duration) -> Cyclon {
        Cyclon { me, every: Some(every), view: Vec::new(), sent: Vec::new() }
    }

    /// Creates a node that never shuffles, and fills its view with the first peers of `others`, at
    /// most `max_peers` of them.
    pub(crate) fn settled(
        me: PeerId,
        max_peers: u32,
        others: impl Iterator<Item = PeerId>,
    ) -> Cyclon {
        let mut node = Cyclon { me, every: None, view: Vec::new(), sent: Vec::new() };
        let max_len = Cyclon::VIEW.min(max_peers as usize);
        for peer in others {
            node.merge(vec![(peer, 0)], &[]);
            if node.view.len() == max_len {
                break;
            }
        }
        node
    }

    fn sample(&self, cx: Cx<'_, '_>, max_len: usize) -> Vec<Entry> {
        let mut all = self.view.clone();
        (0..max_len)
            .map_while(|_| {
                (!all.is_empty()).then(|| all.swap_remove(cx.rng.below(all.len() as u32) as usize))
            })
            .collect()
    }

    /// Merges `entries` into the view as the paper describes: "Firstly using empty cache slots (if
    /// any), and secondly replacing entries among the ones originally sent."
    fn merge(&mut self, entries: Vec<Entry>, sent: &[PeerId]) {
        let mut sent = sent.iter();
        for entry in entries {
            if entry.0 == self.me || self.contains(entry.0) {
                continue;
            }
            if self.view.len() < Cyclon::VIEW {
                self.view.push(entry);
            } else if let Some(i) =
                sent.by_ref().find_map(|id| self.view.iter().position(|existing| existing.0 == *id))
            {
                self.view[i] = entry;
            }
        }
    }

    /// Forwards or ends a walk. At its end, the joiner replaces a random neighbour and receives
    /// that entry, which preserves degrees.
    fn on_walk(&mut self, cx: Cx<'_, '_>, joiner: PeerId, hops_left: u8) {
        if hops_left > 0
            && let Some(next) = self.one(cx.rng, &|peer| peer == joiner)
        {
            return cx.send(next, Message::Walk(joiner, hops_left - 1));
        }
        if joiner == self.me || self.contains(joiner) {
            return;
        }
        let mut given = (self.me, 0);
        if self.view.len() < Cyclon::VIEW {
            self.view.push((joiner, 0));
        } else {
            let i = cx.rng.below(Cyclon::VIEW as u32) as usize;
            given = std::mem::replace(&mut self.view[i], (joiner, 0));
        }
        cx.send(joiner, Message::Give(given));
    }
}

impl Protocol for Cyclon {
    type Message = Message;
    type Timer = ();
    type Event = ();

    fn on_start(&mut self, cx: &mut Context<'_, Self>) {
        if let Some(every) = self.every {
            let first = cx.rng.between(Duration::ZERO, every);
            cx.set((), first);
        }
    }

    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Message) {
        match message {
            Message::Join => {
                let joiner = from.peer.expect("every simulated sender has an id");
                for _ in 0..Cyclon::VIEW {
                    self.on_walk(cx, joiner, WALK_LEN);
                }
            }
            Message::Walk(joiner, hops_left) => self.on_walk(cx, joiner, hops_left),
            Message::Give(entry) => self.merge(vec![entry], &[]),
            Message::Shuffle(entries) => {
                let mine = self.sample(cx, SHUFFLE_LEN);
                let sent: Vec<PeerId> = mine.iter().map(|entry| entry.0).collect();
                cx.reply(from.path, Message::ShuffleReply(mine));
                self.merge(entries, &sent);
            }
            Message::ShuffleReply(entries) => {
                let sent = std::mem::take(&mut self.sent);
                self.merge(entries, &sent);
            }
        }
    }

    /// Shuffles with the oldest neighbour and removes it from the view. A dead peer therefore stays
    /// in a view for as many cycles as the view has entries.
    fn on_timer(&mut self, cx: &mut Context<'_, Self>, (): ()) {
        if let Some(every) = self.every {
            cx.set((), every);
        }
        for entry in self.view.iter_mut() {
            entry.1 += 1;
        }
        let Some(oldest) = (0..self.view.len()).max_by_key(|i| self.view[*i].1) else { return };
        let (to, _) = self.view.swap_remove(oldest);
        let mut sample = self.sample(cx, SHUFFLE_LEN - 1);
        self.sent = sample.iter().map(|entry| entry.0).collect();
        sample.push((self.me, 0));
        cx.send(to, Message::Shuffle(sample));
    }
}

impl Peers for Cyclon {
    fn len(&self) -> u32 {
        self.view.len() as u32
    }
    fn get(&self, i: u32) -> PeerId {
        self.view[i as usize].0
    }
    fn contains(&self, peer: PeerId) -> bool {
        self.view.iter().any(|entry| entry.0 == peer)
    }
    fn next(&self, peer: PeerId) -> Option<PeerId> {
        self.view
            .iter()
            .map(|entry| entry.0)
            .min_by_key(|id| id.0.wrapping_sub(peer.0).wrapping_sub(1))
    }
    fn previous(&self, peer: PeerId) -> Option<PeerId> {
        self.view
            .iter()
            .map(|entry| entry.0)
            .min_by_key(|id| peer.0.wrapping_sub(id.0).wrapping_sub(1))
    }
}

impl View for Cyclon {
    fn join(&mut self, cx: &mut Context<'_, Self>, contact: PeerId) {
        cx.send(contact, Message::Join);
    }
    fn change((): ()) -> Option<(PeerId, Change)> {
        None
    }
    fn unreachable(&mut self, _: &mut Context<'_, Self>, peer: PeerId) {
        self.view.retain(|entry| entry.0 != peer);
    }
}
