//! Moves the writes that an automatic merge or a purge has discarded from the replica into a file,
//! in the format of `bruit kv export`.

mod file;
mod overwritten;

use self::file::{Appender, Causes, Line};
use crate::agent::Agent;
use crate::{LOG, socket_path};
use bruit::Stopped;
use bruit::kv::{LossCause, LostWrite};
use bruit::stacks::Stack;
use bruit_api::kv::Change;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, SystemTime};
use tokio::sync::Notify;
use tokio::task::spawn_blocking;
use tracing::warn;

const FILE: &str = "kv-lost.jsonl";
pub(super) const OVERWRITTEN_FILE: &str = "kv-overwritten.jsonl";
/// How often the replica is asked for lost writes, and how often a failed save is retried.
const INTERVAL: Duration = Duration::from_secs(1);
/// The limits of one append. They bound its memory, and the time that it takes of the node's task.
const BATCH_WRITES: usize = 4096;
const BATCH_BYTES: usize = 1 << 20;

/// The lost writes that are still in the replica.
pub(super) struct Unsaved {
    count: usize,
    /// The cause of the first one.
    cause: LossCause,
}

impl Unsaved {
    pub(super) fn of(kv: &bruit::stacks::kv::Kv) -> Option<Unsaved> {
        let table = kv.table();
        table.lost().next().map(|first| Unsaved { count: table.lost().len(), cause: first.cause })
    }
}

/// The state of the file.
#[derive(Default)]
pub(crate) struct LostFile {
    state: Mutex<State>,
    /// Ends the pause between two saves.
    save_now: Notify,
    /// Signals that all lost writes have been saved, or that saving has failed.
    paused: Notify,
    /// What the operator must know about lost writes once the agent has exited.
    exit_warning: OnceLock<String>,
}

#[derive(Clone, Default)]
struct State {
    /// The number of writes in the file when it was last read or written.
    count: usize,
    causes: Causes,
    /// Why the last save failed.
    error: Option<String>,
}

impl State {
    fn of(file: &Appender) -> State {
        State { count: file.count, causes: file.causes, error: None }
    }
}

