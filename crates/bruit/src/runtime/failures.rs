//! Logs failed exchanges with peers. Those that every join, leave or restart causes are logged at
//! the debug level.

use crate::runtime::task::LOG_TARGET;
use bruit_node::Failure;
use std::time::Duration;
use tracing::{debug, field, info};

/// How long after its start a node may be joining. Failures that persist are reported again after
/// this time.
const STARTUP: Duration = Duration::from_secs(30);

const NO_ANSWER: &str = "the peer did not answer in time";
const REFUSED: &str = "the TCP connection was refused";
const BROKEN: &str = "the connection broke";
const EARLIER_SESSION: &str = "encrypted packet from an earlier session of the sender";
/// The peer and address of this rejection may be those of a local member with the sender's name, so
/// it is reported only through [`Node::refused_cluster`](crate::Node::refused_cluster).
pub(crate) const OTHER_CLUSTER: &str = "sender belongs to another cluster";

/// What the node knows when an exchange fails.
pub(super) struct FailureContext<'a> {
    pub(super) peer_name: Option<&'a str>,
    /// Whether this node or the peer has announced its leave.
    pub(super) has_left: bool,
    pub(super) uptime: Duration,
}

pub(super) fn log(failure: &Failure, context: &FailureContext<'_>) {
    let peer = context.peer_name;
    let address = failure.address.map(field::display);
    let reason = failure.reason;
    let suppressed = Some(failure.suppressed).filter(|n| *n > 0);
    if (failure.exchange, failure.reason) == ("join", REFUSED) {
        // The seed may be starting too, or its port may be wrong.
        info!(
            target: LOG_TARGET,
            address,
            suppressed,
            "no node is listening at the address of a seed"
        );
    } else if is_routine(failure.exchange, failure.reason, context) {
        debug!(
            target: LOG_TARGET,
            peer,
            address,
            reason,
            suppressed,
            "{} failed",
            failure.exchange
        );
    } else {
        info!(target: LOG_TARGET, peer, address, reason, suppressed, "{} failed", failure.exchange);
    }
}

fn is_routine(exchange: &str, reason: &str, context: &FailureContext<'_>) -> bool {
    match (exchange, reason) {
        (Failure::RECEIVE, OTHER_CLUSTER | EARLIER_SESSION) => true,
        // Members learn of a join or a leave at different times.
        (Failure::RECEIVE, _) => reason.ends_with("from a node that is not a member"),
        // Requests also go to seeds and former members that may be stopped or starting. The
        // requester reports the outcome.
        ("request", _) if context.peer_name.is_none() => true,
        ("request", NO_ANSWER | REFUSED | BROKEN) => true,
        // The suspicion ends at the same time, and that is logged.
        ("check for a paused process", _) => true,
        // A join supersedes a sync in progress, whose stream then times out.
        ("membership sync", NO_ANSWER) if context.uptime < STARTUP => true,
        _ => context.has_left,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_failures_that_a_join_or_a_leave_explains_are_routine() {
        let running = FailureContext { peer_name: Some("b"), has_left: false, uptime: STARTUP };
        let starting = FailureContext { uptime: Duration::ZERO, ..running };
        let left = FailureContext { has_left: true, ..running };
        for (exchange, reason, expected) in [
            (
                Failure::RECEIVE,
                "history digest from a node that is not a member",
                [true, true, true],
            ),
            (Failure::RECEIVE, "encrypted with an unknown key", [false, false, false]),
            ("request", REFUSED, [true, true, true]),
            ("request", "there is no route for a TCP connection", [false, false, true]),
            ("membership sync", NO_ANSWER, [false, true, true]),
            ("replication", BROKEN, [false, false, true]),
            ("probe", "no answer", [false, false, true]),
        ] {
            let found =
                [&running, &starting, &left].map(|context| is_routine(exchange, reason, context));
            assert_eq!(found, expected, "{exchange}: {reason}");
        }
    }
}
