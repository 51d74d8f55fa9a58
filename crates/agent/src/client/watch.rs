//! `bruit watch`: runs a command whenever a snapshot of the agent's data changes.
//!
//! A *source* follows the agent and keeps the latest snapshot in a channel. The [scheduler] decides
//! when the command gets it. The two run concurrently, so a slow command skips intermediate
//! snapshots and never makes the source fall behind.

mod cluster;
mod keys;
mod scheduler;
mod session;

use super::follow::{Followed, RETRY_INTERVAL};
use super::print::sanitize;
use super::process::{Invocation, Outcome, program, stop_signal};
use super::{Failure, members};
use crate::cli::{WatchCommand, WatchOptions};
use crate::exit;
use futures_util::FutureExt;
use scheduler::Scheduler;
use serde::Serialize;
use session::Session;
use std::convert::Infallible;
use std::ffi::OsString;
use std::process::ExitCode;
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::time::sleep;

/// How long a source collects changes before it builds a snapshot. This bounds the work that a
/// burst of changes causes.
const COALESCE_INTERVAL: Duration = Duration::from_millis(50);
/// The longest time between two requests of a source. Some changes have no event, such as that of
/// the agent's sync state.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);
/// Shorter interruptions are not logged. One follows each failure of a member, until another member
/// has confirmed it.
const QUIET_PERIOD: Duration = Duration::from_secs(2);

/// One line of JSON.
type Snapshot = Rc<[u8]>;

/// What is watched, with the state that outlasts a connection.
enum Source<'a> {
    Cluster(cluster::Source<'a>),
    Keys(keys::Source<'a>),
}

/// Passes snapshots to the scheduler, and reports when they stop and resume.
struct Publisher {
    /// The latest snapshot, or `None` while the agent has none that can be relied on.
    latest: watch::Sender<Option<Snapshot>>,
    /// The last reported reason why there is no snapshot.
    problem: Option<String>,
    /// When the last snapshot was withdrawn, unless there is a newer one.
    withdrawn: Option<Instant>,
    has_published: bool,
}

pub(super) async fn run(command: &WatchCommand, agent: Option<&str>) -> Result<ExitCode, Failure> {
    let (source, options) = match command {
        WatchCommand::Members { status, filter, options } => (
            Source::Cluster(cluster::Source::members(members::parse(filter)?, status.as_deref())),
            options,
        ),
        WatchCommand::Ring { filter, options } => {
            (Source::Cluster(cluster::Source::ring(members::parse(filter)?)), options)
        }
        WatchCommand::Service { name, selection, options } => {
            super::service::check_name(name, selection.verbatim)?;
            (Source::Cluster(cluster::Source::service(name, selection)), options)
        }
        WatchCommand::Kv { key: Some(key), stale, options, .. } => {
            (Source::Keys(keys::Source::key(key, *stale)), options)
        }
        WatchCommand::Kv { prefix, stale, options, .. } => {
            (Source::Keys(keys::Source::prefix(prefix, *stale)), options)
        }
    };
    let unusable = |why| {
        Failure::new(
            exit::BAD_CONFIG,
            format!("bruit: cannot run {}: {why}", options.command[0].display()),
        )
    };
    program::check(&options.command).map_err(unusable)?;
    let signal = stop_signal()?;
    let (latest, snapshots) = watch::channel(None);
    let publisher = Publisher { latest, problem: None, withdrawn: None, has_published: false };
    let scheduler = Scheduler::new(snapshots, options.debounce);
    let mut followed = Ok(());
    // A failure of the source ends a run in the same way as a signal.
    let stop = async {
        tokio::select! {
            Err(failure) = follow(source, agent, publisher) => followed = Err(failure),
            () = signal => {}
        }
    }
    .shared();
    // The source must also make progress while a run is being ended.
    let keep_following = stop.clone().then(|()| std::future::pending());
    let done = tokio::select! {
        done = run_commands(scheduler, options, agent, stop) => done,
        never = keep_following => never,
    };
    followed.and(done)
}

/// Follows the agent through restarts. After the first snapshot, it fails only if access is
/// refused.
async fn follow(
    mut source: Source<'_>,
    agent: Option<&str>,
    mut publisher: Publisher,
) -> Result<Infallible, Failure> {
    let agent = Followed::new(agent);
    loop {
        let Err(failure) = async {
            let session = Session::open(&agent).await?;
            match &mut source {
                Source::Cluster(source) => source.follow(&session, &mut publisher).await,
                Source::Keys(source) => source.follow(&session, &mut publisher).await,
            }
        }
        .await;
        let is_mistake =
            [exit::USAGE, exit::DENIED, exit::NOT_FOUND, exit::CONFLICT].contains(&failure.code);
        if failure.is_permanent || (is_mistake && !publisher.has_published) {
            return Err(failure);
        }
        publisher.withdraw(failure.text);
        sleep(RETRY_INTERVAL).await;
    }
}

/// Runs the command for each snapshot that the scheduler releases, until `stop` completes.
async fn run_commands(
    mut scheduler: Scheduler,
    options: &WatchOptions,
    agent: Option<&str>,
    stop: impl Future<Output = ()> + Clone,
) -> Result<ExitCode, Failure> {
    // A `bruit` command in the script then talks to the same agent.
    let environment: Vec<(OsString, OsString)> =
        agent.iter().map(|agent| ("BRUIT_AGENT".into(), agent.into())).collect();
    let program = options.command[0].display();
    let mut has_started = false;
    loop {
        let snapshot = tokio::select! {
            biased;
            () = stop.clone() => return Ok(ExitCode::SUCCESS),
            snapshot = scheduler.next() => snapshot,
        };
        let command = &options.command;
        let timeout = options.timeout;
        let invocation = Invocation {
            command,
            environment: &environment,
            input: &snapshot,
            timeout,
            capture: None,
        };
        match invocation.run(stop.clone()).await.0 {
            Outcome::Cancelled => return Ok(ExitCode::SUCCESS),
            // This is usually a typo. Later on it may be a script that is being replaced, so it is
            // retried.
            Outcome::Error(error) if !has_started => {
                return Err(Failure::new(
                    exit::BAD_CONFIG,
                    format!("bruit: cannot run {program}: {error}"),
                ));
            }
            outcome if outcome.is_success() => scheduler.succeeded(snapshot),
            outcome => {
                let delay = humantime::format_duration(scheduler.failed(snapshot));
                eprintln!("bruit: {program} {outcome}; retrying in {delay}");
            }
        }
        has_started = true;
    }
}

impl Publisher {
    fn publish(&mut self, snapshot: &impl Serialize) {
        if self.problem.take().is_some() {
            eprintln!("bruit: the wait has ended; watching");
        }
        self.has_published = true;
        self.withdrawn = None;
        let mut line = serde_json::to_vec(snapshot).expect("plain data serializes to JSON");
        line.push(b'\n');
        if self.latest.borrow().as_deref() != Some(&line) {
            self.latest.send_replace(Some(line.into()));
        }
    }

    /// Withdraws the latest snapshot, so that neither a pending run nor a retry uses it.
    fn withdraw(&mut self, problem: String) {
        self.latest.send_if_modified(|latest| latest.take().is_some());
        let is_brief = self.has_published
            && self.withdrawn.get_or_insert_with(Instant::now).elapsed() < QUIET_PERIOD;
        if !is_brief && self.problem.as_ref() != Some(&problem) {
            eprintln!("bruit: waiting: {}", sanitize(&problem));
            self.problem = Some(problem);
        }
    }
}
