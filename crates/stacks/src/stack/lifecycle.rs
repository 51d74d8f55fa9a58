//! Connects the lifecycle to membership, whose pings carry its probes and which keeps the missing
//! members.

use super::{Cx, Message, Protocols, Stack, part};
use crate::arrival::Runs;
use crate::lifecycle::{self, Answer, Lifecycle, Offer, Request};
use bruit_proto::{Context, Duration, Origin, Path, PeerId, Peers, Wire, mutant};
use bruit_swim::{self as swim, Member, MissingMember, Status, Swim};

/// The maximum size of the records in a list of missing members: half a frame. It shortens only
/// lists with very large tags.
const MAX_LIST_BYTES: usize = 128 * 1024;
/// In a larger cluster, a node does not tell its peers that it stops: it stores only this many.
const MAX_TOLD_OF_STOP: u32 = 256;
/// For this long, a member that has announced its leave may still be running.
const LEAVE_TIME: Duration = Duration::from_secs(2);

impl Protocols {
    /// Runs `f` on the lifecycle, which may read the member list.
    pub(crate) fn with_lifecycle<T>(
        &mut self,
        cx: Cx<'_, '_>,
        f: impl FnOnce(&mut Lifecycle, &mut Context<'_, Lifecycle>, &Swim) -> T,
    ) -> T {
        let Protocols { lifecycle, swim, wiring, rngs, .. } = self;
        cx.with_part::<part::Lifecycle<Stack>, _>(wiring, &mut rngs.lifecycle, swim, |cx| {
            f(lifecycle, cx, swim)
        })
    }

    /// Handles a message of the lifecycle. Most need membership too.
    pub(super) fn on_lifecycle_message(
        &mut self,
        cx: Cx<'_, '_>,
        from: Origin,
        message: lifecycle::Message,
    ) {
        use lifecycle::Message::*;
        match message {
            Answer(answer) => self.call_lifecycle(cx, |it, cx| it.on_answer(cx, from, answer)),
            MissingDigest { missing, needs_witness } => {
                self.on_missing_digest(cx, from, missing, needs_witness)
            }
            MissingRequest => self.on_missing_request(cx, from),
            MissingList { members } => self.on_missing_list(cx, from, members),
            MissingConfirmed { missing, live } => {
                self.on_missing_confirmed(cx, from, missing, live)
            }
            Introduction { ids, is_reply } => {
                self.call_lifecycle(cx, |it, cx| it.on_introduction(cx, from, &ids, is_reply))
            }
            InitRequest { token, sent_ms } => self.on_init_request(cx, from, token, sent_ms),
            InitAnswer { token, sent_ms, vote } => {
                self.lifecycle.on_vote(token, sent_ms, vote, cx.now);
                if let Some(stream) = from.path.stream() {
                    cx.close(stream);
                }
            }
            Stopping { session } => self.on_stopping(cx, from, session),
            StateQuery { session } => self.on_state_query(cx, from, session),
            NoState { session, runs_kv: kv, runs_aggregation: aggregation } => {
                self.on_no_state(cx, from, session, Runs { kv, aggregation })
            }
        }
    }

    pub(super) fn on_lifecycle_request(&mut self, cx: Cx<'_, '_>, request: Request) {
        match request {
            Request::Probe { to, probe, stream } => {
                let probe = Message::Swim(swim::Message::LifecycleProbe {
                    probe,
                    digest: self.swim.digest(),
                });
                match stream {
                    // A stream that could not be opened reports that by itself.
                    Some(stream) => _ = cx.write(stream, probe),
                    None => cx.send(to, probe),
                }
            }
            Request::Reconcile(peer) => self.call_swim(cx, |swim, cx| swim.reconcile(cx, peer)),
            Request::Merging(peer) => self.swim.note_merge(peer),
            Request::StoreMembers => self.call_swim(cx, |swim, cx| swim.store_members(cx)),
            Request::Tell { to, answer } => {
                self.offer_missing(cx, to);
                cx.send(to, Message::Lifecycle(lifecycle::Message::Answer(answer)));
            }
            Request::Reply { path, answer } => self.reply_to_probe(cx, path, answer),
            Request::Introduce { path, is_reply } => {
                cx.reply(path, Message::Lifecycle(self.lifecycle.introduction(is_reply)));
                if let Some(stream) = path.stream() {
                    cx.close(stream);
                }
            }
            Request::OfferMissing(to) => self.offer_missing(cx, to),
            Request::FetchMissing(stream) => {
                _ = cx.write(stream, Message::Lifecycle(lifecycle::Message::MissingRequest))
            }
            Request::ConfirmMissing { to, digest } => {
                cx.send(
                    to,
                    Message::Lifecycle(lifecycle::Message::MissingConfirmed {
                        missing: digest,
                        live: self.swim.digest(),
                    }),
                );
            }
        }
    }

    fn on_init_request(&mut self, cx: Cx<'_, '_>, from: Origin, token: u16, sent_ms: u64) {
        if let Some(asker) = from.peer {
            let vote = self.lifecycle.vote(asker, self.swim.me().id(), cx.now);
            cx.reply(
                from.path,
                Message::Lifecycle(lifecycle::Message::InitAnswer { token, sent_ms, vote }),
            );
        }
        if let Some(stream) = from.path.stream() {
            cx.close(stream);
        }
    }

    /// Tells the members that this node stops, so that those that stop with it do not wait for it
    /// after a restart.
    pub(crate) fn announce_stop(&self, cx: Cx<'_, '_>) {
        let swim = &self.swim;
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

    fn stopping(&self) -> Message {
        Message::Lifecycle(lifecycle::Message::Stopping {
            session: self.swim.me().record.session(),
        })
    }

    /// A node that stops too answers, in case its own announcement was lost.
    fn on_stopping(&mut self, cx: Cx<'_, '_>, from: Origin, session: u64) {
        let sender = self.live_sender(from).filter(|_| !mutant("stopping peer is stored as live"));
        if sender.is_some_and(|peer| self.swim.note_stopping(peer, session))
            && self.lifecycle.is_stopping
        {
            cx.reply(from.path, self.stopping());
        }
    }

    fn missing_offer(&self) -> Option<Message> {
        self.lifecycle.missing_offer(&self.swim).map(Message::Lifecycle)
    }

    fn offer_missing(&self, cx: Cx<'_, '_>, to: PeerId) {
        if let Some(offer) = self.missing_offer() {
            cx.send(to, offer);
        }
    }

    /// The offer precedes the answer in the same packet or frame, so a joiner has it before it is
    /// confirmed.
    fn reply_to_probe(&self, cx: Cx<'_, '_>, path: Path, answer: Answer) {
        if let Some(offer) = self.missing_offer() {
            cx.reply(path, offer);
        }
        cx.reply(path, Message::Lifecycle(lifecycle::Message::Answer(answer)));
        if let Some(stream) = path.stream() {
            cx.close(stream);
        }
    }

    /// Returns the sender of a message if it is a live member, and this node has full membership.
    fn live_sender(&self, from: Origin) -> Option<PeerId> {
        from.peer.filter(|peer| self.swim.full_membership().contains(*peer))
    }

    fn on_missing_digest(
        &mut self,
        cx: Cx<'_, '_>,
        from: Origin,
        digest: u32,
        needs_witness: bool,
    ) {
        if let Some(peer) = self.live_sender(from) {
            self.with_lifecycle(cx, |lifecycle, cx, swim| {
                lifecycle.on_missing_offer(cx, swim, Offer { peer, digest, needs_witness })
            });
        }
    }

    fn on_missing_request(&mut self, cx: Cx<'_, '_>, from: Origin) {
        let Some(stream) = from.path.stream() else {
            return cx.reject(from, "membership sync message in a datagram instead of a stream");
        };
        let mut list = self.swim.missing().list(cx.now);
        let mut bytes = 0;
        list.retain(|member| {
            bytes += member.record.size();
            bytes <= MAX_LIST_BYTES
        });
        cx.reply(from.path, Message::Lifecycle(lifecycle::Message::MissingList { members: list }));
        cx.close(stream);
    }

    fn on_missing_list(&mut self, cx: Cx<'_, '_>, from: Origin, list: Vec<MissingMember>) {
        let Some(stream) = from.path.stream() else {
            return cx.reject(from, "membership sync message in a datagram instead of a stream");
        };
        cx.close(stream);
        self.call_lifecycle(cx, |lifecycle, cx| lifecycle.on_missing_list(cx, stream, list));
    }

    fn on_missing_confirmed(&mut self, cx: Cx<'_, '_>, from: Origin, missing: u32, live: u32) {
        if let Some(peer) = self.live_sender(from)
            && self.swim.missing().digest() == Some(missing)
        {
            self.with_lifecycle(cx, |lifecycle, _, swim| {
                lifecycle.on_missing_confirmed(swim, peer, live)
            });
        }
    }
}
