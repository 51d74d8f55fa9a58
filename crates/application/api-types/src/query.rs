//! Queries: requests that run on selected members and return each member's answer.

use crate::bytes;
use crate::encryption::EncryptMode;
#[cfg(test)]
use crate::openapi::Operation;
use crate::tags::Tags;
use serde::{Deserialize, Serialize};

/// A request to run a query.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NewQuery {
    /// The query's name, which selects the handler.
    pub name: String,
    /// A text payload.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payload: Option<String>,
    /// A binary payload. Mutually exclusive with `payload`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("contentEncoding" = "base64")))]
    pub payload_base64: Option<String>,
    /// Globs for member names. If there are any, a member must match one of them.
    #[serde(default)]
    pub nodes: Vec<String>,
    /// Tag filters, each `key=glob`. A member must match all of them.
    #[serde(default)]
    pub tags: Vec<String>,
    /// How long each member has to answer, from the start of its turn, in milliseconds. Defaults
    /// to 10000.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(range(min = 1, max = 3_600_000)))]
    pub timeout_ms: Option<u64>,
    /// The maximum number of members that run the query at a time, in order of name. Defaults to
    /// all.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(range(min = 1)))]
    pub parallel: Option<u32>,
    /// Ask no further members after any outcome other than `ok`.
    #[serde(default)]
    pub stop_on_failure: bool,
}

/// An event in the response to a query: one `start`, a `result` for each addressed member, and one
/// `summary`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum QueryEvent {
    /// The query was accepted.
    Start(QueryStart),
    /// The outcome on one member.
    Result(QueryResult),
    /// Every addressed member has a result. A stream that ends without this event is incomplete.
    Summary(QuerySummary),
    /// An event that this version does not know.
    #[serde(other)]
    #[cfg_attr(test, schemars(skip))]
    Other,
}

/// The members that a query addresses.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default)]
pub struct QueryStart {
    /// The query's id.
    pub id: String,
    /// The addressed members, in order of name.
    pub nodes: Vec<String>,
    /// The members that match but are down, and so are not addressed.
    pub down: Vec<String>,
}

keywords! {
    /// The outcome of a query on one member.
    pub enum Outcome {
        Ok = "ok",
        Failed = "failed",
        NoHandler = "no_handler",
        Unsupported = "unsupported",
        Busy = "busy",
        Silent = "silent",
        Skipped = "skipped",
    }
}

keywords! {
    /// What happened to a member that is `silent` or `skipped`.
    pub enum Cause {
        Unreachable = "unreachable",
        Left = "left",
        Restarted = "restarted",
    }
}

/// The result of a query on one member.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default)]
pub struct QueryResult {
    /// The member's name.
    pub node: String,
    /// `ok` and `failed` are a handler's answer. After `silent`, the query may have run. After the
    /// others, it did not.
    pub outcome: Outcome,
    /// Why the member is `silent` or `skipped`, if that is due to the member and is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<Cause>,
    /// The handler's exit code, or null if it reported none.
    pub exit_code: Option<i32>,
    /// The reason for a failure, if one was reported.
    pub error: Option<String>,
    /// The handler's output, if it is valid UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub output: Option<String>,
    /// The handler's output in base64, if it is not valid UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub output_base64: Option<String>,
    /// Whether the output was cut.
    pub truncated: bool,
    /// The time from the start of the member's turn until its result, in milliseconds.
    pub elapsed_ms: u64,
}

/// The end of a query.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default)]
pub struct QuerySummary {
    /// The number of members with each outcome.
    pub counts: OutcomeCounts,
}

/// The number of members with each outcome.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct OutcomeCounts {
    /// The handler succeeded.
    pub ok: usize,
    /// The handler failed.
    pub failed: usize,
    /// The member has no handler for the query.
    pub no_handler: usize,
    /// The member's version does not support queries.
    pub unsupported: usize,
    /// The member refused the query because it is overloaded.
    pub busy: usize,
    /// The member was asked and did not answer.
    pub silent: usize,
    /// The member was not asked.
    pub skipped: usize,
}

/// A request to register a query handler.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NewHandler {
    /// The names of the queries to handle. Without any, the handler receives the queries that no
    /// other handler names.
    #[serde(default)]
    pub names: Vec<String>,
}

/// An event in the stream of a query handler.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum HandlerEvent {
    /// The handler is registered.
    Ready,
    /// A query to claim and answer.
    Query(IncomingQuery),
    /// An event that this version does not know.
    #[serde(other)]
    #[cfg_attr(test, schemars(skip))]
    Other,
}

/// A query that a handler receives.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default)]
pub struct IncomingQuery {
    /// The query's id, which needs no escaping in a path.
    pub id: String,
    /// The query's name.
    pub name: String,
    /// The name of the asking node.
    pub from: String,
    /// A number that increases with each query of the asking node.
    pub ltime: u64,
    /// The payload, if it is valid UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payload: Option<String>,
    /// The payload in base64, if it is not valid UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payload_base64: Option<String>,
    /// The time until the deadline when the agent sent this event, in milliseconds.
    pub remaining_ms: u64,
}

