//! Cluster-wide aggregates: the count, sum, average, extremes and quantiles of a gauge. Requires
//! the feature `aggregate`.
//!
//! Each node sets named gauges, and any node can query them across the cluster. Enable the feature
//! with [`Builder::aggregate`](crate::Builder::aggregate) and use it through
//! [`Node::aggregate`](crate::Node::aggregate).
//!
//! ```
//! use bruit::{AggregateConfig, Node, AggregateQuery};
//! use std::time::Duration;
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let node = Node::bind("127.0.0.1:0").aggregate(AggregateConfig::default()).start().await?;
//! node.aggregate().set("load", 0.7).await?;
//!
//! let summary = node.aggregate().query(AggregateQuery::of("load")?,
//! Duration::from_secs(2)).await?; assert_eq!((summary.count, summary.average), (1, Some(0.7)));
//! # Ok(()) }
//! ```

pub(super) mod setup;

use crate::node::Node;
use crate::node::release::ReleaseOnDrop;
use crate::runtime::handle::CommandSender;
use crate::runtime::request::Request;
use crate::runtime::subscribers::{Events, Notification, Subscribers};
use crate::types::error::{CallError, Stopped};
use bruit_proto::{Context, PeerId};
use bruit_stacks::Stack;
use bruit_stacks::aggregate::{self, Aggregate, Answer, Query, Refused, Sample, Schema, Totals};
use bruit_stacks::swim::Member;
use futures_core::Stream;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll, ready};
use std::time::Duration;
use tokio::time::Instant;

/// The subscribers to the events of the aggregation protocol.
pub(crate) type Listeners = Arc<Subscribers<Notification<aggregate::Event>>>;

/// A handle for setting this node's gauges and querying the cluster, returned by
/// [`Node::aggregate`](crate::Node::aggregate).
#[derive(Clone, Copy, Debug)]
pub struct Aggregates<'a> {
    pub(crate) node: &'a Node,
    pub(crate) listeners: Option<&'a Listeners>,
}

/// The result of a query, aggregated over the nodes that responded.
#[derive(Clone, Debug, Default, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Summary {
    /// The number of nodes that have the gauge.
    pub count: u32,
    /// The sum of the values.
    pub sum: f64,
    /// The average of the values, or `None` if no node has the gauge.
    pub average: Option<f64>,
    /// The smallest value and its node.
    pub min: Option<NodeValue>,
    /// The largest value and its node.
    pub max: Option<NodeValue>,
    /// The largest values in descending order. Empty unless requested with [`Query::with_top`].
    pub top: Vec<NodeValue>,
    /// The sketch from which [quantiles](aggregate::QuantileSketch::quantile) are read. Requested
    /// with [`Query::with_quantiles`].
    #[cfg_attr(feature = "serde", serde(skip))]
    pub sketch: aggregate::QuantileSketch,
    /// The name of each gauge and the number of nodes that have it. Empty unless requested with
    /// [`Query::names`].
    pub names: BTreeMap<Arc<str>, u32>,
    /// The number of matching members that responded.
    pub answered: u32,
    /// The names of the matching members that did not respond, except for those
    /// [without aggregates](Aggregates::members_without). At
    /// most [`MAX_MISSING`](aggregate::MAX_MISSING) unresponsive members are named.
    pub missing: Vec<Arc<str>>,
    /// The number of missing members that are not listed in `missing`.
    pub unnamed: u32,
}

/// A gauge's value on one node.
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct NodeValue {
    /// The value of the gauge.
    pub value: f64,
    /// The name of the node.
    pub node: Arc<str>,
}

impl Summary {
    /// Returns the number of members that were expected to respond, including the missing ones.
    pub fn expected(&self) -> u32 {
        self.answered + self.missing.len() as u32 + self.unnamed
    }

