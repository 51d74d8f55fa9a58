//! What nodes see, as one picture: who is watched, what happened to them, and the page that shows it. An agent watches the
//! one node that it runs, the demo all of its own; both serve the same routes by this one implementation.

mod at;
mod infections;
mod journal;
mod json;
mod names;
mod packets;
mod page;
mod routes;
mod standing_queries;
mod stream;
mod view;
mod watched;

pub use infections::Coverage;
pub use journal::Journal;
pub use json::{census, key, member, merge, rounded, state_value, status, unix_ms, zone};
pub use names::Names;
pub use page::file as page_file;
pub use routes::routes;
pub use stream::{StreamPermit, permit};
pub use view::{Belief, View};
pub use watched::{Runs, Watched};

use axum::http::StatusCode;
use bruit::{Event, Events, Membership, Node};
use bruit_http::Problem;
use infections::Infections;
use packets::Packets;
use serde_json::json;
use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};
use tokio::sync::Semaphore;

/// All that is watched, and what was seen of it. Clones are the same observer.
#[derive(Clone)]
pub struct Observer(Arc<Observed>);

/// What an [`Observer`] holds.
pub struct Observed {
    /// What happened.
    pub journal: Journal,
    /// How long a round of endpoint state lasts.
    round: Duration,
    /// The node that is meant where none is named: an agent's own.
    me: Option<String>,
    /// Whom the watched nodes know.
    membership: Membership,
    /// By name, in the order of [`watched::by_number`].
    watched: Mutex<BTreeMap<watched::Name, Watched>>,
    infections: Mutex<Infections>,
    packets: Packets,
    /// How many datagrams the demo loses, in percent.
    loss: AtomicU32,
    /// The demo's scenes so far: one of each name, so a dozen.
    scenes: Mutex<Vec<serde_json::Value>>,
    /// How many streams there may be, and how many more may be opened now.
    streams: (usize, Semaphore),
}

impl Deref for Observer {
    type Target = Observed;
    fn deref(&self) -> &Observed {
        &self.0
    }
}

impl Observer {
    /// Of an agent's own node, with room for so many streams.
    pub fn of(node: &Node, membership: Membership, round: Duration, streams: usize) -> Observer {
        let observer = Observer::new(Some(node.name().into()), node.handle().record().session(), membership, round, streams);
        observer.watch(Watched::running(node));
        observer
    }

    /// Of nodes that are yet to be [watched](Observer::watch), by none of them in particular.
    pub fn of_many(session: u64, membership: Membership, round: Duration, streams: usize) -> Observer {
        Observer::new(None, session, membership, round, streams)
    }

    fn new(me: Option<String>, session: u64, membership: Membership, round: Duration, streams: usize) -> Observer {
        Observer(Arc::new(Observed {
            journal: Journal::new(session),
            round,
            me,
            membership,
            watched: Mutex::default(),
            infections: Mutex::default(),
            packets: Packets::default(),
            loss: AtomicU32::new(0),
            scenes: Mutex::default(),
            streams: (streams, Semaphore::new(streams)),
        }))
    }

    /// Its page, its stream and the other [`routes`].
    pub fn router(&self) -> axum::Router {
        bruit_http::router(routes(), self.clone())
    }

    /// Writes down what this node says until it stops; `on` hears of each event first.
    pub async fn follow(&self, node: &Node, mut source: Events<Event>, mut on: impl FnMut(&Event)) {
        while let Some(event) = source.next().await {
            on(&event);
            if let Some((kind, data)) = json::describe(node, &event).await {
                match event {
                    Event::Delivered(_) => lock(&self.infections).delivered(node.name(), &data),
                    Event::Quiet(_) => lock(&self.infections).quiet(node.name(), &data),
                    _ => {}
                }
                self.journal.add(kind, &data);
            }
        }
    }
}

impl Observed {
    /// Whether many are watched, by none of them in particular.
    pub fn is_demo(&self) -> bool {
        self.me.is_none()
    }

    /// Watches this node, in the place of one of the same name.
    pub fn watch(&self, watched: Watched) {
        lock(&self.watched).insert(watched.key(), watched);
    }

    /// What is done to a watched node.
    pub fn turn(&self, name: &str, runs: Runs) {
        let mut all = lock(&self.watched);
        let Some(watched) = all.get_mut(&watched::Name::of(name)).filter(|watched| watched.runs != runs) else { return };
        watched.runs = runs;
        if runs == Runs::Stopped {
            watched.node = None;
        }
        drop(all);
        self.tell("runs", json!({ "at": name, "node": name, "runs": runs.word() }));
    }

    /// How much the demo loses from now on, in percent.
    pub fn lose(&self, percent: u32) {
        self.loss.store(percent, Ordering::Relaxed);
        self.tell("loss", json!({ "percent": percent }));
    }

    /// Everyone who is watched, in order.
    pub fn everyone(&self) -> Vec<Watched> {
        lock(&self.watched).values().cloned().collect()
    }

    /// The watched node of this name, or the one that is meant where none is named.
    pub fn node(&self, name: Option<&str>) -> Result<Node, Problem> {
        let name = name.or(self.me.as_deref()).ok_or_else(|| Problem::bad("say which node: ?at=NAME"))?;
        let all = lock(&self.watched);
        let watched = all.get(&watched::Name::of(name)).ok_or_else(|| {
            Problem::new(StatusCode::NOT_FOUND, "unknown-node", format!("no node called {name:?} is watched here"))
        })?;
        let stands = || Problem::new(StatusCode::CONFLICT, "not-running", format!("{name} is {}", watched.runs.word()));
        watched.asked().cloned().ok_or_else(stands)
    }

    /// Writes down something that no node said.
    pub fn tell(&self, kind: &'static str, mut data: serde_json::Value) {
        merge(&mut data, json!({ "kind": kind, "at_ms": unix_ms(SystemTime::now()) }));
        self.journal.add(kind, &data);
    }

    /// How far this event has come.
    pub fn spread(&self, event: &str) -> Coverage {
        lock(&self.infections).spread(event)
    }

    /// A scene of the demo was played.
    pub fn scene(&self, scene: serde_json::Value) {
        lock(&self.scenes).push(scene.clone());
        self.tell("scene", scene);
    }

    /// The demo's scenes so far.
    pub fn scenes(&self) -> serde_json::Value {
        lock(&self.scenes).iter().cloned().collect()
    }

    /// Streams that are open.
    pub fn open_streams(&self) -> usize {
        self.streams.0 - self.streams.1.available_permits()
    }
}

/// Nothing that is held here is left half done by a panic.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
