//! Encryption modes and key files.

use crate::runtime::driver::Stack;
use crate::runtime::handle::CommandSender;
use crate::runtime::platform::{BoxFuture, Platform};
use crate::types::error::{CallError, KeyFileError, StartError};
use crate::types::text;
use bruit_node::{EncryptionConfig, EntropySource, KeyRing, Mode};
use std::fs::File;
use std::io::Read;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use zeroize::Zeroizing;

/// The maximum size of a key file in bytes: enough for eight keys and a page of comments.
const MAX_KEY_FILE_SIZE: u64 = 16 << 10;

/// A node's encryption mode.
///
/// To enable encryption in a running plaintext cluster, first switch every node to `Permissive`,
/// then to `Require`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encrypt {
    /// No encryption. Anyone with network access to the node can read all traffic, join, and
    /// impersonate any member.
    Off,
    /// Encrypts traffic to peers that use encryption, and still accepts plaintext from any sender.
    Permissive,
    /// Encrypts all traffic and rejects plaintext.
    Require,
}

/// The inputs to encryption that come from the running node.
#[derive(Clone)]
pub(crate) struct Process {
    pub(crate) session: u64,
    pub(crate) platform: Arc<dyn Platform>,
}

impl Encrypt {
    /// Returns the node's encryption settings for this mode, or `None` for plaintext.
    pub(crate) fn encryption_config(
        self,
        keys: KeyRing,
        process: Process,
    ) -> Option<EncryptionConfig> {
        let mode = match self {
            Encrypt::Off => return None,
            Encrypt::Permissive => Mode::Permissive,
            Encrypt::Require => Mode::Require,
        };
        // The same source already worked at startup. Without entropy no nonce would be safe, so
        // failure is fatal.
        let Process { session, platform } = process;
        let fresh: EntropySource =
            Arc::new(move || platform.entropy().expect("the operating system gives entropy"));
        Some(EncryptionConfig { mode, keys, session, fresh })
    }
}

/// The owner of a node's stored keys, through which every change of its encryption must pass.
pub(crate) trait KeyOwner: Send + Sync {
    fn configure(
        self: Arc<Self>,
        mode: Encrypt,
        keys: Option<KeyRing>,
    ) -> BoxFuture<Result<(), CallError>>;
}

/// Changes the encryption of a node, without keeping it running.
pub(crate) struct EncryptionSwitch<P: Stack> {
    pub(crate) commands: CommandSender<P>,
    pub(super) label: String,
    pub(super) process: Process,
}

impl<P: Stack> EncryptionSwitch<P> {
    pub(crate) async fn set(&self, mode: Encrypt, keys: Option<KeyRing>) -> Result<(), CallError> {
        let encryption = match keys {
            Some(keys) => mode.encryption_config(keys, self.process.clone()),
            None if mode == Encrypt::Off => None,
            None => return Err(CallError::NoKey),
        };
        let label = self.label.clone();
        self.commands
            .call(move |node, now| node.change_encryption(now, &label, encryption))
            .await?;
        Ok(())
    }
}

/// The source of the encryption keys.
#[derive(Clone, Debug, Default)]
pub(crate) enum Keys {
    #[default]
    None,
    Ring(KeyRing),
    File(PathBuf),
}

impl Keys {
    /// Loads the keys and returns the encryption settings. Plaintext is the default only on a
    /// loopback address.
    pub(crate) fn encryption_config(
        self,
        encrypt: Option<Encrypt>,
        bound: SocketAddr,
        process: Process,
    ) -> Result<Option<EncryptionConfig>, StartError> {
        let keys = match self {
            Keys::None => None,
            Keys::Ring(ring) => Some(ring),
            Keys::File(path) => Some(read_keys(&path)?),
        };
        match (keys, encrypt) {
            (Some(keys), encrypt) => {
                Ok(encrypt.unwrap_or(Encrypt::Require).encryption_config(keys, process))
            }
            (None, Some(Encrypt::Off)) => Ok(None),
            (None, None) if bound.ip().to_canonical().is_loopback() => Ok(None),
            (None, _) => Err(StartError::NoKey { bound }),
        }
    }
}

/// Reads an encryption key file. The first key encrypts; any key can decrypt.
///
/// The file has one 32-byte key per line, in hex or base64. Empty lines and comments starting with
/// `#` are ignored. It is UTF-8, or UTF-16 with a byte order mark. Only the parsed keys are
/// retained in memory.
///
/// # Errors
/// Returns a [`KeyFileError`] that names the file and the line number, but never the line's
/// contents.
pub fn read_keys(path: impl AsRef<Path>) -> Result<KeyRing, KeyFileError> {
    let path = path.as_ref();
    // Allocate once, because reallocating would leave copies of the keys in memory.
    let mut bytes = Zeroizing::new(Vec::with_capacity(MAX_KEY_FILE_SIZE as usize + 1));
    let text = File::open(path)
        .and_then(|file| file.take(MAX_KEY_FILE_SIZE + 1).read_to_end(&mut bytes))
        .and_then(|_| text::decode(&bytes))
        .map_err(|source| KeyFileError::Unreadable { path: path.into(), source })?;
    // This erases the decoded text.
    KeyRing::read(text.into_owned().into_bytes())
        .map_err(|source| KeyFileError::Bad { path: path.into(), source })
}
