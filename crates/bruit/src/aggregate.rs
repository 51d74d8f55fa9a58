//! What the whole cluster adds up to: the library's face of it.

use crate::error::{CallError, Stopped};
use crate::event::Event;
use crate::handle::{Handle, Orders};
use crate::release::ReleaseOnDrop;
use crate::request::Request;
use crate::subscribers::{Events, News, Subscribers};
use bruit_proto::{Context, PeerId};
use bruit_stacks::Full;
use bruit_stacks::aggregate::{self, Aggregate, Answer, Held, Question, Refused, Schema, Totals};
use bruit_stacks::swim::Swim;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Who listens to a node's part in adding up numbers.
pub(crate) type Listeners = Arc<Subscribers<News<aggregate::Event>>>;

/// The protocol's end of it: gone when the node is.
struct AnswerSender(Listeners);

impl Drop for AnswerSender {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// The same node, taking part in it.
pub(crate) fn add(full: Full, config: Arc<aggregate::Config>, listeners: Listeners) -> Full {
    let part = Aggregate::new(full.swim().me().record.clone(), config).expect("its settings are checked at the start");
    let telling = AnswerSender(listeners);
    full.with_aggregate(part, Box::new(move |event| telling.0.tell(&News::Event(event))))
}

/// Numbers that each node says, and what all of them add up to: [`Node::aggregate`](crate::Node::aggregate).
#[derive(Clone, Copy, Debug)]
pub struct Aggregates<'a> {
    pub(crate) handle: &'a Handle<Full, Event>,
    pub(crate) listeners: Option<&'a Listeners>,
}

/// What the nodes that answered add up to, by name.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Summary {
    /// Nodes that have the number.
    pub count: u32,
    /// Their sum.
    pub sum: f64,
    /// Their average; nothing if nobody has the number.
    pub average: Option<f64>,
    /// The least, and whose.
    pub min: Option<Owned>,
    /// The greatest, and whose.
    pub max: Option<Owned>,
    /// The greatest, if a list was asked for, the greatest first.
    pub top: Vec<Owned>,
    /// Quantiles, if they were asked for: [`quantile`](aggregate::Sketch::quantile).
    pub sketch: aggregate::Sketch,
    /// Which numbers there are, and how many nodes have each, if that was asked.
    pub names: BTreeMap<Arc<str>, u32>,
    /// Members of the group that answered.
    pub answered: u32,
    /// Members of the group that did not, by name: silent, or without this part. Up to
    /// [`MAX_MISSING`](aggregate::MAX_MISSING) silent ones.
    pub missing: Vec<Arc<str>>,
    /// More of them.
    pub unnamed: u32,
}

/// A number and whose it is.
#[derive(Clone, Debug, PartialEq)]
pub struct Owned {
    /// The number.
    pub value: f64,
    /// The member's name.
    pub node: Arc<str>,
}

impl Summary {
    /// How many should have answered.
    pub fn of(&self) -> u32 {
        self.answered + self.missing.len() as u32 + self.unnamed
    }

    /// `covers`: whether somebody who is not missing was asked.
    fn new(swim: &Swim, question: &Question, totals: &Totals, covers: impl Fn(PeerId) -> bool) -> Summary {
        let name = |peer: PeerId| match (swim.member(peer), totals.called.get(&peer)) {
            (Some(member), _) => member.record.name().into(),
            (None, Some(name)) => name.clone(),
            (None, None) => format!("{peer:?}").into(),
        };
        let owned = |held: &Held| Owned { value: held.value, node: name(held.peer) };
        // A wave also reaches nodes that became neighbours after it started.
        let silent = |peer: PeerId| totals.missing.contains(&peer) || !(swim.is_partial() || covers(peer));
        let meant = swim.members().filter(|member| question.group().matches(member.record.name(), member.record.tags()));
        // Who died since it was asked is missing all the same.
        let missing = meant.filter(|m| totals.missing.contains(&m.id()) || (m.is_live() && silent(m.id())));
        // Neighbours of others are not known here.
        let strangers = totals.missing.iter().filter(|peer| swim.is_partial() && swim.member(**peer).is_none()).count();
        Summary {
            count: totals.count,
            sum: totals.sum,
            average: totals.average(),
            min: totals.min.as_ref().map(owned),
            max: totals.max.as_ref().map(owned),
            top: totals.top.iter().map(owned).collect(),
            sketch: totals.sketch.clone(),
            names: totals.names.clone(),
            answered: totals.answered,
            missing: missing.map(|member| member.record.name().into()).collect(),
            unnamed: totals.unnamed + strangers as u32,
        }
    }

