//! `/v1/lab/run`: streams a simulation as JSON lines. A slow client slows the run down, and a
//! disconnect ends it.

use super::run_query::{RunQuery, RunRequest};
use super::{Permits, line};
use crate::lab::experiment::caveats;
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use bruit_http::{Problem, ProblemCode, Query, body_bytes};
use bruit_lab::experiment::timed::CycleTrace;
use bruit_lab::experiment::{Runnable, Scenario, Standalone};
use futures_util::stream;
use std::convert::Infallible;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

/// The maximum number of cycles buffered for the client. With 100,000 nodes, each takes a few
/// megabytes.
const MAX_BUFFERED_CYCLES: usize = 2;
/// The cycles between two updates, when there are few and when there are many.
const UPDATE_INTERVALS: [u32; 2] = [20, 1];

pub(super) async fn run(
    State(permits): State<Permits>,
    Query(query): Query<RunQuery>,
    body: bruit_http::Body,
) -> Result<impl IntoResponse, Problem> {
    let request = query.read(body_bytes(&body)?)?;
    let broken = || {
        Problem::new(
            StatusCode::SERVICE_UNAVAILABLE,
            ProblemCode::Stopped,
            "the run ended unexpectedly",
        )
    };
    let permit = permits.acquire_owned().await.map_err(|_| broken())?;
    let (lines, mut receiver) = mpsc::channel(MAX_BUFFERED_CYCLES);
    spawn_blocking(move || {
        let _permit = permit;
        simulate(&request, &lines);
    });
    let head = receiver.recv().await.ok_or_else(broken)?.map_err(Problem::bad_request)?;
    let rest = stream::unfold((Some(head), receiver), |(head, mut receiver)| async {
        // Only the first message can be an error.
        let line = match head {
            Some(head) => head,
            None => receiver.recv().await?.ok()?,
        };
        Some((Ok::<_, Infallible>(Bytes::from(line)), (None, receiver)))
    });
    Ok((
        [(header::CONTENT_TYPE, "application/x-ndjson"), (header::CACHE_CONTROL, "no-store")],
        Body::from_stream(rest),
    ))
}

/// Runs the request and sends its lines until the receiver is dropped. Sends one error instead if
/// the setup is invalid.
fn simulate(request: &RunRequest, lines: &mpsc::Sender<Result<String, String>>) {
    if let Err(error) = try_simulate(request, lines) {
        let _ = lines.blocking_send(Err(error));
    }
}

/// Runs a scenario or an experiment, until it ends or the receiver is dropped.
fn try_simulate(
    request: &RunRequest,
    lines: &mpsc::Sender<Result<String, String>>,
) -> Result<(), String> {
    let send = |line| lines.blocking_send(Ok(line)).is_ok();
    let RunRequest { setup, experiment, recording, rates } = request;
    let scenario = Scenario::new(setup, experiment)?;
    let command = if scenario.is_some() { String::new() } else { experiment.command(setup) };
    let mut on_cycle = |trace: &CycleTrace| {
        (trace.round.cycle > 0 || send(line::head(setup, experiment, &command)))
            && send(line::cycle(trace))
    };
    let end = match scenario {
        Some(scenario) => line::end(&scenario.run(experiment, &mut on_cycle), &[], &[]),
        None => {
            let runnable = Runnable::new(setup, experiment)?;
            let (outcome, _) = runnable.record_while(
                experiment,
                *recording,
                &|| !lines.is_closed(),
                &mut on_cycle,
            );
            let costs: Option<Vec<_>> = match &runnable {
                Runnable::Standalone(Standalone::Rumor(rumor)) if *rates && !lines.is_closed() => {
                    UPDATE_INTERVALS
                        .iter()
                        .map(|every| rumor.update_cost(experiment, *every))
                        .collect()
                }
                _ => None,
            };
            line::end(
                &outcome,
                &caveats(&runnable, experiment, &outcome),
                &costs.unwrap_or_default(),
            )
        }
    };
    send(end);
    Ok(())
}
