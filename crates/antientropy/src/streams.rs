//! What no packet holds, and what is more than a burst of them, goes by stream: long items, most of a sketch, all that an empty
//! node lacks.

use crate::antientropy::{AntiEntropy, Timer};
use crate::message::Message;
use crate::session::Session;
use crate::turn::{Rest, To};
use bruit_kit::{Ledger, Version};
use bruit_proto::{Class, Context, Duration, Origin, PeerId, Room, StreamId, Wire};

/// The longest silence on a stream. Who answers does so at once, and a full buffer of 64 KiB leaves within it by the slowest link.
const SILENCE: Duration = Duration::from_secs(10);
/// A stream of others that lasts longer gives way to a new one: ten million items take two minutes, and what breaks off goes on.
const LONGEST: Duration = Duration::from_secs(600);

impl<L: Ledger> AntiEntropy<L>
where
    L::Key: Wire,
    L::Item: Wire,
{
    /// Sends these versions to a peer by stream, without comparing first. Returns false if all streams are busy.
    pub fn push(
        &mut self,
        cx: &mut Context<'_, Self>,
        peer: PeerId,
        versions: impl IntoIterator<Item = Version<L::Key>>,
    ) -> bool {
        let Some(stream) = self.talk_to(cx, peer).map(|session| session.stream) else { return false };
        self.leave(cx, To::Stream(stream), Rest { words: Vec::new(), items: versions.into_iter().collect() });
        true
    }

    /// Whether a session is running on this stream.
    pub fn has_stream(&self, stream: StreamId) -> bool {
        self.sessions.iter().any(|session| session.stream == stream)
    }

    /// Leaves to a stream what a turn did not say: to the one that it came on, or one to that peer.
    pub(crate) fn leave(&mut self, cx: &mut Context<'_, Self>, to: To, rest: Rest<L>) {
        if rest.words.is_empty() && rest.items.is_empty() {
            return;
        }
        let session = match to {
            To::Stream(stream) => self.sessions.iter_mut().find(|session| session.stream == stream),
            To::Peer(peer) | To::Path(_, Some(peer)) => self.talk_to(cx, peer),
            To::Path(_, None) => None,
        };
        let Some(session) = session else {
            self.counters.crowded += 1;
            return;
        };
        let (stream, lost) = (session.stream, session.add(rest));
        self.counters.crowded += lost;
        cx.wake(stream);
    }

    /// A stream on which something can be said to this peer now: there is one, or it is opened, if there are not too many.
    fn talk_to(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) -> Option<&mut Session<L>> {
        let at = self.sessions.iter().position(|session| session.peer == Some(peer) && session.speaks());
        let at = at.or_else(|| self.open(cx, peer));
        at.map(|at| &mut self.sessions[at])
    }

    /// Opens a stream; its place among all.
    pub(crate) fn open(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) -> Option<usize> {
        if self.sessions.iter().filter(|session| session.ours).count() >= self.config.streams {
            return None;
        }
        let stream = cx.open(peer, Class::Bulk, SILENCE);
        cx.label(stream, "anti-entropy");
        self.counters.opened += 1;
        self.sessions.push(Session::new(stream, Some(peer), true, cx.now));
        Some(self.sessions.len() - 1)
    }

    /// Whether there is a session on this stream: a new one of somebody else is admitted if there is room.
    fn attends(&mut self, cx: &mut Context<'_, Self>, from: Origin, stream: StreamId) -> bool {
        if self.has_stream(stream) {
            return true;
        }
        self.sessions.retain(|session| {
            let lasts = session.ours || cx.now.since(session.begun) < LONGEST;
            if !lasts {
                cx.close(session.stream);
            }
            lasts
        });
        let room = self.sessions.iter().filter(|session| !session.ours).count() < self.config.streams;
        if room {
            self.counters.answered += 1;
            self.sessions.push(Session::new(stream, from.peer, false, cx.now));
        } else {
            self.counters.refused += 1;
            cx.reply(from.path, Message::Over(false));
            cx.close(stream);
        }
        room
    }

    /// A word that came by stream.
    pub(crate) fn on_word(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        stream: StreamId,
        message: Message<L::Key, L::Item>,
    ) {
        if !self.attends(cx, from, stream) {
            return;
        }
        let Some(session) = self.sessions.iter_mut().find(|session| session.stream == stream) else { return };
        match message {
            Message::Items(items) => {
                items.iter().for_each(|item| session.on_received(item));
                self.fetched(stream, items.len() as u64);
                items.into_iter().for_each(|item| self.on_give(cx, item));
            }
            Message::Piece { at, size, bytes } => match session.on_piece(self.config.item, at, size, &bytes) {
                Ok(None) => {}
                Ok(Some(item)) => {
                    session.on_received(&item);
                    self.counters.long += 1;
                    self.fetched(stream, 1);
                    self.on_give(cx, item);
                }
                Err(why) => cx.reject(from, why),
            },
            // Who lacks most itself would pass for whole.
            Message::Fetch(_) if self.fetching.is_some() => self.counters.refused += 1,
            Message::Fetch(span) => {
                self.counters.served += 1;
                session.give_all(span);
            }
            Message::Upto { .. } if !session.ours => cx.reject(from, "transfer progress that was not requested"),
            Message::Upto { upto, sum } => {
                let received = session.received();
                self.on_upto(cx, stream, upto, sum, received);
            }
            Message::Over(spoke) => {
                session.over(spoke);
                cx.wake(stream);
            }
            message => self.on_packet(cx, from, message),
        }
    }

    /// A stream has credit.
    pub(crate) fn fill_stream(
        &mut self,
        cx: &mut Context<'_, Self>,
        stream: StreamId,
        room: &mut Room<'_, Message<L::Key, L::Item>>,
    ) {
        let Some(session) = self.sessions.iter_mut().find(|session| session.stream == stream) else { return };
        let filled = session.fill(&self.ledger, &self.config, room);
        self.counters.given += filled.given;
        self.counters.streamed += filled.bytes;
        self.counters.too_long += filled.too_long;
        if session.is_done() {
            cx.set(Timer::Close, Duration::ZERO);
        }
    }

    /// Closes my side of the streams on which all is said.
    pub(crate) fn close_done(&mut self, cx: &mut Context<'_, Self>) {
        self.sessions.iter_mut().filter(|session| session.is_done()).for_each(|session| {
            session.shut();
            cx.close(session.stream);
        });
    }
}
