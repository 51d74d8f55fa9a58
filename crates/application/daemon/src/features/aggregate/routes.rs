//! Routes that set the local node's gauges and aggregate gauges across the cluster.

use super::function::{AggregateFn, node_value};
use crate::agent::Agent;
use crate::settings::normalize_number;
use axum::extract::State;
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::{Extension, Json, routing};
use bruit::stacks::aggregate::Refused;
use bruit::{CallError, Filter, Node, Summary, Watch};
use bruit_api::aggregate::{self as api, Coverage, Gauge, GaugeCount, Gauges, NewGauge};
use bruit_dashboard::{StreamPermit, left_out};
use bruit_http::{Audit, Body, JsonResult, Path, Problem, Routes, body_json};
use futures_util::{Stream, stream};
use serde_json::Value;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Interval, MissedTickBehavior, interval};

type Params = bruit_http::Query<Vec<(String, String)>>;

/// The default and maximum time to wait for unresponsive members. An unknown gauge name takes two
/// queries, and the response must start before the server's request timeout.
const DEFAULT_WAIT_MS: u64 = 2_000;
const MAX_WAIT_MS: u64 = 25_000;
/// The polling interval for functions that a standing query cannot compute.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of missing members that a response names. The rest are only counted.
const MAX_NAMED_MISSING: usize = 64;

pub(super) fn routes() -> Routes<Arc<Agent>> {
    vec![
        ("GET", "/v1/aggregates", routing::get(all)),
        ("GET", "/v1/aggregates/{name}", routing::get(get)),
        ("PUT", "/v1/aggregates/{name}", routing::put(set)),
        ("DELETE", "/v1/aggregates/{name}", routing::delete(remove)),
        ("GET", "/v1/aggregates/{name}/stream", routing::get(watch)),
    ]
}

/// The query parameters of an aggregate request: the function, the member filter and the timeout.
struct AggregateQuery {
    function: Option<AggregateFn>,
    group: Filter,
    wait: Duration,
}

impl AggregateQuery {
    /// Parses the query parameters, accepting only those in `allowed`. Only `tag` may be repeated.
    fn read(
        bruit_http::Query(params): Params,
        allowed: &[&str],
    ) -> Result<AggregateQuery, Problem> {
        if let Some((name, _)) = params.iter().find(|x| !allowed.contains(&x.0.as_str())) {
            return Err(Problem::bad_request(format!(
                "unknown field `{name}`, expected one of {}",
                allowed.join(", ")
            )));
        }
        let all = |name| params.iter().filter(move |x| x.0 == name).map(|x| x.1.as_str());
        let one = |name| match all(name).nth(1) {
            Some(_) => Err(Problem::bad_request(format!("`{name}` is specified more than once"))),
            None => Ok(all(name).next()),
        };
        let wait = one("wait_ms")?.map_or(Ok(DEFAULT_WAIT_MS), str::parse);
        let wait = wait.ok().filter(|wait| *wait <= MAX_WAIT_MS);
        let wait = wait.ok_or_else(|| {
            Problem::bad_request(format!(
                "`wait_ms` must be an integer between 0 and {MAX_WAIT_MS}"
            ))
        })?;
        let mut group =
            Filter::parse(all("tag")).map_err(|e| Problem::bad_request(e.to_string()))?;
        if let Some(glob) = one("node")? {
            group = group.node(glob).map_err(|e| Problem::bad_request(e.to_string()))?;
        }
        let function = one("fn")?
            .map(str::parse)
            .transpose()
            .map_err(|why: String| Problem::bad_request(why))?;
        Ok(AggregateQuery { function, group, wait: Duration::from_millis(wait) })
    }

    fn query(&self, name: &str) -> Result<bruit::AggregateQuery, CallError> {
        let query = bruit::AggregateQuery::of(name)?.within(self.group.clone());
        Ok(match self.function {
            Some(function) => function.extend_query(query)?,
            None => query,
        })
    }

    /// Runs the query once. A gauge that seems unknown may exist on a dead member.
    async fn run(&self, node: &Node, name: &str) -> Result<Summary, Problem> {
        match node.aggregate().query(self.query(name)?, self.wait).await {
            Err(error @ CallError::NoNumber { .. }) => {
                Err(Problem::from(error).with_left_out(left_out(node, &self.group, &[]).await?))
            }
            outcome => Ok(outcome?),
        }
    }
}

/// Returns how many of the expected members responded and which did not.
async fn coverage(node: &Node, group: &Filter, summary: &Summary) -> Result<Coverage, CallError> {
    let disabled = node
        .aggregate()
        .members_without(bruit::AggregateQuery::names().within(group.clone()))
        .await?;
    let mut missing: Vec<String> = summary.missing.iter().map(ToString::to_string).collect();
    missing.sort_unstable();
    missing.truncate(MAX_NAMED_MISSING);
    let unnamed = summary.missing.len() - missing.len() + summary.unnamed as usize;
    Ok(Coverage {
        answered: summary.answered,
        of: summary.expected(),
        missing,
        unnamed,
        disabled: disabled.len(),
        disabled_members: disabled
            .iter()
            .take(MAX_NAMED_MISSING)
            .map(ToString::to_string)
            .collect(),
        left_out: left_out(node, group, &summary.missing).await?,
    })
}

