//! Reloads the settings of a running agent. If any setting is invalid, none are applied.

use super::supervisor;
use crate::agent::{Agent, Phase};
use crate::features::FEATURES;
use crate::settings::{self, Fault, Faults, Loaded, Location, Running, SETTINGS};
use bruit::CallError;
use bruit_api::process::Reloaded;
use sd_notify::NotifyState;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedMutexGuard, oneshot};
use tokio::time::timeout;
use tracing::{info, warn};

const LOG: &str = "bruit::agent::reload";
/// The timeout for reading the settings, after which the disk or mount is assumed to hang. It
/// equals a resolver's timeout for one name server.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// The reason that a reload was rejected.
#[derive(Debug)]
pub(super) enum Refused {
    Settings(Faults),
    Node(CallError),
}

impl Refused {
    /// Returns the place of the first error. Its message may quote the settings, which not every
    /// reader may see.
    fn summary(&self) -> String {
        let place = match self {
            Refused::Settings(faults) => {
                faults.iter().next().map(|fault| format!(" at {}", fault.at))
            }
            Refused::Node(_) => None,
        };
        format!(
            "the last reload failed{}, so the agent keeps its earlier settings and may not start \
             again; its log and `bruit reload` show the error",
            place.unwrap_or_default()
        )
    }
}

pub(super) async fn reload(agent: &Agent) -> Result<Reloaded, Refused> {
    supervisor::notify_reloading();
    let done = match read(agent).await {
        Ok((_guard, read)) => apply(agent, read).await,
        Err(faults) => Err(Refused::Settings(faults)),
    };
    if *agent.phase.borrow() == Phase::Running {
        supervisor::notify(&[NotifyState::Ready]);
    }
    agent.reload_error.send_replace(done.as_ref().err().map(Refused::summary));
    match &done {
        Ok(Reloaded { changed, restart, .. }) => {
            info!(
                target: LOG,
                changed = changed.join(", "),
                restart = restart.join(", "),
                "reloaded"
            )
        }
        Err(Refused::Settings(faults)) => {
            log_faults(faults.iter());
            warn!(target: LOG, "reload failed: settings are unchanged");
        }
        Err(Refused::Node(error)) => {
            warn!(target: LOG, %error, "reload failed: settings are unchanged")
        }
    }
    done
}

/// Logs errors or warnings about the settings.
pub(super) fn log_faults<'a>(faults: impl IntoIterator<Item = &'a Fault>) {
    for f in faults {
        warn!(target: LOG, at = %f.at, help = f.help, "{}", f.message);
    }
}

/// Loads the settings on a separate thread, so that a hung mount blocks nothing else. The thread
/// holds the reload lock until it finishes, so repeated reloads cannot pile up threads.
async fn read(agent: &Agent) -> Result<(OwnedMutexGuard<()>, Loaded), Faults> {
    let options = agent.options.clone();
    let running = Running::of(&agent.loaded(), agent.node.local_addr());
    let lock = Arc::clone(&agent.reloading);
    let reading = async {
        let guard = lock.lock_owned().await;
        let (done, read) = oneshot::channel();
        let thread = std::thread::Builder::new().name("settings".into());
        thread
            .spawn(move || drop(done.send((guard, settings::load(&options, Some(&running))))))
            .ok()?;
        read.await.ok()
    };
    if let Ok(Some((guard, loaded))) = timeout(READ_TIMEOUT, reading).await {
        return loaded.map(|loaded| (guard, loaded));
    }
    let loaded = agent.loaded();
    let directory = loaded.values.iter().filter(|(setting, _)| setting.name == "services_dir");
    let config = settings::config_path(&agent.options).map(|path| path.display().to_string());
    let mut files = Vec::from_iter(config);
    files.extend(loaded.key_file().map(str::to_owned));
    files.extend(directory.flat_map(|(_, value)| value.texts.clone()));
    let mut faults = Faults::default();
    faults.add(Fault {
        message: format!(
            "reading the settings timed out after {} s; the current settings remain in effect",
            READ_TIMEOUT.as_secs()
        ),
        at: Location::File(files.join(", ")),
        help: Some("check whether their disk or mount is hanging, then reload again".into()),
    });
    Err(faults)
}

/// Warns of each file that is one of systemd's credentials, since a reload would silently miss a
/// new key in its original.
fn copied_files(read: &Loaded) -> Vec<Fault> {
    let Some(directory) = std::env::var_os("CREDENTIALS_DIRECTORY").filter(|path| !path.is_empty())
    else {
        return Vec::new();
    };
    let is_copy = |text: &String| Path::new(text).starts_with(&directory);
    let copied = read.values.iter().filter(|(_, value)| value.texts.iter().any(is_copy));
    let warning = |name: &str| {
        let message = format!(
            "{name} is a copy that systemd made at the start, so a reload does not see changes to \
             its original"
        );
        settings::fault(
            &read.values,
            name,
            message,
            "restart the agent to apply them, or let it read the original",
        )
    };
    copied.map(|(setting, _)| warning(setting.name)).collect()
}

async fn apply(agent: &Agent, mut read: Loaded) -> Result<Reloaded, Refused> {
    read.warnings.extend(copied_files(&read));
    log_faults(&read.warnings);
    let warnings = read.warnings().collect();
    let mut faults = Faults::default();
    for fault in FEATURES.iter().flat_map(|feature| feature.reload_errors(agent, &read.settings)) {
        faults.add(fault);
    }
    if !faults.is_empty() {
        return Err(Refused::Settings(faults));
    }
    let running = agent.loaded();
    let differs = |live: bool| {
        SETTINGS
            .iter()
            .filter(|k| k.reload.is_some() == live && !running.same_value(&read, k))
            .map(|k| k.name)
            .collect::<Vec<_>>()
    };
    let changed = differs(true);
    let restart = differs(false);
    for feature in FEATURES {
        feature.reload(agent, &read.settings, &changed).await.map_err(Refused::Node)?;
    }
    agent.replace(merge_reloadable(&running, read));
    let owned = |names: Vec<&str>| names.into_iter().map(str::to_owned).collect();
    Ok(Reloaded { changed: owned(changed), restart: owned(restart), warnings })
}

/// Returns the running settings, updated with the new values of the reloadable settings.
fn merge_reloadable(running: &Loaded, read: Loaded) -> Loaded {
    let mut next = running.clone();
    for reload in SETTINGS.iter().filter_map(|setting| setting.reload) {
        reload(&mut next.settings, &read.settings);
    }
    next.tags = read.tags;
    next.tables = read.tables;
    next.values.retain(|x| x.0.reload.is_none());
    next.values.extend(read.values.into_iter().filter(|x| x.0.reload.is_some()));
    next.values.sort_by_key(|x| SETTINGS.iter().position(|k| k.name == x.0.name));
    next
}
