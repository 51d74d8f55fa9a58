//! Connects queries to membership, which carries their probes, and to direct messages, which carry
//! requests and answers.

use super::probes::query_probe;
use super::{Composite, TurnHook};
use crate::query::{Counters, InvalidQuery, Listener, Outcome, Query, QueryId, Started};
use bruit_proto::{Change, Context, PeerId, Protocol, StreamId};
use bruit_query::{Delivery, Event, Outgoing, PORT, Queries, Transfer};
use bruit_swim::{self as swim, Status};
use bruit_unicast::{self as unicast, DirectMessage, Undelivered, Unicast};
use std::collections::BTreeMap;
use std::task::Poll;

/// The state that the stack keeps for queries.
struct QueryHook {
    listener: Box<dyn Listener>,
    /// The direct messages in flight. The protocol limits their number.
    transfers: BTreeMap<StreamId, Transfer>,
}

impl<Q: Protocol, R: Protocol> TurnHook<Composite<Q, R>> for QueryHook {
    fn on_direct_message(
        &mut self,
        stack: &mut Composite<Q, R>,
        cx: &mut Context<'_, Composite<Q, R>>,
        event: &unicast::Event,
    ) -> Option<bool> {
        match event {
            unicast::Event::Came(_, from, DirectMessage { port: PORT, payload }) => {
                stack.call_queries(cx, |queries, cx| queries.on_direct_message(cx, *from, payload))
            }
            unicast::Event::Came(..) => None,
            unicast::Event::Done(stream, result) => {
                stack.report_transfer(cx, self.transfers.remove(stream)?, *result);
                Some(true)
            }
        }
    }
}

impl<Q: Protocol, R: Protocol> Composite<Q, R> {
    /// Enables queries, which reserve port 2 of direct messages. Call this before the node starts.
    #[must_use]
    pub fn with_queries(mut self, listener: Box<dyn Listener>) -> Self {
        self.queries.protocol = Some(Queries::new(&self.core.swim().me().record));
        self.add_hook(QueryHook { listener, transfers: BTreeMap::new() });
        self.unicast.protocol.get_or_insert_with(Unicast::default);
        self
    }

    /// Starts a query, whose replies the listener receives in later turns. Returns `None` if
    /// queries are not enabled.
    ///
    /// # Errors
    /// Fails if the query exceeds a limit or matches no live member, or if this node has partial
    /// membership. While the node is not in contact with its cluster, only members that the query
    /// names can be asked.
    pub fn query(
        &mut self,
        cx: &mut Context<'_, Self>,
        query: Query,
    ) -> Option<Result<Started, InvalidQuery>> {
        let swim = self.core.swim();
        if swim.is_partial() {
            return self.queries.get().map(|_| Err(InvalidQuery::PartialMembership));
        }
        let is_live =
            |name: &String| swim.member(PeerId::named(name)).is_some_and(|member| member.is_live());
        let needs_cluster = !query.named_members().is_some_and(|names| names.iter().all(is_live));
        if needs_cluster
            && self.lifecycle.get().is_some_and(|lifecycle| lifecycle.status().wait.is_some())
        {
            return self.queries.get().map(|_| query.check().and(Err(InvalidQuery::NoCluster)));
        }
        let entry = |member: &swim::Member| (member.status, member.record.clone());
        let members: Vec<_> = match query.named_members() {
            Some([name]) => swim.member(PeerId::named(name)).map(entry).into_iter().collect(),
            _ => swim.members().map(entry).collect(),
        };
        let live =
            members.iter().filter(|(status, _)| status.is_live()).map(|(_, record)| &**record);
        let failed = members
            .iter()
            .filter(|(status, _)| *status == Status::Dead)
            .map(|(_, record)| &**record);
        self.call_queries(cx, |queries, cx| queries.ask(cx, query, live, failed))
    }

    /// Skips the members to which a query of this node has not been sent, and asks the others not
    /// to start it.
    pub fn cancel_query(&mut self, cx: &mut Context<'_, Self>, id: QueryId) {
        self.call_queries(cx, |queries, cx| queries.cancel(cx, id));
        self.end_command(cx);
    }