    /// Resolves the peer ids in `totals` to names. `covers` returns whether the query was sent to a
    /// peer.
    fn new(
        stack: &Stack,
        query: &Query,
        totals: &Totals,
        covers: impl Fn(PeerId) -> bool,
    ) -> Summary {
        let swim = stack.swim();
        let name = |peer: PeerId| match (swim.member(peer), totals.called.get(&peer)) {
            (Some(member), _) => member.record.name().into(),
            (None, Some(name)) => name.clone(),
            (None, None) => format!("{peer:?}").into(),
        };
        let node_value =
            |sample: &Sample| NodeValue { value: sample.value, node: name(sample.peer) };
        // A wave also reaches nodes that became neighbours after it started.
        let is_missing =
            |peer: PeerId| totals.missing.contains(&peer) || !(swim.is_partial() || covers(peer));
        // A member that died after the query started still counts as missing.
        let missing = addressed(stack, query)
            .filter(|m| totals.missing.contains(&m.id()) || (m.is_live() && is_missing(m.id())));
        // Under partial membership, the neighbours of other nodes have no local record and thus no
        // name.
        let unknown = totals
            .missing
            .iter()
            .filter(|peer| swim.is_partial() && swim.member(**peer).is_none())
            .count();
        Summary {
            count: totals.count,
            sum: totals.sum,
            average: totals.average(),
            min: totals.min.as_ref().map(node_value),
            max: totals.max.as_ref().map(node_value),
            top: totals.top.iter().map(node_value).collect(),
            sketch: totals.sketch.clone(),
            names: totals.names.clone(),
            answered: totals.answered,
            missing: missing.map(|member| member.record.name().into()).collect(),
            unnamed: totals.unnamed + unknown as u32,
        }
    }

    /// Summarises the answer to a one-off query.
    pub(crate) fn of_answer(
        stack: &Stack,
        Answer { question: query, mut asked, totals, .. }: Answer,
    ) -> Summary {
        asked.sort_unstable();
        Summary::new(stack, &query, &totals, |peer| asked.binary_search(&peer).is_ok())
    }

    /// Returns whether all members responded and none has the gauge.
    pub(crate) fn proves_gauge_absent(&self) -> bool {
        self.count == 0 && self.answered > 0 && self.answered == self.expected()
    }

    /// Converts the result of [`Query::names`] into the error for a gauge that is not among them.
    pub(crate) fn into_unknown_gauge(self, name: &str) -> CallError {
        CallError::NoNumber {
            name: name.into(),
            known: self.names.into_keys().collect::<Vec<_>>().join(", "),
        }
    }

    /// Summarises one round of a standing query. Members that its initiator did not know count as
    /// missing and unnamed.
    fn of_standing_query(stack: &Stack, query: &Query, totals: &Totals) -> Summary {
        let summary = Summary::new(stack, query, totals, |peer| stack.runs_aggregation(peer));
        let matching = addressed(stack, query).filter(|member| member.is_live());
        let omitted = (matching.count() as u32).saturating_sub(summary.expected());
        Summary { unnamed: summary.unnamed + omitted, ..summary }
    }
}

fn matching<'a>(stack: &'a Stack, query: &Query) -> impl Iterator<Item = &'a Member> {
    let members = stack.swim().members();
    members.filter(|member| query.group().matches(member.record.name(), member.record.tags()))
}

/// Returns the members that match a query and may run aggregates.
fn addressed<'a>(stack: &'a Stack, query: &Query) -> impl Iterator<Item = &'a Member> {
    matching(stack, query).filter(|member| !stack.lacks_aggregation(member.id()))
}

/// The latest result of a standing query.
#[derive(Clone, Debug)]
pub struct StandingResult {
    /// The query that produced the result.
    pub question: Arc<Query>,
    /// The aggregated values.
    pub summary: Summary,
    /// The time since this node received the result.
    pub age: Duration,
}

impl<'a> Aggregates<'a> {
    async fn command<R: Send + 'static>(
        &self,
        f: impl FnOnce(&mut Aggregate, &mut Context<'_, Aggregate>) -> Result<R, Refused>
        + Send
        + 'static,
    ) -> Result<R, CallError> {
        self.listeners.ok_or(CallError::NoAggregate)?;
        let result = self.node.handle().command(move |stack, cx| stack.in_aggregate(cx, f)).await?;
        Ok(result.ok_or(CallError::NoAggregate)??)
    }

    /// Sets a gauge on this node. Gauges are not persisted.
    ///
    /// # Errors
    /// Returns [`CallError`] if the value is not a valid number or violates the gauge's schema, the
    /// node already has 64 other gauges, aggregates are not enabled, or the node has stopped. The
    /// gauge keeps its previous value.
    ///
    /// # Cancel safety
    /// The gauge may or may not have been set.
    pub async fn set(&self, name: &str, value: f64) -> Result<(), CallError> {
        let name = name.to_owned();
        self.command(move |aggregate, cx| aggregate.set(cx.now, &name, value)).await
    }

