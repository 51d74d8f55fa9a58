//! Moves the writes that an automatic merge has discarded from the replica into a file, in the
//! format of `bruit kv export`.

use super::Replica;
use crate::agent::Agent;
use crate::{LOG, socket_path};
use bruit::kv::LostWrite;
use bruit_api::kv::Change;
use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tracing::warn;

const FILE: &str = "kv-lost.jsonl";
/// How often the replica is asked for lost writes, and how often a failed save is retried.
const INTERVAL: Duration = Duration::from_secs(1);

/// The state of the file.
#[derive(Default)]
pub(crate) struct LostFile(Mutex<State>);

#[derive(Clone, Default)]
struct State {
    /// The number of writes in the file when it was last read or written.
    count: usize,
    /// Why the last save failed.
    error: Option<String>,
}

impl LostFile {
    fn get(&self) -> State {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn set(&self, state: State) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = state;
    }
}

/// Returns the path of the file: in the data directory, or else beside the control socket.
fn path(agent: &Agent) -> PathBuf {
    match &agent.loaded().settings.data_dir {
        Some(dir) => std::path::absolute(dir).unwrap_or_else(|_| dir.clone()).join(FILE),
        None => socket_path::socket(&socket_path::folder(), agent.node.name()).with_extension(FILE),
    }
}

/// Describes the lost writes and the remedy. `unsaved` is the number that the replica still has.
pub(super) async fn problem(agent: &Agent, unsaved: usize) -> Option<String> {
    let lost_file = &agent.state::<Replica>().lost_file;
    let State { count, error } = lost_file.get();
    if count == 0 && unsaved == 0 {
        return None;
    }
    let path = path(agent);
    let file = path.display();
    if let Some(error) = error
        && unsaved > 0
    {
        return Some(format!(
            "{}, which cannot be saved in {file}: {error}; make the file writable",
            summary(unsaved)
        ));
    }
    let probe = path.clone();
    let is_deleted = async {
        tokio::task::spawn_blocking(move || probe.try_exists()).await?.map(|exists| !exists)
    };
    let is_deleted =
        count > 0 && matches!(tokio::time::timeout(INTERVAL, is_deleted).await, Ok(Ok(true)));
    if is_deleted {
        lost_file.set(State::default());
    }
    let count = if is_deleted { 0 } else { count };
    match (count, unsaved) {
        (0, 0) => None,
        (0, _) => Some(format!("{}, to be saved in {file} within a second", summary(unsaved))),
        _ => Some(format!(
            "{}, saved in {file}; `bruit kv import` applies the lines that you want to keep; then \
             delete the file",
            summary(count)
        )),
    }
}

fn summary(count: usize) -> String {
    format!(
        "an automatic merge of two databases discarded {count} conflicting write{}",
        if count == 1 { "" } else { "s" }
    )
}

/// Saves lost writes until the node stops. The replica forgets them only once they are in the file.
pub(super) async fn save_continually(agent: Arc<Agent>) {
    let lost_file = &agent.state::<Replica>().lost_file;
    let path = path(&agent);
    let count = append(&path, &[]).await.unwrap_or_default();
    lost_file.set(State { count, error: None });
    while let Ok(writes) = agent.node.kv().lost().await {
        if !writes.is_empty() {
            match append(&path, &writes).await {
                Ok(count) => {
                    lost_file.set(State { count, error: None });
                    warn!(
                        target: LOG,
                        writes = writes.len(),
                        file = %path.display(),
                        "saved the writes that a merge discarded"
                    );
                    _ = agent.node.kv().forget_lost(&writes).await;
                }
                Err(error) => {
                    lost_file.set(State { error: Some(error.to_string()), ..lost_file.get() })
                }
            }
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

fn line(write: &LostWrite) -> io::Result<String> {
    let change = match &write.value {
        Some(value) => Change::put(&write.key, value, write.ttl),
        None => Change::delete(&write.key),
    };
    Ok(serde_json::to_string(&change)?)
}

/// Adds `writes` to the file, and returns the number of writes in it.
async fn append(path: &Path, writes: &[LostWrite]) -> io::Result<usize> {
    let lines = writes.iter().map(line).collect::<io::Result<Vec<String>>>()?;
    let path = path.to_owned();
    tokio::task::spawn_blocking(move || append_lines(&path, &lines)).await?
}

/// Adds the lines that the file lacks: after a crash, the replica returns writes that were saved
/// already. This blocks.
fn append_lines(path: &Path, lines: &[String]) -> io::Result<usize> {
    let old = match std::fs::read_to_string(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        old => old?,
    };
    let mut all: Vec<&str> = old.lines().filter(|line| !line.trim().is_empty()).collect();
    let known: BTreeSet<&str> = all.iter().copied().collect();
    all.extend(lines.iter().map(String::as_str).filter(|line| !known.contains(line)));
    if !lines.is_empty() {
        let (dir, name) = path.parent().zip(path.file_name()).ok_or(ErrorKind::InvalidInput)?;
        bruit::replace_file(dir, &name.to_string_lossy(), Box::new(all.join("\n") + "\n"))?;
    }
    Ok(all.len())
}
