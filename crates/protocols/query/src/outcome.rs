//! The results of a query.

use crate::{MAX_PAYLOAD, MAX_REASON};
use bruit_proto::Duration;
use std::fmt;

/// What a handler reports. It is a success if it has no error, and no exit code other than 0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Answer {
    /// The exit code, if the handler has one.
    pub exit_code: Option<i32>,
    /// The reason for a failure, such as a timeout. It is cut to [`MAX_REASON`] bytes.
    pub error: Option<String>,
    /// The output. It is cut to [`MAX_PAYLOAD`] bytes.
    pub output: Vec<u8>,
    /// Whether the output was cut.
    pub truncated: bool,
}

impl Answer {
    /// Creates a successful answer, with the exit code 0.
    pub fn ok(output: impl Into<Vec<u8>>) -> Answer {
        Answer { exit_code: Some(0), output: output.into(), ..Answer::default() }
    }

    /// Creates a failed answer with an exit code. With the code 0 it also gets an error, so that it
    /// is not a success.
    pub fn failed(exit_code: i32, output: impl Into<Vec<u8>>) -> Answer {
        let error = (exit_code == 0).then(|| "the handler failed".into());
        Answer { exit_code: Some(exit_code), error, output: output.into(), truncated: false }
    }

    /// Creates a failed answer with a reason and no exit code.
    pub fn error(reason: impl Into<String>) -> Answer {
        Answer { error: Some(reason.into()), ..Answer::default() }
    }

    /// Returns whether the answer is a success.
    pub fn is_ok(&self) -> bool {
        self.error.is_none() && self.exit_code.is_none_or(|code| code == 0)
    }

    /// Cuts the output and the error to their limits.
    fn truncate(&mut self) {
        if self.output.len() > MAX_PAYLOAD {
            // Text stays valid UTF-8: a character that the cut would split is dropped.
            let split = std::str::from_utf8(&self.output[..MAX_PAYLOAD])
                .err()
                .filter(|error| error.error_len().is_none());
            self.output =
                self.output[..split.map_or(MAX_PAYLOAD, |error| error.valid_up_to())].to_vec();
            self.truncated = true;
        }
        if let Some(error) = &mut self.error {
            let end = (0..=MAX_REASON).rev().find(|end| error.is_char_boundary(*end));
            error.truncate(end.unwrap_or(0));
        }
    }
}

/// The result of a query on one member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(rename_all = "snake_case")
)]
pub enum Outcome {
    /// The handler succeeded.
    Ok(Answer),
    /// The handler failed.
    Failed(Answer),
    /// The member has no handler for the query.
    NoHandler,
    /// The member runs a version without queries.
    Unsupported,
    /// The member refused the query and did not run it.
    Busy,
    /// The member was asked and did not answer. It may have run the query. [`Reply::cause`] may
    /// tell why.
    Silent,
    /// The member was not asked, and did not run the query. Unless [`Reply::cause`] tells why, the
    /// query was cancelled or stopped after a failure.
    Skipped,
}

impl Outcome {
    /// The [names](Outcome::name) of all outcomes.
    pub const NAMES: &[&str] =
        &["ok", "failed", "no_handler", "unsupported", "busy", "silent", "skipped"];

    /// Returns the name of the outcome in snake case, such as `no_handler`.
    pub fn name(&self) -> &'static str {
        Outcome::NAMES[self.index()]
    }

    /// Returns whether the handler succeeded.
    pub fn is_ok(&self) -> bool {
        matches!(self, Outcome::Ok(_))
    }

    /// Returns the handler's answer, if there is one.
    pub fn answer(&self) -> Option<&Answer> {
        match self {
            Outcome::Ok(answer) | Outcome::Failed(answer) => Some(answer),
            _ => None,
        }
    }

    pub(crate) fn index(&self) -> usize {
        match self {
            Outcome::Ok(_) => 0,
            Outcome::Failed(_) => 1,
            Outcome::NoHandler => 2,
            Outcome::Unsupported => 3,
            Outcome::Busy => 4,
            Outcome::Silent => 5,
            Outcome::Skipped => 6,
        }
    }

    /// Returns the outcome as a member can report it: an answer within the limits, no handler, or
    /// otherwise a refusal.
    pub(crate) fn reportable(self) -> Outcome {
        match self {
            Outcome::Ok(answer) | Outcome::Failed(answer) => answer.into(),
            Outcome::NoHandler => Outcome::NoHandler,
            _ => Outcome::Busy,
        }
    }
}

impl From<Answer> for Outcome {
    /// Cuts the answer to its limits, and classifies it as a success or a failure.
    fn from(mut answer: Answer) -> Outcome {
        answer.truncate();
        if answer.is_ok() { Outcome::Ok(answer) } else { Outcome::Failed(answer) }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Outcome::Ok(_) => f.write_str("ok"),
            Outcome::Failed(Answer { error: Some(error), .. }) => write!(f, "failed: {error}"),
            Outcome::Failed(Answer { exit_code: Some(code), .. }) => {
                write!(f, "failed with exit code {code}")
            }
            Outcome::Failed(_) => f.write_str("failed"),
            Outcome::NoHandler => f.write_str("the member has no handler for the query"),
            Outcome::Unsupported => f.write_str("the member runs a version without queries"),
            Outcome::Busy => f.write_str("the member is busy and did not run the query"),
            Outcome::Silent => f.write_str("no answer in time; the query may have run"),
            Outcome::Skipped => f.write_str("the member was not asked"),
        }
    }
}

/// What happened to a member that is [`Silent`](Outcome::Silent) or [`Skipped`](Outcome::Skipped).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(rename_all = "snake_case")
)]
pub enum Cause {
    /// The request could not be delivered before the deadline. The member is skipped.
    Unreachable,
    /// The member left the cluster and did not return in time. It is silent if it had been asked,
    /// and otherwise skipped.
    Left,
    /// The member restarted after it was asked. It is silent.
    Restarted,
}

impl Cause {
    /// Returns the name of the cause in snake case.
    pub fn name(self) -> &'static str {
        match self {
            Cause::Unreachable => "unreachable",
            Cause::Left => "left",
            Cause::Restarted => "restarted",
        }
    }
}

/// The outcome of a query on one of its members.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Reply {
    /// The name of the member.
    pub node: String,
    /// The outcome.
    pub outcome: Outcome,
    /// Why the member is silent or skipped, if that is due to the member and is known.
    pub cause: Option<Cause>,
    /// The time from the start of the member's turn to the outcome, or zero if it had no turn.
    pub elapsed: Duration,
}
