use crate::Counters;
use crate::admission::Admission;
use crate::broadcast_queue::BroadcastQueue;
use crate::disruptions::Disruptions;
use crate::join::Join;
use crate::leave::Leave;
use crate::maintenance::Isolation;
use crate::missing::AbsentMembers;
use crate::pacing::Pacing;
use crate::pause_check::PauseChecks;
use crate::persistence::Persistence;
use crate::port_watch::{PortWatch, Visit};
use crate::probe::SlowProbe;
use crate::reachability::Reachability;
use crate::record_check::RecordChecks;
use crate::relay::PingRelays;
use crate::survey::Survey;
use crate::suspicion::Suspicions;
use crate::sync::SyncSessions;
use crate::tcp_fallback::TcpFallback;
use bruit_data_structures::Lamport;
use bruit_proto::Duration;

/// State that is allocated on first write, so that idle nodes in a large simulation stay small.
pub(crate) struct ActiveState {
    pub(crate) broadcasts: BroadcastQueue,
    pub(crate) suspicions: Suspicions,
    pub(crate) slow_probe: SlowProbe,
    pub(crate) outage_tolerance: Duration,
    pub(crate) survey: Option<Box<Survey>>,
    pub(crate) port_watch: PortWatch,
    pub(crate) visit: Visit,
    pub(crate) pause_checks: PauseChecks,
    pub(crate) sync: SyncSessions,
    pub(crate) join: Join,
    pub(crate) admission: Admission,
    pub(crate) ping_relays: PingRelays,
    pub(crate) leave: Option<Leave>,
    pub(crate) persistence: Option<Persistence>,
    pub(crate) absent: AbsentMembers,
    pub(crate) isolation: Isolation,
    pub(crate) pacing: Pacing,
    pub(crate) reachability: Reachability,
    pub(crate) record_checks: RecordChecks,
    pub(crate) tcp_fallback: TcpFallback,
    pub(crate) disruptions: Option<Box<Disruptions>>,
    pub(crate) counters: Counters,
    /// The Lamport clock that orders intents: leave, force-leave and prune.
    pub(crate) clock: Lamport,
}

bruit_data_structures::idle!(ActiveState {
    broadcasts: BroadcastQueue::FRESH,
    suspicions: Suspicions::FRESH,
    slow_probe: SlowProbe::NONE,
    outage_tolerance: Duration::ZERO,
    survey: None,
    port_watch: PortWatch::FRESH,
    visit: Visit::Unexpected,
    pause_checks: PauseChecks::FRESH,
    sync: SyncSessions::FRESH,
    join: Join::FRESH,
    admission: Admission::FRESH,
    ping_relays: PingRelays::FRESH,
    leave: None,
    persistence: None,
    absent: AbsentMembers::FRESH,
    isolation: Isolation::FRESH,
    pacing: Pacing::FRESH,
    reachability: Reachability::FRESH,
    record_checks: RecordChecks::FRESH,
    tcp_fallback: TcpFallback::FRESH,
    disruptions: None,
    counters: Counters::FRESH,
    clock: Lamport::START,
});
