use crate::compare::Answer;
use crate::config::Config;
use crate::entry::EntryId;
use crate::history::{Event, History, Timer};
use crate::message::{Message, Turn};
use bruit_kit::{Limits, Session, Sessions};
use bruit_proto::{Class, Context, Duration, Origin, PeerId, Room, StreamId, Why};

/// A call that nobody has answered for so long met a cut; another may get through. By satellite two round trips, the dial and the
/// first word, take 2.4 s.
const UNANSWERED: Duration = Duration::from_secs(4);

/// Sessions in turns. Each queues entries to give, at most a book and what a turn may want, 10,000 + 4,096 ids of 24 bytes,
/// 340 KB; then one turn.
///
/// ```text
///   opener                                         other
///   turn: sum of the older, the newest listed -->
///                                             <--  entries that the opener lacks
///                                             <--  turn: sums of eighths of what differs, lists, wants
///   entries; turn: sums of eighths of those   -->
///                                             <--  entries; an empty turn: nothing left; close
///   close                                     -->
/// ```
pub(crate) type TurnSessions = Sessions<(), Turn, EntryId>;

pub(crate) fn sessions(me: PeerId, config: &Config) -> TurnSessions {
    let Config { every, every_max, longest, .. } = *config;
    Sessions::new(me, Limits { every, every_max, unanswered: UNANSWERED, longest })
}

/// My turn, after the entries that the other lacks. An empty one is my last.
fn speak(session: &mut Session<(), Turn, EntryId>, answer: Answer) {
    let Answer { give, ranges, want, .. } = answer;
    let turn = Turn { checkpoint: None, ranges, want };
    let last = turn.is_last();
    session.give(give);
    session.say(turn);
    if last {
        session.end();
    }
}

impl History {
    /// Begins a session, unless one of ours is under way or, if it is not `urgent`, was a while ago.
    pub(crate) fn ask(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, urgent: bool) {
        if self.sessions.may_begin(cx.now, urgent, |stream| cx.close(stream)) {
            self.counters.asked += 1;
            let stream = cx.open(peer, Class::Bulk, self.config.silence);
            cx.label(stream, "history sync");
            self.sessions.begin(cx.now, stream, peer);
        }
    }

    pub(crate) fn on_opened(&mut self, cx: &mut Context<'_, Self>, stream: StreamId) {
        if let Some(session) = self.sessions.get(stream).filter(|session| session.is_dialled()) {
            speak(session, Answer::opening(&self.book));
            cx.wake(stream);
        }
    }

    /// A word of a session.
    pub(crate) fn on_word(&mut self, cx: &mut Context<'_, Self>, from: Origin, stream: StreamId, message: Message) {
        match message {
            Message::Turn(turn) => self.on_turn(cx, from, stream, &turn),
            Message::Entry(entry) => {
                if self.sessions.get(stream).is_none() {
                    return cx.reject(from, "an entry in no conversation");
                }
                let news = self.learn(cx, from, entry);
                if let Some(session) = self.sessions.get(stream) {
                    session.moved |= news;
                }
            }
            Message::Busy if self.sessions.stop(stream) => cx.set(Timer::Finish, Duration::ZERO),
            Message::Busy => cx.reject(from, "busy, but nobody asked"),
            Message::Digest(_) => cx.reject(from, "part of a packet in a conversation"),
        }
    }

    fn on_turn(&mut self, cx: &mut Context<'_, Self>, from: Origin, stream: StreamId, turn: &Turn) {
        if self.sessions.get(stream).is_none() && !self.admit(cx, from, stream) {
            return;
        }
        // Nobody is answered before it took the last answer, so nothing piles up.
        if !self.sessions.get(stream).is_some_and(|session| session.is_silent() && session.hears()) {
            return cx.reject(from, "a turn out of turn");
        }
        let adopted = turn.checkpoint.is_some_and(|checkpoint| self.book.adopt(checkpoint));
        if adopted {
            self.counters.adopted += 1;
            self.journal.checkpoint();
            self.flush(cx);
        }
        let Some(session) = self.sessions.get(stream) else { return };
        session.moved |= adopted;
        if turn.is_last() {
            session.end();
            cx.set(Timer::Finish, Duration::ZERO);
        } else {
            speak(session, Answer::to(&self.book, turn));
            cx.wake(stream);
        }
    }

    /// A session of somebody else begins, if there is room for it.
    fn admit(&mut self, cx: &mut Context<'_, Self>, from: Origin, stream: StreamId) -> bool {
        if self.sessions.admit(cx.now, stream, from.peer, |stream| cx.close(stream)) {
            self.counters.answered += 1;
            return true;
        }
        self.counters.turned_away += 1;
        cx.reply(from.path, Message::Busy);
        cx.close(stream);
        false
    }

    /// A session has credit. A turn takes the checkpoint of the moment along.
    pub(crate) fn fill_stream(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, room: &mut Room<'_, Message>) {
        let (Some(session), book) = (self.sessions.get(stream), &self.book) else { return };
        let turn = |turn: &Turn| Message::Turn(Turn { checkpoint: book.checkpoint(), ..turn.clone() });
        let given = session.fill(room, turn, |id| book.get(id).cloned().map(Message::Entry));
        if session.is_done() {
            cx.set(Timer::Finish, Duration::ZERO);
        }
        self.counters.given += given.len() as u64;
        if let Some(id) = self.unshared.take_if(|id| given.contains(id)) {
            cx.notify(Event::Shared(id));
        }
    }

    pub(crate) fn on_closed(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, why: Why) {
        let Some(session) = self.sessions.closed(cx.now, stream, cx.rng) else { return };
        self.met |= why == Why::Done && session.is_heard();
        self.counters.failed += u64::from(session.is_ours() && why != Why::Done);
    }
}
