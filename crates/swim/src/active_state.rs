use crate::Counters;
use crate::admission::Admission;
use crate::broadcast_queue::BroadcastQueue;
use crate::join::Join;
use crate::leave::Leave;
use crate::maintenance::Isolation;
use crate::pacing::Pacing;
use crate::persistence::Persistence;
use crate::probe::PingRelays;
use crate::reachability::Reachability;
use crate::suspicion::Suspicions;
use crate::sync::SyncSessions;
use bruit_kit::Lamport;

/// What a node has to which anything happens. One that is quiet has none of it.
pub(crate) struct ActiveState {
    pub(crate) news: BroadcastQueue,
    pub(crate) suspicions: Suspicions,
    pub(crate) sync: SyncSessions,
    pub(crate) join: Join,
    pub(crate) admission: Admission,
    pub(crate) ping_relays: PingRelays,
    pub(crate) leave: Option<Leave>,
    pub(crate) keep: Option<Persistence>,
    pub(crate) isolation: Isolation,
    pub(crate) pacing: Pacing,
    pub(crate) reachability: Reachability,
    pub(crate) counters: Counters,
    /// Of intents: leave, force-leave, prune.
    pub(crate) clock: Lamport,
}

bruit_kit::idle!(ActiveState {
    news: BroadcastQueue::FRESH,
    suspicions: Suspicions::FRESH,
    sync: SyncSessions::FRESH,
    join: Join::FRESH,
    admission: Admission::FRESH,
    ping_relays: PingRelays::FRESH,
    leave: None,
    keep: None,
    isolation: Isolation::FRESH,
    pacing: Pacing::FRESH,
    reachability: Reachability::FRESH,
    counters: Counters::FRESH,
    clock: Lamport::START,
});
