//! A node's keys, and its part in a rotation as a member: it stores a change, applies it, and then
//! reports it.

use super::departures::last_leave;
use super::messenger::{self, Messenger};
use super::store::{self, FILE};
use super::{LOG, publication};
use crate::node::Node;
use crate::node::extension::Extension;
use crate::runtime::disk::{SmallFiles, StorageMonitor};
use crate::runtime::encrypt::{Encrypt, EncryptionSwitch, KeyOwner};
use crate::runtime::handle::CommandSender;
use crate::runtime::platform::BoxFuture;
use crate::runtime::watch;
use crate::types::error::{CallError, Stopped};
use bruit_node::rotation::{Change, Keys, Reply, Request, Status};
use bruit_node::{KeyId, KeyRing};
use bruit_stacks::Stack;
use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::task::AbortHandle;
use tokio::time::sleep;
use tracing::{info, warn};

pub(super) const NO_DATA_DIR: &str = "it has no data directory";
/// The pause before a failed write of the keys in use is repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The encryption keys of a running node. They do not keep it running.
pub(super) struct NodeKeys {
    pub(super) messenger: Messenger,
    commands: CommandSender<Stack>,
    switch: EncryptionSwitch<Stack>,
    storage: StorageMonitor,
    files: Option<SmallFiles>,
    /// Why the keys in use are not in the data directory, if there is one. It can be read while a
    /// write holds `state`.
    write_error: watch::Sender<Option<String>>,
    /// The last published status. It, too, can be read while a write holds `state`.
    status: watch::Sender<Option<Status>>,
    /// Locked from reading the keys until a change is saved and in effect.
    state: Mutex<State>,
}

pub(super) struct State {
    /// They are kept while encryption is off.
    pub(super) keys: Option<Keys>,
    pub(super) mode: Encrypt,
    /// Whether the keys in use differ from the stored ones.
    is_unsaved: bool,
    /// The task that receives the messages of rotations. It exists only while no plaintext is
    /// accepted.
    listener: Option<AbortHandle>,
}

/// Attaches the keys to their node, which must exist before them.
pub(super) type Slot = OnceLock<Arc<NodeKeys>>;

impl Extension for Slot {}

impl KeyOwner for NodeKeys {
    fn configure(
        self: Arc<Self>,
        mode: Encrypt,
        keys: Option<KeyRing>,
    ) -> BoxFuture<Result<(), CallError>> {
        Box::pin(async move { self.reconfigure(mode, keys).await })
    }
}

impl NodeKeys {
    /// Takes over a node that was started with the keys of `state`.
    pub(super) fn start(node: &Node, state: State) {
        let handle = node.handle();
        let files = handle.small_files().cloned();
        let keys = Arc::new(NodeKeys {
            messenger: Messenger::new(node),
            commands: handle.commands().clone(),
            switch: handle.encryption_switch(),
            storage: handle.storage_monitor().clone(),
            write_error: watch::Sender::new(None),
            status: watch::Sender::new(state.status(files.is_some())),
            files,
            state: Mutex::new(state),
        });
        keys.listen_if_required(&mut keys.state.try_lock().expect("no task has the keys yet"));
        handle.set_key_owner(Arc::clone(&keys));
        node.spawn(Arc::clone(&keys).keep_stored());
        _ = node.extension::<Slot>().expect("the feature is installed").set(keys);
    }

    /// Returns the keys of a node that takes part in rotations.
    pub(super) fn of(node: &Node) -> Option<&Arc<NodeKeys>> {
        node.extension::<Slot>()?.get()
    }

    /// Applies a new mode and new configured keys. They take effect even if the result cannot be
    /// saved, because a restart would merge the same keys again.
    pub(super) async fn reconfigure(
        self: &Arc<Self>,
        mode: Encrypt,
        configured: Option<KeyRing>,
    ) -> Result<(), CallError> {
        if configured.is_none() && mode != Encrypt::Off {
            return Err(CallError::NoKey);
        }
        let mut state = self.state.lock().await;
        state.mode = mode;
        if let Some(listener) = state.listener.take_if(|_| mode != Encrypt::Require) {
            listener.abort();
        }
        let ring = configured.map(|configured| state.merge(&configured));
        set_encryption(&self.switch, mode, ring).await?;
        self.listen_if_required(&mut state);
        self.save_if_unsaved(&mut state).await;
        Ok(self.publish(&state).await?)
    }

    fn listen_if_required(self: &Arc<Self>, state: &mut State) {
        if state.mode == Encrypt::Require && state.listener.is_none() {
            state.listener = Some(messenger::listen(self));
        }
    }

    /// Returns the status, unless encryption is off.
    pub(super) fn status(&self) -> Option<Status> {
        self.status.borrow().clone()
    }

