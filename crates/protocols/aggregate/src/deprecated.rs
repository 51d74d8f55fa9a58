//! Deprecated aliases of renamed public items.

use crate::averaging::{Averaging, MAX_VALUE, Method};
use crate::{
    Aggregate, Config, GaugeFn, MAX_GAUGES, MAX_QUERIES, MAX_STANDING_QUERIES, QuantileSketch,
    Query, Refused, Sample, Subtree, Totals,
};
use bruit_kit::Invalid;
use bruit_proto::{Context, Duration, PeerId, Record, Time};
use std::sync::Arc;

/// Former name of [`Subtree`].
#[deprecated(since = "0.2.0", note = "renamed to `Subtree`")]
pub type Below = Subtree;

/// Former name of [`Sample`].
#[deprecated(since = "0.2.0", note = "renamed to `Sample`")]
pub type Held = Sample;

/// Former name of [`Query`].
#[deprecated(since = "0.2.0", note = "renamed to `Query`")]
pub type Question = Query;

/// Former name of [`GaugeFn`].
#[deprecated(since = "0.2.0", note = "renamed to `GaugeFn`")]
pub type Read = GaugeFn;

/// Former name of [`QuantileSketch`].
#[deprecated(since = "0.2.0", note = "renamed to `QuantileSketch`")]
pub type Sketch = QuantileSketch;

/// Former name of [`MAX_QUERIES`].
#[deprecated(since = "0.2.0", note = "renamed to `MAX_QUERIES`")]
pub const MAX_ASKED: usize = 32;

/// Former name of [`MAX_STANDING_QUERIES`].
#[deprecated(since = "0.2.0", note = "renamed to `MAX_STANDING_QUERIES`")]
pub const MAX_KEPT: usize = 32;

/// Former name of [`MAX_GAUGES`].
#[deprecated(since = "0.2.0", note = "renamed to `MAX_GAUGES`")]
pub const MAX_NUMBERS: usize = 64;

/// Former name of [`MAX_VALUE`].
#[deprecated(since = "0.2.0", note = "renamed to `MAX_VALUE`")]
pub const MOST: f64 = 1e100;

impl Aggregate {
    /// Former name of [`query`](Aggregate::query).
    #[deprecated(since = "0.2.0", note = "renamed to `query`")]
    pub fn ask(
        &mut self,
        cx: &mut Context<'_, Self>,
        query: Query,
        wait: Duration,
    ) -> Result<u32, Refused> {
        self.query(cx, query, wait)
    }

    /// Former name of [`with_id`](Aggregate::with_id).
    #[deprecated(since = "0.2.0", note = "renamed to `with_id`")]
    pub fn at(me: PeerId, record: Arc<Record>, config: Arc<Config>) -> Result<Aggregate, Invalid> {
        Aggregate::with_id(me, record, config)
    }

    /// Former name of [`standing_results`](Aggregate::standing_results).
    #[deprecated(since = "0.2.0", note = "renamed to `standing_results`")]
    pub fn found(&self) -> impl Iterator<Item = (&Arc<Query>, &Arc<Totals>, Time)> {
        self.standing_results()
    }

    /// Former name of [`tracked_entries`](Aggregate::tracked_entries).
    #[deprecated(since = "0.2.0", note = "renamed to `tracked_entries`")]
    pub fn holds(&self) -> usize {
        self.tracked_entries()
    }

    /// Former name of [`is_coordinator`](Aggregate::is_coordinator).
    #[deprecated(since = "0.2.0", note = "renamed to `is_coordinator`")]
    pub fn is_keeping(&self) -> bool {
        self.is_coordinator()
    }

    /// Former name of [`subscribe`](Aggregate::subscribe).
    #[deprecated(since = "0.2.0", note = "renamed to `subscribe`")]
    pub fn keep(&mut self, cx: &mut Context<'_, Self>, query: Query) -> Result<(), Refused> {
        self.subscribe(cx, query)
    }

    /// Former name of [`set_with`](Aggregate::set_with).
    #[deprecated(since = "0.2.0", note = "renamed to `set_with`")]
    pub fn offer(&mut self, name: &str, read: GaugeFn) -> Result<(), Refused> {
        self.set_with(name, read)
    }

    /// Former name of [`unsubscribe`](Aggregate::unsubscribe).
    #[deprecated(since = "0.2.0", note = "renamed to `unsubscribe`")]
    pub fn release(&mut self, query: &Query) {
        self.unsubscribe(query);
    }
}

impl<M: Method> Averaging<M> {
    /// Former name of [`messages_sent`](Averaging::messages_sent).
    #[deprecated(since = "0.2.0", note = "renamed to `messages_sent`")]
    pub fn told(&self) -> u64 {
        self.messages_sent()
    }
}

impl Query {
    /// Former name of [`gauge`](Query::gauge).
    #[deprecated(since = "0.2.0", note = "renamed to `gauge`")]
    pub fn number(&self) -> Option<&Arc<str>> {
        self.gauge()
    }
}

const _: () = assert!(MAX_QUERIES == 32, "`MAX_ASKED` must keep the same value");

const _: () = assert!(MAX_STANDING_QUERIES == 32, "`MAX_KEPT` must keep the same value");

const _: () = assert!(MAX_GAUGES == 64, "`MAX_NUMBERS` must keep the same value");

const _: () = assert!(MAX_VALUE == 1e100, "`MOST` must keep the same value");