    /// Of a round of a question that is kept. Whoever was unknown to the one that asked is missing, too, without a name.
    fn kept(full: &Full, question: &Question, totals: &Totals) -> Summary {
        let summary = Summary::new(full.swim(), question, totals, |peer| full.adds(peer));
        let meant = full.swim().members().filter(|m| m.is_live() && question.group().matches(m.record.name(), m.record.tags()));
        let left_out = (meant.count() as u32).saturating_sub(summary.of());
        Summary { unnamed: summary.unnamed + left_out, ..summary }
    }
}

/// What a question that is kept found last.
#[derive(Clone, Debug)]
pub struct Known {
    /// What is asked.
    pub question: Arc<Question>,
    /// What all add up to.
    pub summary: Summary,
    /// How long ago this node heard it.
    pub age: Duration,
}

impl<'a> Aggregates<'a> {
    async fn command<R: Send + 'static>(
        &self,
        f: impl FnOnce(&mut Aggregate, &mut Context<'_, Aggregate>) -> Result<R, Refused> + Send + 'static,
    ) -> Result<R, CallError> {
        let result = self.handle.command(move |full, cx| full.in_aggregate(cx, f)).await?;
        Ok(result.ok_or(CallError::NoAggregate)??)
    }

    /// Says a number of this node's own. It goes when the process ends.
    ///
    /// # Errors
    /// [`CallError`] if it is no number that can be added up, breaks its schema, or is the 65th, or if the node has no such part or
    /// has stopped; the number is what it was.
    ///
    /// Cancellation: it is said, or not.
    pub async fn set(&self, name: &str, value: f64) -> Result<(), CallError> {
        let name = name.to_owned();
        self.command(move |numbers, cx| numbers.set(cx.now, &name, value)).await
    }

    /// Like [`set`](Aggregates::set), but `read` computes the value for each query. It runs in the node's task and must not block.
    /// If it panics or returns a value that is not finite, this node has no value in that query; the next query calls it again.
    ///
    /// # Errors
    /// As [`set`](Aggregates::set).
    ///
    /// Cancellation: it is offered, or not.
    pub async fn offer(&self, name: &str, mut read: impl FnMut() -> f64 + Send + 'static) -> Result<(), CallError> {
        let read = move || catch_unwind(AssertUnwindSafe(&mut read)).unwrap_or(f64::NAN);
        let name = name.to_owned();
        self.command(move |numbers, _| numbers.offer(&name, Box::new(read))).await
    }

    /// Takes a number of this node's own back.
    ///
    /// # Errors
    /// [`CallError`] if there is none of this name, or the node has no such part or has stopped.
    ///
    /// Cancellation: it is gone, or not.
    pub async fn remove(&self, name: &str) -> Result<(), CallError> {
        let name = name.to_owned();
        self.command(move |numbers, _| numbers.remove(&name)).await
    }

    /// Other schemas hold from now on.
    ///
    /// # Errors
    /// [`CallError`] if the node has no such part or has stopped.
    ///
    /// Cancellation: they hold, or not.
    pub async fn set_schemas(&self, schemas: BTreeMap<Arc<str>, Schema>) -> Result<(), CallError> {
        self.command(move |numbers, _| {
            numbers.set_schemas(schemas);
            Ok(())
        })
        .await
    }

    /// Asks all members once. Returns when all have answered, or after `wait`, two seconds being enough at 20 % loss; the summary
    /// says who is missing. Where [neighbours alone are known](crate::Builder::membership), they ask theirs, and so on: who is missing is
    /// then whoever did not answer a neighbour.
    ///
    /// # Errors
    /// [`CallError::NoNumber`] if all answer and nobody has a number of this name, with those that there are; [`CallError`] if 32 questions are
    /// under way, or the node has no such part or has stopped.
    ///
    /// Cancellation: the query is cancelled and its slot is freed.
    pub async fn ask(&self, question: Question, wait: Duration) -> Result<Summary, CallError> {
        let deadline = Instant::now() + wait.min(aggregate::MAX_WAIT);
        let summary = self.ask_once(question.clone(), deadline).await?;
        match question.number() {
            Some(name) if summary.count == 0 && summary.answered > 0 && summary.answered == summary.of() => {
                let known = self.ask_once(Question::names().within(question.group().clone()), deadline).await?.names;
                Err(CallError::NoNumber { name: name.to_string(), known: known.into_keys().collect::<Vec<_>>().join(", ") })
            }
            _ => Ok(summary),
        }
    }

