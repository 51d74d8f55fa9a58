//! `bruit state reset`: starts the reset of a namespace and polls until it completes.

use super::http::{Socket, escape};
use super::{Failure, Request, find, print};
use crate::cli::Output;
use crate::exit;
use crate::output;
use bruit_api::state::{Namespace, Reset};
use serde::Serialize;
use std::io::Write;
use std::process::ExitCode;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The polling interval, which matches the rate at which the agent requests packets from its peers.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The command gives up after this long without progress, which is 300 unanswered requests.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The result of a reset.
#[derive(Serialize)]
pub(super) struct Rebuilt<'a> {
    pub(super) namespace: &'a str,
    pub(super) writers: usize,
    pub(super) keys_before: usize,
    pub(super) keys: usize,
    pub(super) took_ms: u64,
}

pub(super) fn path(namespace: &str) -> String {
    format!("/v1/state/namespaces/{}", escape(namespace))
}

pub(super) async fn run(
    socket: Socket,
    agent: Option<&str>,
    namespace: &str,
    format: Output,
) -> Result<ExitCode, Failure> {
    let initial: Namespace = socket
        .request(&Request::with_body("POST", path(namespace), &Reset { from_peers: true }))
        .await?
        .decode()?;
    let writers = initial.left;
    let start = Instant::now();
    let mut last = (writers, Instant::now());
    let poll = Request::get(path(namespace));
    let now = loop {
        let now = match find::agent(agent).await?.request(&poll).await?.decode() {
            // No key was restored, so the namespace no longer exists.
            Err(failure) if failure.code == exit::NOT_FOUND => Namespace::default(),
            now => now?,
        };
        let left = now.left;
        progress(writers, left);
        if left == 0 {
            break now;
        }
        if left != last.0 {
            last = (left, Instant::now());
        }
        if last.1.elapsed() >= STALL_TIMEOUT {
            let text = format!(
                "timed out waiting for the values of {left} of {writers} writers; the agent keeps \
                 retrying"
            );
            return Err(Failure::new(exit::TIMEOUT, text));
        }
        sleep(POLL_INTERVAL).await;
    };
    let done = Rebuilt {
        namespace,
        writers,
        keys_before: initial.keys,
        keys: now.keys,
        took_ms: start.elapsed().as_millis() as u64,
    };
    match format {
        Output::Text => print::rebuilt(&done),
        Output::Json | Output::Jsonl => output::json(&done),
    }
    Ok(ExitCode::SUCCESS)
}

/// Updates the progress line, if standard error is a terminal.
fn progress(writers: usize, left: usize) {
    let mut out = std::io::stderr();
    if output::is_interactive(&out) {
        let end = if left == 0 { "\n" } else { "" };
        let _ = write!(out, "\r{} of {writers} writers{end}", writers.saturating_sub(left))
            .and_then(|()| out.flush());
    }
}
