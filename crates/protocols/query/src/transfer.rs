//! The direct messages that the stack sends for the protocol, and their timing.

use crate::{Direct, QueryId};
use bruit_data_structures::Backoff;
use bruit_proto::{Duration, PeerId, Wire};

/// The time that an attempt gets beyond its expected duration. Requests and answers are idempotent,
/// so early attempts allow for one retransmitted segment (200 ms), but are abandoned before TCP
/// would retransmit a lost SYN (1 s). A member's first open connection outlives the attempt, so one
/// that stalls for longer still gets the message.
const SLACK: Backoff = Backoff::new(Duration::from_millis(300), Duration::from_secs(5));
const ATTEMPTS_PER_SLACK: u32 = 8;
/// An attempt takes three round trips: to connect, for the encryption handshake, and for the
/// message. The fourth is a margin.
const ROUND_TRIPS: u32 = 4;
/// A longer measurement is more likely due to lost probes or a pause than to distance.
const MAX_ROUND_TRIP: Duration = Duration::from_secs(1);
/// The transmission time of a byte at 256 kbit/s.
const TIME_PER_BYTE: Duration = Duration::from_micros(32);

/// Returns the delay before a request or an answer is sent again. It doubles with every second
/// attempt.
pub(crate) fn retry_delay(attempts: u32) -> Duration {
    Backoff::new(Duration::from_millis(10), Duration::from_secs(1)).delay(attempts / 2)
}

/// A direct message for queries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outgoing {
    /// Identifies the message in [`Queries::on_sent`](crate::Queries::on_sent).
    pub transfer: Transfer,
    /// The receiver, which may be the local node.
    pub to: PeerId,
    /// The payload, for the receiver's
    /// [`Queries::on_direct_message`](crate::Queries::on_direct_message).
    pub payload: Vec<u8>,
    /// How long to wait for the acknowledgement.
    pub timeout: Duration,
}

impl Outgoing {
    pub(crate) fn new(
        transfer: Transfer,
        to: PeerId,
        message: &Direct,
        earlier_attempts: u32,
        round_trip_ms: u16,
    ) -> Outgoing {
        let mut payload = Vec::new();
        message.encode(&mut payload);
        let latency = Duration::from_millis(round_trip_ms.into()).min(MAX_ROUND_TRIP) * ROUND_TRIPS;
        let timeout = SLACK.delay(earlier_attempts / ATTEMPTS_PER_SLACK)
            + latency
            + TIME_PER_BYTE * payload.len() as u32;
        Outgoing { transfer, to, payload, timeout }
    }
}

/// The purpose of an [`Outgoing`] message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transfer {
    /// The request for a query of this node.
    Request {
        /// The receiver.
        member: PeerId,
        /// The query's [`ltime`](QueryId::ltime).
        ltime: u64,
    },
    /// The cancellation of such a request.
    Cancel {
        /// The receiver.
        member: PeerId,
        /// The query's [`ltime`](QueryId::ltime).
        ltime: u64,
    },
    /// This node's answer to a query.
    Answer(QueryId),
}

/// The result of sending an [`Outgoing`] message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// The receiver accepted it.
    Accepted,
    /// The receiver refused it.
    Refused,
    /// It may or may not have arrived.
    Unknown,
}
