//! What all parts of an agent share.

use super::log::Log;
use super::seed_lookup::SeedLookup;
use super::standing_queries::StandingQueries;
use crate::forward::{Upstream, forwarder};
use crate::settings::{AgentOptions, Loaded, Settings};
use crate::tags::AgentTags;
use bruit::ring::forward::Forward;
use bruit::{CallError, Event, Events, Node};
use bruit_observer::Observer;
use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::SystemTime;
use tokio::sync::watch;
use tokio::time::Instant;

/// Where in its life an agent is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Running,
    /// Somebody asked it to leave.
    Leaving,
    /// It has left, or stopped; the control socket closes.
    Gone,
    /// Another process has its name and was there first.
    NameTaken,
    /// The node's task has ended, unasked.
    Lost,
}

/// What all parts of an agent share.
pub struct Agent {
    pub(super) node: Node,
    /// The flags, which come before the file also when it is read again.
    pub(super) options: AgentOptions,
    loaded: Mutex<Arc<Loaded>>,
    pub(super) log: Log,
    /// What the node sees, for whoever watches.
    pub(super) observer: Observer,
    pub(super) phase: watch::Sender<Phase>,
    pub(super) seed_lookup: Arc<SeedLookup>,
    pub(super) started: Instant,
    pub(super) started_at: SystemTime,
    /// What is added up each second.
    pub(super) kept: StandingQueries,
    /// What forwards requests to the owners of their keys.
    pub(super) forward: Option<Forward>,
    /// The program that serves this agent's keys.
    pub(super) upstream: Option<Arc<Upstream>>,
    /// Who asked it to leave, if not a signal.
    pub(super) leave_asked_by: OnceLock<String>,
    /// The operator has asked it to leave without handing its data over.
    pub(super) skips_handover: AtomicBool,
    /// It has been in contact with another member since it started.
    pub(super) has_met_peers: AtomicBool,
    pub(super) tags: AgentTags,
    /// Held during a reload, and for as long as its files are read.
    pub(super) reloading: Arc<tokio::sync::Mutex<()>>,
    /// Where HTTP is served on TCP.
    pub(super) http: Option<SocketAddr>,
}

impl Agent {
    pub(super) fn new(
        node: Node,
        options: AgentOptions,
        loaded: Loaded,
        log: Log,
        tags: AgentTags,
        http: Option<SocketAddr>,
        connections: usize,
    ) -> Agent {
        let settings = &loaded.settings;
        let forward = forwarder(&node, settings);
        Agent {
            upstream: settings.upstream.clone().zip(forward.clone()).map(|(at, forward)| Upstream::monitor(at, forward)),
            forward,
            // At most half of the connections are streams of events, so that there is room for questions.
            observer: Observer::of(&node, loaded.settings.membership, loaded.settings.state.every, connections / 2),
            node,
            options,
            loaded: Mutex::new(Arc::new(loaded)),
            log,
            phase: watch::Sender::new(Phase::Running),
            seed_lookup: Arc::default(),
            started: Instant::now(),
            started_at: SystemTime::now(),
            kept: StandingQueries::default(),
            leave_asked_by: OnceLock::new(),
            skips_handover: AtomicBool::new(false),
            has_met_peers: AtomicBool::new(false),
            tags,
            reloading: Arc::default(),
            http,
        }
    }

    /// Writes down what the node says until it stops, and acts on what ends an agent.
    pub(super) async fn keep_journal(self: Arc<Agent>, source: Events<Event>) {
        let taken = |event: &Event| {
            if matches!(event, Event::NameTaken) {
                self.turn_to(Phase::NameTaken);
            }
        };
        self.observer.follow(&self.node, source, taken).await;
        self.turn_to(Phase::Lost);
        self.observer.journal.close();
    }

    /// The settings that hold now.
    pub(super) fn loaded(&self) -> Arc<Loaded> {
        Arc::clone(&self.loaded.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub(super) fn replace(&self, loaded: Loaded) {
        *self.loaded.lock().unwrap_or_else(PoisonError::into_inner) = Arc::new(loaded);
    }

    pub(super) fn settings(&self) -> Settings {
        self.loaded().settings.clone()
    }

    /// Hands the key-value data over to other replicas. This may take four fifths of `leave_within`; the rest is for notifying
    /// the peers.
    pub(super) async fn hand_over(&self) -> Result<(), CallError> {
        match self.node.kv().hand_over(self.loaded().settings.leave_within / 5 * 4).await {
            Err(CallError::NoKv) => Ok(()),
            outcome => outcome,
        }
    }

    /// From running to another phase; whether it was running.
    pub(super) fn turn_to(&self, phase: Phase) -> bool {
        self.phase.send_if_modified(|now| {
            let runs = *now == Phase::Running;
            if runs {
                *now = phase;
            }
            runs
        })
    }
}
