//! Runs a [`Tracker`] on tokio, with a task for each node that it asks.

use crate::report::Report;
use crate::source::{PollError, Session, Source};
use crate::tracker::{Denied, MAX_NODES, Tracker};
use crate::view::View;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until, timeout_at};

/// The longest time between two reports, so that their ages stay current.
const MAX_REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// How long the requests in flight are awaited at the end.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

type Outcome = (SocketAddr, Result<View, PollError>);

/// The ongoing observation of one cluster.
pub struct Observation<S> {
    source: S,
    tracker: Tracker,
    start: Instant,
    tasks: BTreeMap<SocketAddr, Task>,
    sender: mpsc::Sender<Outcome>,
    outcomes: mpsc::Receiver<Outcome>,
}

/// The task that asks one node. After this is dropped it still completes its current request: a
/// Serf agent logs an error for an abandoned one, and a Cassandra node tries to deliver the reply
/// for minutes.
struct Task {
    _running: oneshot::Sender<()>,
    handle: JoinHandle<()>,
}

impl<S: Source> Observation<S> {
    /// Starts asking up to `nodes` nodes, beginning with `seeds`.
    ///
    /// # Panics
    /// If `nodes` is 0 or more than [`MAX_NODES`].
    pub fn start(source: S, seeds: Vec<SocketAddr>, nodes: usize) -> Observation<S> {
        let (sender, outcomes) = mpsc::channel(MAX_NODES);
        let tracker = Tracker::new(seeds, nodes);
        let mut observation = Observation {
            source,
            tracker,
            start: Instant::now(),
            tasks: BTreeMap::new(),
            sender,
            outcomes,
        };
        observation.update();
        observation
    }

    /// Replaces the seeds, whose names may have been resolved again.
    pub fn set_seeds(&mut self, seeds: Vec<SocketAddr>) {
        self.tracker.set_seeds(seeds);
    }

    /// Continues with another client, such as one with new keys. The report is kept.
    pub fn set_source(&mut self, source: S) {
        self.source = source;
        (self.sender, self.outcomes) = mpsc::channel(MAX_NODES);
        self.tasks.clear();
        self.update();
    }

    /// Stops asking, and briefly waits for the replies that are expected.
    pub async fn stop(self) {
        let deadline = Instant::now() + STOP_TIMEOUT;
        let is_failing = |node| {
            self.tracker
                .report()
                .nodes
                .iter()
                .any(|asked| asked.address == node && asked.error.is_some())
        };
        let handles: Vec<_> = self
            .tasks
            .into_iter()
            .filter(|(node, _)| !is_failing(*node))
            .map(|(_, task)| task.handle)
            .collect();
        drop(self.outcomes);
        for handle in handles {
            _ = timeout_at(deadline, handle).await;
        }
    }

    /// Returns the latest report.
    pub fn report(&self) -> &Report {
        self.tracker.report()
    }

    /// Waits until a request has ended, or for a second at most, and updates the report. Returns
    /// whether a request has ended. It is safe to cancel.
    ///
    /// # Errors
    /// Fails if a node rejected our key or certificate.
    pub async fn next(&mut self) -> Result<bool, Denied> {
        let first = timeout_at(Instant::now() + MAX_REPORT_INTERVAL, self.outcomes.recv())
            .await
            .ok()
            .flatten();
        let has_ended = first.is_some();
        for (node, outcome) in
            first.into_iter().chain(std::iter::from_fn(|| self.outcomes.try_recv().ok()))
        {
            self.tracker.record(node, outcome, self.start.elapsed())?;
        }
        self.update();
        Ok(has_ended)
    }

    fn update(&mut self) {
        self.tracker.update(self.start.elapsed());
        let nodes = self.tracker.nodes();
        self.tasks.retain(|node, _| nodes.contains(node));
        for node in nodes {
            self.tasks.entry(node).or_insert_with(|| {
                let (running, stopped) = oneshot::channel();
                let task =
                    ask(self.source.session(node), node, S::INTERVAL, self.sender.clone(), stopped);
                Task { _running: running, handle: tokio::spawn(task) }
            });
        }
    }
}

async fn ask(
    mut session: impl Session,
    node: SocketAddr,
    interval: Duration,
    outcomes: mpsc::Sender<Outcome>,
    mut stopped: oneshot::Receiver<()>,
) {
    loop {
        let next = Instant::now() + interval;
        let outcome = session.poll().await;
        let is_denied = matches!(outcome, Err(PollError::Denied(_)));
        if outcomes.send((node, outcome)).await.is_err() || is_denied {
            return;
        }
        tokio::select! {
            biased;
            _ = &mut stopped => return,
            () = sleep_until(next) => {}
        }
    }
}
