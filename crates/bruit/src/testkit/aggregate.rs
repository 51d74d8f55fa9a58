//! Aggregates on simulated nodes.

use super::{Cluster, SimNode};
use crate::features::aggregate::{Listeners, Summary};
use crate::runtime::subscribers::Notification;
use crate::types::error::CallError;
use bruit_proto::{Context, Time};
use bruit_stacks::Stack;
use bruit_stacks::aggregate::{Aggregate, Config, Event, MAX_WAIT, Query, Refused};
use std::sync::Arc;
use std::time::Duration;

impl Cluster<Stack> {
    /// Enables aggregates on every node, as [`Builder::aggregate`](crate::Builder::aggregate) does.
    ///
    /// # Panics
    /// Panics if the cluster is already running. An invalid configuration causes a panic when the
    /// cluster is first used.
    #[must_use]
    pub fn aggregate(self, config: impl Into<Arc<Config>>) -> Cluster<Stack> {
        self.with_features(|settings| settings.enable_aggregate(config.into()))
    }
}

impl SimNode<'_> {
    /// Returns a handle to the node's gauges and queries, which [`Cluster::aggregate`] enables.
    pub fn aggregate(&mut self) -> SimAggregates<'_> {
        SimAggregates(self.reborrow())
    }
}

/// The gauges and queries of a simulated node. It mirrors [`Aggregates`](crate::Aggregates).
#[derive(Debug)]
pub struct SimAggregates<'a>(SimNode<'a>);

impl SimAggregates<'_> {
    fn command<R>(
        &mut self,
        f: impl FnOnce(&mut Aggregate, &mut Context<'_, Aggregate>) -> Result<R, Refused>,
    ) -> Result<R, CallError> {
        self.0.stack()?;
        self.0.process().extensions.get::<Listeners>().ok_or(CallError::NoAggregate)?;
        Ok(self
            .0
            .command(|stack, cx| stack.in_aggregate(cx, f))?
            .ok_or(CallError::NoAggregate)??)
    }

    /// Sets a gauge on this node. A restart discards it.
    ///
    /// # Errors
    /// Fails like [`Aggregates::set`](crate::Aggregates::set).
    pub fn set(&mut self, name: &str, value: f64) -> Result<(), CallError> {
        self.command(|aggregate, cx| aggregate.set(cx.now, name, value))
    }

    /// Removes a gauge from this node.
    ///
    /// # Errors
    /// Fails like [`Aggregates::remove`](crate::Aggregates::remove).
    pub fn remove(&mut self, name: &str) -> Result<(), CallError> {
        self.command(|aggregate, _| aggregate.remove(name))
    }

    /// Queries the cluster, and waits until all members have responded or `wait` has elapsed.
    ///
    /// # Errors
    /// Fails like [`Aggregates::query`](crate::Aggregates::query).
    pub fn query(&mut self, query: Query, wait: Duration) -> Result<Summary, CallError> {
        if !self.0.lifecycle()?.has_found_cluster {
            self.0.wait_for_cluster(wait.min(MAX_WAIT))?;
        }
        let deadline = self.0.command(|_, cx| cx.now)? + wait.min(MAX_WAIT);
        let summary = self.query_once(query.clone(), deadline)?;
        match query.gauge() {
            Some(name) if summary.proves_gauge_absent() => Err(self
                .query_once(Query::names().within(query.group().clone()), deadline)?
                .into_unknown_gauge(name)),
            _ => Ok(summary),
        }
    }

    fn query_once(&mut self, query: Query, deadline: Time) -> Result<Summary, CallError> {
        let mut events =
            self.0.process().extensions.get::<Listeners>().ok_or(CallError::NoAggregate)?.add();
        let id = self.command(|aggregate, cx| {
            aggregate.query(cx, query, deadline.max(cx.now).since(cx.now))
        })?;
        let answer = self.0.wait(|| {
            std::iter::from_fn(|| events.try_next()).find_map(|event| match event {
                Notification::Event(Event::Answered(answer)) if answer.id == id => Some(answer),
                _ => None,
            })
        });
        Ok(Summary::of_answer(self.0.stack()?, *answer))
    }
}
