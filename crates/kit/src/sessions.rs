use bruit_proto::{Duration, PeerId, Rng, Room, StreamId, Time};
use std::collections::VecDeque;

/// Sessions of others answered at once: 4. Each may queue all that a node holds, so their number bounds the memory.
const MAX_ANSWERED: usize = 4;

/// Turns of the other side in one session: 16. Where each side splits by eight what differs, three turns of each single
/// out one item in 8^6 = 262,144; then come a list, what was wanted, and the end.
const MAX_TURNS: u8 = 16;

/// Two calls cross that begin this close together: a second is three slow round trips. An older call of ours that nobody
/// has answered met a cut, and the other's may be the one that gets through.
const AT_ONCE: Duration = Duration::from_secs(1);

/// How often sessions begin, and how long they last.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The shortest time between two sessions of ours.
    pub every: Duration,
    /// The longest such time: it doubles with each session that moved nothing.
    pub every_max: Duration,
    /// How long one of ours may go without an answer. It keeps the next one waiting, and others that call.
    pub unanswered: Duration,
    /// How long a session may take in all: nobody holds one for ever, silent or not.
    pub longest: Duration,
}

/// The anti-entropy sessions of a node: one of its own at a time, and at most four of others.
///
/// Ours start by `may_begin` and `begin`, others by `admit`; then all go `say`, `give`, `fill`, `hears`, .., `end`, `finish`, `closed`.
/// `S` is what the protocol knows of a session, `W` what it says there, and `I` names an item that it gives.
#[derive(Debug)]
pub struct Sessions<S, W, I> {
    me: PeerId,
    limits: Limits,
    /// Ours first, if there is one.
    open: Vec<Session<S, W, I>>,
    /// None of ours before this.
    next: Time,
    /// How long to wait after one.
    wait: Duration,
}

impl<S: Default, W, I> Sessions<S, W, I> {
    /// None yet, and nothing to wait for.
    pub fn new(me: PeerId, limits: Limits) -> Self {
        Sessions { me, limits, open: Vec::new(), next: Time::ZERO, wait: limits.every }
    }

    /// Whether one of ours may begin: none is under way, and the wait after the last one is over, or this one is `urgent`.
    /// What took too long is given up first.
    pub fn may_begin(&mut self, now: Time, urgent: bool, close: impl FnMut(StreamId)) -> bool {
        if now < self.next && !urgent {
            return false;
        }
        self.expire(now, close);
        self.ours().is_none()
    }

    /// One of ours begins: this stream was just opened to `peer`.
    ///
    /// # Panics
    /// If another is under way: ask [`may_begin`](Sessions::may_begin) first.
    pub fn begin(&mut self, now: Time, stream: StreamId, peer: PeerId) -> &mut Session<S, W, I> {
        assert!(self.ours().is_none(), "one session of ours at a time");
        self.open.insert(0, Session::new(now, stream, Some(peer), Stage::Dialled));
        &mut self.open[0]
    }

    /// One of somebody else's begins, who speaks first; false if there is no room for it. Two that call each other at once
    /// need one session: that of the greater id. What took too long is given up first.
    pub fn admit(&mut self, now: Time, stream: StreamId, peer: Option<PeerId>, close: impl FnMut(StreamId)) -> bool {
        self.expire(now, close);
        let at_once = |ours: &Session<S, W, I>| !ours.is_heard() && now.since(ours.begun) < AT_ONCE;
        let crossing = self.ours().is_some_and(|ours| at_once(ours) && ours.peer == peer);
        let room = !(crossing && peer < Some(self.me)) && self.open.iter().filter(|session| !session.ours).count() < MAX_ANSWERED;
        if room {
            self.open.push(Session::new(now, stream, peer, Stage::Open));
        }
        room
    }

    fn ours(&self) -> Option<&Session<S, W, I>> {
        self.open.first().filter(|session| session.ours)
    }

    fn expire(&mut self, now: Time, mut close: impl FnMut(StreamId)) {
        self.open.retain(|session| {
            let most = if session.ours && !session.is_heard() { self.limits.unanswered } else { self.limits.longest };
            let lasts = now.since(session.begun) < most;
            if !lasts && session.stage != Stage::Shut {
                close(session.stream);
            }
            lasts
        });
    }

    /// The session on this stream.
    pub fn get(&mut self, stream: StreamId) -> Option<&mut Session<S, W, I>> {
        self.open.iter_mut().find(|session| session.stream == stream)
    }

    /// All of them, ours first.
    pub fn iter(&self) -> impl Iterator<Item = &Session<S, W, I>> {
        self.open.iter()
    }

    /// Whether none is under way.
    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Whoever we called is busy: nothing more is said. False if this is none of ours.
    pub fn stop(&mut self, stream: StreamId) -> bool {
        let Some(session) = self.get(stream).filter(|session| session.ours) else { return false };
        session.queue.clear();
        session.end();
        true
    }