    /// Returns why the keys in use could not be written to the data directory.
    pub(super) fn write_error(&self) -> Option<String> {
        self.write_error.borrow().as_ref().map(|why| format!("{FILE}: {why}"))
    }

    /// Saves the keys in use if necessary, and publishes the status.
    pub(super) async fn flush(&self) -> Result<(), Stopped> {
        let mut state = self.state.lock().await;
        self.save_if_unsaved(&mut state).await;
        self.publish(&state).await
    }

    /// Saves the keys that the node has started with. Then repeats each failed write of the keys in
    /// use until it succeeds, because a restart would revive the stored ones.
    async fn keep_stored(self: Arc<Self>) {
        let mut error = self.write_error.subscribe();
        while self.flush().await.is_ok() && error.wait_for(Option::is_some).await.is_ok() {
            sleep(RETRY_INTERVAL).await;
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
        // A program can also change the mode through the node's low-level handle.
        if !self.commands.call(|node, _| node.requires_encryption()).await.ok()? {
            return None;
        }
        let mut error = None;
        let mut key = None;
        match request {
            Request::Status => self.save_if_unsaved(&mut state).await,
            Request::Fetch(id) => key = keys.export(id),
            Request::Change { change, is_forced, retired } if keys.apply(&change) => {
                keys.learn_retired(&retired);
                error = self.save(&keys).await.err();
                if error.is_none() || is_forced {
                    set_encryption(&self.switch, Encrypt::Require, Some(keys.ring())).await.ok()?;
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
        let status = self.status()?;
        let error = error.or_else(|| self.storage_problem());
        let retired = state.required_keys()?.retired();
        let reply = self.commands.call(move |node, _| {
            let stack = node.protocol();
            let last_leave = last_leave(stack.history().log().iter());
            Reply { status, members: known_members(stack), last_leave, retired, error, key }
        });
        reply.await.ok()
    }

    async fn save(&self, keys: &Keys) -> Result<(), String> {
        let files = self.files.as_ref().ok_or(NO_DATA_DIR)?;
        let saved = files.replace(FILE, Box::new(keys.encode())).await;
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
        saved.map_err(|error| error.to_string())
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
        self.write_error.send_replace(if self.files.is_some() { error } else { None });
    }

    /// Returns why a restart could lose a change of the keys.
    fn storage_problem(&self) -> Option<String> {
        if self.files.is_none() {
            return Some(NO_DATA_DIR.into());
        }
        self.storage.now().failing.or_else(|| self.write_error())
    }

    async fn publish(&self, state: &State) -> Result<(), Stopped> {
        let status = state.status(self.files.is_some());
        self.status.send_replace(status.clone());
        let published = self.commands.call(move |node, now| {
            node.command(now, |stack, cx| publication::publish(stack, cx, status.as_ref()));
        });
        published.await
    }
}

impl fmt::Debug for NodeKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("NodeKeys").field(&self.status()).finish()
    }
}

impl Default for State {
    fn default() -> State {
        State { keys: None, mode: Encrypt::Off, is_unsaved: false, listener: None }
    }
}

impl State {
    /// Merges the configured keys, and returns the keys to use.
    pub(super) fn merge(&mut self, configured: &KeyRing) -> KeyRing {
        let keys = self.keys.get_or_insert_with(|| Keys::new(configured));
        self.is_unsaved |= store::merge(keys, configured);
        keys.ring()
    }

    fn required_keys(&self) -> Option<&Keys> {
        if self.mode == Encrypt::Require { self.keys.as_ref() } else { None }
    }

    fn status(&self, has_disk: bool) -> Option<Status> {
        if self.mode == Encrypt::Off {
            return None;
        }
        Some(Status {
            is_volatile: !has_disk || self.is_unsaved,
            is_permissive: self.mode == Encrypt::Permissive,
            ..self.keys.as_ref()?.status()
        })
    }
}

/// Puts keys into effect, and renews the connections that were made with the previous ones.
pub(super) async fn set_encryption(
    switch: &EncryptionSwitch<Stack>,
    mode: Encrypt,
    keys: Option<KeyRing>,
) -> Result<(), CallError> {
    switch.set(mode, keys).await?;
    Ok(switch.commands.call(|node, now| node.command(now, Stack::renew_connections)).await?)
}

/// Returns the number of members that are live or missing.
pub(super) fn known_members(stack: &Stack) -> u32 {
    let live = stack.swim().members().filter(|member| member.is_live()).count();
    (live + stack.swim().missing().iter().count()) as u32
}

fn describe(change: &Change) -> &'static str {
    match change {
        Change::Install { .. } => "installed a new key",
        Change::Prune { .. } => "dropped unused keys",
        Change::Use { .. } => "switched to the new key",
        Change::Retire(_) => "retired the old keys",
    }
}
