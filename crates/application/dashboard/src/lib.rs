//! Observes a set of nodes, records their events, and serves the web page and API routes that show
//! them. An agent watches its local node and the demo watches all of its nodes, using the same
//! implementation.

mod activity;
mod at;
mod convert;
mod infections;
mod journal;
mod left_out;
mod names;
mod packets;
mod page;
mod routes;
mod scenes;
mod standing_queries;
mod stream;
mod view;
mod watched;

pub use convert::{addresses, census, member, rounded, state_value, status, tags, unix_ms, zone};
pub use infections::Coverage;
pub use journal::Journal;
pub use left_out::left_out;
pub use names::{NameIndex, Names};
pub use page::file as page_file;
pub use routes::routes;
pub use stream::{StreamPermit, permit};
pub use view::{MemberView, View};
pub use watched::{RunState, Watched};

use axum::http::StatusCode;
use bruit::{Event, Events, Membership, Node};
use bruit_api::activity::{Activity, ActivityKind, Demo};
use bruit_http::{Problem, ProblemCode};
use infections::Infections;
use names::{Departed, NameCache};
use packets::Packets;
use scenes::Scenes;
use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Semaphore;

/// A handle to the watched nodes and their recorded events. Clones share the same state.
#[derive(Clone)]
pub struct Observer(Arc<Observed>);

/// The state shared by the clones of an [`Observer`].
pub struct Observed {
    /// The recent events of all watched nodes.
    pub journal: Journal,
    /// The interval between endpoint state rounds.
    round: Duration,
    /// The name of the agent's local node, which is the default target of a request. `None` in the
    /// demo.
    local_name: Option<String>,
    /// The membership mode of the watched nodes.
    membership: Membership,
    /// The watched nodes, in the natural order of their names.
    watched: Mutex<BTreeMap<watched::Name, Watched>>,
    infections: Mutex<Infections>,
    packets: Packets,
    /// The packet loss that the demo injects, in percent.
    loss: AtomicU32,
    scenes: Mutex<Scenes>,
    /// The maximum number of open streams, and a semaphore with the remaining capacity.
    streams: (usize, Semaphore),
}

impl Deref for Observer {
    type Target = Observed;
    fn deref(&self) -> &Observed {
        &self.0
    }
}

impl Observer {
    /// Creates an observer for an agent's local node that allows up to `max_streams` open streams.
    pub fn for_agent(
        node: &Node,
        membership: Membership,
        round: Duration,
        max_streams: usize,
    ) -> Observer {
        let journal =
            Journal::new(node.handle().record().session(), node.handle().event_capacity());
        let observer =
            Observer::new(Some(node.name().into()), journal, membership, round, max_streams);
        observer.watch(Watched::running(node));
        observer
    }

    /// Creates an observer with no local node, for the demo. Add nodes with
    /// [`watch`](Observed::watch).
    pub fn for_demo(
        session: u64,
        membership: Membership,
        round: Duration,
        max_streams: usize,
    ) -> Observer {
        Observer::new(
            None,
            Journal::new(session, bruit::EVENT_QUEUE_CAPACITY),
            membership,
            round,
            max_streams,
        )
    }

    fn new(
        local_name: Option<String>,
        journal: Journal,
        membership: Membership,
        round: Duration,
        max_streams: usize,
    ) -> Observer {
        Observer(Arc::new(Observed {
            journal,
            round,
            local_name,
            membership,
            watched: Mutex::default(),
            infections: Mutex::default(),
            packets: Packets::default(),
            loss: AtomicU32::new(0),
            scenes: Mutex::default(),
            streams: (max_streams, Semaphore::new(max_streams)),
        }))
    }

    /// Returns a router that serves the page, the event stream and the other [`routes`].
    pub fn router(&self) -> axum::Router {
        bruit_http::router(routes(), self.clone())
    }

