//! `--ack`: the acknowledgements that the requests of one command wait for.

use super::{exchange, failure_of};
use crate::cli::{AckOptions, Output};
use crate::client::http::escape;
use crate::client::{Failure, Reply, Request};
use crate::output;
use bruit_api::kv::{Batch, Change};
use bruit_api::problem::ProblemCode;
use serde_json::{Value, json};

/// A write with too few acknowledgements is still applied. The command therefore stops waiting,
/// sends its remaining requests, and fails at the end, so that its work is not left half done.
pub(super) struct Acks {
    /// `None` if requests do not wait, or no longer do.
    nodes: Option<u32>,
    wait: String,
    format: Output,
    /// The failure of the request that had too few acknowledgements.
    unconfirmed: Option<Failure>,
}

impl Acks {
    pub(super) fn new(options: &AckOptions, format: Output) -> Acks {
        let wait = humantime::format_duration(options.wait).to_string();
        Acks { nodes: options.nodes, wait, format, unconfirmed: None }
    }

    /// Returns the query parameters of the next request.
    pub(super) fn query(&self) -> String {
        let wait = escape(&self.wait);
        self.nodes.map_or_else(String::new, |nodes| format!("&ack={nodes}&wait={wait}"))
    }

    /// Writes a batch. The result is meaningful only if [`Acks::finish`] succeeds.
    pub(super) async fn write(
        &mut self,
        agent: Option<&str>,
        changes: Vec<Change>,
    ) -> Result<Value, Failure> {
        let wait = self.nodes.map(|_| self.wait.clone());
        let batch = Batch { changes, ack: self.nodes, wait };
        let reply = exchange(agent, &Request::with_body("POST", "/v1/kv", &batch)).await?;
        self.check(&reply)?;
        Ok(reply.value)
    }

    /// Returns the failure of a response, unless it only lacks acknowledgements. Then JSON output
    /// gets the members that were left out.
    pub(super) fn check(&mut self, reply: &Reply) -> Result<(), Failure> {
        let Some(failure) = failure_of(reply) else { return Ok(()) };
        // Without a wait for other nodes, this code means that the agent's own disk has failed.
        if self.nodes.is_none_or(|nodes| nodes == 1) || !reply.has_code(&ProblemCode::TooFewAcks) {
            return Err(failure);
        }
        if self.format != Output::Text {
            let mut result = json!(reply.problem().left_out);
            result["confirmed"] = false.into();
            output::json(&result);
        }
        self.nodes = None;
        self.unconfirmed = Some(failure);
        Ok(())
    }

    /// Returns whether a request has had too few acknowledgements.
    pub(super) fn has_failed(&self) -> bool {
        self.unconfirmed.is_some()
    }

    /// Fails if a request has had too few acknowledgements. `done` starts the message.
    pub(super) fn finish(self, done: &str) -> Result<(), Failure> {
        let Some(failure) = self.unconfirmed else { return Ok(()) };
        Err(Failure { text: format!("{done}{}", failure.text), ..failure })
    }
}
