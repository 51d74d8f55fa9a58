use crate::config::{Compare, Config};
use crate::fetch::Fetching;
use crate::message::{Flow, How, Message};
use crate::pace::Pace;
use crate::session::Session;
use crate::sketching::{Gathered, all};
use crate::turn::{To, Turn};
use bruit_kit::{Invalid, Ledger, Mark, Taken};
use bruit_proto::{Change, Context, Origin, Outlet, PeerId, Protocol, Room, StreamId, StreamNews, Wire};
use std::sync::Arc;
use std::time::Duration;

/// The names of its timers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// A cycle begins.
    Cycle,
    /// Streams on which all is said are closed.
    Close,
    /// Somebody is asked for everything again.
    Fetch,
}

/// What it tells.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event<Item> {
    /// This item was lacking here, and a peer gave it. Or a death certificate that slept here has become news again.
    News(Item),
    /// This node [fetches](AntiEntropy::fetch) everything: so much came.
    Progress {
        /// Items that came, news or not.
        items: u64,
        /// How much of the places they cover, in thousandths: it grows evenly, for places are random.
        permille: u16,
    },
    /// This node fetched everything: what a donor held all the while is here. What was written meanwhile comes as ever.
    Whole,
}

/// What it did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Exchanges begun.
    pub begun: u64,
    /// Comparisons of all, or of all that is older than something, that came out equal.
    pub equal: u64,
    /// Full exchanges begun because sums differed.
    pub full: u64,
    /// Items given.
    pub given: u64,
    /// Items taken that were news.
    pub news: u64,
    /// Items taken in vain: they were here already, or obsolete.
    pub vain: u64,
    /// Death certificates awakened.
    pub awakened: u64,
    /// Messages said, of any kind.
    pub messages: u64,
    /// Bytes said: layouts of messages, without envelopes.
    pub bytes: u64,
    /// The longest message said, in bytes.
    pub longest: u64,
    /// Turns that had no room in the cycle.
    pub cut: u64,
    /// Items not given because they are longer than [`Config::item`].
    pub too_long: u64,
    /// Sketches of others that told what differs, of those that took more than the first word.
    pub told: u64,
    /// Sketches that did not, or not yet.
    pub untold: u64,
    /// Items taken that came in pieces.
    pub long: u64,
    /// Bytes said by stream.
    pub streamed: u64,
    /// Streams opened.
    pub opened: u64,
    /// Streams of others that were answered.
    pub answered: u64,
    /// Streams of others that were refused for want of room.
    pub refused: u64,
    /// Pieces of all that were fetched from here.
    pub served: u64,
    /// How often everything was fetched.
    pub whole: u64,
    /// Items and words for which no stream had room; they differ the next time.
    pub crowded: u64,
}

const STREAMS: &str = "a word of streams in a packet";

/// Anti-entropy over the items of `L`.
#[derive(Debug)]
pub struct AntiEntropy<L: Ledger> {
    pub(crate) config: Arc<Config>,
    pub(crate) ledger: L,
    /// Bytes said in this cycle.
    said: u64,
    pub(crate) pace: Pace,
    pub(crate) gathered: Vec<Gathered>,
    pub(crate) sessions: Vec<Session<L>>,
    pub(crate) fetching: Option<Fetching>,
    pub(crate) counters: Counters,
}

impl<L: Ledger> AntiEntropy<L>
where
    L::Key: Wire,
    L::Item: Wire,
{
    /// One node, with what it has.
    ///
    /// # Errors
    /// If `config` is out of its bounds.
    pub fn new(config: Arc<Config>, ledger: L) -> Result<Self, Invalid> {
        config.check()?;
        let (gathered, sessions, fetching, counters) = (Vec::new(), Vec::new(), None, Counters::default());
        Ok(AntiEntropy { config, ledger, said: 0, pace: Pace::default(), gathered, sessions, fetching, counters })
    }

    /// What it has.
    pub fn ledger(&self) -> &L {
        &self.ledger
    }

    /// What it has, to be written to: peers find what is new there in their cycles.
    pub fn ledger_mut(&mut self) -> &mut L {
        &mut self.ledger
    }

    /// What it did so far.
    pub fn counters(&self) -> Counters {
        self.counters
    }

    /// How many words and items wait to be said on streams: at most some 16,000 for each of [`Config::streams`], both ways.
    pub fn waiting(&self) -> usize {
        self.sessions.iter().map(Session::waiting).sum()
    }

    /// Begins an exchange with a peer now, out of turn.
    pub fn begin(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        self.counters.begun += 1;
        let flow = Flow::of(self.config.exchange);
        self.turn(cx, To::Peer(peer), |this, turn| match this.config.compare {
            Compare::Full => this.list_all(turn, flow),
            Compare::Recent { .. } => this.list_recent(turn, flow, Mark::EDGE),
            Compare::Sketch => this.say_sketch(turn, flow),
            compare => this.check(turn, flow, How::of(compare), Mark::EDGE),
        });
    }

    /// As [`begin`](AntiEntropy::begin). Where exchanges are frequent and seldom find something, the sum of all goes first.
    fn compare(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        if self.config.rest == 1 || self.config.compare != Compare::Sketch {
            return self.begin(cx, peer);
        }
        self.counters.begun += 1;
        let flow = Flow::of(self.config.exchange);
        self.turn(cx, To::Peer(peer), |this, turn| this.check(turn, flow, How::Sketch, Mark::EDGE));
    }

    /// What is said in it is counted, and is within the bounds of a turn and of the cycle.
    fn turn(&mut self, cx: &mut Context<'_, Self>, to: To, f: impl FnOnce(&mut Self, &mut Turn<'_, '_, L>)) {
        let left = usize::try_from(self.config.most - self.said).unwrap_or(usize::MAX);
        let mut turn = Turn::new(cx, to, left.min(self.config.burst));
        f(self, &mut turn);
        self.counters.cut += u64::from(!turn.fits(self.config.packet) && left < self.config.burst);
        self.counters.messages += u64::from(turn.messages);
        self.counters.bytes += turn.bytes;
        self.counters.longest = self.counters.longest.max(turn.longest as u64);
        self.said += turn.bytes;
        let (rest, lacks_most) = (turn.rest, turn.lacks_most);
        self.leave(cx, to, rest);
        if let (true, None, To::Peer(peer) | To::Path(_, Some(peer))) = (lacks_most, self.fetching, to) {
            self.fetch(cx, peer);
        }
    }

    pub(crate) fn on_give(&mut self, cx: &mut Context<'_, Self>, item: L::Item) {
        match self.ledger.take(item.clone(), cx.wall) {
            Taken::News => {
                self.counters.news += 1;
                cx.notify(Event::News(item));
            }
            Taken::Known => self.counters.vain += 1,
            Taken::Awake(certificate) => {
                self.counters.awakened += 1;
                cx.notify(Event::News(certificate));
            }
        }
    }
}

