use bruit_proto::{Duration, PeerId, Rng, Room, StreamId, Time};
use std::collections::VecDeque;

/// The maximum number of concurrent inbound sessions. Each may queue all of a node's items, so this
/// bounds memory use.
const MAX_INBOUND: usize = 4;

/// The maximum number of turns that the peer may take in one session. If each side splits a
/// differing range eight ways, three turns each isolate one item among 8^6 = 262,144. The list, the
/// requested items and the end of the session follow.
const MAX_TURNS: u8 = 16;

/// Sessions that two nodes open to each other within this time, three slow round trips, count as
/// simultaneous. An older unanswered outbound session has probably hit a partition, so the peer's
/// session may be the only one that works.
const SIMULTANEOUS_OPEN_WINDOW: Duration = Duration::from_secs(1);

/// The intervals and timeouts of anti-entropy sessions.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The minimum interval between outbound sessions.
    pub min_interval: Duration,
    /// The maximum interval between outbound sessions. The interval doubles after each session that
    /// transfers nothing.
    pub max_interval: Duration,
    /// The timeout for the first response to an outbound session, which meanwhile delays the next
    /// one and may block inbound ones.
    pub response_timeout: Duration,
    /// The maximum duration of a session, so that a peer cannot hold one open indefinitely, whether
    /// idle or active. Only [`Session::renew`] extends it.
    pub max_duration: Duration,
}

/// The anti-entropy sessions of a node: at most one outbound and four inbound.
///
/// An outbound session starts with `may_begin` and `begin`, and an inbound one with `admit`. Each
/// turn then uses `accept_turn`, `queue_message`, `queue_items` and `fill`. A session ends with
/// `end`, `finish` and `closed`.
///
/// `S` is the protocol's state for a session, `W` is its control message, and `I` identifies an
/// item to transfer.
#[derive(Debug)]
pub struct Sessions<S, W, I> {
    me: PeerId,
    limits: Limits,
    /// The active sessions. The outbound one, if any, comes first.
    open: Vec<Session<S, W, I>>,
    /// The earliest start of the next outbound session.
    next: Time,
    /// The current interval between outbound sessions, before jitter.
    interval: Duration,
}

impl<S: Default, W, I> Sessions<S, W, I> {
    /// Creates an empty set of sessions. An outbound session may begin immediately.
    pub fn new(me: PeerId, limits: Limits) -> Self {
        Sessions { me, limits, open: Vec::new(), next: Time::ZERO, interval: limits.min_interval }
    }

    /// Returns whether an outbound session may begin: none is active, and the interval has elapsed
    /// or the session is `urgent`. Sessions that have timed out are dropped first, and their
    /// streams passed to `close`.
    pub fn may_begin(&mut self, now: Time, urgent: bool, close: impl FnMut(StreamId)) -> bool {
        if now < self.next && !urgent {
            return false;
        }
        self.expire(now, close);
        self.outbound().is_none()
    }

    /// Begins an outbound session on a stream that was just opened to `peer`.
    ///
    /// # Panics
    /// If an outbound session is already active. Check [`may_begin`](Sessions::may_begin) first.
    pub fn begin(&mut self, now: Time, stream: StreamId, peer: PeerId) -> &mut Session<S, W, I> {
        assert!(self.outbound().is_none(), "an outbound session is already active");
        self.open.insert(0, Session::new(now, stream, Some(peer), Stage::Connecting));
        &mut self.open[0]
    }

    /// Admits an inbound session, in which the peer sends first. Returns `false` if it is refused.
    ///
    /// A session is refused if too many are active. If two nodes open sessions to each other
    /// simultaneously, only the one opened by the greater id is admitted. Sessions that have timed
    /// out are dropped first, and their streams passed to `close`.
    pub fn admit(
        &mut self,
        now: Time,
        stream: StreamId,
        peer: Option<PeerId>,
        close: impl FnMut(StreamId),
    ) -> bool {
        self.expire(now, close);
        let is_simultaneous = |outbound: &Session<S, W, I>| {
            !outbound.has_peer_responded() && now.since(outbound.started) < SIMULTANEOUS_OPEN_WINDOW
        };
        let crossing = self
            .outbound()
            .is_some_and(|outbound| is_simultaneous(outbound) && outbound.peer == peer);
        let is_admitted = !(crossing && peer < Some(self.me))
            && self.open.iter().filter(|session| !session.outbound).count() < MAX_INBOUND;
        if is_admitted {
            self.open.push(Session::new(now, stream, peer, Stage::Open));
        }
        is_admitted
    }

