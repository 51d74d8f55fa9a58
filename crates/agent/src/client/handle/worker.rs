//! Runs a handler's command for the jobs in its queue, one at a time.
//!
//! An event is recorded in the cursor before its command starts, so it runs at most once.

use super::agent::Agent;
use super::config::Handler;
use super::members::{Entry, Snapshot, View};
use super::queries::Claimed;
use super::serf::Trigger;
use super::{MAX_OUTPUT, queries, unwind};
use crate::cli::{Format, MemberEvent};
use crate::client::Failure;
use crate::client::cursor::{Cursor, Durability};
use crate::client::follow::is_transient;
use crate::client::process::{Captured, GRACE_PERIOD, Invocation, Outcome};
use crate::exit;
use bruit_api::activity::Activity;
use bruit_api::bytes;
use bruit_api::query::IncomingQuery;
use bruit_dashboard::unix_ms;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;

/// How often an idle handler saves its position, so that records that it ignores do not look like a
/// gap after a crash.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(5);

/// An item in a handler's queue.
pub(super) enum Job {
    User(Record, Box<Activity>),
    Member(Record, Entry),
    Snapshot(Arc<Snapshot>),
    Query(IncomingQuery),
}

/// A record of the event stream.
pub(super) struct Record {
    pub(super) id: String,
    /// When the agent added it, as Unix time in milliseconds.
    pub(super) received_ms: u64,
}

/// The state that a handler saves with its position.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Progress {
    /// The event whose command has been started and has not ended.
    pub(super) running: Option<String>,
    members: View,
}

/// The reason that a worker abandons a job. The cursor is not saved again, so the next process
/// finds the job if it has not run.
enum Halt {
    Stopped,
    Failed(Failure),
}

impl From<Failure> for Halt {
    fn from(failure: Failure) -> Halt {
        Halt::Failed(failure)
    }
}

pub(super) struct Worker {
    handler: Arc<Handler>,
    agent: Arc<Agent>,
    cursor: Cursor<Progress>,
    format: Format,
    stop: watch::Receiver<bool>,
}

impl Worker {
    pub(super) fn new(
        handler: Arc<Handler>,
        agent: Arc<Agent>,
        cursor: Cursor<Progress>,
        format: Format,
        stop: watch::Receiver<bool>,
    ) -> Worker {
        Worker { handler, agent, cursor, format, stop }
    }

    /// Works until it is stopped. `read_position` is how far the stream has been read into `jobs`.
    pub(super) async fn run(
        mut self,
        mut jobs: mpsc::Receiver<Job>,
        read_position: watch::Receiver<Option<String>>,
    ) -> Result<(), Failure> {
        let mut next = None;
        loop {
            if let Some(job) = next.take() {
                next = match self.perform(job, &mut jobs).await {
                    Ok(next) => next,
                    Err(Halt::Stopped) => {
                        self.log_unfinished(1 + jobs.len());
                        return Ok(());
                    }
                    Err(Halt::Failed(failure)) => return Err(failure),
                };
                continue;
            }
            tokio::select! {
                biased;
                () = stopped(self.stop.clone()) => {}
                Some(job) = jobs.recv() => next = Some(job),
                () = sleep(CHECKPOINT_INTERVAL) => {}
            }
            if next.is_none() {
                if jobs.is_empty() {
                    self.cursor.after.clone_from(&read_position.borrow());
                    self.cursor.seen.lock().shrink(u64::MAX);
                }
                self.cursor.save(Durability::PowerLoss).await?;
                if *self.stop.borrow() {
                    self.log_unfinished(jobs.len());
                    return Ok(());
                }
            }
        }
    }

    fn log_unfinished(&self, jobs: usize) {
        if jobs > 0 {
            let fate = if self.handler.cursor.is_some() {
                "run after the next start, if a node still has them"
            } else {
                "are lost without a cursor"
            };
            self.handler.log(format_args!("stopping with {jobs} queued; events among them {fate}"));
        }
    }

    /// Performs a job. Returns the next job, if it had to take that from the queue.
    async fn perform(
        &mut self,
        job: Job,
        jobs: &mut mpsc::Receiver<Job>,
    ) -> Result<Option<Job>, Halt> {
        match job {
            Job::User(record, activity) => self.on_user_event(record, *activity).await?,
            Job::Member(..) => return self.on_member_records(job, jobs).await,
            Job::Snapshot(snapshot) => self.on_snapshot(&snapshot).await?,
            Job::Query(query) => self.on_query(query).await?,
        }
        Ok(None)
    }