    /// Answers a query that the listener has received. Only the first answer counts.
    pub fn answer_query(&mut self, cx: &mut Context<'_, Self>, id: QueryId, outcome: Outcome) {
        self.call_queries(cx, |queries, cx| queries.answer(cx, id, outcome));
        self.end_command(cx);
    }

    /// Measures by how many milliseconds a member's wall clock is ahead of the local one. Call
    /// again while the result is pending. It is `None` if either node lacks queries, or no reply
    /// arrives.
    pub fn clock_lead(&mut self, cx: &mut Context<'_, Self>, member: PeerId) -> Poll<Option<i64>> {
        let lead = self.call_queries(cx, |queries, cx| queries.clock_lead(cx, member));
        self.end_command(cx);
        lead.unwrap_or(Poll::Ready(None))
    }

    /// Returns the counters of queries, which are zero if queries are not enabled.
    pub fn query_counters(&self) -> Counters {
        self.queries.get().map(Queries::counters).unwrap_or_default()
    }

    /// Returns the number of queries that this node is asking or answering.
    pub fn queries_in_progress(&self) -> usize {
        self.queries.get().map_or(0, Queries::in_progress)
    }

    pub(super) fn notify_queries(
        &mut self,
        cx: &mut Context<'_, Self>,
        peer: PeerId,
        change: Change,
    ) {
        let session = self.core.swim().member(peer).map(|member| member.record.session());
        self.call_queries(cx, |queries, cx| queries.on_member(cx, peer, change, session));
    }

    pub(super) fn on_query_event(&mut self, cx: &mut Context<'_, Self>, event: Event) {
        let Some(QueryHook { listener, .. }) = self.hook_mut() else { return };
        match event {
            Event::Probe(member) => {
                self.call_swim(cx, |swim, cx| cx.send(member, query_probe(swim.digest())));
            }
            Event::Send(outgoing) => self.start_transfer(cx, outgoing),
            Event::Request(request) => {
                let id = request.id;
                if let Some(outcome) = listener.on_request(request) {
                    self.call_queries(cx, |queries, cx| queries.answer(cx, id, outcome));
                }
            }
            Event::Cancel(id) => listener.on_cancel(id),
            Event::Reply(id, reply) => listener.on_reply(id, reply),
            Event::Finished(id) => listener.on_finished(id),
        }
    }

    fn start_transfer(
        &mut self,
        cx: &mut Context<'_, Self>,
        Outgoing { transfer, to, payload, timeout }: Outgoing,
    ) {
        if to == self.core.swim().me().id() {
            return self.transfer_locally(cx, transfer, to, &payload);
        }
        let message = DirectMessage { port: PORT, payload };
        let sent =
            self.call_unicast(cx, |unicast, cx| unicast.send_unmetered(cx, to, message, timeout));
        match (sent.expect("queries enable direct messages"), self.hook_mut::<QueryHook>()) {
            (Ok(stream), Some(hook)) => _ = hook.transfers.insert(stream, transfer),
            (sent, _) => self.report_transfer(cx, transfer, sent.map(drop)),
        }
    }

    fn transfer_locally(
        &mut self,
        cx: &mut Context<'_, Self>,
        transfer: Transfer,
        me: PeerId,
        payload: &[u8],
    ) {
        let is_accepted = self
            .call_queries(cx, |queries, cx| queries.on_direct_message(cx, me, payload))
            == Some(true);
        self.report_transfer(
            cx,
            transfer,
            if is_accepted { Ok(()) } else { Err(Undelivered::Refused) },
        );
    }

    fn report_transfer(
        &mut self,
        cx: &mut Context<'_, Self>,
        transfer: Transfer,
        result: Result<(), Undelivered>,
    ) {
        self.call_queries(cx, |queries, cx| match result {
            Ok(()) => queries.on_sent(cx, transfer, Delivery::Accepted),
            Err(Undelivered::Refused) => queries.on_sent(cx, transfer, Delivery::Refused),
            Err(Undelivered::NotLive | Undelivered::NotConnected) => {
                queries.on_unsent(cx, transfer)
            }
            Err(_) => queries.on_sent(cx, transfer, Delivery::Unknown),
        });
    }
}