    fn outbound(&self) -> Option<&Session<S, W, I>> {
        self.open.first().filter(|session| session.outbound)
    }

    fn expire(&mut self, now: Time, mut close: impl FnMut(StreamId)) {
        self.open.retain(|session| {
            let timeout = if session.outbound && !session.has_peer_responded() {
                self.limits.response_timeout
            } else {
                self.limits.max_duration
            };
            let is_active = now.since(session.renewed) < timeout;
            if !is_active && session.stage != Stage::Closed {
                close(session.stream);
            }
            is_active
        });
    }

    /// Returns the session on `stream`.
    pub fn get(&mut self, stream: StreamId) -> Option<&mut Session<S, W, I>> {
        self.open.iter_mut().find(|session| session.stream == stream)
    }

    /// Iterates over the active sessions, starting with the outbound one.
    pub fn iter(&self) -> impl Iterator<Item = &Session<S, W, I>> {
        self.open.iter()
    }

    /// Returns whether no session is active.
    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Aborts the outbound session because the peer is busy, discarding its queue. Returns `false`
    /// if `stream` is not that session.
    pub fn stop(&mut self, stream: StreamId) -> bool {
        let Some(session) = self.get(stream).filter(|session| session.outbound) else {
            return false;
        };
        session.queue.clear();
        session.end();
        true
    }

    /// Calls `close` once for each session that has ended and has sent its entire queue.
    pub fn finish(&mut self, mut close: impl FnMut(StreamId)) {
        for session in self.open.iter_mut().filter(|session| session.is_done()) {
            session.stage = Stage::Closed;
            close(session.stream);
        }
    }

    /// Removes and returns the session whose stream has closed.
    ///
    /// After an outbound session, this schedules the next one, backing off if nothing was
    /// transferred. It adds up to 50% jitter, so that nodes that were partitioned together do not
    /// all reconnect at once.
    pub fn closed(
        &mut self,
        now: Time,
        stream: StreamId,
        rng: &mut Rng,
    ) -> Option<Session<S, W, I>> {
        let at = self.open.iter().position(|session| session.stream == stream)?;
        let session = self.open.remove(at);
        if session.outbound {
            self.interval = if session.transferred {
                self.limits.min_interval
            } else {
                (2 * self.interval).min(self.limits.max_interval)
            };
            self.next = now + rng.between(self.interval, self.interval + self.interval / 2);
        }
        Some(session)
    }
}

/// The local side's progress in a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    /// The session is outbound, and its first message is not queued yet.
    Connecting,
    /// Both sides are exchanging messages.
    Open,
    /// Nothing more will be queued.
    Ended,
    /// The local side of the stream is closed.
    Closed,
}

#[derive(Debug)]
enum Outgoing<W, I> {
    Control(W),
    Item(I),
}

/// One anti-entropy session, in which two nodes find their differences and exchange the missing
/// items.
#[derive(Debug)]
pub struct Session<S, W, I> {
    /// The peer's id, if it has identified itself.
    pub peer: Option<PeerId>,
    /// Whether any item was transferred, in either direction.
    pub transferred: bool,
    /// The protocol's state for this session.
    pub state: S,
    outbound: bool,
    stream: StreamId,
    started: Time,
    /// The time from which the timeouts count.
    renewed: Time,
    peer_turns: u8,
    queue: VecDeque<Outgoing<W, I>>,
    stage: Stage,
}

impl<S: Default, W, I> Session<S, W, I> {
    fn new(started: Time, stream: StreamId, peer: Option<PeerId>, stage: Stage) -> Self {
        let outbound = stage == Stage::Connecting;
        let queue = VecDeque::new();
        Session {
            peer,
            transferred: false,
            state: S::default(),
            outbound,
            stream,
            started,
            renewed: started,
            peer_turns: 0,
            queue,
            stage,
        }
    }