    async fn on_user_event(&mut self, record: Record, event: Activity) -> Result<(), Halt> {
        let payload = bytes::decode(
            "payload",
            event.delivery.payload.as_deref(),
            event.delivery.payload_base64.as_deref(),
        )
        .map_err(malformed)?;
        let ltime = event.delivery.ltime.unwrap_or_default();
        let trigger = Trigger::user(event.name.clone().unwrap_or_default(), ltime, payload);
        let description = format!(
            "{trigger} (from {}, ltime {ltime})",
            event.from.as_deref().unwrap_or("an unknown member")
        );
        // Two processes of the agent may both have passed the event on while it was queued.
        if !self.cursor.seen.lock().is_new(&event) {
            self.cursor.after = Some(record.id);
            return Ok(());
        }
        self.check_agent().await?;
        self.cursor.after = Some(record.id);
        let sent_ms = record.received_ms.saturating_sub(event.delivery.age_ms.unwrap_or_default());
        if self.is_stale(sent_ms, &description) || self.is_late(&event, &description) {
            self.cursor.seen.lock().pass(&event);
            return Ok(());
        }
        self.cursor.seen.lock().handle(&event);
        self.cursor.seen.lock().shrink(ltime);
        self.run_event(&trigger, description).await
    }

    /// Returns whether an event is skipped because a later one has run, and logs it if so.
    fn is_late(&self, event: &Activity, description: &str) -> bool {
        let is_late = self.handler.skips_late && self.cursor.seen.lock().is_overtaken(event);
        if is_late {
            self.handler.log(format_args!(
                "{description}: skipped, because a later event of its sender has run"
            ));
        }
        is_late
    }

    /// Returns whether an event is too old to run, and logs it if so.
    fn is_stale(&self, time_ms: u64, event: impl std::fmt::Display) -> bool {
        let age = age(time_ms);
        let is_stale = self.handler.max_age.is_some_and(|max_age| age > max_age);
        if is_stale {
            self.handler.log(format_args!(
                "{event}: skipped, because it is {} old",
                humantime::format_duration(age)
            ));
        }
        is_stale
    }

    /// Handles `first` and the queued member records of the same kind that follow it in one run.
    /// Returns the job after them.
    async fn on_member_records(
        &mut self,
        first: Job,
        jobs: &mut mpsc::Receiver<Job>,
    ) -> Result<Option<Job>, Halt> {
        let mut next = Some(first);
        let mut kind = None;
        let mut members = Vec::new();
        while let Some(Job::Member(record, entry)) = &next {
            // The snapshot that follows every member record makes up for a stale one.
            if let Some(event) = self.cursor.state.members.event(entry)
                && !self.is_stale(
                    record.received_ms,
                    format_args!("{} of {}", event.as_str(), entry.name),
                )
            {
                if *kind.get_or_insert(event) != event {
                    break;
                }
                self.cursor.state.members.apply(event, entry);
                members.push(entry.clone());
            }
            self.cursor.after = Some(record.id.clone());
            next = jobs.try_recv().ok();
        }
        if let Some(event) = kind {
            self.on_members_changed(event, &members).await?;
        }
        Ok(next)
    }

    async fn on_snapshot(&mut self, snapshot: &Snapshot) -> Result<(), Halt> {
        self.cursor.state.members.add_departed(snapshot);
        for event in MemberEvent::ALL {
            let members = self.cursor.state.members.differences(snapshot, event);
            if !members.is_empty() {
                for entry in members.iter() {
                    self.cursor.state.members.apply(event, entry);
                }
                self.on_members_changed(event, &members).await?;
            }
        }
        Ok(())
    }

    async fn on_members_changed(
        &mut self,
        event: MemberEvent,
        members: &[Entry],
    ) -> Result<(), Halt> {
        if !self.handler.filter.members.contains(&event) {
            return Ok(self.cursor.save(Durability::PowerLoss).await?);
        }
        self.check_agent().await?;
        self.run_event(&Trigger::members(event, members), event.as_str().into()).await
    }