    /// Records the events of `node` until it stops. Calls `on_event` with each event before
    /// recording it. `source` must [precede the start](bruit::Builder::start_with), so that it
    /// holds a catch-up.
    pub async fn follow(
        &self,
        node: &Node,
        mut source: Events<Event>,
        mut on_event: impl FnMut(&Event),
    ) {
        let mut departed = Departed::default();
        let mut names = NameCache::default();
        while let Some(event) = source.next().await {
            on_event(&event);
            if let Some(mut data) = activity::describe(node, &mut names, &event).await {
                match event {
                    Event::Down(member) | Event::Left(member) => {
                        departed.insert(member.record.name())
                    }
                    Event::StateRemoved { node: owner, .. } => {
                        if let Some(name) = departed.name(owner) {
                            data.node = Some(name.into());
                        }
                    }
                    Event::Delivered(_) | Event::Late(_) => {
                        let running =
                            lock(&self.watched).values().flat_map(|one| &one.node).count();
                        lock(&self.infections).delivered(node.name(), &data, running)
                    }
                    Event::Quiet(_) => {
                        lock(&self.infections).stopped_forwarding(node.name(), &data)
                    }
                    _ => {}
                }
                self.journal.add(&data);
            }
        }
    }
}

impl Observed {
    /// Returns whether this observer belongs to the demo, which watches many nodes and has no local
    /// node.
    pub fn is_demo(&self) -> bool {
        self.local_name.is_none()
    }

    /// Starts watching a node, replacing any watched node with the same name. A restart is recorded
    /// in the journal.
    pub fn watch(&self, watched: Watched) {
        let run_state = watched.run_state;
        let replaced = lock(&self.watched).insert(watched.key(), watched);
        if let Some(replaced) = replaced.filter(|replaced| replaced.run_state != run_state) {
            self.record_run_state(&replaced.name, run_state);
        }
    }

    /// Updates the run state of a watched node, and records the change in the journal.
    pub fn set_run_state(&self, name: &str, run_state: RunState) {
        let mut all = lock(&self.watched);
        let Some(watched) =
            all.get_mut(&watched::Name::of(name)).filter(|watched| watched.run_state != run_state)
        else {
            return;
        };
        watched.run_state = run_state;
        if run_state == RunState::Stopped {
            watched.node = None;
        }
        drop(all);
        self.record_run_state(name, run_state);
    }

    fn record_run_state(&self, name: &str, run_state: RunState) {
        let node = Some(name.to_owned());
        let runs = Some(run_state.as_str().into());
        self.journal.add(&Activity {
            at: node.clone(),
            node,
            demo: Demo { runs, ..Demo::default() },
            ..activity::now(ActivityKind::RunState)
        });
    }

    /// Records the packet loss that the demo injects from now on, in percent.
    pub fn set_loss(&self, percent: u32) {
        self.loss.store(percent, Ordering::Relaxed);
        self.journal.add(&Activity {
            demo: Demo { percent: Some(percent), ..Demo::default() },
            ..activity::now(ActivityKind::Loss)
        });
    }

    /// Returns all watched nodes, in the natural order of their names.
    pub fn watched_nodes(&self) -> Vec<Watched> {
        lock(&self.watched).values().cloned().collect()
    }

    /// Returns the watched node `name`, or the local node if `name` is `None`. Fails if it is
    /// unknown, paused or stopped.
    pub fn node(&self, name: Option<&str>) -> Result<Node, Problem> {
        let name = name
            .or(self.local_name.as_deref())
            .ok_or_else(|| Problem::bad_request("no node specified: add ?at=NAME"))?;
        let all = lock(&self.watched);
        let watched = all.get(&watched::Name::of(name)).ok_or_else(|| {
            Problem::new(
                StatusCode::NOT_FOUND,
                ProblemCode::UnknownNode,
                format!("node {name:?} is not watched by this process"),
            )
        })?;
        watched.queryable().cloned().ok_or_else(|| not_running(name, watched.run_state))
    }

    /// Returns the problem of a request during which node `name` stopped. The server is unavailable
    /// only if that is its own node.
    fn stopped_meanwhile(&self, name: &str, stopped: bruit::Stopped) -> Problem {
        if self.local_name.as_deref() == Some(name) {
            stopped.into()
        } else {
            not_running(name, RunState::Stopped)
        }
    }

    /// Returns how far the event with this id has spread among the watched nodes.
    pub fn coverage(&self, event: &str) -> Coverage {
        lock(&self.infections).coverage(event)
    }

    /// Returns the number of open streams.
    pub fn open_streams(&self) -> usize {
        self.streams.0 - self.streams.1.available_permits()
    }
}

fn not_running(name: &str, run_state: RunState) -> Problem {
    Problem::new(
        StatusCode::CONFLICT,
        ProblemCode::NotRunning,
        format!("{name} is {}", run_state.as_str()),
    )
}

/// Locks `mutex`, ignoring poisoning: a panic cannot leave any of the guarded values half updated.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
