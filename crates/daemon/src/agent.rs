//! The state shared by an agent's tasks and request handlers.

use super::log::Log;
use crate::features::access::Http;
use crate::features::aggregate::StandingQueries;
use crate::features::dns::DnsServer;
use crate::features::encryption::AgentKeys;
use crate::features::kv::lost::LostFile;
use crate::features::query::PendingQueries;
use crate::features::ring::Forwarder;
use crate::features::service::Registry;
use crate::features::tags::AgentTags;
use crate::settings::{AgentOptions, Loaded, Settings};
use bruit::stacks::lifecycle::Departure;
use bruit::{Event, Events, Node, Stopped, lifecycle};
use bruit_http::connections;
use bruit_observer::Observer;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, SystemTime};
use tokio::sync::watch;
use tokio::time::Instant;

/// The lifecycle phase of an agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Running,
    /// A graceful leave has been requested.
    Leaving,
    /// The node has left or stopped, and the control socket is closing.
    Gone,
    /// An older running node has the same name.
    NameTaken,
    /// The node's task ended unexpectedly.
    Lost,
}

/// The state shared by an agent's tasks and request handlers.
pub struct Agent {
    pub(super) node: Node,
    /// The command-line flags, which also override the configuration file on reload.
    pub(super) options: AgentOptions,
    loaded: Mutex<Arc<Loaded>>,
    pub(super) log: Log,
    /// Records the node's events for the web page and the event stream.
    pub(super) observer: Observer,
    pub(super) phase: watch::Sender<Phase>,
    pub(super) started: Instant,
    pub(super) started_at: SystemTime,
    /// The aggregate queries that `aggregate.keep` runs every second.
    pub(super) standing_queries: StandingQueries,
    /// The file with the writes that an automatic merge of databases has discarded.
    pub(super) lost_file: LostFile,
    /// Whether an operator has accepted the replica of the key-value store as complete.
    pub(super) is_replica_accepted: AtomicBool,
    /// The queries that await the answer of a connected handler.
    pub(super) pending_queries: PendingQueries,
    /// Forwards requests to the owners of their keys, if `forward` is set.
    pub(super) forwarder: Option<Forwarder>,
    /// The DNS server, if `dns.address` is set.
    pub(super) dns: OnceLock<Arc<DnsServer>>,
    pub(super) tags: AgentTags,
    pub(super) keys: Arc<AgentKeys>,
    pub(super) services: Arc<Registry>,
    /// Held during a reload, and until the reload's thread has finished reading files.
    pub(super) reloading: Arc<tokio::sync::Mutex<()>>,
    /// The TCP listener for the HTTP API.
    pub(super) http: Http,
}

impl Agent {
    pub(super) fn new(
        node: Node,
        options: AgentOptions,
        loaded: Loaded,
        log: Log,
        (tags, keys): (AgentTags, Arc<AgentKeys>),
        services: Arc<Registry>,
        http: Http,
    ) -> Agent {
        Agent {
            forwarder: Forwarder::new(&node, &loaded.settings),
            // Event streams may use at most half of the connections, which leaves room for ordinary requests.
            observer: Observer::for_agent(&node, loaded.settings.membership, loaded.settings.state.every, connections() / 2),
            node,
            options,
            loaded: Mutex::new(Arc::new(loaded)),
            log,
            phase: watch::Sender::new(Phase::Running),
            started: Instant::now(),
            started_at: SystemTime::now(),
            standing_queries: StandingQueries::default(),
            lost_file: LostFile::default(),
            is_replica_accepted: AtomicBool::new(false),
            pending_queries: PendingQueries::default(),
            dns: OnceLock::new(),
            tags,
            keys,
            services,
            reloading: Arc::default(),
            http,
        }
    }

    /// Records the node's events until it stops. Shuts the agent down on a name conflict or when the node stops.
    pub(super) async fn record_events(self: Arc<Agent>, source: Events<Event>) {
        let on_event = |event: &Event| {
            if matches!(event, Event::NameTaken) {
                self.transition_to(Phase::NameTaken);
            }
        };
        self.observer.follow(&self.node, source, on_event).await;
        self.transition_to(Phase::Lost);
        self.observer.journal.close();
    }

    /// Returns the settings that are currently in effect, with their origins.
    pub(super) fn loaded(&self) -> Arc<Loaded> {
        Arc::clone(&self.loaded.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub(super) fn replace(&self, loaded: Loaded) {
        *self.loaded.lock().unwrap_or_else(PoisonError::into_inner) = Arc::new(loaded);
    }

    pub(super) fn settings(&self) -> Settings {
        self.loaded().settings.clone()
    }

    /// Returns how long a leave may wait for its handover: four fifths of `leave_within`. The rest is for notifying the peers.
    pub(super) fn handover_timeout(&self) -> Duration {
        self.loaded().settings.leave_within / 5 * 4
    }

    /// Starts a leave, or makes the one in progress more certain, and waits for the end of its handover.
    pub(super) async fn depart(&self, request: Departure) -> Result<lifecycle::Status, Stopped> {
        self.node.handle().command(move |full, cx| full.depart(cx, request)).await?;
        self.node.wait_for_lifecycle(|status| status.phase != lifecycle::Phase::HandingOver).await
    }

    /// Moves from `Running` to `phase`. Returns `false` and does nothing if the agent is no longer running.
    pub(super) fn transition_to(&self, phase: Phase) -> bool {
        self.phase.send_if_modified(|current| {
            let was_running = *current == Phase::Running;
            if was_running {
                *current = phase;
            }
            was_running
        })
    }
}
