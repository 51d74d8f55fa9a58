//! Connects queries to membership, which carries their probes, and to direct messages, which carry
//! requests and answers.

use super::{Cx, Protocols, Stack};
use crate::query::{Counters, InvalidQuery, Listener, Outcome, Query, QueryId, Started};
use bruit_proto::{PeerId, StreamId};
use bruit_query::{Delivery, Event, Outgoing, Queries, Transfer};
use bruit_swim::{self as swim, Status};
use bruit_unicast::{self as unicast, DirectMessage, QUERY_PORT, Undelivered, Unicast};
use std::collections::BTreeMap;
use std::task::Poll;

/// Carries out the requests of the query protocol.
pub(super) struct QueryFeature {
    listener: Box<dyn Listener>,
    /// The direct messages in flight. The protocol limits their number.
    transfers: BTreeMap<StreamId, Transfer>,
}

impl QueryFeature {
    pub(super) fn on_event(&mut self, protocols: &mut Protocols, cx: Cx<'_, '_>, event: Event) {
        match event {
            Event::Probe(member) => protocols.call_swim(cx, |swim, cx| {
                cx.send(member, swim::Message::QueryProbe { digest: swim.digest() })
            }),
            Event::Send(outgoing) => self.start_transfer(protocols, cx, outgoing),
            Event::Request(request) => {
                let id = request.id;
                if let Some(outcome) = self.listener.on_request(request) {
                    protocols.call_queries(cx, |queries, cx| queries.answer(cx, id, outcome));
                }
            }
            Event::Cancel(id) => self.listener.on_cancel(id),
            Event::Reply(id, reply) => self.listener.on_reply(id, reply),
            Event::Finished(id) => self.listener.on_finished(id),
        }
    }

    /// Returns whether an event of direct messages is accepted, or `None` if it is not for queries.
    pub(super) fn on_direct_message(
        &mut self,
        protocols: &mut Protocols,
        cx: Cx<'_, '_>,
        event: &unicast::Event,
    ) -> Option<bool> {
        match event {
            unicast::Event::Received {
                from,
                message: DirectMessage { port: QUERY_PORT, payload },
                ..
            } => protocols
                .call_queries(cx, |queries, cx| queries.on_direct_message(cx, *from, payload)),
            unicast::Event::Received { .. } => None,
            unicast::Event::Done { stream, outcome } => {
                protocols.report_transfer(cx, self.transfers.remove(stream)?, *outcome);
                Some(true)
            }
        }
    }

    fn start_transfer(&mut self, protocols: &mut Protocols, cx: Cx<'_, '_>, outgoing: Outgoing) {
        let Outgoing { transfer, to, payload, timeout } = outgoing;
        if to == protocols.swim.me().id() {
            return protocols.transfer_locally(cx, transfer, to, &payload);
        }
        let message = DirectMessage { port: QUERY_PORT, payload };
        let sent = protocols
            .call_unicast(cx, |unicast, cx| unicast.send_unmetered(cx, to, message, timeout));
        match sent.expect("queries enable direct messages") {
            Ok(stream) => _ = self.transfers.insert(stream, transfer),
            Err(error) => protocols.report_transfer(cx, transfer, Err(error)),
        }
    }
}

impl Stack {
    /// Enables queries, which reserve port 2 of direct messages. Call this before the node starts.
    #[must_use]
    pub(crate) fn with_queries(mut self, listener: Box<dyn Listener>) -> Stack {
        self.protocols.queries.protocol = Some(Queries::new(&self.swim.me().record));
        self.features.queries = Some(QueryFeature { listener, transfers: BTreeMap::new() });
        self.protocols.unicast.protocol.get_or_insert_with(Unicast::default);
        self
    }

    /// Starts a query, whose replies the listener receives in later turns. Returns `None` if
    /// queries are not enabled.
    ///
    /// # Errors
    /// Fails if the query exceeds a limit or matches no live member, or if this node has partial
    /// membership. While the node is not in contact with its cluster, only members that the query
    /// names can be asked.
    pub fn query(&mut self, cx: Cx<'_, '_>, query: Query) -> Option<Result<Started, InvalidQuery>> {
        let swim = &self.protocols.swim;
        if swim.is_partial() {
            return self.queries.get().map(|_| Err(InvalidQuery::PartialMembership));
        }
        let is_live =
            |name: &String| swim.member(PeerId::named(name)).is_some_and(|member| member.is_live());
        let needs_cluster = !query.named_members().is_some_and(|names| names.iter().all(is_live));
        if needs_cluster && self.lifecycle.status().wait.is_some() {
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
        self.protocols.call_queries(cx, |queries, cx| queries.ask(cx, query, live, failed))
    }

    /// Skips the members to which a query of this node has not been sent, and asks the others not
    /// to start it.
    pub fn cancel_query(&mut self, cx: Cx<'_, '_>, id: QueryId) {
        self.protocols.call_queries(cx, |queries, cx| queries.cancel(cx, id));
        self.drain(cx);
    }

    /// Answers a query that the listener has received. Only the first answer counts.
    pub fn answer_query(&mut self, cx: Cx<'_, '_>, id: QueryId, outcome: Outcome) {
        self.protocols.call_queries(cx, |queries, cx| queries.answer(cx, id, outcome));
        self.drain(cx);
    }

    /// Measures by how many milliseconds a member's wall clock is ahead of the local one. Call
    /// again while the result is pending. It is `None` if either node lacks queries, or no reply
    /// arrives.
    pub fn clock_lead(&mut self, cx: Cx<'_, '_>, member: PeerId) -> Poll<Option<i64>> {
        let lead = self.protocols.call_queries(cx, |queries, cx| queries.clock_lead(cx, member));
        self.drain(cx);
        lead.unwrap_or(Poll::Ready(None))
    }
}

impl Protocols {
    /// Returns the counters of queries, which are zero if queries are not enabled.
    pub fn query_counters(&self) -> Counters {
        self.queries.get().map(Queries::counters).unwrap_or_default()
    }

    /// Returns the number of queries that this node is asking or answering.
    pub fn queries_in_progress(&self) -> usize {
        self.queries.get().map_or(0, Queries::in_progress)
    }

    fn transfer_locally(&mut self, cx: Cx<'_, '_>, transfer: Transfer, me: PeerId, payload: &[u8]) {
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
        cx: Cx<'_, '_>,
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
