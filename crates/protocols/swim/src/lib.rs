//! SWIM membership and failure detection with Lifeguard, as a state machine without I/O.
//!
//! * Das, Gupta, Motivala: *SWIM*, DSN 2002. Probing in random round-robin order, indirect probes,
//!   suspicion, incarnations, piggybacked dissemination.
//! * Dadgar, Phillips, Currey: *Lifeguard*, 2017. Local health, suspicion that shrinks with each
//!   confirmation, the buddy system.
//!
//! # Parts
//!
//! [`Swim`] only passes messages, timers and results between its parts. A part above the line can
//! use the two below it, and no other.
//!
//! ```text
//!                                    Swim
//!   Detector                  Sessions                   Leave, Persistence, Overlay,
//!   who is suspect or dead    joins and syncs            Calls, UserPings
//!     Prober, Helper            Joiner, Admission
//!     Suspector                 Claims, Syncs
//!     Survey, Paths, ...        Comparisons
//!   ---------------------------------------------------------------------------------
//!   View                                                 Pings
//!   members, suspicions, gossip, timeouts                sequence number -> purpose
//! ```
//!
//! | to follow | read |
//! |---|---|
//! | a probe | `probe.rs`, then `detector/probing.rs` |
//! | a suspicion | `detector/suspector.rs`, then `view/suspect.rs` |
//! | any message or timer to its handler | `swim/inputs.rs` |
//!
//! # Additions
//!
//! This implementation adds the following, for production problems that the papers leave open:
//!
//! * **Digests and delta sync.** Every ping and ack carries a four-byte digest of the sender's live
//!   members. Equal views cost nothing more. A persistent mismatch starts a delta sync, which
//!   transfers only the differences (`sessions/sync.rs`).
//! * **Faster confirmation.** A helper's nack confirms a suspicion, and suspect updates carry their
//!   accusers. Just before a suspicion expires, the suspect is pinged directly: the *last call*
//!   (`detector/suspector.rs`).
//! * **Early detection of killed processes.** A suspicion ends early if a port that was open
//!   refuses connections and other members do not reach the suspect
//!   (`detector/port_watch.rs`).
//! * **Tolerance of pauses.** A member whose host accepts connections stays suspect for longer
//!   (`detector/pause_check.rs`).
//! * **Detection of mass failures.** A node whose helpers are silent too searches for other
//!   survivors, and checks the remaining members through them in parallel (`detector/survey.rs`).
//! * **Direct refutation.** A suspect replies directly to its accuser. A member that is listed as
//!   dead or left and still sends pings receives its own tombstone, so that it can refute it.
//! * **Automatic partition healing**, however long the partition lasted. Dead members are pinged in
//!   turn every two periods (`calls.rs`), and a seed every minute (`swim/upkeep.rs`).
//! * **Adaptive timeouts.** On a congested network the whole protocol slows down instead of adding
//!   traffic. If only some peers are far away, only the probe timeout grows (`view/pacing.rs`).
//! * **Admission control.** A seed serves a bounded volume of full syncs and redirects the other
//!   joiners (`sessions/admission.rs`).
//! * **Restart without seeds.** With persistence, a node rejoins through the members that it stored
//!   (`persistence.rs`).
//!
//! `dialect.rs` lists the differences from memberlist.

mod calls;
mod config;
mod counters;
mod detector;
mod diagnostics;
mod dialect;
mod event;
mod leave;
mod member;
mod message;
mod notation;
mod overlay;
mod persistence;
mod pings;
mod probe;
mod sessions;
mod swim;
#[cfg(test)]
mod testing;
mod user_pings;
mod view;
mod wire;

pub use calls::call_index;
pub use config::{Config, Dialect, Order, Profile};
pub use counters::Counters;
pub use detector::paths::TcpAnswer;
pub use detector::pause_check::{DEFAULT_PAUSE_TOLERANCE, MAX_PAUSE_TOLERANCE};
pub use detector::reachability::Unreachable;
pub use diagnostics::Diagnostics;
pub use event::{Event, Refused, Timer};
pub use member::{Member, Status, supersedes};
pub use message::{LifecycleProbe, MAX_ACCUSERS, MAX_DEPTH, MAX_FINGERPRINTS, Message, Update};
pub use persistence::Persistence;
pub use swim::Swim;
pub use user_pings::MAX_PINGS;
pub use view::deadline::{LONGEST_LAN_FLOOR, MAX_OUTAGE_TOLERANCE, suspicion_timeout};
pub use view::deaths::{Death, Silence};
pub use view::disruptions::{Disruptions, NameClaim, Series, StallLengths};
pub use view::members::SharedView;
pub use view::missing::{MAX_MISSING_LIST, Missing, MissingMember};
pub use view::suspicion_log::{
    ProbeAction, ProbeStep, RecoveryEvidence, SuspicionEnd, SuspicionOutcome, SuspicionRecord,
};

use bruit_proto::{Context, Duration, Time};

/// The time after which a pending connection attempt is hedged with another. It is above a round
/// trip and below the second that TCP takes to retransmit a lost SYN.
const HEDGE_DELAY: Duration = Duration::from_millis(250);
/// The idle timeout of a sync or join stream.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// The time and randomness of a turn, and the way to send messages and set timers.
type Cx<'a, 'b> = &'a mut Context<'b, Swim>;

/// Returns the earlier of two optional times.
fn earlier(a: Option<Time>, b: Option<Time>) -> Option<Time> {
    [a, b].into_iter().flatten().min()
}