    async fn ask_once(&self, question: Question, deadline: Instant) -> Result<Summary, CallError> {
        let mut events = self.events()?;
        loop {
            let (question, orders) = (question.clone(), self.handle.orders().clone());
            let ask = move |numbers: &mut Aggregate, cx: &mut Context<'_, Aggregate>| {
                let id = numbers.ask(cx, question, deadline.saturating_duration_since(Instant::now()))?;
                Ok((
                    id,
                    ReleaseOnDrop::new(orders, move |full, cx| _ = full.in_aggregate(cx, |numbers, cx| numbers.cancel(cx, id))),
                ))
            };
            let (id, slot) = self.command(ask).await?;
            loop {
                match events.next().await.ok_or(Stopped)? {
                    News::Event(aggregate::Event::Answered(answer)) if answer.id == id => {
                        slot.disarm();
                        let Answer { question, mut asked, totals, .. } = *answer;
                        asked.sort_unstable();
                        let covers = move |peer| asked.binary_search(&peer).is_ok();
                        return Ok(self.handle.look(move |full| Summary::new(full.swim(), &question, &totals, covers)).await?);
                    }
                    // The answer may be among what was lost.
                    News::Lagged(_) => break,
                    News::Event(_) => {}
                }
            }
        }
    }

    fn events(&self) -> Result<Events<News<aggregate::Event>>, CallError> {
        self.listeners.map(|listeners| listeners.add()).ok_or(CallError::NoAggregate)
    }

    /// Has it asked each second, by one member for all, as long as the [`Watch`] is held.
    ///
    /// # Errors
    /// [`CallError`] if quantiles, lists or names are wanted, which are too long to be told to all; if 32 questions are kept, or the
    /// node has no such part or has stopped.
    ///
    /// Cancellation: as if the watch was dropped.
    pub async fn watch(&self, question: Question) -> Result<Watch, CallError> {
        let (events, wanted) = (self.events()?, question.clone());
        let orders = self.handle.orders().clone();
        let keep = move |numbers: &mut Aggregate, cx: &mut Context<'_, Aggregate>| {
            numbers.keep(cx, wanted.clone())?;
            Ok(ReleaseOnDrop::new(orders, move |full, cx| _ = full.in_aggregate(cx, |numbers, _| numbers.release(&wanted))))
        };
        let slot = self.command(keep).await?;
        Ok(Watch { orders: self.handle.orders().clone(), question, events, request: Request::default(), slot })
    }

    /// What is kept by anybody, as this node heard it last.
    ///
    /// # Errors
    /// [`Stopped`].
    ///
    /// Cancellation: nothing happened.
    pub async fn kept(&self) -> Result<Vec<Known>, Stopped> {
        let now = self.handle.now();
        let known = move |full: &Full| {
            let found = full.aggregate().into_iter().flat_map(|aggregate| aggregate.found());
            let known = found.map(|(question, totals, at)| Known {
                question: Arc::clone(question),
                summary: Summary::kept(full, question, totals),
                age: now.since(at),
            });
            known.collect()
        };
        self.handle.look(known).await
    }
}

/// A question that is asked each second for as long as this is held.
#[must_use = "when it is dropped, nobody wants to know any more"]
pub struct Watch {
    /// No [`Node`](crate::Node), which would run as long as this is held.
    orders: Orders<Full>,
    question: Question,
    events: Events<News<aggregate::Event>>,
    request: Request<Summary>,
    slot: ReleaseOnDrop,
}

impl Watch {
    /// What all add up to now: once a second. `None` when the node has stopped.
    ///
    /// Cancellation: no result is lost, and this makes progress however often it is cancelled.
    pub async fn next(&mut self) -> Option<Summary> {
        while !self.request.is_in_flight() {
            if let News::Event(aggregate::Event::Found { question, totals }) = self.events.next().await?
                && *question == self.question
            {
                self.request.send(&self.orders, move |full| Summary::kept(full, &question, &totals)).await;
            }
        }
        self.request.response(&self.orders).await.ok()
    }
}

impl std::fmt::Debug for Watch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Watch({:?})", self.question)
    }
}

impl Drop for Watch {
    /// Withdraws this watch's interest. The query ends once no node is interested.
    fn drop(&mut self) {
        self.slot.release();
    }
}
