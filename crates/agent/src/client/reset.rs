//! `bruit state reset`: starts the reset of a namespace and polls until it completes.

use super::http::{Socket, escape};
use super::{Failure, Reply, Request, error_response, find, print};
use crate::cli::Output;
use crate::output;
use serde_json::{Value, json};
use std::io::Write;
use std::process::ExitCode;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The polling interval, which matches the rate at which the agent requests packets from its peers.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The command gives up after this long without progress, which is 300 unanswered requests.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) fn path(namespace: &str) -> String {
    format!("/v1/state/namespaces/{}", escape(namespace))
}

pub(super) async fn run(socket: Socket, agent: Option<&str>, namespace: &str, format: Output) -> Result<ExitCode, Failure> {
    let body = Some(json!({ "from_peers": true }));
    let initial = call(socket, &Request { method: "POST", path: path(namespace), body }).await?;
    let writers = initial["left"].as_u64().unwrap_or_default();
    let (start, mut last) = (Instant::now(), (writers, Instant::now()));
    let poll = Request { method: "GET", path: path(namespace), body: None };
    let now = loop {
        let now = match call(find::agent(agent).await?, &poll).await {
            // No key was restored, so the namespace no longer exists.
            Err(failure) if failure.code == Failure::NOT_FOUND => json!({ "keys": 0, "left": 0 }),
            now => now?,
        };
        let left = now["left"].as_u64().unwrap_or_default();
        progress(writers, left);
        if left == 0 {
            break now;
        }
        if left != last.0 {
            last = (left, Instant::now());
        }
        if last.1.elapsed() >= STALL_TIMEOUT {
            let text = format!("timed out waiting for the values of {left} of {writers} writers; the agent keeps retrying");
            return Err(Failure::new(Failure::TIMEOUT, text));
        }
        sleep(POLL_INTERVAL).await;
    };
    let done = json!({
        "namespace": namespace,
        "writers": writers,
        "keys_before": initial["keys"],
        "keys": now["keys"],
        "took_ms": start.elapsed().as_millis() as u64,
    });
    match format {
        Output::Text => print::rebuilt(&done),
        Output::Json | Output::Jsonl => output::json(&done),
    }
    Ok(ExitCode::SUCCESS)
}

async fn call(socket: Socket, request: &Request) -> Result<Value, Failure> {
    let Reply { status, value } = socket.request(request).await?;
    if (200..300).contains(&status) { Ok(value) } else { Err(error_response(status, &value)) }
}

/// Updates the progress line, if standard error is a terminal.
fn progress(writers: u64, left: u64) {
    let mut out = std::io::stderr();
    if output::is_interactive(&out) {
        let end = if left == 0 { "\n" } else { "" };
        let _ = write!(out, "\r{} of {writers} writers{end}", writers.saturating_sub(left)).and_then(|()| out.flush());
    }
}
