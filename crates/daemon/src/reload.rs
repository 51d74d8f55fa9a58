//! `reload`: the settings are read again; all are applied, or, if one is wrong, none.

use super::supervisor;
use crate::agent::{Agent, Phase};
use crate::settings::{self, Fault, Faults, Loaded, Location, Running, SETTINGS};
use bruit::CallError;
use sd_notify::NotifyState;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedMutexGuard, oneshot};
use tokio::time::timeout;
use tracing::{info, warn};

const LOG: &str = "bruit::agent::reload";
/// Files that are not read by then lie on a disk or a mount that hangs: as long as a resolver waits for one name server.
const PATIENCE: Duration = Duration::from_secs(5);

/// What a reload did.
#[derive(Debug, PartialEq, Eq, serde::Serialize)]
pub(super) struct Outcome {
    /// Settings that changed and hold from now on.
    changed: Vec<&'static str>,
    /// Settings that changed and hold after a restart.
    restart: Vec<&'static str>,
}

/// Why nothing was changed.
#[derive(Debug)]
pub(super) enum Refused {
    Settings(Faults),
    Node(CallError),
}

pub(super) async fn reload(agent: &Agent) -> Result<Outcome, Refused> {
    supervisor::tell_reloading();
    let done = match read(agent).await {
        Ok((_one, read)) => apply(agent, read).await,
        Err(faults) => Err(Refused::Settings(faults)),
    };
    if *agent.phase.borrow() == Phase::Running {
        supervisor::tell(&[NotifyState::Ready]);
    }
    match &done {
        Ok(Outcome { changed, restart }) => {
            info!(target: LOG, changed = changed.join(", "), restart = restart.join(", "), "reloaded")
        }
        Err(Refused::Settings(faults)) => {
            tell(faults.iter());
            warn!(target: LOG, "nothing is changed");
        }
        Err(Refused::Node(error)) => warn!(target: LOG, %error, "nothing is changed"),
    }
    done
}

/// Says what is wrong with settings, or seems so.
pub(super) fn tell<'a>(faults: impl IntoIterator<Item = &'a Fault>) {
    faults.into_iter().for_each(|f| warn!(target: LOG, at = %f.at, help = f.help, "{}", f.message));
}

/// Reads all that settings are made of, on a thread of its own: a file on a mount that hangs holds up nothing else. The
/// thread has the lock until it is done, so that there is one, however often somebody asks.
async fn read(agent: &Agent) -> Result<(OwnedMutexGuard<()>, Loaded), Faults> {
    let (options, running) = (agent.options.clone(), Running::of(&agent.loaded(), agent.node.local_addr()));
    let lock = Arc::clone(&agent.reloading);
    let reading = async {
        let one = lock.lock_owned().await;
        let (done, read) = oneshot::channel();
        let thread = std::thread::Builder::new().name("settings".into());
        thread.spawn(move || drop(done.send((one, settings::load(&options, Some(&running)))))).ok()?;
        read.await.ok()
    };
    if let Ok(Some((one, loaded))) = timeout(PATIENCE, reading).await {
        return loaded.map(|loaded| (one, loaded));
    }
    let mut files: Vec<String> = settings::file_of(&agent.options).map(|path| path.display().to_string()).into_iter().collect();
    files.extend(agent.loaded().key_file().map(str::to_owned));
    let mut faults = Faults::default();
    faults.add(Fault {
        message: format!("the settings could not be read within {} s; those that hold stay", PATIENCE.as_secs()),
        at: Location::File(files.join(", ")),
        help: Some("see whether the disk or the mount that they lie on hangs, then reload again".into()),
    });
    Err(faults)
}

async fn apply(agent: &Agent, read: Loaded) -> Result<Outcome, Refused> {
    tell(&read.doubts);
    let running = agent.loaded();
    let differs = |live: bool| {
        SETTINGS.iter().filter(|k| k.reload.is_some() == live && !running.agrees(&read, k)).map(|k| k.name).collect()
    };
    let outcome = Outcome { changed: differs(true), restart: differs(false) };
    // What can fail comes first.
    if outcome.changed.contains(&"tags") {
        agent.tags.reconfigure(&read.settings.tags).await.map_err(Refused::Node)?;
    }
    if outcome.changed.iter().any(|name| ["key_file", "encrypt"].contains(name)) {
        let (encrypt, keys) = (read.settings.sealed(), read.settings.keys.clone());
        agent.node.reseal(encrypt, keys).await.map_err(Refused::Node)?;
    }
    if outcome.changed.contains(&"state.schema") {
        agent.node.state().set_schemas(read.settings.state.schemas.clone()).await.map_err(Refused::Node)?;
    }
    if outcome.changed.contains(&"aggregate.schema") {
        agent.node.aggregate().set_schemas(read.settings.aggregate.schemas.clone()).await.map_err(Refused::Node)?;
    }
    agent.kept.set(&agent.node, &read.settings.aggregate.keep);
    if outcome.changed.contains(&"log") {
        agent.log.set(read.settings.log.clone());
    }
    agent.replace(now_running(&running, read));
    Ok(outcome)
}

/// The running settings, with the new values of those that a running agent can change.
fn now_running(running: &Loaded, read: Loaded) -> Loaded {
    let mut next = running.clone();
    SETTINGS.iter().filter_map(|setting| setting.reload).for_each(|reload| reload(&mut next.settings, &read.settings));
    next.tags = read.tags;
    next.schemas = read.schemas;
    next.values.retain(|x| x.0.reload.is_none());
    next.values.extend(read.values.into_iter().filter(|x| x.0.reload.is_some()));
    next.values.sort_by_key(|x| SETTINGS.iter().position(|k| k.name == x.0.name));
    next
}