    async fn on_query(&mut self, query: IncomingQuery) -> Result<(), Halt> {
        let trigger =
            Trigger::query(query.name.clone(), query.ltime, query.payload().map_err(malformed)?);
        let claimed = tokio::select! {
            biased;
            () = stopped(self.stop.clone()) => return Err(Halt::Stopped),
            claimed = queries::claim(&self.agent, &query) => claimed,
        };
        let Claimed { remaining, claim, connection } = match claimed {
            Ok(claimed) => claimed,
            Err(failure) => {
                self.handler.log(format_args!("{trigger}: not run: {}", failure.text));
                return Ok(());
            }
        };
        self.agent.check_claim(claim)?;
        let (outcome, output) = self.invoke(&trigger, remaining.min(self.handler.timeout)).await;
        if let Err(failure) =
            queries::answer(&self.agent, connection, &query, &outcome, &output).await
        {
            self.handler
                .log(format_args!("{trigger}: the answer was not delivered: {}", failure.text));
        }
        Ok(self.report(&trigger, &outcome, output).await?)
    }

    /// Precedes the run of every event. Events that are already queued still run while the agent is
    /// down.
    async fn check_agent(&self) -> Result<(), Halt> {
        tokio::select! {
            biased;
            () = stopped(self.stop.clone()) => Err(Halt::Stopped),
            checked = self.agent.check() => match checked {
                Err(failure) if !is_transient(&failure) => Err(failure.into()),
                _ => Ok(()),
            },
        }
    }

    /// `description` identifies the event in the log of the next process, if this one does not
    /// outlive the run.
    async fn run_event(&mut self, trigger: &Trigger, description: String) -> Result<(), Halt> {
        self.cursor.state.running = Some(description);
        self.cursor.save(Durability::PowerLoss).await?;
        let (outcome, output) = self.invoke(trigger, self.handler.timeout).await;
        self.cursor.state.running = None;
        self.cursor.save(Durability::PowerLoss).await?;
        Ok(self.report(trigger, &outcome, output).await?)
    }

    async fn invoke(&self, trigger: &Trigger, timeout: Duration) -> (Outcome, Captured) {
        let mut environment = trigger.environment(&self.agent.name, &self.agent.tags());
        environment.push(("BRUIT_AGENT".into(), self.agent.followed.endpoint().into()));
        let command = &self.handler.command;
        let input = &trigger.input;
        let invocation = Invocation {
            command,
            environment: &environment,
            input,
            timeout,
            capture: Some(MAX_OUTPUT),
        };
        invocation.run(stopped(self.stop.clone())).await
    }

    /// Logs a failure and prints the output. A slow reader of standard output holds up only the
    /// handlers that print.
    async fn report(
        &self,
        trigger: &Trigger,
        outcome: &Outcome,
        output: Captured,
    ) -> Result<(), Failure> {
        if !outcome.is_success() {
            self.handler.log(format_args!("{trigger}: the command {outcome}"));
        }
        if output.is_truncated {
            self.handler
                .log(format_args!("{trigger}: the output was cut after {MAX_OUTPUT} bytes"));
        }
        let printed = match self.format {
            Format::Text if output.bytes.is_empty() => return Ok(()),
            Format::Text => output.bytes,
            Format::Json => {
                let (exit_code, error) = outcome.code_or_error();
                let (text, base64) = bytes::encode(&output.bytes, usize::MAX);
                let run = json!({
                    "handler": self.handler.name,
                    "event": trigger.kind,
                    "name": trigger.name(),
                    "exit_code": exit_code,
                    "error": error,
                    "output": text,
                    "output_base64": base64,
                    "truncated": output.is_truncated,
                });
                format!("{run}\n").into_bytes()
            }
        };
        let give_up = async {
            stopped(self.stop.clone()).await;
            sleep(GRACE_PERIOD).await;
        };
        tokio::select! {
            written = tokio::task::spawn_blocking(move || print(&printed)) => {
                unwind(written).map_err(|e| {
                    Failure::new(exit::FAILED, format!("cannot write to standard output: {e}"))
                })
            }
            () = give_up => Ok(()),
        }
    }
}

/// Writes the output of one run without interleaving. Holding the lock of [`io::stdout`] would keep
/// the process from exiting.
fn print(bytes: &[u8]) -> io::Result<()> {
    static ORDER: Mutex<()> = Mutex::new(());
    let _turn = ORDER.lock();
    File::from(io::stdout().as_fd().try_clone_to_owned()?).write_all(bytes)
}

async fn stopped(mut stop: watch::Receiver<bool>) {
    _ = stop.wait_for(|stop| *stop).await;
}

fn age(time_ms: u64) -> Duration {
    Duration::from_millis(unix_ms(SystemTime::now()).saturating_sub(time_ms))
}

fn malformed(why: String) -> Failure {
    Failure::new(exit::FAILED, format!("cannot decode the agent's response: {why}"))
}