    /// Closes my side of those in which all is said, once each.
    pub fn finish(&mut self, mut close: impl FnMut(StreamId)) {
        for session in self.open.iter_mut().filter(|session| session.is_done()) {
            session.stage = Stage::Shut;
            close(session.stream);
        }
    }

    /// It is over. After one of ours the next must wait, longer each time that nothing moved; and up to half as long again,
    /// so that nodes that were cut off together do not call together.
    pub fn closed(&mut self, now: Time, stream: StreamId, rng: &mut Rng) -> Option<Session<S, W, I>> {
        let at = self.open.iter().position(|session| session.stream == stream)?;
        let session = self.open.remove(at);
        if session.ours {
            self.wait = if session.moved { self.limits.every } else { (2 * self.wait).min(self.limits.every_max) };
            self.next = now + rng.between(self.wait, self.wait + self.wait / 2);
        }
        Some(session)
    }
}

/// How far a session is, on my side.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    /// The other side has not answered the dial.
    Dialled,
    /// Both sides speak.
    Open,
    /// Nothing will be added to the queue.
    SaidAll,
    /// My side is closed.
    Shut,
}

#[derive(Debug)]
enum Outgoing<W, I> {
    Word(W),
    Item(I),
}

/// One session, in which two nodes find out what differs between them and give each other what is lacking.
#[derive(Debug)]
pub struct Session<S, W, I> {
    /// Who is on the other side, as far as it said so.
    pub peer: Option<PeerId>,
    /// Whether something moved, in either direction.
    pub moved: bool,
    /// What the protocol knows of this session.
    pub state: S,
    ours: bool,
    stream: StreamId,
    begun: Time,
    heard: u8,
    queue: VecDeque<Outgoing<W, I>>,
    stage: Stage,
}

impl<S: Default, W, I> Session<S, W, I> {
    fn new(begun: Time, stream: StreamId, peer: Option<PeerId>, stage: Stage) -> Self {
        let (ours, queue) = (stage == Stage::Dialled, VecDeque::new());
        Session { peer, moved: false, state: S::default(), ours, stream, begun, heard: 0, queue, stage }
    }

    /// Whether this node began it.
    pub fn is_ours(&self) -> bool {
        self.ours
    }

    /// Whether this node has yet to say its first word.
    pub fn is_dialled(&self) -> bool {
        self.stage == Stage::Dialled
    }

    /// Whether the other side has had a turn.
    pub fn is_heard(&self) -> bool {
        self.heard > 0
    }

    /// Whether nothing waits to be said.
    pub fn is_silent(&self) -> bool {
        self.queue.is_empty()
    }

    /// Whether all is said, and my side is to be closed.
    pub fn is_done(&self) -> bool {
        self.stage == Stage::SaidAll && self.is_silent()
    }

    /// The other side has a turn. False if it is not due, before my first word or after my last, or if there were too many.
    pub fn hears(&mut self) -> bool {
        let due = self.stage == Stage::Open && self.heard < MAX_TURNS;
        self.heard += u8::from(due);
        due
    }

    /// Says this, after what waits already.
    pub fn say(&mut self, word: W) {
        self.queue.push_back(Outgoing::Word(word));
        self.stage = self.stage.max(Stage::Open);
    }

    /// Gives these, after what waits already. Each is looked up when its turn comes.
    pub fn give(&mut self, items: impl IntoIterator<Item = I>) {
        self.queue.extend(items.into_iter().map(Outgoing::Item));
    }

    /// What waits is the last.
    pub fn end(&mut self) {
        self.stage = self.stage.max(Stage::SaidAll);
    }