impl LostFile {
    fn get(&self) -> State {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn set(&self, state: State) {
        *self.state.lock().unwrap_or_else(PoisonError::into_inner) = state;
    }
}

/// Returns the path of a file: in the data directory, or else beside the control socket.
fn path(agent: &Agent, name: &str) -> PathBuf {
    match &agent.loaded().settings.data_dir {
        Some(dir) => std::path::absolute(dir).unwrap_or_else(|_| dir.clone()).join(name),
        None => socket_path::socket(&socket_path::folder(), agent.node.name()).with_extension(name),
    }
}

/// Describes the lost writes and the remedy.
pub(super) async fn problem(agent: &Agent, unsaved: Option<Unsaved>) -> Option<String> {
    let lost_file = &agent.state.replica.lost_file;
    let State { count, causes, error } = lost_file.get();
    let unsaved =
        unsaved.map(|unsaved| summary(unsaved.count, Causes::default().with(unsaved.cause)));
    if count == 0 && unsaved.is_none() {
        return None;
    }
    let path = path(agent, FILE);
    let file = path.display();
    if let Some(error) = error
        && let Some(unsaved) = &unsaved
    {
        return Some(format!(
            "{unsaved}, which cannot be saved in {file}: {error}; make the file writable"
        ));
    }
    let probe = path.clone();
    let is_deleted =
        async { spawn_blocking(move || probe.try_exists()).await?.map(|exists| !exists) };
    let is_deleted =
        count > 0 && matches!(tokio::time::timeout(INTERVAL, is_deleted).await, Ok(Ok(true)));
    if is_deleted {
        lost_file.set(State::default());
    }
    let count = if is_deleted { 0 } else { count };
    let warning = if causes.purge {
        "this is expected when an agent returns after a purge; each value was either deleted in \
         the cluster, or had not reached the agent that purged, so importing the whole file can \
         undo deletes; "
    } else {
        ""
    };
    match unsaved {
        Some(unsaved) => Some(format!("{unsaved}, to be saved in {file} shortly")),
        None if count == 0 => None,
        None => Some(format!(
            "{}, saved in {file}; {warning}`bruit kv import` applies the lines that you want to \
             keep; then delete the file",
            summary(count, causes)
        )),
    }
}

fn summary(count: usize, causes: Causes) -> String {
    let plural = if count == 1 { "" } else { "s" };
    match causes {
        Causes { purge: false, .. } => format!(
            "an automatic merge of two databases discarded {count} conflicting write{plural}"
        ),
        Causes { merge: false, .. } => {
            format!("a purge made this agent drop {count} old value{plural}")
        }
        _ => format!("an automatic merge and a purge discarded {count} write{plural}"),
    }
}

/// Saves lost writes until the node stops. The replica forgets them only once they are in the file.
pub(super) async fn save_continually(agent: Arc<Agent>) {
    let lost_file = &agent.state.replica.lost_file;
    let path = path(&agent, FILE);
    let existing = path.clone();
    if let Ok(Ok(file)) = spawn_blocking(move || Appender::open(&existing)).await {
        lost_file.set(State::of(&file));
    }
    // The file stays open until a whole interval passes without a loss, because opening reads it.
    let mut open = None;
    // The number of writes that were saved since the last pause, and their causes.
    let mut saved = 0;
    let mut causes = Causes::default();
    let mut overwritten = overwritten::Saver::default();
    let next_batch = |stack: &Stack| Some(batch(stack.kv()?.table().lost()));
    while let Ok(Some(writes)) = agent.node.handle().inspect(next_batch).await {
        if !writes.is_empty() {
            match append(open.take(), &path, &writes).await {
                Ok(file) => {
                    lost_file.set(State::of(&file));
                    open = Some(file);
                    saved += writes.len();
                    causes = writes.iter().fold(causes, |causes, write| causes.with(write.cause));
                    _ = agent.node.kv().forget_lost(&writes).await;
                    continue;
                }
                Err(error) => {
                    lost_file.set(State { error: Some(error.to_string()), ..lost_file.get() })
                }
            }
        }
        if saved == 0 {
            open = None;
        } else {
            let summary = summary(saved, std::mem::take(&mut causes));
            warn!(target: LOG, writes = saved, file = %path.display(), "{summary}, now saved");
            saved = 0;
        }
        overwritten.save(&agent).await;
        lost_file.paused.notify_waiters();
        tokio::select! {
            () = lost_file.save_now.notified() => {}
            () = agent.node.handle().idle_for(INTERVAL) => {}
        }
    }
}

/// Saves the remaining lost writes of an agent that exits, and reminds the operator of the file.
pub(super) async fn finish(agent: &Agent) -> Result<(), Stopped> {
    let lost_file = &agent.state.replica.lost_file;
    let read = |stack: &Stack| stack.kv().and_then(Unsaved::of);
    let mut unsaved = agent.node.handle().inspect(read).await?;
    let mut has_overwritten =
        !agent.node.handle().inspect(overwritten::next_batch).await?.is_empty();
    while std::mem::take(&mut has_overwritten) || unsaved.is_some() {
        let paused = lost_file.paused.notified();
        lost_file.save_now.notify_one();
        paused.await;
        unsaved = agent.node.handle().inspect(read).await?;
        if lost_file.get().error.is_some() {
            break;
        }
    }
    if let Some(problem) = problem(agent, unsaved).await {
        warn!(target: LOG, "{problem}");
        _ = lost_file.exit_warning.set(problem);
    }
    Ok(())
}

/// Describes the lost writes that an agent has left behind at its exit.
pub(crate) fn exit_warning(agent: &Agent) -> Option<String> {
    agent.state.replica.lost_file.exit_warning.get().cloned()
}

/// Returns as many writes as fit one append.
fn batch(writes: impl Iterator<Item = LostWrite>) -> Vec<LostWrite> {
    let mut batch = Vec::new();
    let mut bytes = 0;
    for write in writes.take(BATCH_WRITES) {
        bytes += write.key.len() + write.value.as_ref().map_or(0, Vec::len);
        batch.push(write);
        if bytes >= BATCH_BYTES {
            break;
        }
    }
    batch
}

fn line(write: &LostWrite) -> io::Result<Line> {
    let change = match &write.value {
        Some(value) => Change::put(&write.key, value, write.ttl),
        None => Change::delete(&write.key),
    };
    let line = bruit_api::export::Line::dated(change, SystemTime::now());
    Ok(Line { json: serde_json::to_string(&line)?, cause: write.cause })
}

/// Adds `writes` to the file, which it opens if necessary.
async fn append(open: Option<Appender>, path: &Path, writes: &[LostWrite]) -> io::Result<Appender> {
    let lines = writes.iter().map(line).collect::<io::Result<Vec<Line>>>()?;
    let path = path.to_owned();
    spawn_blocking(move || {
        let mut file = open.map_or_else(|| Appender::open(&path), Ok)?;
        file.append(&lines)?;
        Ok(file)
    })
    .await?
}
