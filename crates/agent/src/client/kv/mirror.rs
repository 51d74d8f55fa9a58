//! `bruit kv mirror`: keeps the keys under a prefix in one cluster equal to those in another.
//!
//! The mirror holds no data, only a set of keys that are [due]. It looks them up at the source, and
//! offers what it finds to the destination, whose agent decides by the versions. Every step can
//! thus be repeated, in any order. Independent loops share that [state]:
//!
//! ```text
//! the source's stream ------.                  .--> a lane for batches
//! the destination's stream --+--> due keys ---+---> a lane for large values
//! passes, which compare ----'                  '--> a lane for keys that have failed
//! ```
//!
//! Each [side] follows the stream of one agent. The [lanes](lane) and the [passes] send their
//! requests to that agent, each on a [channel] of its own, so that none waits for another.

mod backup;
mod batch_size;
mod channel;
mod compare;
mod cursor;
mod due;
mod failover;
mod fault;
mod lane;
mod legacy;
mod metrics;
mod passes;
mod report;
mod selection;
mod side;
mod state;

use crate::cli::{MirrorOptions, Output};
use crate::client::Failure;
use crate::client::credentials::Credentials;
use crate::client::process::stop_signal;
use crate::exit;
use crate::output;
use backup::Backup;
use compare::Comparer;
use cursor::Cursor;
use due::LaneKind;
use futures_util::future::try_join_all;
use lane::Lane;
use report::{Tally, log};
use selection::Selection;
use side::{Agent, Role, Side};
use state::{Shared, State};
use std::convert::Infallible;
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The time between two saves of the cursor.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);

/// The result of a loop that ends only if an operator must help.
type Endless = Result<Infallible, Failure>;

struct Mirror<'a> {
    source: Side<'a>,
    destination: Side<'a>,
    selection: &'a Selection,
    shared: &'a Shared,
    /// Only with `--force`.
    backup: Option<Backup>,
}

pub(super) async fn run(
    options: &MirrorOptions,
    agent: Option<&str>,
    format: Output,
) -> Result<ExitCode, Failure> {
    let selection = &Selection::new(&options.prefix, &options.except)?;
    let credentials = Credentials::of_other_cluster(
        options.remote_token_file.clone(),
        options.remote_ca_file.clone(),
    )?;
    let agents = |urls: &[String]| Agent::all(urls, credentials, agent);
    let (sources, destinations) = (agents(&options.from)?, agents(&options.to)?);
    let (mut cursor, positions) = Cursor::open(&options.cursor, selection, options.force).await?;
    let shared = &Shared::new(State::new(positions, options.force, Instant::now()));
    let _metrics = metrics::serve(options.metrics.as_deref(), shared).await?;
    let mirror = Mirror {
        source: Side::new(Role::Source, sources, selection, shared),
        destination: Side::new(Role::Destination, destinations, selection, shared),
        selection,
        shared,
        backup: options.force.then(|| Backup::beside(&options.cursor)),
    };
    let signal = stop_signal()?;
    let outcome = tokio::select! {
        Err(failure) = mirror.source.follow() => Err(failure),
        Err(failure) = mirror.destination.follow() => Err(failure),
        tally = mirror.run(&mut cursor) => tally.map(Some),
        () = signal => Ok(None),
    };
    let saved = mirror.save(&mut cursor).await;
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
    match shared.read(State::failed_keys) {
        failed if options.force && failed.count() > 0 => {
            Err(Failure::new(exit::FAILED, format!("the destination has refused {failed}")))
        }
        _ => Ok(ExitCode::SUCCESS),
    }
}

impl Mirror<'_> {
    /// Copies keys until a pass of `--force` is complete, or only an operator can help.
    async fn run(&self, cursor: &mut Cursor) -> Result<Tally, Failure> {
        let mut comparer = Comparer::new(self);
        self.accept_clusters(&mut comparer, cursor).await?;
        let lanes = LaneKind::ALL.map(|kind| Lane::new(self, kind).run());
        tokio::select! {
            Err(failure) = try_join_all(lanes) => Err(failure),
            Err(failure) = comparer.run_passes() => Err(failure),
            never = self.keep_saving(cursor) => match never {},
            tally = self.report_passes() => Ok(tally),
        }
    }

    /// Checks what must hold before the first write, and records a new pair of clusters.
    async fn accept_clusters(
        &self,
        comparer: &mut Comparer<'_>,
        cursor: &mut Cursor,
    ) -> Result<(), Failure> {
        let source = self.source.link().await;
        let destination = self.destination.link().await;
        let (from, to) = (self.source.name(&source), self.destination.name(&destination));
        if source.origin() == destination.origin() {
            let why = "belong to the same cluster, which replicates its keys by itself";
            return Err(Failure::new(exit::CONFLICT, format!("{from} and {to} {why}")));
        }
        if !self.shared.read(State::has_cursor) {
            if self.backup.is_none() {
                comparer.refuse_overwrites().await?;
            }
            self.shared.update(|state, _| state.accept_clusters());
            self.save(cursor).await?;
        }
        log(&format!("mirroring {:?} from {from} to {to}", self.selection.prefix()));
        Ok(())
    }

    async fn save(&self, cursor: &mut Cursor) -> Result<(), Failure> {
        match self.shared.read(State::resume_at) {
            Some(positions) => cursor.save(positions).await,
            None => Ok(()),
        }
    }

    /// An outdated cursor only causes more work later, so a failure to save it stops nothing.
    async fn keep_saving(&self, cursor: &mut Cursor) -> Infallible {
        let mut was_failing = false;
        loop {
            sleep(SAVE_INTERVAL).await;
            let failure = self.save(cursor).await.err();
            if let (Some(failure), false) = (&failure, was_failing) {
                log(&format!("{}; retrying", failure.text));
            }
            was_failing = failure.is_some();
        }
    }

    /// Logs the result of each pass, or returns that of `--force`.
    async fn report_passes(&self) -> Tally {
        loop {
            let tally = self.shared.until(State::take_tally).await;
            if self.backup.is_some() {
                return tally;
            }
            tally.log();
        }
    }
}
