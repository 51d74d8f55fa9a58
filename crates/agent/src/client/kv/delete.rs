//! `bruit kv del --prefix`: one request per batch, so that no request runs into the agent's time
//! limit.

use super::progress::Progress;
use super::{exchange, failure_of};
use crate::cli::AckOptions;
use crate::client::http::escape;
use crate::client::{Failure, Request};
use bruit::kv::MAX_CHANGES;
use bruit_api::kv::Deleted;

/// Deletes the keys under `prefix`, or with `None` every key. Returns their number.
pub(super) async fn run(
    agent: Option<&str>,
    prefix: Option<&str>,
    ack: &AckOptions,
) -> Result<u64, Failure> {
    let keys =
        prefix.map_or_else(|| "all=true".into(), |prefix| format!("prefix={}", escape(prefix)));
    let wait = escape(&humantime::format_duration(ack.wait).to_string());
    let ack = ack.nodes.map_or_else(String::new, |nodes| format!("&ack={nodes}&wait={wait}"));
    let progress = Progress::new("keys deleted", None);
    let mut deleted = 0;
    let mut after = String::new();
    let failure = loop {
        let request =
            Request::new("DELETE", format!("/v1/kv?{keys}&limit={MAX_CHANGES}{ack}{after}"));
        let reply = match exchange(agent, &request).await {
            Ok(reply) => reply,
            Err(failure) => break failure,
        };
        if let Some(failure) = failure_of(&reply) {
            deleted += reply.problem().deleted.unwrap_or_default() as u64;
            break failure;
        }
        let batch: Deleted = reply.decode()?;
        deleted += batch.deleted as u64;
        progress.set(deleted);
        match &batch.next {
            Some(next) => after = format!("&after={}", escape(next)),
            None => return Ok(deleted),
        }
    };
    if deleted == 0 {
        return Err(failure);
    }
    let text = format!(
        "{}; stopped after deleting {deleted} keys: run the command again to delete any that \
         remain",
        failure.text
    );
    Err(Failure { text, ..failure })
}
