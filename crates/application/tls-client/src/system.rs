//! The system's root certificates, or those that the environment names instead.

use crate::pem::pem_certificates;
use crate::store::Store;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::{env, fs};

const FILE_VARIABLE: &str = "SSL_CERT_FILE";
const DIRECTORY_VARIABLE: &str = "SSL_CERT_DIR";

/// The certificates are read when they are first needed.
static SYSTEM: OnceLock<Mutex<Arc<System>>> = OnceLock::new();

pub(crate) struct System {
    pub(crate) store: Store,
    error: Option<RootsError>,
}

/// Why some or all of the certificates that an environment variable names are missing.
#[derive(Clone, Debug, thiserror::Error)]
#[error("cannot load {variable} {path:?}: {cause}")]
pub struct RootsError {
    /// The name of the variable.
    pub variable: &'static str,
    path: PathBuf,
    cause: String,
}

/// Reads the system's certificates unless a call or a handshake has done so, which blocks.
///
/// # Errors
/// Returns the first failure. The certificates that could be read are trusted nevertheless.
pub fn load_system_roots() -> Result<(), RootsError> {
    System::current().error.clone().map_or(Ok(()), Err)
}

/// Reads the system's certificates again if they are in use, which blocks.
///
/// # Errors
/// Returns the first failure. The previous certificates then remain, if they were complete.
pub fn reload_system_roots() -> Result<(), RootsError> {
    let Some(shared) = SYSTEM.get() else { return Ok(()) };
    let new = System::load();
    let result = new.error.clone().map_or(Ok(()), Err);
    let mut current = shared.lock().unwrap_or_else(PoisonError::into_inner);
    if result.is_ok() || current.error.is_some() {
        *current = Arc::new(new);
    }
    result
}

impl System {
    pub(crate) fn current() -> Arc<System> {
        let shared = SYSTEM.get_or_init(|| Mutex::new(Arc::new(System::load())));
        Arc::clone(&shared.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn load() -> System {
        let file = env::var_os(FILE_VARIABLE).map(PathBuf::from);
        let list = env::var_os(DIRECTORY_VARIABLE).unwrap_or_default();
        let directories: Vec<_> =
            env::split_paths(&list).filter(|path| !path.as_os_str().is_empty()).collect();
        let mut certificates = Vec::new();
        let mut error = None;
        if let Some(path) = file {
            let cause = read_file(&path, &mut certificates).err();
            error = cause.map(|cause| RootsError { variable: FILE_VARIABLE, path, cause });
        } else if directories.is_empty() {
            certificates = rustls_native_certs::load_native_certs().certs;
        }
        for path in directories {
            let loaded = rustls_native_certs::load_certs_from_paths(None, Some(&path));
            certificates.extend(loaded.certs);
            if let Some(cause) = loaded.errors.first().map(ToString::to_string) {
                error.get_or_insert(RootsError { variable: DIRECTORY_VARIABLE, path, cause });
            }
        }
        certificates.sort_unstable_by(|a, b| a[..].cmp(&b[..]));
        certificates.dedup();
        System { store: Store::new(certificates), error }
    }
}

/// Adds the certificates of a file. Other programs share it, so a bad section spoils no other,
/// and as for them, the text between the sections may have any encoding.
fn read_file(path: &Path, certificates: &mut Vec<CertificateDer<'static>>) -> Result<(), String> {
    let bytes = fs::read(path).map_err(|error| error.to_string())?;
    let text = String::from_utf8_lossy(&bytes);
    match pem_certificates(&text) {
        Ok(all) => certificates.extend(all),
        Err(cause) => {
            certificates.extend(CertificateDer::pem_slice_iter(text.as_bytes()).flatten());
            return Err(cause.into());
        }
    }
    Ok(())
}
