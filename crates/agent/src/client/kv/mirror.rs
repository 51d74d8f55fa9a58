//! `bruit kv mirror`: keeps the keys under a prefix in one cluster equal to those in another.
//!
//! The mirror holds no copy of the data. It learns which keys may differ from three places: the
//! source's stream of changes, the destination's stream, and after a gap in either a comparison of
//! digests. It then writes the source's state of those keys to the destination, which skips what it
//! has already. Every step can thus be repeated.
//!
//! A [session] has a [link] to one agent of each cluster. Any fault ends it, and the next one
//! resumes from the [cursor].

mod compare;
mod cursor;
mod edits;
mod link;
mod session;

use super::counted;
use crate::cli::{MirrorOptions, Output};
use crate::client::Failure;
use crate::client::credentials::Credentials;
use crate::client::print::sanitize;
use crate::client::process::stop_signal;
use crate::exit;
use crate::output;
use compare::Conflicts;
use cursor::{Cursor, Tally};
use link::{Role, Side};
use session::{End, Session};
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::sleep;

/// The pause between two attempts to connect.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The pause grows up to this while sessions fail at once, because each may transfer a batch.
const MAX_RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// The prefix of shared keys. They belong to the endpoint state of one cluster.
const SKIPPED_PREFIX: &str = "state/";

/// What outlasts a session.
struct Mirror<'a> {
    options: &'a MirrorOptions,
    source: Side,
    destination: Side,
    cursor: Cursor,
    /// The last line that was logged about the connections.
    status: String,
}

pub(super) async fn run(
    options: &MirrorOptions,
    agent: Option<&str>,
    format: Output,
) -> Result<ExitCode, Failure> {
    if options.prefix.starts_with(SKIPPED_PREFIX) {
        let text = format!("the keys under {SKIPPED_PREFIX} are shared keys, and are not mirrored");
        return Err(Failure::new(exit::USAGE, text));
    }
    let credentials = Credentials::of_other_cluster(
        options.remote_token_file.clone(),
        options.remote_ca_file.clone(),
    )?;
    let (source, destination) = if options.to.is_empty() {
        (
            Side::remote(Role::Source, &options.from, credentials),
            Side::local(Role::Destination, agent),
        )
    } else {
        (
            Side::local(Role::Source, agent),
            Side::remote(Role::Destination, &options.to, credentials),
        )
    };
    let cursor = Cursor::open(options).await?;
    let mut mirror = Mirror { options, source, destination, cursor, status: String::new() };
    let signal = stop_signal()?;
    let outcome = tokio::select! {
        outcome = mirror.run() => outcome.map(Some),
        () = signal => Ok(None),
    };
    let saved = mirror.cursor.save().await;
    let tally = outcome?;
    saved?;
    match tally {
        Some(tally) if format == Output::Text => println!("{tally}"),
        Some(Tally { copied, deleted, .. }) => {
            output::json(&serde_json::json!({ "copied": copied, "deleted": deleted }));
        }
        None if options.force => {
            return Err(Failure::new(exit::FAILED, "the pass was interrupted"));
        }
        None => {}
    }
    Ok(ExitCode::SUCCESS)
}

impl Mirror<'_> {
    /// Runs sessions until a pass of `--force` is complete, or only an operator can help.
    async fn run(&mut self) -> Result<Tally, Failure> {
        loop {
            match self.run_session().await {
                Ok(End::Forced(tally)) => return Ok(tally),
                Ok(End::Gap(role)) => {
                    log(&format!("the {role} no longer has all changes: comparing the sides"));
                }
                Err(failure) if failure.is_permanent => return Err(failure),
                Err(failure) => {
                    // The next session reports it if the cursor cannot be saved.
                    _ = self.cursor.save().await;
                    self.report(format!("{}; retrying", failure.text));
                    let failures = self.source.failures().max(self.destination.failures());
                    sleep((RETRY_INTERVAL * failures.max(1)).min(MAX_RETRY_INTERVAL)).await;
                }
            }
        }
    }

    async fn run_session(&mut self) -> Result<End, Failure> {
        let prefix = &self.options.prefix;
        let saved = &self.cursor.saved;
        let source = self.source.connect(prefix, &saved.source);
        let destination = self.destination.connect(prefix, &saved.destination);
        // The local agent comes first, so that its outage causes no traffic between the sites.
        let (mut source, mut destination) = if self.options.to.is_empty() {
            let destination = destination.await?;
            (source.await?, destination)
        } else {
            (source.await?, destination.await?)
        };
        if source.start.cluster == destination.start.cluster {
            let text = format!(
                "{} and {} belong to the same cluster, which replicates its keys by itself",
                source.start.agent, destination.start.agent
            );
            return Err(Failure::permanent(exit::CONFLICT, text));
        }
        if self.cursor.is_new() && !self.options.force {
            refuse_overwrites(&mut source, &mut destination).await?;
        }
        self.cursor.saved.resume(&source.start, &destination.start);
        self.cursor.save().await?;
        let from = &source.start.agent;
        self.report(format!("mirroring {prefix:?} from {from} to {}", destination.start.agent));
        Session::new(source, destination, &mut self.cursor, self.options.force).run().await
    }

    /// Logs the state of the connections, if it has changed.
    fn report(&mut self, status: String) {
        if status != self.status {
            log(&status);
            self.status = status;
        }
    }
}

/// Fails if the mirror would overwrite or delete values that it has not written.
async fn refuse_overwrites(
    source: &mut link::Link,
    destination: &mut link::Link,
) -> Result<(), Failure> {
    let Conflicts { overwritten, extra } = compare::conflicts(source, destination).await?;
    if overwritten.count == 0 {
        return Ok(());
    }
    let mut text = format!(
        "a first run would overwrite or delete {} at the destination: {}. Nothing was written. \
         Check the prefix and the direction. One run with --force replaces them",
        counted(overwritten.count, "key"),
        overwritten.names(),
    );
    if extra.count > 0 {
        let count = counted(extra.count, "key");
        text += &format!(", and also deletes {count} that the source lacks: {}", extra.names());
    }
    Err(Failure::permanent(exit::CONFLICT, sanitize(&text)))
}

fn log(line: &str) {
    eprintln!("bruit: {}", sanitize(line));
}