async fn response(
    node: &Node,
    name: &str,
    request: &AggregateQuery,
    summary: &Summary,
) -> Result<api::Summary, CallError> {
    let function = request.function;
    Ok(api::Summary {
        name: name.into(),
        count: summary.count,
        sum: summary.sum,
        average: summary.average,
        min: summary.min.as_ref().map(node_value),
        max: summary.max.as_ref().map(node_value),
        function: function.map(|function| function.to_string()),
        value: function.map(|function| function.value(summary)),
        coverage: coverage(node, &request.group, summary).await?,
    })
}

/// Lists the gauges in the cluster, each with the number of nodes that have it.
async fn all(State(agent): State<Arc<Agent>>, params: Params) -> JsonResult<Gauges> {
    let request = AggregateQuery::read(params, &["tag", "node", "wait_ms"])?;
    let summary = agent
        .node
        .aggregate()
        .query(bruit::AggregateQuery::names().within(request.group.clone()), request.wait)
        .await?;
    let numbers = summary
        .names
        .iter()
        .map(|(name, nodes)| GaugeCount { name: name.to_string(), nodes: *nodes })
        .collect();
    Ok(Json(Gauges { numbers, coverage: coverage(&agent.node, &request.group, &summary).await? }))
}

const PARAMS: [&str; 4] = ["fn", "tag", "node", "wait_ms"];

/// Aggregates a gauge over all members, or over those that match the filter.
async fn get(
    State(agent): State<Arc<Agent>>,
    Path(name): Path<String>,
    params: Params,
) -> JsonResult<api::Summary> {
    let request = AggregateQuery::read(params, &PARAMS)?;
    let summary = request.run(&agent.node, &name).await?;
    Ok(Json(response(&agent.node, &name, &request, &summary).await?))
}

/// Sets a gauge on the local node. The value is a JSON number, or a string that contains a number.
async fn set(
    State(agent): State<Arc<Agent>>,
    Extension(audit): Extension<Audit>,
    Path(name): Path<String>,
    body: Body,
) -> JsonResult<Gauge> {
    let NewGauge { value } = body_json(&body)?;
    let input = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let input = bruit_http::abridge(&input);
    let number = match &value {
        Value::Number(number) => number.as_f64(),
        Value::String(text) => normalize_number(text).parse().ok(),
        _ => None,
    };
    let not_a_number = || {
        Problem::refused_number(format!(
            "`{input}` is not a number; expected a value such as 1.5, -3 or 1e6"
        ))
    };
    let number = number.ok_or_else(not_a_number)?;
    let gauge = name.clone();
    let before = agent.node.handle().inspect(move |stack| stack.aggregate()?.last(&gauge)).await?;
    audit.has_changed(before != Some(number));
    agent.node.aggregate().set(&name, number).await.map_err(|error| match error {
        CallError::Aggregate(Refused::Value(_) | Refused::Breach(_)) => {
            Problem::from(error).context(&format!("{name} = {input}"))
        }
        _ => error.into(),
    })?;
    Ok(Json(Gauge { name, node: agent.node.name().into(), value: Some(number) }))
}

/// Removes a gauge from the local node.
async fn remove(State(agent): State<Arc<Agent>>, Path(name): Path<String>) -> JsonResult<Gauge> {
    agent.node.aggregate().remove(&name).await?;
    Ok(Json(Gauge { name, node: agent.node.name().into(), value: None }))
}

/// The source of a stream's results.
enum Source {
    /// A standing query, which one node runs on behalf of all subscribers.
    Standing(Watch),
    /// A query that the local node repeats at an interval.
    Polled(Node, bruit::AggregateQuery, Interval),
}

impl Source {
    async fn next(&mut self, wait: Duration) -> Option<Summary> {
        match self {
            Source::Standing(watch) => watch.next().await,
            Source::Polled(node, query, ticker) => {
                ticker.tick().await;
                node.aggregate().query(query.clone(), wait).await.ok()
            }
        }
    }
}

/// The state of one open stream.
struct Reader {
    node: Node,
    name: String,
    request: AggregateQuery,
    source: Source,
    first: Option<Summary>,
    _permit: StreamPermit,
}

/// Streams the aggregate of a gauge once per second, as server-sent events.
async fn watch(
    State(agent): State<Arc<Agent>>,
    Path(name): Path<String>,
    params: Params,
) -> Result<Sse<impl Stream<Item = Result<Event, Infallible>>>, Problem> {
    let request = AggregateQuery::read(params, &PARAMS)?;
    let query = request.query(&name)?;
    let permit = bruit_dashboard::permit(&agent.observer)?;
    // Query once up front, so that an unknown gauge fails immediately, as it does in `get`.
    let first = Some(request.run(&agent.node, &name).await?);
    let source = if request.function.is_none_or(AggregateFn::fits_standing_query) {
        Source::Standing(agent.node.aggregate().watch(query).await?)
    } else {
        let mut ticker = interval(POLL_INTERVAL);
        ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
        ticker.reset();
        Source::Polled(agent.node.clone(), query, ticker)
    };
    let reader = Reader { node: agent.node.clone(), name, request, source, first, _permit: permit };
    let events = stream::unfold(reader, |mut reader| async move {
        let summary = match reader.first.take() {
            Some(first) => first,
            None => reader.source.next(reader.request.wait).await?,
        };
        let body = response(&reader.node, &reader.name, &reader.request, &summary).await.ok()?;
        Some((Ok(Event::default().event("aggregate").json_data(body).ok()?), reader))
    });
    Ok(Sse::new(events).keep_alive(KeepAlive::default()))
}
