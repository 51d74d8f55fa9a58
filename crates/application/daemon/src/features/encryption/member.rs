//! The agent's keys, and its part in a rotation as a member: it stores a change, applies it, and
//! then reports it.

use super::LOG;
use super::departures::last_leave;
use super::messenger::{self, Pending};
use super::store::{self, FILE, Restored, Store};
use crate::launch::Launch;
use crate::settings::Settings;
use bruit::{CallError, Encrypt, KeyId, KeyRing, Node, Stopped};
use bruit_rotation::{Change, Keys, Reply, Request, Status};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, watch};
use tokio::task::AbortHandle;
use tokio::time::sleep;
use tracing::{info, warn};

/// The key of endpoint state under which an agent that encrypts publishes its [`Status`].
pub(super) const STATE_KEY: &str = "bruit.keys";
pub(super) const NO_DATA_DIR: &str = "it has no data directory";
/// The pause before a failed write of the keys in use is repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The encryption keys of a running agent.
pub(crate) struct AgentKeys {
    pub(super) node: Node,
    pub(super) pending: Pending,
    store: Option<Store>,
    /// Why the keys in use are not in the data directory, if there is one. It can be read while a
    /// write holds `state`.
    write_error: watch::Sender<Option<String>>,
    /// The last published status. It, too, can be read while a write holds `state`.
    pub(super) published: watch::Sender<Option<Status>>,
    /// Locked from reading the keys until a change is saved and in effect.
    state: Mutex<State>,
}

struct State {
    /// They are kept while encryption is off.
    keys: Option<Keys>,
    mode: Encrypt,
    /// Whether the keys in use differ from the stored ones.
    is_unsaved: bool,
    /// The task that receives the messages of rotations. It exists only while no plaintext is
    /// accepted.
    listener: Option<AbortHandle>,
}

impl AgentKeys {
    /// Takes over a node that was started with the restored keys.
    pub(super) async fn start(launch: &mut Launch, node: &Node) -> anyhow::Result<()> {
        let restored: Restored = launch.state.take().expect("the keys were restored");
        let settings = &launch.settings;
        let state = State {
            keys: restored.keys,
            mode: settings.encrypt_mode(),
            is_unsaved: restored.is_changed,
            listener: None,
        };
        let store = settings.data_dir.as_deref().map(Store::open);
        let keys = Arc::new(AgentKeys {
            node: node.clone(),
            pending: Pending::default(),
            store,
            write_error: watch::Sender::new(None),
            published: watch::Sender::new(None),
            state: Mutex::new(state),
        });
        keys.on_configured(&mut *keys.state.lock().await).await?;
        launch.state.insert(keys);
        Ok(())
    }

    /// Applies the mode and the key file of reloaded settings. They take effect even if the result
    /// cannot be saved, because a restart would merge the same file again.
    pub(super) async fn reconfigure(
        self: &Arc<Self>,
        settings: &Settings,
    ) -> Result<(), CallError> {
        let mut state = self.state.lock().await;
        state.mode = settings.encrypt_mode();
        if let Some(listener) =
            state.listener.take_if(|_| settings.encrypt_mode() != Encrypt::Require)
        {
            listener.abort();
        }
        state.is_unsaved |= store::merge(&mut state.keys, settings.keys.as_ref());
        let ring = settings.keys.as_ref().and(state.keys.as_ref()).map(Keys::ring);
        self.node.set_encryption(state.mode, ring).await?;
        Ok(self.on_configured(&mut state).await?)
    }

    async fn on_configured(self: &Arc<Self>, state: &mut State) -> Result<(), Stopped> {
        if state.mode == Encrypt::Require && state.listener.is_none() {
            let listener =
                tokio::spawn(messenger::listen(Arc::clone(self), self.node.rotation_inbox()));
            state.listener = Some(listener.abort_handle());
        }
        self.save_if_unsaved(state).await;
        self.publish(state).await
    }

    /// Returns why the keys in use could not be written to the data directory.
    pub(crate) fn write_error(&self) -> Option<String> {
        self.write_error.borrow().as_ref().map(|why| format!("{FILE}: {why}"))
    }

    /// Repeats a failed write of the keys in use until it succeeds, because a restart would revive
    /// the stored ones.
    pub(super) async fn retry_failed_writes(self: Arc<Self>) {
        let mut error = self.write_error.subscribe();
        while error.wait_for(Option::is_some).await.is_ok() {
            sleep(RETRY_INTERVAL).await;
            let mut state = self.state.lock().await;
            self.save_if_unsaved(&mut state).await;
            if self.publish(&state).await.is_err() {
                return;
            }
        }
    }

    /// Returns the keys in use, if encryption is required.
    pub(super) async fn ring(&self) -> Option<KeyRing> {
        self.state.lock().await.required_keys().map(Keys::ring)
    }

