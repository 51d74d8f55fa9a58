//! Numbers that each node says, and what all of them add up to.

use crate::agent::Agent;
use crate::figure::{Figure, owned};
use crate::settings::digits;
use axum::Json;
use axum::extract::State;
use axum::response::sse::{Event, KeepAlive, Sse};
use bruit::stacks::aggregate::Refused;
use bruit::{CallError, Filter, Node, Question, Summary, Watch};
use bruit_http::{Answer, Body, Path, Problem, Query, body_json};
use bruit_observer::StreamPermit;
use futures_util::{Stream, stream};
use serde::Deserialize;
use serde_json::{Value, json};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Interval, MissedTickBehavior, interval};

type Terms = Query<Vec<(String, String)>>;

/// How long silent members are waited for unless one says so, and at most. A name that nobody knows costs two questions, and the
/// answer must begin before the interface gives up.
const WAIT_MS: u64 = 2_000;
const MAX_WAIT_MS: u64 = 25_000;
/// How often those are asked for whom the cluster cannot do it.
const EVERY: Duration = Duration::from_secs(1);
/// So many of those who are missing are named; the others are counted.
const NAMED: usize = 64;

/// Whom to ask for what, and how long to wait.
struct AggregateQuery {
    figure: Option<Figure>,
    group: Filter,
    wait: Duration,
}

impl AggregateQuery {
    /// Of a query in which `tag` may come several times.
    fn read(Query(terms): Terms, with: &[&str]) -> Result<AggregateQuery, Problem> {
        if let Some((name, _)) = terms.iter().find(|x| !with.contains(&x.0.as_str())) {
            return Err(Problem::bad(format!("unknown field `{name}`, expected one of {}", with.join(", "))));
        }
        let all = |name| terms.iter().filter(move |x| x.0 == name).map(|x| x.1.as_str());
        let one = |name| match all(name).nth(1) {
            Some(_) => Err(Problem::bad(format!("`{name}` is given twice"))),
            None => Ok(all(name).next()),
        };
        let wait = one("wait_ms")?.map_or(Ok(WAIT_MS), str::parse);
        let wait = wait.ok().filter(|wait| *wait <= MAX_WAIT_MS);
        let wait = wait.ok_or_else(|| Problem::bad(format!("wait_ms is a whole number up to {MAX_WAIT_MS}")))?;
        let mut group = Filter::parse(all("tag")).map_err(|e| Problem::bad(e.to_string()))?;
        if let Some(glob) = one("node")? {
            group = group.node(glob).map_err(|e| Problem::bad(e.to_string()))?;
        }
        let figure = one("fn")?.map(str::parse).transpose().map_err(|why: String| Problem::bad(why))?;
        Ok(AggregateQuery { figure, group, wait: Duration::from_millis(wait) })
    }

    fn question(&self, name: &str) -> Result<Question, CallError> {
        let question = Question::of(name)?.within(self.group.clone());
        Ok(match self.figure {
            Some(figure) => figure.ask(question)?,
            None => question,
        })
    }
}

/// How many of those who should have answered did, and who did not.
fn coverage(summary: &Summary) -> Value {
    let mut missing: Vec<&str> = summary.missing.iter().map(|name| &**name).collect();
    missing.sort_unstable();
    let named = &missing[..missing.len().min(NAMED)];
    let unnamed = missing.len() - named.len() + summary.unnamed as usize;
    json!({ "answered": summary.answered, "of": summary.of(), "missing": named, "unnamed": unnamed })
}

fn told(name: &str, figure: Option<Figure>, summary: &Summary) -> Value {
    let mut told = json!({
        "name": name,
        "count": summary.count,
        "sum": summary.sum,
        "average": summary.average,
        "min": summary.min.as_ref().map(owned),
        "max": summary.max.as_ref().map(owned),
    });
    bruit_observer::merge(&mut told, coverage(summary));
    if let Some(figure) = figure {
        bruit_observer::merge(&mut told, json!({ "fn": figure.to_string(), "value": figure.of(summary) }));
    }
    told
}

