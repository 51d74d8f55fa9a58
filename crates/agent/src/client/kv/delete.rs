//! `bruit kv del --prefix`: one request per batch, so that no request runs into the agent's time
//! limit.

use super::acks::Acks;
use super::progress::Progress;
use super::{counted, exchange};
use crate::client::http::escape;
use crate::client::{Failure, Request};
use bruit::kv::MAX_CHANGES;
use bruit_api::kv::Deleted;

/// Deletes the keys under `prefix`, or with `None` every key. Returns their number.
pub(super) async fn run(
    agent: Option<&str>,
    prefix: Option<&str>,
    mut acks: Acks,
) -> Result<u64, Failure> {
    let keys =
        prefix.map_or_else(|| "all=true".into(), |prefix| format!("prefix={}", escape(prefix)));
    let progress = Progress::new("keys deleted", None);
    let mut deleted = 0;
    let mut after = String::new();
    let failure = loop {
        let ack = acks.query();
        let request =
            Request::new("DELETE", format!("/v1/kv?{keys}&limit={MAX_CHANGES}{ack}{after}"));
        let reply = match exchange(agent, &request).await {
            Ok(reply) => reply,
            Err(failure) => break failure,
        };
        if !reply.is_success() {
            deleted += reply.problem().deleted.unwrap_or_default() as u64;
            match acks.check(&reply) {
                // The batch is deleted, so the same request finds the next one.
                Ok(()) => continue,
                Err(failure) => break failure,
            }
        }
        let batch: Deleted = reply.decode()?;
        deleted += batch.deleted as u64;
        progress.set(deleted);
        match &batch.next {
            Some(next) => after = format!("&after={}", escape(next)),
            None => {
                let done = format!("deleted {} without confirmation: ", counted(deleted, "key"));
                return acks.finish(&done).map(|()| deleted);
            }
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