    /// Sets a gauge whose value is computed by calling `read` for each query.
    ///
    /// `read` runs in the node's task and must not block. If it panics or returns a value that is
    /// not finite, this node has no value in that query; the next query calls it again.
    ///
    /// # Errors
    /// Fails in the same cases as [`set`](Aggregates::set).
    ///
    /// # Cancel safety
    /// The gauge may or may not have been set.
    pub async fn set_with(
        &self,
        name: &str,
        mut read: impl FnMut() -> f64 + Send + 'static,
    ) -> Result<(), CallError> {
        let read = move || catch_unwind(AssertUnwindSafe(&mut read)).unwrap_or(f64::NAN);
        let name = name.to_owned();
        self.command(move |aggregate, _| aggregate.set_with(&name, Box::new(read))).await
    }

    /// Removes a gauge from this node.
    ///
    /// # Errors
    /// Returns [`CallError`] if the gauge does not exist, aggregates are not enabled, or the node
    /// has stopped.
    ///
    /// # Cancel safety
    /// The gauge may or may not have been removed.
    pub async fn remove(&self, name: &str) -> Result<(), CallError> {
        let name = name.to_owned();
        self.command(move |aggregate, _| aggregate.remove(&name)).await
    }

    /// Replaces the schemas against which gauges are validated.
    ///
    /// # Errors
    /// Returns [`CallError`] if aggregates are not enabled or the node has stopped.
    ///
    /// # Cancel safety
    /// The schemas may or may not have been replaced.
    pub async fn set_schemas(&self, schemas: BTreeMap<Arc<str>, Schema>) -> Result<(), CallError> {
        self.command(move |aggregate, _| {
            aggregate.set_schemas(schemas);
            Ok(())
        })
        .await
    }

    /// Queries the cluster once. Returns when all members have responded or `wait` has elapsed; two
    /// seconds are enough at 20% packet loss. [`Summary::missing`] lists the members that did not
    /// respond.
    ///
    /// Under [partial membership](crate::Builder::membership) the query travels from neighbour to
    /// neighbour, and a node counts as missing if it did not respond to a neighbour.
    ///
    /// # Errors
    /// Returns [`CallError::NoNumber`], which lists the existing gauges, if all members responded
    /// and none has the gauge. Also fails if 32 queries are already in flight, aggregates are not
    /// enabled, or the node has stopped. A node that has not found its cluster waits for it, and
    /// fails with [`CallError::NoCluster`] after `wait`.
    ///
    /// # Cancel safety
    /// The query is cancelled and its slot is freed.
    pub async fn query(&self, query: Query, wait: Duration) -> Result<Summary, CallError> {
        let mut wait = wait.min(aggregate::MAX_WAIT);
        if self.listeners.is_some() && !self.node.lifecycle().has_found_cluster {
            wait = self.node.time_left_with_cluster(wait).await?;
        }
        let deadline = Instant::now() + wait;
        let summary = self.query_once(query.clone(), deadline).await?;
        match query.gauge() {
            Some(name) if summary.proves_gauge_absent() => Err(self
                .query_once(Query::names().within(query.group().clone()), deadline)
                .await?
                .into_unknown_gauge(name)),
            _ => Ok(summary),
        }
    }

