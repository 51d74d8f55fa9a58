//! `bruit handle`: runs commands for events and queries.
//!
//! Handlers are independent of each other. Each has its own connections, whose tasks ([`events`],
//! [`queries`]) fill its bounded queue, and its own [`worker`], which takes one job at a time,
//! records it in the cursor and runs the command.

mod agent;
mod config;
mod events;
mod members;
mod queries;
mod serf;
mod worker;

use super::Failure;
use super::cursor::{Cursor, Durability};
use super::follow::{RETRY_INTERVAL, is_transient};
use super::print::sanitize;
use super::process::{GRACE_PERIOD, stop_signal};
use crate::cli::{Format, HandleOptions};
use agent::{Agent, Requirements};
use config::Handler;
use std::convert::Infallible;
use std::process::ExitCode;
use std::sync::Arc;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinError, JoinSet};
use worker::{Progress, Worker};

/// How much of a run's output is kept: as much as fits in the answer to a query.
const MAX_OUTPUT: usize = bruit::query::MAX_PAYLOAD;

// A command that is killed at a query's deadline must be reported while the asking node still
// waits.
const _: () = assert!(GRACE_PERIOD.as_millis() < bruit::query::ANSWER_GRACE.as_millis());

/// The tasks of all handlers.
struct Tasks {
    /// The tasks that read from the agent. They end only if they fail.
    readers: JoinSet<Result<Infallible, Failure>>,
    workers: JoinSet<Result<(), Failure>>,
    stop: watch::Sender<bool>,
}

pub(super) async fn run(
    options: &HandleOptions,
    agent: Option<&str>,
    format: Format,
) -> Result<ExitCode, Failure> {
    let signal = stop_signal()?;
    let mut handlers = Vec::new();
    for handler in config::handlers(options)? {
        let cursor = Cursor::open(handler.cursor.as_deref()).await?;
        handlers.push((Arc::new(handler), cursor));
    }
    let requirements = Requirements {
        authentication: !options.allow_unauthenticated,
        full_membership: handlers
            .iter()
            .any(|(handler, _)| handler.tracks_members() || !handler.filter.queries.is_empty()),
    };
    let mut tasks =
        Tasks { readers: JoinSet::new(), workers: JoinSet::new(), stop: watch::Sender::new(false) };
    let serve = async {
        let agent = Arc::new(Agent::connect(agent, requirements).await?);
        for (handler, cursor) in handlers {
            tasks.start(handler, cursor, &agent, format).await?;
        }
        eprintln!("bruit: ready on agent {}", sanitize(&agent.name));
        tasks.first_failure().await
    };
    let outcome = tokio::select! {
        outcome = serve => outcome,
        () = signal => Ok(()),
    };
    outcome.and(tasks.stop().await).map(|()| ExitCode::SUCCESS)
}

impl Tasks {
    /// Connects a handler and starts its tasks. On return, no later event or query can pass it by.
    async fn start(
        &mut self,
        handler: Arc<Handler>,
        mut cursor: Cursor<Progress>,
        agent: &Arc<Agent>,
        format: Format,
    ) -> Result<(), Failure> {
        while let Err(failure) = cursor.bind(&agent.followed).await {
            if !is_transient(&failure) {
                return Err(failure);
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        if let Some(event) = cursor.state.running.take() {
            handler.log(format_args!(
                "{event}: the previous process ended during this run, which is not repeated"
            ));
        }
        let (queue, jobs) = mpsc::channel(handler.queue);
        let position = watch::Sender::new(cursor.after.clone());
        let read_position = position.subscribe();
        if handler.tracks_members() || !handler.filter.users.is_empty() {
            let output =
                events::Output { queue: queue.clone(), position, seen: cursor.seen.clone() };
            let reader = events::Reader::new(Arc::clone(&handler), Arc::clone(agent), output);
            let stream = reader.connect().await?;
            cursor.after.clone_from(&read_position.borrow());
            self.readers.spawn(reader.run(stream));
        }
        cursor.save(Durability::PowerLoss).await?;
        if !handler.filter.queries.is_empty() {
            let stream = queries::register(&handler, agent).await?;
            self.readers.spawn(queries::receive(
                Arc::clone(&handler),
                Arc::clone(agent),
                queue,
                stream,
            ));
        }
        let worker = Worker::new(handler, Arc::clone(agent), cursor, format, self.stop.subscribe());
        self.workers.spawn(worker.run(jobs, read_position));
        Ok(())
    }

    async fn first_failure(&mut self) -> Result<(), Failure> {
        tokio::select! {
            Some(ended) = self.readers.join_next() => unwind(ended).map(|_| ()),
            Some(ended) = self.workers.join_next() => unwind(ended),
        }
    }

    /// Ends the running commands and saves the cursors. The readers stay connected until then, so
    /// that queries get their answers.
    async fn stop(mut self) -> Result<(), Failure> {
        self.stop.send_replace(true);
        let mut outcome = Ok(());
        while let Some(ended) = self.workers.join_next().await {
            outcome = outcome.and(unwind(ended));
        }
        outcome
    }
}

/// Returns the result of a task, or continues its panic.
fn unwind<T>(ended: Result<T, JoinError>) -> T {
    ended.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
}