impl<L: Ledger> AntiEntropy<L>
where
    L::Key: Wire,
    L::Item: Wire,
{
    /// A message of those that stand alone.
    pub(crate) fn on_packet(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Message<L::Key, L::Item>) {
        let to = from.path.stream().map_or(To::Path(from.path, from.peer), To::Stream);
        self.turn(cx, to, |this, turn| match message {
            Message::Want(version) => {
                if let Some(item) = this.ledger.get(version) {
                    this.give(turn, item);
                }
            }
            Message::List { flow, order, span, versions, then } => {
                this.on_list(turn, flow, order, span, versions);
                this.on_then(turn, flow, order, span, then);
            }
            Message::More { flow, order, span } => this.list_on(turn, flow.turned(), order, span),
            Message::Check { flow, how, upto, sum } => this.on_check(turn, flow, how, upto, sum),
            Message::Heard { flow, since } => this.list_recent(turn, flow.turned(), since),
            Message::Sums { flow, part, sums } => this.on_sums(turn, flow, part, &sums),
            Message::Sketch { flow, sum, counts, cells } => this.on_sketch(turn, flow, sum, &counts, &cells),
            Message::Cells { flow, sum, first, upto, cells } => {
                this.on_cells(turn, (flow, from.peer), sum, (first, upto), &cells);
            }
            Message::Further { flow, sum, first, upto } => this.on_further(turn, flow, sum, (first, upto)),
            Message::Places(places) => this.on_places(turn, &places),
            Message::Give(_) | Message::Items(_) | Message::Piece { .. } | Message::Fetch(_) => turn.cx.reject(from, STREAMS),
            Message::Upto { .. } | Message::Over(_) => turn.cx.reject(from, STREAMS),
        });
    }
}

impl<L: Ledger> Protocol for AntiEntropy<L>
where
    L::Key: Wire,
    L::Item: Wire,
{
    type Message = Message<L::Key, L::Item>;
    type Timer = Timer;
    type Event = Event<L::Item>;

    /// Nodes that start together do not all begin at once.
    fn on_start(&mut self, cx: &mut Context<'_, Self>) {
        let first = cx.rng.between(Duration::ZERO, self.config.every);
        cx.set(Timer::Cycle, first);
    }

    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Self::Message) {
        match (message, from.path.stream()) {
            (Message::Give(item), _) => self.on_give(cx, item),
            (message, Some(stream)) => self.on_word(cx, from, stream, message),
            (message, None) => self.on_packet(cx, from, message),
        }
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self>, timer: Timer) {
        match timer {
            Timer::Cycle => {}
            Timer::Close => return self.close_done(cx),
            Timer::Fetch => return self.fetch_on(cx),
        }
        self.said = 0;
        self.ledger.expire(cx.wall);
        cx.set(Timer::Cycle, self.config.every);
        if !self.pace.next(all(&self.ledger).prints, self.config.rest) {
            return;
        }
        let mut peers = Vec::new();
        cx.pick(1, &|_| false, &mut peers);
        peers.into_iter().for_each(|peer| self.compare(cx, peer));
    }

    fn on_peer(&mut self, _: &mut Context<'_, Self>, _: PeerId, change: Change) {
        if change == Change::Up {
            self.pace.wake();
        }
    }

    fn on_stream(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, what: StreamNews) {
        match what {
            StreamNews::Opened => {
                self.sessions.iter_mut().filter(|session| session.stream == stream).for_each(Session::opened);
                cx.wake(stream);
            }
            StreamNews::Closed(_) => {
                self.sessions.retain(|session| session.stream != stream);
                self.donor_is_gone(cx, stream);
            }
        }
    }

    fn fill(&mut self, cx: &mut Context<'_, Self>, to: Outlet, room: &mut Room<'_, Self::Message>) {
        if let Outlet::Stream(stream) = to {
            self.fill_stream(cx, stream, room);
        }
    }
}
