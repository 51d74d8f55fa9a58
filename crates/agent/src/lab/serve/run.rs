//! `/v1/lab/run`: streams a simulation as JSON lines. A slow client slows the run down, and a disconnect ends it.

use super::run_query::{RunQuery, Scenario};
use super::{Permits, line};
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use bruit_http::{Problem, Query};
use bruit_lab::experiment::Runnable;
use futures_util::stream;
use std::convert::Infallible;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

/// The maximum number of cycles buffered for the client. With 100,000 nodes, each takes a few megabytes.
const MAX_BUFFERED_CYCLES: usize = 2;

pub(super) async fn run(State(permits): State<Permits>, Query(query): Query<RunQuery>) -> Result<impl IntoResponse, Problem> {
    let scenario = query.read()?;
    let broken = || Problem::new(StatusCode::SERVICE_UNAVAILABLE, "stopped", "the run ended unexpectedly");
    let permit = permits.acquire_owned().await.map_err(|_| broken())?;
    let (lines, mut receiver) = mpsc::channel(MAX_BUFFERED_CYCLES);
    spawn_blocking(move || {
        let _permit = permit;
        simulate(&scenario, &lines);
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
    Ok(([(header::CONTENT_TYPE, "application/x-ndjson"), (header::CACHE_CONTROL, "no-store")], Body::from_stream(rest)))
}

/// Runs the scenario and sends its lines until the receiver is dropped. Sends one error instead if the setup is invalid.
fn simulate(scenario: &Scenario, lines: &mpsc::Sender<Result<String, String>>) {
    let Scenario { setup, experiment, .. } = scenario;
    let subject = match Runnable::new(setup, experiment) {
        Ok(subject) => subject,
        Err(error) => {
            let _ = lines.blocking_send(Err(error));
            return;
        }
    };
    let mut is_connected = true;
    let mut send = |line| {
        is_connected = is_connected && lines.blocking_send(line).is_ok();
        is_connected
    };
    let outcome = subject.run_timed(experiment, |course| {
        (course.round.cycle > 0 || send(Ok(line::head(scenario)))) && send(Ok(line::cycle(course)))
    });
    send(Ok(line::end(&outcome)));
}
