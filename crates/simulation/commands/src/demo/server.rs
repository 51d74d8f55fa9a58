//! The demo's web server: the observer's page, the lab, and routes that inject faults and play
//! scenes.

use super::command::{Action, Command, Request};
use super::copies::copies;
use super::player::StartSignals;
use super::scenes::Scene;
use super::stage::{CurrentScene, Stage};
use anyhow::{Context, Result};
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::middleware::map_request_with_state;
use axum::routing::{get, post};
use bruit_api::demo::{Done, Loss, NodeRequest, Partition, SceneRequest, SceneResult};
use bruit_api::membership::Left;
use bruit_dashboard::Observer;
use bruit_http::{
    Body, JsonResult, Problem, ProblemCode, Query, Routes, Server, body_json, router,
};
use serde::Deserialize;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::{mpsc, oneshot, watch};

/// The state that request handlers share.
#[derive(Clone)]
pub(crate) struct AppState {
    pub(super) observer: Observer,
    scenes: &'static [Scene],
    commands: mpsc::Sender<Request>,
    signals: Arc<StartSignals>,
    now: watch::Receiver<CurrentScene>,
    sides: watch::Receiver<Vec<Vec<String>>>,
    has_viewer: Arc<AtomicBool>,
}

impl AppState {
    pub(super) fn new(
        stage: &Stage,
        commands: mpsc::Sender<Request>,
        signals: Arc<StartSignals>,
    ) -> AppState {
        AppState {
            observer: stage.cluster.observer.clone(),
            scenes: stage.scenes,
            commands,
            signals,
            now: stage.now.subscribe(),
            sides: stage.cluster.sides.subscribe(),
            has_viewer: Arc::clone(&stage.has_viewer),
        }
    }
}

/// Starts serving the page at `at`. Returns the server and its bound address.
pub(super) async fn serve(at: &str, state: AppState) -> Result<(Server, SocketAddr)> {
    let detector = map_request_with_state(Arc::clone(&state.signals), detect_page);
    let mut routes = routes();
    routes.push(("GET", "/story.json", get(story)));
    let lab = super::lab_host::router().context("cannot start the lab")?;
    let router = state.observer.router().merge(router(routes, state)).layer(detector).merge(lab);
    Server::at(at, bruit_daemon::refuse_undeclared_parameters(router))
        .await
        .with_context(|| format!("cannot serve the page at {at}"))
}

/// Signals that the page is open. One that was left open since an earlier run only reconnects to
/// the stream.
async fn detect_page(
    State(signals): State<Arc<StartSignals>>,
    request: axum::extract::Request,
) -> axum::extract::Request {
    if matches!(request.uri().path(), "/" | "/v1/stream") {
        signals.page_opened.notify_one();
    }
    request
}

/// Returns the current scene's story and the sides of the partitions, which the page polls.
async fn story(State(state): State<AppState>) -> Json<Value> {
    state.has_viewer.store(true, Ordering::Relaxed);
    let CurrentScene { story, preparation, .. } = state.now.borrow().clone();
    let sides = state.sides.borrow().clone();
    Json(json!({ "story": story, "preparation": preparation, "sides": sides }))
}

/// Returns the API routes that exist only in the demo.
fn routes() -> Routes<AppState> {
    vec![
        ("POST", "/v1/leave", post(leave)),
        ("POST", "/v1/demo/kill", post(|state, body| node_command(state, body, Command::Kill))),
        ("POST", "/v1/demo/pause", post(|state, body| node_command(state, body, Command::Pause))),
        ("POST", "/v1/demo/resume", post(|state, body| node_command(state, body, Command::Resume))),
        (
            "POST",
            "/v1/demo/restart",
            post(|state, body| node_command(state, body, Command::Restart)),
        ),
        ("POST", "/v1/demo/cut", post(cut)),
        ("POST", "/v1/demo/heal", post(heal)),
        ("POST", "/v1/demo/loss", post(loss)),
        ("POST", "/v1/demo/play", post(play)),
        ("GET", "/v1/demo/copies", get(copies)),
        ("GET", "/v1/scenes", get(scenes)),
    ]
}

/// Submits an action to the player and waits for its result.
async fn submit(state: &AppState, action: impl Into<Action>) -> JsonResult<Done> {
    let stopped = || {
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, ProblemCode::Stopped, "the demo has stopped")
    };
    let (reply, result) = oneshot::channel();
    state.commands.send(Request { action: action.into(), reply }).await.map_err(|_| stopped())?;
    match result.await.map_err(|_| stopped())? {
        Ok(detail) => Ok(Json(Done { done: true, detail })),
        Err(why) => {
            Err(Problem::new(StatusCode::CONFLICT, ProblemCode::NotRunning, format!("{why:#}")))
        }
    }
}

async fn node_command(
    State(state): State<AppState>,
    body: Body,
    make_command: fn(String) -> Command,
) -> JsonResult<Done> {
    let NodeRequest { node } = body_json(&body)?;
    submit(&state, make_command(node)).await
}

#[derive(Deserialize)]
struct At {
    at: String,
}

async fn leave(State(state): State<AppState>, Query(At { at }): Query<At>) -> JsonResult<Left> {
    submit(&state, Command::Leave(at)).await.map(|_| Json(Left { left: true, warning: None }))
}

async fn cut(State(state): State<AppState>, body: Body) -> JsonResult<Done> {
    let Partition { nodes, way } = body_json(&body)?;
    submit(&state, Command::Cut(nodes, way)).await
}

async fn heal(State(state): State<AppState>) -> JsonResult<Done> {
    submit(&state, Command::Heal).await
}

async fn loss(State(state): State<AppState>, body: Body) -> JsonResult<Done> {
    let Loss { percent } = body_json(&body)?;
    submit(&state, Command::Loss(percent)).await
}

async fn play(State(state): State<AppState>, body: Body) -> JsonResult<Done> {
    let SceneRequest { step } = body_json(&body)?;
    let names: Vec<&str> = state.scenes.iter().map(|scene| scene.caption.step).collect();
    let Some(index) = names.iter().position(|name| *name == step) else {
        return Err(Problem::bad_request(format!(
            "unknown scene {step:?}: use one of {}",
            names.join(", ")
        )));
    };
    submit(&state, Action::Play(index)).await
}

/// Returns the results of the scenes played so far, in order.
async fn scenes(State(state): State<AppState>) -> JsonResult<Vec<SceneResult>> {
    Ok(Json(state.observer.scenes()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    /// Returns each route's method and path. OpenAPI has no syntax for wildcard segments, so
    /// `{*key}` becomes `{key}`.
    fn named<S>(routes: Routes<S>) -> impl Iterator<Item = (String, String)> {
        routes.into_iter().map(|(method, path, _)| (method.to_owned(), path.replace("{*", "{")))
    }

    fn described(document: &str) -> BTreeSet<(String, String)> {
        let document: Value = serde_json::from_str(document).expect("JSON");
        let mut described = BTreeSet::new();
        for (path, methods) in document["paths"].as_object().expect("paths") {
            let methods = methods.as_object().expect("methods").keys();
            described.extend(methods.map(|method| (method.to_uppercase(), path.clone())));
        }
        described
    }

    #[test]
    fn openapi_documents_match_the_routes() {
        let agent = named(bruit_daemon::routes()).chain(named(bruit_dashboard::routes())).collect();
        assert_eq!(described(bruit_api::OPENAPI), agent);
        assert_eq!(
            described(bruit_api::DEMO_OPENAPI),
            &named(routes()).collect::<BTreeSet<_>>() - &agent
        );
    }
}
