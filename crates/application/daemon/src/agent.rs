//! The state shared by an agent's tasks and request handlers.

use super::log::Log;
use crate::api::Http;
use crate::features::{FEATURES, State};
use crate::settings::{AgentOptions, Loaded, Settings};
use bruit::stacks::lifecycle::Departure;
use bruit::{Event, Events, Node, StateConfig, Stopped, lifecycle};
use bruit_dashboard::{NameIndex, Observer};
use bruit_http::connections;
use std::sync::{Arc, Mutex, PoisonError};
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
    /// The node has stopped by itself.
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
    pub(super) names: NameIndex,
    pub(super) phase: watch::Sender<Phase>,
    pub(super) started: Instant,
    pub(super) started_at: SystemTime,
    /// The state of the features.
    pub(super) state: State,
    /// Held during a reload, and until the reload's thread has finished reading files.
    pub(super) reloading: Arc<tokio::sync::Mutex<()>>,
    /// Why the last reload was refused, if it was.
    pub(super) reload_error: watch::Sender<Option<String>>,
    /// The TCP listener for the HTTP API.
    pub(super) http: Http,
}

impl Agent {
    pub(super) fn new(
        node: Node,
        options: AgentOptions,
        loaded: Loaded,
        log: Log,
        http: Http,
        state: State,
    ) -> Agent {
        let gossip_interval = loaded.settings.get::<StateConfig>().every;
        Agent {
            // Event streams may use at most half of the connections, which leaves room for ordinary
            // requests.
            observer: Observer::for_agent(
                &node,
                loaded.settings.membership,
                gossip_interval,
                connections() / 2,
            ),
            node,
            options,
            loaded: Mutex::new(Arc::new(loaded)),
            log,
            names: NameIndex::default(),
            phase: watch::Sender::new(Phase::Running),
            started: Instant::now(),
            started_at: SystemTime::now(),
            state,
            reloading: Arc::default(),
            reload_error: watch::Sender::default(),
            http,
        }
    }

    /// Records the node's events until it stops. Then shuts the agent down.
    pub(super) async fn record_events(self: Arc<Agent>, source: Events<Event>) {
        let on_event = |event: &Event| {
            for feature in FEATURES {
                feature.on_event(&self, event);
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

    /// Returns how long a leave may wait for its handover: four fifths of `leave_within`. The rest
    /// is for notifying the peers.
    pub(super) fn handover_timeout(&self) -> Duration {
        self.loaded().settings.leave_within / 5 * 4
    }

    /// Starts a leave, or makes the one in progress more certain, and waits for the end of its
    /// handover.
    pub(super) async fn depart(&self, request: Departure) -> Result<lifecycle::Status, Stopped> {
        self.node.handle().command(move |stack, cx| stack.depart(cx, request)).await?;
        self.node.wait_for_lifecycle(|status| status.phase != lifecycle::Phase::HandingOver).await
    }

    /// Moves from `Running` to `phase`. Returns `false` and does nothing if the agent is no longer
    /// running.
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