    /// Says what waits, as far as there is room, and returns the items given. One that `item` does not find is passed over.
    pub fn fill<M>(&mut self, room: &mut Room<'_, M>, word: impl Fn(&W) -> M, item: impl Fn(&I) -> Option<M>) -> Vec<I> {
        let mut given = Vec::new();
        while let Some(next) = self.queue.front() {
            let message = match next {
                Outgoing::Word(next) => Some(word(next)),
                Outgoing::Item(next) => item(next),
            };
            let found = message.is_some();
            if message.is_some_and(|message| room.offer(message).is_err()) {
                break;
            }
            if let Some(Outgoing::Item(item)) = self.queue.pop_front().filter(|_| found) {
                given.push(item);
            }
        }
        self.moved |= !given.is_empty();
        given
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_proto::Offer;

    const S: Duration = Duration::from_secs(1);
    const LIMITS: Limits = Limits {
        every: S,
        every_max: Duration::from_secs(5),
        unanswered: Duration::from_secs(2),
        longest: Duration::from_secs(60),
    };

    type Subject = Sessions<(), u32, u32>;

    fn sessions() -> Subject {
        Sessions::new(PeerId(5), LIMITS)
    }

    fn at(seconds: u64) -> Time {
        Time::ZERO + S * seconds as u32
    }

    /// Somebody calls; whether it is answered, and what was given up for it.
    fn call(sessions: &mut Subject, now: Time, stream: u64, peer: u64) -> (bool, Vec<u64>) {
        let mut closed = Vec::new();
        (sessions.admit(now, StreamId(stream), Some(PeerId(peer)), |stream| closed.push(stream.0)), closed)
    }

    struct Few(Vec<u32>, usize);

    impl Offer<u32> for Few {
        fn offer(&mut self, message: u32) -> Result<(), u32> {
            self.1 = self.1.checked_sub(1).ok_or(message)?;
            self.0.push(message);
            Ok(())
        }
        fn left(&self) -> usize {
            self.1
        }
    }

    /// Says what waits into room for so many; what was said, and the items among it.
    fn fill(session: &mut Session<(), u32, u32>, most: usize) -> (Vec<u32>, Vec<u32>) {
        let mut room = Few(Vec::new(), most);
        let given = session.fill(&mut Room::new(&mut room), |word| *word, |item| (*item != 13).then_some(*item));
        (room.0, given)
    }

    #[test]
    fn the_next_waits_longer_each_time_that_nothing_moved() {
        let (mut sessions, mut rng, mut now) = (sessions(), Rng::seeded(1), at(1));
        for (moved, wait) in [(false, 2), (false, 4), (false, 5), (false, 5), (true, 1), (false, 2)] {
            assert!(sessions.may_begin(now, false, |_| ()));
            sessions.begin(now, StreamId(1), PeerId(2)).moved = moved;
            assert!(!sessions.may_begin(now, true, |_| ()), "one at a time");
            assert!(sessions.closed(now, StreamId(1), &mut rng).is_some_and(|session| session.is_ours()));
            assert!(!sessions.may_begin(now + S * wait - S / 1000, false, |_| ()), "{wait} s");
            assert!(sessions.may_begin(now, true, |_| ()), "what is urgent does not wait");
            now = now + S * wait * 3 / 2;
        }
    }

    #[test]
    fn of_two_that_call_each_other_the_greater_id_is_answered() {
        for (peer, answered) in [(4, false), (6, true)] {
            let mut sessions = sessions();
            sessions.begin(at(1), StreamId(1), PeerId(peer));
            assert_eq!(call(&mut sessions, at(1), 2, peer), (answered, vec![]));
            assert_eq!(call(&mut sessions, at(1), 3, 3), (true, vec![]), "this one was not called");
            assert_eq!(call(&mut sessions, at(2), 4, peer), (true, vec![]), "ours may have met a cut");
            assert_eq!(call(&mut sessions, at(3), 5, peer), (true, vec![1]), "and did");
        }
    }

    #[test]
    fn others_are_few_and_hold_nobody_up_for_ever() {
        let mut sessions = sessions();
        let answered = |sessions: &mut Subject, now| (10..20).filter(|i| call(sessions, now, *i, *i).0).count();
        assert_eq!(answered(&mut sessions, at(1)), 4);
        assert_eq!(call(&mut sessions, at(60), 30, 2), (false, vec![]));
        assert_eq!(call(&mut sessions, at(61), 30, 2), (true, vec![10, 11, 12, 13]));
        assert!(sessions.closed(at(61), StreamId(30), &mut Rng::seeded(1)).is_some() && sessions.is_empty());
        assert!(sessions.may_begin(at(61), false, |_| ()), "theirs cost no wait");
    }

    #[test]
    fn what_waits_is_said_in_order_and_what_is_gone_is_passed_over() {
        let mut sessions = sessions();
        let session = sessions.begin(at(1), StreamId(1), PeerId(2));
        assert!(session.is_dialled() && !session.hears());
        session.say(1);
        session.give([13]);
        assert_eq!((fill(session, 9), session.moved), ((vec![1], vec![]), false));
        session.give([7, 13, 8]);
        session.say(2);
        session.end();
        assert_eq!((fill(session, 1), session.moved), ((vec![7], vec![7]), true));
        assert!(!session.is_done());
        assert_eq!(fill(session, 9), (vec![8, 2], vec![8]));
        let mut closed = Vec::new();
        (0..2).for_each(|_| sessions.finish(|stream| closed.push(stream)));
        assert_eq!(closed, [StreamId(1)], "once");
    }

    #[test]
    fn nobody_is_heard_without_end() {
        let mut sessions = sessions();
        let session = sessions.begin(at(1), StreamId(1), PeerId(2));
        session.say(1);
        assert_eq!((0..100).filter(|_| session.hears()).count(), 16);
        assert!(sessions.stop(StreamId(1)) && !sessions.stop(StreamId(2)));
        assert!(sessions.iter().all(Session::is_done), "unsaid");
    }
}