    /// Returns a key that came from a rotation.
    pub(super) async fn export(&self, id: KeyId) -> Option<KeyRing> {
        self.state.lock().await.keys.as_ref()?.export(id)
    }

    /// Carries out a coordinator's request. Returns `None` unless encryption is required and the
    /// node runs.
    ///
    /// It must not be cancelled, or a change could be stored without taking effect.
    pub(super) async fn handle(&self, request: Request) -> Option<Reply> {
        let mut state = self.state.lock().await;
        let mut keys = state.required_keys()?.clone();
        let mut error = None;
        let mut key = None;
        match request {
            Request::Status => self.save_if_unsaved(&mut state).await,
            Request::Fetch(id) => key = keys.export(id),
            Request::Change { change, is_forced, retired } if keys.apply(&change) => {
                keys.learn_retired(&retired);
                error = self.save(&keys).await.err();
                if error.is_none() || is_forced {
                    self.node.set_encryption(Encrypt::Require, Some(keys.ring())).await.ok()?;
                    info!(
                        target: LOG,
                        keys = ?keys.ring(),
                        stored = error.is_none(),
                        "{}",
                        describe(&change)
                    );
                    state.keys = Some(keys);
                    self.record_write(&mut state, error.clone());
                }
            }
            Request::Change { .. } => {}
        }
        self.publish(&state).await.ok()?;
        let count = |full: &bruit::Full| {
            full.swim().members().filter(|member| member.is_live()).count()
                + full.swim().missing_members().count()
        };
        let members = self.node.handle().inspect(count).await.ok()? as u32;
        let error = error.or_else(|| self.storage_problem());
        let last_leave = last_leave(&self.node.history().await.ok()?);
        let retired = state.required_keys()?.retired();
        Some(Reply { status: self.status(&state)?, members, last_leave, retired, error, key })
    }

    async fn save(&self, keys: &Keys) -> Result<(), String> {
        let store = self.store.as_ref().ok_or(NO_DATA_DIR)?;
        let saved = store.save(keys).await.map_err(|error| error.to_string());
        match (&saved, self.write_error().is_some()) {
            (Err(error), false) => {
                warn!(
                    target: LOG,
                    file = FILE,
                    %error,
                    "cannot save the keys in the data directory"
                )
            }
            (Ok(()), true) => {
                info!(target: LOG, file = FILE, "saved the keys in the data directory")
            }
            _ => {}
        }
        saved
    }

    async fn save_if_unsaved(&self, state: &mut State) {
        if let Some(keys) = &state.keys
            && state.is_unsaved
        {
            let error = self.save(keys).await.err();
            self.record_write(state, error);
        }
    }

    /// Records the result of writing the keys in use.
    fn record_write(&self, state: &mut State, error: Option<String>) {
        state.is_unsaved = error.is_some();
        self.write_error.send_replace(if self.store.is_some() { error } else { None });
    }

    /// Returns why a restart could lose a change of the keys.
    fn storage_problem(&self) -> Option<String> {
        if self.store.is_none() {
            return Some(NO_DATA_DIR.into());
        }
        self.node.handle().storage().failing.or_else(|| self.write_error())
    }

    fn status(&self, state: &State) -> Option<Status> {
        if state.mode == Encrypt::Off {
            return None;
        }
        let keys = state.keys.as_ref()?;
        Some(Status {
            is_volatile: self.store.is_none() || state.is_unsaved,
            is_permissive: state.mode == Encrypt::Permissive,
            ..keys.status()
        })
    }

    /// Publishes the status in endpoint state, if it has changed.
    async fn publish(&self, state: &State) -> Result<(), Stopped> {
        let me = self.node.handle().record().id();
        let status = self.status(state);
        let value = status.as_ref().map(Status::to_string);
        self.published.send_replace(status);
        let written = self.node.handle().command(move |full, cx| {
            let published =
                full.state()?.get(me, STATE_KEY).map(|published| published.value.to_string());
            if published == value {
                return None;
            }
            full.in_state(cx, |state, cx| match &value {
                Some(value) => {
                    state.advertise(cx, STATE_KEY, value).err().map(|error| error.to_string())
                }
                None => state.remove(cx, STATE_KEY).err().map(|error| error.to_string()),
            })?
        });
        if let Some(error) = written.await? {
            warn!(target: LOG, %error, "cannot publish the key ids in endpoint state");
        }
        Ok(())
    }
}

impl State {
    fn required_keys(&self) -> Option<&Keys> {
        if self.mode == Encrypt::Require { self.keys.as_ref() } else { None }
    }
}

fn describe(change: &Change) -> &'static str {
    match change {
        Change::Install { .. } => "installed a new key",
        Change::Prune { .. } => "dropped unused keys",
        Change::Use { .. } => "switched to the new key",
        Change::Retire(_) => "retired the old keys",
    }
}