/// The permission to start a query.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Claim {
    /// The time until the deadline, in milliseconds. Add it to the time at which the claim was
    /// sent.
    pub remaining_ms: u64,
    /// The agent's current tags, which a handler passes to its command.
    pub tags: Tags,
    /// The agent's current encryption mode. Unless it is `require`, the query may have come from
    /// outside the cluster.
    pub encrypt: EncryptMode,
    /// Whether the agent's TCP listener currently requires a token, at least for changes. Absent if
    /// it does not.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub http_auth: bool,
}

/// A handler's answer. The query succeeded unless it has a non-zero `exit_code`, an `error` or
/// `busy`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Answer {
    /// The exit code of the handler's command.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i32>,
    /// The reason for a failure, such as a timeout or a signal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// Text output. Output beyond the limit is cut.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub output: Option<String>,
    /// Binary output. Mutually exclusive with `output`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("contentEncoding" = "base64")))]
    pub output_base64: Option<String>,
    /// Whether the handler has already cut the output.
    pub truncated: bool,
    /// Refuse a query that was not claimed, for example because a queue is full. The other fields
    /// are ignored.
    pub busy: bool,
}

/// The acknowledgement of an answer.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Answered {
    /// The query's id.
    pub id: String,
}

impl NewQuery {
    /// Returns the decoded payload.
    pub fn payload(&self) -> Result<Vec<u8>, String> {
        bytes::decode("payload", self.payload.as_deref(), self.payload_base64.as_deref())
    }
}

impl QueryResult {
    /// Returns the decoded output.
    pub fn output(&self) -> Result<Vec<u8>, String> {
        bytes::decode("output", self.output.as_deref(), self.output_base64.as_deref())
    }
}

impl IncomingQuery {
    /// Returns the decoded payload.
    pub fn payload(&self) -> Result<Vec<u8>, String> {
        bytes::decode("payload", self.payload.as_deref(), self.payload_base64.as_deref())
    }
}

impl Answer {
    /// Returns the decoded output.
    pub fn output(&self) -> Result<Vec<u8>, String> {
        bytes::decode("output", self.output.as_deref(), self.output_base64.as_deref())
    }
}

impl OutcomeCounts {
    /// Counts one result. An unknown outcome counts as a failure.
    pub fn add(&mut self, outcome: &Outcome) {
        *match outcome {
            Outcome::Ok => &mut self.ok,
            Outcome::Failed | Outcome::Other(_) => &mut self.failed,
            Outcome::NoHandler => &mut self.no_handler,
            Outcome::Unsupported => &mut self.unsupported,
            Outcome::Busy => &mut self.busy,
            Outcome::Silent => &mut self.silent,
            Outcome::Skipped => &mut self.skipped,
        } += 1;
    }

    /// Returns each outcome with its count.
    pub fn entries(&self) -> [(Outcome, usize); 7] {
        [
            (Outcome::Ok, self.ok),
            (Outcome::Failed, self.failed),
            (Outcome::NoHandler, self.no_handler),
            (Outcome::Unsupported, self.unsupported),
            (Outcome::Busy, self.busy),
            (Outcome::Silent, self.silent),
            (Outcome::Skipped, self.skipped),
        ]
    }
}

#[cfg(test)]
pub(crate) fn operations() -> Vec<Operation> {
    const UNKNOWN: &str =
        "`unknown-query`: the query has expired, was answered, or its handler has disconnected.";
    vec![
        Operation::new("post", "/v1/queries")
            .id("run_query")
            .scope("execute:queries")
            .summary(
                "Run a query on the selected members, and stream their results as server-sent \
                 events. Closing the connection cancels the query for the members that have not \
                 started it.",
            )
            .body::<NewQuery>()
            .stream::<QueryEvent>()
            .problem(404, "`unknown-member`: no live member matches the selection."),
        Operation::new("post", "/v1/query-handlers")
            .id("handle_queries")
            .scope("execute:queries")
            .summary(
                "Register a handler for as long as the connection is open, and stream its queries \
                 as server-sent events. When the connection closes, its unanswered queries fail.",
            )
            .body::<NewHandler>()
            .stream::<HandlerEvent>(),
        Operation::new("post", "/v1/queries/{id}/claim")
            .id("claim_query")
            .scope("execute:queries")
            .summary(
                "Claim a query immediately before starting it. This succeeds only once, and only \
                 before the deadline.",
            )
            .path("id", "The id from the handler's stream.")
            .json::<Claim>("The handler may start the query.")
            .problem(404, UNKNOWN)
            .problem(409, "`already-claimed`: the query must not be started again."),
        Operation::new("post", "/v1/queries/{id}/answer")
            .id("answer_query")
            .scope("execute:queries")
            .summary("Answer a query, or refuse one that was not claimed.")
            .path("id", "The id from the handler's stream.")
            .body::<Answer>()
            .json::<Answered>("The agent sends the answer to the asking node.")
            .problem(404, UNKNOWN)
            .problem(
                409,
                "`already-claimed`: a claimed query may have run, so it cannot be refused with \
                 `busy`.",
            ),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_tolerate_unknown_events() {
        let unknown = r#"{"type": "progress", "percent": 5}"#;
        assert_eq!(serde_json::from_str::<QueryEvent>(unknown).unwrap(), QueryEvent::Other);
        assert_eq!(serde_json::from_str::<HandlerEvent>(unknown).unwrap(), HandlerEvent::Other);
    }
}