/// Which numbers there are, and how many nodes have each.
pub(super) async fn all(State(agent): State<Arc<Agent>>, terms: Terms) -> Answer {
    let asked = AggregateQuery::read(terms, &["tag", "node", "wait_ms"])?;
    let summary = agent.node.aggregate().ask(Question::names().within(asked.group), asked.wait).await?;
    let numbers = summary.names.iter().map(|(name, nodes)| json!({ "name": &**name, "nodes": nodes }));
    let mut told = json!({ "numbers": numbers.collect::<Vec<_>>() });
    bruit_observer::merge(&mut told, coverage(&summary));
    Ok(Json(told))
}

const TERMS: [&str; 4] = ["fn", "tag", "node", "wait_ms"];

/// What all nodes, or a group of them, add up to now.
pub(super) async fn get(State(agent): State<Arc<Agent>>, Path(name): Path<String>, terms: Terms) -> Answer {
    let asked = AggregateQuery::read(terms, &TERMS)?;
    let summary = agent.node.aggregate().ask(asked.question(&name)?, asked.wait).await?;
    Ok(Json(told(&name, asked.figure, &summary)))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewValue {
    value: Value,
}

/// Says a number of this node's own: a number, or the text of one as people type it.
pub(super) async fn set(State(agent): State<Arc<Agent>>, Path(name): Path<String>, body: Body) -> Answer {
    let NewValue { value } = body_json(&body)?;
    let typed = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let typed = bruit_http::abridge(&typed);
    let number = match &value {
        Value::Number(number) => number.as_f64(),
        Value::String(text) => digits(text).parse().ok(),
        _ => None,
    };
    let no_number = || Problem::refused_number(format!("`{typed}` is no number; write it as in 1.5, -3 or 1e6"));
    let number = number.ok_or_else(no_number)?;
    agent.node.aggregate().set(&name, number).await.map_err(|error| match error {
        CallError::Aggregate(Refused::Value(_) | Refused::Breach(_)) => Problem::from(error).of(&format!("{name} = {typed}")),
        _ => error.into(),
    })?;
    Ok(Json(json!({ "name": name, "node": agent.node.name(), "value": number })))
}

/// Takes a number of this node's own back.
pub(super) async fn remove(State(agent): State<Arc<Agent>>, Path(name): Path<String>) -> Answer {
    agent.node.aggregate().remove(&name).await?;
    Ok(Json(json!({ "name": name, "node": agent.node.name() })))
}

/// Where each second's answer comes from.
enum Source {
    /// One node asks for all who want to know.
    Kept(Watch),
    /// This one asks for itself.
    Own(Node, Question, Interval),
}

impl Source {
    async fn next(&mut self, wait: Duration) -> Option<Summary> {
        match self {
            Source::Kept(watch) => watch.next().await,
            Source::Own(node, question, clock) => {
                clock.tick().await;
                node.aggregate().ask(question.clone(), wait).await.ok()
            }
        }
    }
}

/// What it holds for as long as somebody reads.
struct Reader {
    name: String,
    asked: AggregateQuery,
    source: Source,
    first: Option<Summary>,
    _place: StreamPermit,
}

/// The same each second, as server-sent events.
pub(super) async fn watch(
    State(agent): State<Arc<Agent>>,
    Path(name): Path<String>,
    terms: Terms,
) -> Result<Sse<impl Stream<Item = Result<Event, Infallible>>>, Problem> {
    let asked = AggregateQuery::read(terms, &TERMS)?;
    let (question, place) = (asked.question(&name)?, bruit_observer::permit(&agent.observer)?);
    // What nobody has is told at once, as in `get`.
    let first = Some(agent.node.aggregate().ask(question.clone(), asked.wait).await?);
    let source = if asked.figure.is_none_or(Figure::is_kept) {
        Source::Kept(agent.node.aggregate().watch(question).await?)
    } else {
        let mut clock = interval(EVERY);
        clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
        clock.reset();
        Source::Own(agent.node.clone(), question, clock)
    };
    let reader = Reader { name, asked, source, first, _place: place };
    let events = stream::unfold(reader, |mut reader| async move {
        let summary = match reader.first.take() {
            Some(first) => first,
            None => reader.source.next(reader.asked.wait).await?,
        };
        let told = told(&reader.name, reader.asked.figure, &summary);
        Some((Ok(Event::default().event("aggregate").data(told.to_string())), reader))
    });
    Ok(Sse::new(events).keep_alive(KeepAlive::default()))
}