    /// Restarts the timeout of a session that makes progress, unless it is older than `max_age`.
    pub fn renew(&mut self, now: Time, max_age: Duration) {
        if now.since(self.started) < max_age {
            self.renewed = now;
        }
    }

    /// Returns the session's stream.
    pub fn stream(&self) -> StreamId {
        self.stream
    }

    /// Returns whether the local node opened the session.
    pub fn is_outbound(&self) -> bool {
        self.outbound
    }

    /// Returns whether the session is outbound and its first message is not queued yet.
    pub fn is_connecting(&self) -> bool {
        self.stage == Stage::Connecting
    }

    /// Returns whether the peer has taken at least one turn.
    pub fn has_peer_responded(&self) -> bool {
        self.peer_turns > 0
    }

    /// Returns whether the send queue is empty.
    pub fn is_queue_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Returns whether the session has ended and sent its entire queue, so that the local side
    /// should be closed.
    pub fn is_done(&self) -> bool {
        self.stage == Stage::Ended && self.is_queue_empty()
    }

    /// Counts a turn of the peer. Returns `false` if it comes before the first local message, after
    /// the end, or exceeds the limit.
    pub fn accept_turn(&mut self) -> bool {
        let due = self.stage == Stage::Open && self.peer_turns < MAX_TURNS;
        self.peer_turns += u8::from(due);
        due
    }

    /// Appends a control message to the send queue.
    pub fn queue_message(&mut self, control: W) {
        self.queue.push_back(Outgoing::Control(control));
        self.stage = self.stage.max(Stage::Open);
    }

    /// Appends items to the send queue. Each is looked up only when it is sent.
    pub fn queue_items(&mut self, items: impl IntoIterator<Item = I>) {
        self.queue.extend(items.into_iter().map(Outgoing::Item));
    }

    /// Marks the session as ended: nothing will be queued after the current contents of the send
    /// queue.
    pub fn end(&mut self) {
        self.stage = self.stage.max(Stage::Ended);
    }

