//! The page of the demo: the picture of all its nodes, and the controls that break them.

use super::faults::Direction;
use super::order::{Asked, Order};
use anyhow::{Context, Result};
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::{get, post};
use bruit_http::{Answer, Body, Problem, Query, Routes, Server, body_json, router};
use bruit_observer::Observer;
use serde::Deserialize;
use serde_json::json;
use std::net::SocketAddr;
use tokio::sync::{mpsc, oneshot};

/// What a request of the page finds.
#[derive(Clone)]
pub(crate) struct Served {
    pub(super) observer: Observer,
    pub(super) orders: mpsc::Sender<Asked>,
}

/// Serves the page at `at`; where that is.
pub(super) async fn serve(at: &str, served: Served) -> Result<(Server, SocketAddr)> {
    let router = served.observer.router().merge(router(routes(), served));
    Server::at(at, bruit_daemon::refuse_undeclared_parameters(router))
        .await
        .with_context(|| format!("cannot serve the page at {at}"))
}

/// What only the demo serves.
fn routes() -> Routes<Served> {
    vec![
        ("POST", "/v1/leave", post(leave)),
        ("POST", "/v1/demo/kill", post(|served, body| one(served, body, Order::Kill))),
        ("POST", "/v1/demo/pause", post(|served, body| one(served, body, Order::Pause))),
        ("POST", "/v1/demo/resume", post(|served, body| one(served, body, Order::Resume))),
        ("POST", "/v1/demo/restart", post(|served, body| one(served, body, Order::Restart))),
        ("POST", "/v1/demo/cut", post(cut)),
        ("POST", "/v1/demo/heal", post(heal)),
        ("POST", "/v1/demo/loss", post(loss)),
        ("GET", "/v1/scenes", get(scenes)),
    ]
}

/// Has it done, and says whether it was.
async fn order(served: &Served, order: Order) -> Answer {
    let over = || Problem::new(StatusCode::SERVICE_UNAVAILABLE, "stopped", "the demo is over");
    let (answer, answered) = oneshot::channel();
    served.orders.send((order, answer)).await.map_err(|_| over())?;
    match answered.await.map_err(|_| over())? {
        Ok(()) => Ok(Json(json!({ "done": true }))),
        Err(why) => Err(Problem::new(StatusCode::CONFLICT, "not-running", format!("{why:#}"))),
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct One {
    node: String,
}

async fn one(State(served): State<Served>, body: Body, what: fn(String) -> Order) -> Answer {
    let One { node } = body_json(&body)?;
    order(&served, what(node)).await
}

#[derive(Deserialize)]
struct At {
    at: String,
}

async fn leave(State(served): State<Served>, Query(At { at }): Query<At>) -> Answer {
    order(&served, Order::Leave(at)).await.map(|_| Json(json!({ "left": true })))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Island {
    nodes: Vec<String>,
    #[serde(default)]
    way: Direction,
}

async fn cut(State(served): State<Served>, body: Body) -> Answer {
    let Island { nodes, way } = body_json(&body)?;
    order(&served, Order::Cut(nodes, way)).await
}

async fn heal(State(served): State<Served>) -> Answer {
    order(&served, Order::Heal).await
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Loss {
    percent: u32,
}

async fn loss(State(served): State<Served>, body: Body) -> Answer {
    let Loss { percent } = body_json(&body)?;
    order(&served, Order::Loss(percent)).await
}

/// The scenes that were played, in order.
async fn scenes(State(served): State<Served>) -> Answer {
    Ok(Json(served.observer.scenes()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    /// A key may have slashes, for which OpenAPI has no sign.
    fn named<S>(routes: Routes<S>) -> impl Iterator<Item = (String, String)> {
        routes.into_iter().map(|(method, path, _)| (method.to_owned(), path.replace("{*", "{")))
    }

    #[test]
    fn the_document_describes_every_route_and_no_other() {
        let document: serde_json::Value = serde_json::from_str(bruit_daemon::OPENAPI).expect("JSON");
        let mut described = BTreeSet::new();
        for (path, methods) in document["paths"].as_object().expect("paths") {
            let named = methods.as_object().expect("methods").keys().filter(|key| *key != "parameters");
            described.extend(named.map(|method| (method.to_uppercase(), path.clone())));
        }
        let served = named(routes()).chain(named(bruit_daemon::routes())).chain(named(bruit_observer::routes()));
        assert_eq!(described, served.collect());
    }
}