    /// Returns the sorted names of the live members that match `query`, but have said that they run
    /// no aggregates. A [`Summary`] counts them neither as responding nor as missing.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn members_without(&self, query: Query) -> Result<Vec<Arc<str>>, Stopped> {
        let read = move |stack: &Stack| {
            let mut names: Vec<Arc<str>> = matching(stack, &query)
                .filter(|member| member.is_live() && stack.lacks_aggregation(member.id()))
                .map(|member| member.record.name().into())
                .collect();
            names.sort_unstable();
            names
        };
        self.node.handle().inspect(read).await
    }

    async fn query_once(&self, query: Query, deadline: Instant) -> Result<Summary, CallError> {
        let mut events = self.events()?;
        loop {
            let query = query.clone();
            let commands = self.node.handle().commands().clone();
            let start = move |aggregate: &mut Aggregate, cx: &mut Context<'_, Aggregate>| {
                let id = aggregate.query(
                    cx,
                    query,
                    deadline.saturating_duration_since(Instant::now()),
                )?;
                Ok((
                    id,
                    ReleaseOnDrop::new(commands, move |stack, cx| {
                        _ = stack.in_aggregate(cx, |aggregate, cx| aggregate.cancel(cx, id))
                    }),
                ))
            };
            let (id, slot) = self.command(start).await?;
            loop {
                match events.next().await.ok_or(Stopped)? {
                    Notification::Event(aggregate::Event::Answered(answer)) if answer.id == id => {
                        slot.disarm();
                        return Ok(self
                            .node
                            .handle()
                            .inspect(move |stack| Summary::of_answer(stack, *answer))
                            .await?);
                    }
                    // The result may be among the dropped events, so repeat the query.
                    Notification::Lagged(_) => break,
                    Notification::Event(_) => {}
                }
            }
        }
    }

    fn events(&self) -> Result<Events<Notification<aggregate::Event>>, CallError> {
        self.listeners.map(|listeners| listeners.add()).ok_or(CallError::NoAggregate)
    }

    /// Starts a standing query, which runs once a second until the returned [`Watch`] is dropped.
    /// One member runs the query and distributes the result to all others.
    ///
    /// # Errors
    /// Returns [`CallError`] if the query requests quantiles, top values or gauge names, which are
    /// too large to distribute. Also fails if there are already 32 standing queries, aggregates are
    /// not enabled, or the node has stopped.
    ///
    /// # Cancel safety
    /// Cancelling has the same effect as dropping the watch.
    pub async fn watch(&self, query: Query) -> Result<Watch, CallError> {
        let events = self.events()?;
        let wanted = query.clone();
        let commands = self.node.handle().commands().clone();
        let subscribe = move |aggregate: &mut Aggregate, cx: &mut Context<'_, Aggregate>| {
            aggregate.subscribe(cx, wanted.clone())?;
            Ok(ReleaseOnDrop::new(commands, move |stack, cx| {
                _ = stack.in_aggregate(cx, |aggregate, _| aggregate.unsubscribe(&wanted))
            }))
        };
        let slot = self.command(subscribe).await?;
        Ok(Watch {
            commands: self.node.handle().commands().clone(),
            query,
            events,
            request: Request::default(),
            slot,
        })
    }

    /// Returns the latest result of each standing query in the cluster, including those that other
    /// nodes started.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn standing_results(&self) -> Result<Vec<StandingResult>, Stopped> {
        let now = self.node.handle().now();
        let read = move |stack: &Stack| {
            let found =
                stack.aggregate().into_iter().flat_map(|aggregate| aggregate.standing_results());
            let results = found.map(|(query, totals, at)| StandingResult {
                question: Arc::clone(query),
                summary: Summary::of_standing_query(stack, query, totals),
                age: now.since(at),
            });
            results.collect()
        };
        self.node.handle().inspect(read).await
    }
}

/// A [`Stream`] of the results of a standing query, returned by [`Aggregates::watch`]. The query
/// runs until this is dropped.
#[must_use = "dropping the watch ends the standing query"]
pub struct Watch {
    /// Not a [`Node`](crate::Node), which would keep the node running.
    commands: CommandSender<Stack>,
    query: Query,
    events: Events<Notification<aggregate::Event>>,
    request: Request<Summary>,
    slot: ReleaseOnDrop,
}

impl Watch {
    /// Waits for the next result, which arrives once a second. Returns `None` once the node has
    /// stopped.
    ///
    /// # Cancel safety
    /// No result is lost, and this makes progress however often it is cancelled.
    pub async fn next(&mut self) -> Option<Summary> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }
}

impl Stream for Watch {
    type Item = Summary;

    fn poll_next(self: Pin<&mut Self>, cx: &mut TaskContext<'_>) -> Poll<Option<Summary>> {
        let this = self.get_mut();
        while !this.request.is_in_flight() {
            let Some(event) = ready!(this.events.poll(cx)) else { return Poll::Ready(None) };
            if let Notification::Event(aggregate::Event::Found { question: query, totals }) = event
                && *query == this.query
            {
                this.request.send(&this.commands, move |stack| {
                    Summary::of_standing_query(stack, &query, &totals)
                });
            }
        }
        this.request.poll_response(cx).map(Result::ok)
    }
}

impl std::fmt::Debug for Watch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Watch({:?})", self.query)
    }
}

impl Drop for Watch {
    /// Withdraws this watch's interest. The query ends once no node is interested.
    fn drop(&mut self) {
        self.slot.release();
    }
}
