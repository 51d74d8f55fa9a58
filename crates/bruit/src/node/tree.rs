//! Reconstructs the path along which an event spread, by querying the members a few at a time.

use crate::node::Node;
use crate::types::error::Stopped;
use crate::types::event::Event;
use bruit_proto::{PeerId, Peers};
use bruit_stacks::Stack;
use bruit_stacks::events::{EventId, Infection, Trace};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The number of members queried concurrently. Requests and responses are datagrams of about 60
/// bytes.
const MAX_IN_FLIGHT: usize = 8;
/// How long to wait for a response before querying a member again.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// The number of attempts per member. At 20% packet loss, all of them fail for one member in 60.
const MAX_ATTEMPTS: u32 = 4;
/// The maximum number of members queried: 2,000 x 2 datagrams of about 60 bytes are 240 kB. With
/// responses within 10 ms that takes 2,000 / 8 x 10 ms = 2.5 s. Without responses it takes until
/// the timeout.
const MAX_QUERIED: usize = 2_000;
/// The time limit for collecting a tree.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The user events that a node currently retains, returned by [`Node::recent_events`].
#[derive(Clone, Debug)]
pub struct RecentEvents {
    /// The retained events, oldest first.
    pub events: Vec<Infection>,
    /// The number of further events that a peer has announced but not yet sent.
    pub lacking: usize,
}

/// The edge of an infection [`Tree`] along which an event reached one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Branch {
    /// The name of the member.
    pub node: Arc<str>,
    /// The member from which it received the event, or `None` at the event's origin.
    pub via: Option<Arc<str>>,
    /// The number of hops from the origin.
    pub hop: u8,
    /// The time since the member received the event. As a duration, it is comparable across members
    /// despite clock skew.
    pub ago: Duration,
}

/// The infection tree of an event, returned by [`Node::event_tree`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tree {
    /// The id of the event.
    pub id: EventId,
    /// The members that have the event, sorted by hop count and name.
    pub branches: Vec<Branch>,
    /// The members that responded but do not have the event, sorted by name.
    pub lacking: Vec<Arc<str>>,
    /// The members that did not respond, or were not queried because of the time or member limit.
    pub silent: Vec<Arc<str>>,
}

/// The progress of collecting a tree. Each queued or in-flight member is paired with its number of
/// attempts.
struct Survey {
    names: BTreeMap<PeerId, Arc<str>>,
    queued: VecDeque<(PeerId, u32)>,
    in_flight: Vec<(PeerId, u32, Instant)>,
    tree: Tree,
}

impl Node {
    /// Returns the user events that this node retains, each with its dissemination state.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn recent_events(&self) -> Result<RecentEvents, Stopped> {
        let now = self.now();
        let read = move |stack: &Stack| RecentEvents {
            events: stack.events().infections(now, stack.swim().len()).collect(),
            lacking: stack.events().lacking(),
        };
        self.handle().inspect(read).await
    }

    /// Queries the live members for how an event reached them. At most 2,000 members are queried,
    /// eight at a time, for at most twenty seconds.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// No further members are queried.
    pub async fn event_tree(&self, id: EventId) -> Result<Tree, Stopped> {
        let mut events = self.internal_events();
        let now = self.now();
        let end = Instant::now() + TIMEOUT;
        let mut survey = self.handle().inspect(move |stack| Survey::new(stack, id, now)).await?;
        while Instant::now() < end && !survey.is_done() {
            for peer in survey.next() {
                self.handle()
                    .command(move |stack, cx| {
                        stack.in_events(cx, |events, cx| events.trace(cx, id, peer))
                    })
                    .await?;
            }
            let due = survey.in_flight.iter().map(|x| x.2 + RETRY_INTERVAL).min().unwrap_or(end);
            match timeout_at(due.min(end), events.next()).await {
                Ok(None) => return Err(Stopped),
                Ok(Some(Event::Traced { peer, id: traced, trace })) if traced == id => {
                    survey.record_response(peer, trace)
                }
                Ok(Some(_)) => {}
                Err(_) => survey.handle_timeouts(),
            }
        }
        Ok(survey.end())
    }
}

impl Survey {
    fn new(stack: &Stack, id: EventId, now: bruit_proto::Time) -> Survey {
        let names: BTreeMap<_, Arc<str>> =
            stack.swim().members().map(|m| (m.id(), m.record.name().into())).collect();
        let me = stack.swim().me().id();
        let others = stack.swim().members().filter(|m| m.is_live() && m.id() != me);
        let queued = others.map(|m| (m.id(), 0)).collect();
        let tree = Tree { id, branches: Vec::new(), lacking: Vec::new(), silent: Vec::new() };
        let mut survey = Survey { names, queued, in_flight: vec![(me, 0, Instant::now())], tree };
        while survey.queued.len() > MAX_QUERIED
            && let Some((peer, _)) = survey.queued.pop_back()
        {
            survey.tree.silent.push(survey.name(peer));
        }
        survey.record_response(me, stack.events().traced(id, now));
        survey
    }

    fn is_done(&self) -> bool {
        self.queued.is_empty() && self.in_flight.is_empty()
    }

    /// Returns the members to query now, and marks them as in flight.
    fn next(&mut self) -> Vec<PeerId> {
        let free = MAX_IN_FLIGHT.saturating_sub(self.in_flight.len()).min(self.queued.len());
        let next: Vec<_> = self.queued.drain(..free).collect();
        self.in_flight
            .extend(next.iter().map(|(peer, attempts)| (*peer, attempts + 1, Instant::now())));
        next.into_iter().map(|x| x.0).collect()
    }

    fn record_response(&mut self, peer: PeerId, trace: Option<Trace>) {
        let before = (self.in_flight.len(), self.queued.len());
        self.in_flight.retain(|x| x.0 != peer);
        // A late response can arrive while the member is queued for a retry.
        self.queued.retain(|x| x.0 != peer || x.1 == 0);
        if before == (self.in_flight.len(), self.queued.len()) {
            return;
        }
        let node = self.name(peer);
        match trace {
            Some(Trace { via, hop, held }) => {
                let via = via.map(|via| self.name(via));
                let ago = Duration::from_millis(held.into());
                self.tree.branches.push(Branch { node, via, hop, ago });
            }
            None => self.tree.lacking.push(node),
        }
    }

    fn handle_timeouts(&mut self) {
        let now = Instant::now();
        for (peer, attempts, _) in
            self.in_flight.extract_if(.., |x| x.2 + RETRY_INTERVAL <= now).collect::<Vec<_>>()
        {
            if attempts < MAX_ATTEMPTS {
                self.queued.push_back((peer, attempts));
            } else {
                self.tree.silent.push(self.name(peer));
            }
        }
    }

    fn name(&self, peer: PeerId) -> Arc<str> {
        self.names.get(&peer).cloned().unwrap_or_else(|| format!("{peer:?}").into())
    }

    fn end(mut self) -> Tree {
        let unanswered: Vec<PeerId> =
            self.queued.iter().map(|x| x.0).chain(self.in_flight.iter().map(|x| x.0)).collect();
        let unanswered: Vec<_> = unanswered.into_iter().map(|peer| self.name(peer)).collect();
        let Tree { branches, lacking, silent, .. } = &mut self.tree;
        silent.extend(unanswered);
        branches.sort_by(|a, b| (a.hop, &a.node).cmp(&(b.hop, &b.node)));
        lacking.sort_unstable();
        silent.sort_unstable();
        self.tree
    }
}