    /// Sends from the queue until `room` is full, and returns the items sent. Items for which
    /// `item` returns `None` are skipped.
    pub fn fill<M>(
        &mut self,
        room: &mut Room<'_, M>,
        control: impl Fn(&W) -> M,
        item: impl Fn(&I) -> Option<M>,
    ) -> Vec<I> {
        let mut sent = Vec::new();
        while let Some(next) = self.queue.front() {
            let message = match next {
                Outgoing::Control(next) => Some(control(next)),
                Outgoing::Item(next) => item(next),
            };
            let found = message.is_some();
            if message.is_some_and(|message| room.offer(message).is_err()) {
                break;
            }
            let outgoing = self.queue.pop_front();
            if found && let Some(Outgoing::Item(item)) = outgoing {
                sent.push(item);
            }
        }
        self.transferred |= !sent.is_empty();
        sent
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_proto::Offer;

    const S: Duration = Duration::from_secs(1);
    const LIMITS: Limits = Limits {
        min_interval: S,
        max_interval: Duration::from_secs(5),
        response_timeout: Duration::from_secs(2),
        max_duration: Duration::from_secs(60),
    };

    type TestSessions = Sessions<(), u32, u32>;

    fn sessions() -> TestSessions {
        Sessions::new(PeerId(5), LIMITS)
    }

    fn at(seconds: u64) -> Time {
        Time::ZERO + S * seconds as u32
    }

    /// Opens an inbound session. Returns whether it was admitted, and the streams that timed out.
    fn admit(sessions: &mut TestSessions, now: Time, stream: u64, peer: u64) -> (bool, Vec<u64>) {
        let mut closed = Vec::new();
        (
            sessions
                .admit(now, StreamId(stream), Some(PeerId(peer)), |stream| closed.push(stream.0)),
            closed,
        )
    }

    struct Buffer(Vec<u32>, usize);

    impl Offer<u32> for Buffer {
        fn offer(&mut self, message: u32) -> Result<(), u32> {
            self.1 = self.1.checked_sub(1).ok_or(message)?;
            self.0.push(message);
            Ok(())
        }
        fn left(&self) -> usize {
            self.1
        }
    }

    /// Sends up to `capacity` messages from the queue. Returns all messages sent, and the items
    /// among them.
    fn fill(session: &mut Session<(), u32, u32>, capacity: usize) -> (Vec<u32>, Vec<u32>) {
        let mut room = Buffer(Vec::new(), capacity);
        let sent = session.fill(
            &mut Room::new(&mut room),
            |control| *control,
            |item| (*item != 13).then_some(*item),
        );
        (room.0, sent)
    }

    #[test]
    fn interval_backs_off_while_nothing_is_transferred() {
        let (mut sessions, mut rng, mut now) = (sessions(), Rng::seeded(1), at(1));
        for (transferred, interval) in
            [(false, 2), (false, 4), (false, 5), (false, 5), (true, 1), (false, 2)]
        {
            assert!(sessions.may_begin(now, false, |_| ()));
            sessions.begin(now, StreamId(1), PeerId(2)).transferred = transferred;
            assert!(!sessions.may_begin(now, true, |_| ()), "one at a time");
            assert!(
                sessions
                    .closed(now, StreamId(1), &mut rng)
                    .is_some_and(|session| session.is_outbound())
            );
            assert!(
                !sessions.may_begin(now + S * interval - S / 1000, false, |_| ()),
                "{interval} s"
            );
            assert!(
                sessions.may_begin(now, true, |_| ()),
                "an urgent session ignores the interval"
            );
            now = now + S * interval * 3 / 2;
        }
    }

    #[test]
    fn simultaneous_open_admits_the_greater_id() {
        for (peer, admitted) in [(4, false), (6, true)] {
            let mut sessions = sessions();
            sessions.begin(at(1), StreamId(1), PeerId(peer));
            assert_eq!(admit(&mut sessions, at(1), 2, peer), (admitted, vec![]));
            assert_eq!(
                admit(&mut sessions, at(1), 3, 3),
                (true, vec![]),
                "there is no outbound session to this peer"
            );
            assert_eq!(
                admit(&mut sessions, at(2), 4, peer),
                (true, vec![]),
                "the outbound session is no longer simultaneous"
            );
            assert_eq!(
                admit(&mut sessions, at(3), 5, peer),
                (true, vec![1]),
                "the outbound session has timed out"
            );
        }
    }

    #[test]
    fn inbound_sessions_are_limited_and_time_out() {
        let mut sessions = sessions();
        let admitted = |sessions: &mut TestSessions, now| {
            (10..20).filter(|i| admit(sessions, now, *i, *i).0).count()
        };
        assert_eq!(admitted(&mut sessions, at(1)), 4);
        assert_eq!(admit(&mut sessions, at(60), 30, 2), (false, vec![]));
        assert_eq!(admit(&mut sessions, at(61), 30, 2), (true, vec![10, 11, 12, 13]));
        assert!(
            sessions.closed(at(61), StreamId(30), &mut Rng::seeded(1)).is_some()
                && sessions.is_empty()
        );
        assert!(
            sessions.may_begin(at(61), false, |_| ()),
            "inbound sessions do not delay outbound ones"
        );
    }

    #[test]
    fn queue_is_sent_in_order_and_missing_items_are_skipped() {
        let mut sessions = sessions();
        let session = sessions.begin(at(1), StreamId(1), PeerId(2));
        assert!(session.is_connecting() && !session.accept_turn());
        session.queue_message(1);
        session.queue_items([13]);
        assert_eq!((fill(session, 9), session.transferred), ((vec![1], vec![]), false));
        session.queue_items([7, 13, 8]);
        session.queue_message(2);
        session.end();
        assert_eq!((fill(session, 1), session.transferred), ((vec![7], vec![7]), true));
        assert!(!session.is_done());
        assert_eq!(fill(session, 9), (vec![8, 2], vec![8]));
        let mut closed = Vec::new();
        (0..2).for_each(|_| sessions.finish(|stream| closed.push(stream)));
        assert_eq!(closed, [StreamId(1)], "the stream is closed only once");
    }

    #[test]
    fn peer_turns_are_limited() {
        let mut sessions = sessions();
        let session = sessions.begin(at(1), StreamId(1), PeerId(2));
        session.queue_message(1);
        assert_eq!((0..100).filter(|_| session.accept_turn()).count(), 16);
        assert!(sessions.stop(StreamId(1)) && !sessions.stop(StreamId(2)));
        assert!(sessions.iter().all(Session::is_done), "`stop` discards the queue");
    }
}
