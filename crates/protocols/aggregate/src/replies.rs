//! Reports that this node has sent, cached in case they were lost and the peer retries.
//!
//! A finished query holds no task slot. Its report waits here, where a newer report may displace
//! it.

use crate::aggregate::{Aggregate, Cx};
use crate::message::{Message, Request, Wave};
use crate::query::Query;
use crate::task::Task;
use crate::totals::Totals;
use bruit_proto::{Class, Duration, PeerId, StreamEvent, StreamId, Time, Wire};
use std::sync::Arc;

/// The maximum number of cached reports. A typical one takes 300 bytes; the largest, with 256
/// names, takes 30 kB.
const MAX_REPLIES: usize = 256;
/// How long after the deadline of its query a report may still be requested.
const LINGER: Duration = Duration::from_millis(500);
/// The maximum size of a report sent in a datagram, which holds 1,200 bytes by default. Larger
/// reports use a stream.
const MAX_DATAGRAM_REPORT: usize = 1000;

/// The report for one request of a peer.
#[derive(Debug)]
pub(crate) struct Reply {
    peer: PeerId,
    id: u32,
    query: Arc<Query>,
    wave: Option<Wave>,
    totals: Arc<Totals>,
    deadline: Time,
    /// The stream on which the report is being sent, if any.
    stream: Option<StreamId>,
}

impl Reply {
    pub(crate) fn new(peer: PeerId, id: u32, task: &Task, totals: Totals) -> Reply {
        let query = task.query.clone();
        let wave = task.wave.map(|(wave, _)| wave);
        Reply {
            peer,
            id,
            query,
            wave,
            totals: Arc::new(totals),
            deadline: task.deadline,
            stream: None,
        }
    }

    pub(crate) fn expiry(&self) -> Time {
        self.deadline + LINGER
    }

    pub(crate) fn is_for(&self, wave: &Wave) -> bool {
        self.wave.is_some_and(|own| (own.origin, own.number) == (wave.origin, wave.number))
    }

    /// Returns `true` if this is the report for the request. A restarted peer may draw ids that its
    /// predecessor used, so the query is compared too.
    fn answers(&self, peer: PeerId, request: &Request, wave: Option<&Wave>) -> bool {
        let number = |wave: &Wave| (wave.origin, wave.number);
        (self.peer, self.id) == (peer, request.id)
            && self.query == request.query
            && self.wave.as_ref().map(number) == wave.map(number)
    }
}

impl Aggregate {
    /// Sends a report and caches it.
    pub(crate) fn reply(&mut self, cx: Cx<'_, '_>, reply: Reply) {
        if self.replies.len() >= MAX_REPLIES {
            let displaced = self.replies.pop_front();
            self.forget_wave(displaced.and_then(|reply| reply.wave));
        }
        self.replies.push_back(reply);
        self.send_reply(cx, self.replies.len() - 1);
    }

    /// Responds to a retransmitted request. Returns `false` if the request is new.
    pub(crate) fn answer_retry(
        &mut self,
        cx: Cx<'_, '_>,
        peer: PeerId,
        request: &Request,
        wave: Option<&Wave>,
    ) -> bool {
        if let Some(task) = self.tasks.iter_mut().find(|task| task.serves(peer, request.id)) {
            task.requested = task.requested.max(cx.now);
            self.task_cx.send(cx, peer, Message::Ack { id: request.id });
        } else if let Some(i) =
            self.replies.iter().rposition(|reply| reply.answers(peer, request, wave))
        {
            self.send_reply(cx, i);
        } else {
            return false;
        }
        true
    }

    fn send_reply(&mut self, cx: Cx<'_, '_>, i: usize) {
        let reply = &mut self.replies[i];
        let report = Message::Report { id: reply.id, totals: reply.totals.clone() };
        if reply.stream.is_some() {
            self.task_cx.send(cx, reply.peer, Message::Ack { id: reply.id });
        } else if report.size() <= MAX_DATAGRAM_REPORT {
            self.task_cx.send(cx, reply.peer, report);
        } else {
            reply.stream = Some(cx.open(
                reply.peer,
                Class::Ask,
                reply.deadline.since(cx.now).max(Duration::from_secs(1)),
            ));
        }
    }

    pub(crate) fn on_reply_stream(&mut self, cx: Cx<'_, '_>, stream: StreamId, event: StreamEvent) {
        let reply = self.replies.iter_mut().find(|reply| reply.stream == Some(stream));
        match (event, reply) {
            (StreamEvent::Opened, reply) => {
                // If the report was evicted or does not fit, the stream ends empty and the peer
                // retries.
                if let Some(reply) = reply {
                    let _ = cx.write(
                        stream,
                        Message::Report { id: reply.id, totals: reply.totals.clone() },
                    );
                }
                cx.close(stream);
            }
            (_, Some(reply)) => reply.stream = None,
            (_, None) => {}
        }
    }
}
