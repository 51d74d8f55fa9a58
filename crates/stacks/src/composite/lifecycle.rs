//! Connects the lifecycle to membership, whose pings carry its probes and which keeps the missing
//! members.

use super::{Composite, Message, at};
use crate::extension::Extension;
use crate::lifecycle::{Answer, Lifecycle, Offer, Request};
use bruit_proto::{Context, Duration, Origin, Path, PeerId, Peers, Protocol, Wire, mutant};
use bruit_swim::{self as swim, Member, MissingMember, Status, Swim};

/// The maximum size of the records in a list of missing members: half a frame. It shortens only
/// lists with very large tags.
const MAX_LIST_BYTES: usize = 128 * 1024;
/// In a larger cluster, a node does not tell its peers that it stops: it stores only this many.
const MAX_TOLD_OF_STOP: u32 = 256;
/// For this long, a member that has announced its leave may still be running.
const LEAVE_TIME: Duration = Duration::from_secs(2);

impl<Q: Protocol, R: Protocol> Composite<Q, R> {
    /// Runs `f` on the lifecycle, which may read the member list.
    pub(crate) fn in_lifecycle(
        &mut self,
        cx: &mut Context<'_, Self>,
        f: impl FnOnce(&mut Lifecycle, &mut Context<'_, Lifecycle>, &Swim),
    ) {
        let Some(lifecycle) = self.lifecycle.protocol.as_mut() else { return };
        let swim = &self.core.swim;
        cx.with_part::<at::Lifecycle<Self>, _>(
            &mut self.wiring,
            &mut self.lifecycle.rng,
            swim,
            |cx| f(lifecycle, cx, swim),
        );
    }

    /// Notifies a searching lifecycle of a ping, unless its sender is a live member.
    pub(super) fn report_ping_of_unknown_peer(&mut self, cx: &mut Context<'_, Self>, from: Origin) {
        let is_searching = self.lifecycle.get().is_some_and(Lifecycle::is_searching);
        if is_searching && from.peer.is_none_or(|peer| !self.core.swim.contains(peer)) {
            self.call_lifecycle(cx, |lifecycle, cx| {
                lifecycle.on_ping_of_unknown_peer(from, cx.now)
            });
        }
    }

    pub(super) fn on_lifecycle_request(&mut self, cx: &mut Context<'_, Self>, request: Request) {
        match request {
            Request::Ping { to, seq, stream } => {
                let ping =
                    Message::Swim(swim::Message::Ping { seq, digest: self.core.swim.digest() });
                match stream {
                    // A stream that could not be opened reports that by itself.
                    Some(stream) => _ = cx.write(stream, ping),
                    None => cx.send(to, ping),
                }
            }
            Request::Reconcile(peer) => self.call_swim(cx, |swim, cx| swim.reconcile(cx, peer)),
            Request::Merging(peer) => self.core.swim.note_merge(peer),
            Request::StoreMembers => self.call_swim(cx, |swim, cx| swim.store_members(cx)),
            Request::Tell { to, answer } => {
                self.offer_missing(cx, to);
                cx.send(to, Message::Lifecycle(answer));
            }
            Request::Reply { path, answer } => self.reply_to_probe(cx, path, answer),
            Request::Introduce { path, is_reply } => {
                if let Some(lifecycle) = self.lifecycle.get_mut() {
                    cx.reply(path, Message::Extension(lifecycle.introduction(is_reply)));
                }
                if let Some(stream) = path.stream() {
                    cx.close(stream);
                }
            }
            Request::OfferMissing(to) => self.offer_missing(cx, to),
            Request::FetchMissing(stream) => {
                _ = cx.write(stream, Message::Extension(Extension::MissingRequest))
            }
            Request::ConfirmMissing { to, digest } => {
                cx.send(
                    to,
                    Message::Extension(Extension::MissingConfirmed {
                        missing: digest,
                        live: self.core.swim.digest(),
                    }),
                );
            }
        }
    }

    pub(super) fn on_init_request(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        token: u16,
        sent_ms: u64,
    ) {
        if let Some((lifecycle, asker)) = self.lifecycle.get_mut().zip(from.peer) {
            let vote = lifecycle.vote(asker, self.core.swim.me().id(), cx.now);
            cx.reply(from.path, Message::Extension(Extension::InitAnswer { token, sent_ms, vote }));
        }
        if let Some(stream) = from.path.stream() {
            cx.close(stream);
        }
    }

    /// Tells the members that this node stops, so that those that stop with it do not wait for it
    /// after a restart.
    pub(crate) fn announce_stop(&self, cx: &mut Context<'_, Self>) {
        let swim = &self.core.swim;
        if swim.is_partial() || swim.has_lost_name() || swim.len() > MAX_TOLD_OF_STOP {
            return;
        }
        let now = cx.now;
        let may_run = |member: &&Member| {
            member.is_live() || (member.status == Status::Left && now < member.since + LEAVE_TIME)
        };
        for member in swim.members().skip(1).filter(may_run) {
            cx.send(member.id(), self.stopping());
        }
    }

    fn stopping(&self) -> Message<Q::Message, R::Message> {
        Message::Extension(Extension::Stopping { session: self.core.swim.me().record.session() })
    }

    /// A node that stops too answers, in case its own announcement was lost.
    pub(super) fn on_stopping(&mut self, cx: &mut Context<'_, Self>, from: Origin, session: u64) {
        let sender = self.live_sender(from).filter(|_| !mutant("stopping peer is stored as live"));
        if sender.is_some_and(|peer| self.core.swim.note_stopping(peer, session))
            && self.lifecycle.get().is_some_and(|lifecycle| lifecycle.is_stopping)
        {
            cx.reply(from.path, self.stopping());
        }
    }

    fn missing_offer(&self) -> Option<Message<Q::Message, R::Message>> {
        self.lifecycle.get()?.missing_offer(&self.core.swim).map(Message::Extension)
    }

    fn offer_missing(&self, cx: &mut Context<'_, Self>, to: PeerId) {
        if let Some(offer) = self.missing_offer() {
            cx.send(to, offer);
        }
    }

    /// The offer precedes the answer in the same packet or frame, so a joiner has it before it is
    /// confirmed.
    fn reply_to_probe(&self, cx: &mut Context<'_, Self>, path: Path, answer: Answer) {
        if let Some(offer) = self.missing_offer() {
            cx.reply(path, offer);
        }
        cx.reply(path, Message::Lifecycle(answer));
        if let Some(stream) = path.stream() {
            cx.close(stream);
        }
    }

    /// Returns the sender of a message if it is a live member, and this node has full membership.
    fn live_sender(&self, from: Origin) -> Option<PeerId> {
        from.peer.filter(|peer| self.core.swim.full_membership().contains(*peer))
    }

    pub(super) fn on_missing_digest(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        digest: u32,
        needs_witness: bool,
    ) {
        if let Some(peer) = self.live_sender(from) {
            self.in_lifecycle(cx, |lifecycle, cx, swim| {
                lifecycle.on_missing_offer(cx, swim, Offer { peer, digest, needs_witness })
            });
        }
    }

    pub(super) fn on_missing_request(&mut self, cx: &mut Context<'_, Self>, from: Origin) {
        let Some(stream) = from.path.stream() else {
            return cx.reject(from, "membership sync message in a datagram instead of a stream");
        };
        let mut list = self.core.swim.missing_list(cx.now);
        let mut bytes = 0;
        list.retain(|member| {
            bytes += member.record.size();
            bytes <= MAX_LIST_BYTES
        });
        cx.reply(from.path, Message::Extension(Extension::MissingList(list)));
        cx.close(stream);
    }

    pub(super) fn on_missing_list(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        list: Vec<MissingMember>,
    ) {
        let Some(stream) = from.path.stream() else {
            return cx.reject(from, "membership sync message in a datagram instead of a stream");
        };
        cx.close(stream);
        self.call_lifecycle(cx, |lifecycle, cx| lifecycle.on_missing_list(cx, stream, list));
    }

    pub(super) fn on_missing_confirmed(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        missing: u32,
        live: u32,
    ) {
        if let Some(peer) = self.live_sender(from)
            && self.core.swim.missing_digest() == Some(missing)
        {
            self.in_lifecycle(cx, |lifecycle, _, swim| {
                lifecycle.on_missing_confirmed(swim, peer, live)
            });
        }
    }
}
