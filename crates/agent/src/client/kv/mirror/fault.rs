//! The kinds of failure that a mirror tells apart.

use crate::client::Failure;
use crate::exit;

/// A failure in dealing with an agent.
#[derive(Debug)]
pub(super) struct Fault {
    pub(super) cause: Cause,
    pub(super) failure: Failure,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// The agent has refused the token.
    Denied,
    /// The agent belongs to another cluster than the cursor's.
    WrongCluster,
    /// A file on this host cannot be written.
    Local,
    /// The agent cannot be used now, whatever the request.
    Unavailable,
    /// The request was refused as it is, or a setting is wrong.
    Refused,
    /// The connection broke, or a server failed.
    Broken,
    /// No byte has moved for too long.
    Silent,
}

impl Fault {
    pub(super) fn new(cause: Cause, code: u8, text: impl Into<String>) -> Fault {
        Fault { cause, failure: Failure::new(code, text) }
    }

    /// Returns whether only an operator can help. A mirror that has worked outlasts whatever the
    /// network answers, as behind a captive portal. Before that, a refusal is probably a mistake.
    pub(super) fn is_fatal(&self, has_cursor: bool) -> bool {
        match self.cause {
            Cause::Denied | Cause::WrongCluster | Cause::Local => true,
            Cause::Refused => !has_cursor,
            Cause::Unavailable | Cause::Broken | Cause::Silent => false,
        }
    }
}

impl From<Failure> for Fault {
    fn from(failure: Failure) -> Fault {
        let cause = match (failure.status, failure.code) {
            (Some(401 | 403), exit::DENIED) if failure.is_permanent => Cause::Denied,
            // The token's file has another one by now.
            (Some(401 | 403), exit::DENIED) => Cause::Unavailable,
            (Some(413 | 422 | 507), _)
            | (
                _,
                exit::USAGE | exit::DENIED | exit::NOT_FOUND | exit::CONFLICT | exit::BAD_CONFIG,
            ) => Cause::Refused,
            (None, exit::TIMEOUT) => Cause::Silent,
            _ => Cause::Broken,
        };
        Fault { cause, failure }
    }
}
