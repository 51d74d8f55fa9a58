//! The token and the CA file of this process, from its flags or its environment.

use super::Failure;
use crate::cli::CredentialOptions;
use bruit_daemon::BAD_CONFIG;
use bruit_daemon::settings::{TOKEN_PREFIX, read_pem, read_text};
use hyper::header::HeaderValue;
use rustls::pki_types::CertificateDer;
use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::{Mutex, OnceLock, PoisonError};

pub(super) const TOKEN: &str = "BRUIT_TOKEN";
const TOKEN_FILE: &str = "BRUIT_TOKEN_FILE";
const CA_FILE: &str = "BRUIT_CA_FILE";
/// The longest token, in bytes. A generated one has 49.
const MAX_TOKEN: usize = 1024;

static FLAGS: OnceLock<CredentialOptions> = OnceLock::new();

/// Sets the flags for all connections of this process.
pub(crate) fn configure(flags: CredentialOptions) {
    FLAGS.get_or_init(|| flags);
}

/// Reads the files that flags name. Those that variables name are read only for a connection that
/// needs them.
pub(super) fn check_flags() -> Result<(), Failure> {
    if flags().token_file.is_some() {
        authorization()?;
    }
    if flags().ca_file.is_some() {
        trusted_certificates()?;
    }
    Ok(())
}

fn flags() -> &'static CredentialOptions {
    FLAGS.get_or_init(CredentialOptions::default)
}

fn variable(name: &str) -> Option<OsString> {
    std::env::var_os(name).filter(|value| !value.is_empty())
}

fn token_file() -> Option<PathBuf> {
    flags().token_file.clone().or_else(|| variable(TOKEN_FILE).map(PathBuf::from))
}

fn ca_file() -> Option<PathBuf> {
    flags().ca_file.clone().or_else(|| variable(CA_FILE).map(PathBuf::from))
}

/// Returns the variables that give the same files to a `bruit` command in a child process.
pub(super) fn environment() -> impl Iterator<Item = (&'static str, PathBuf)> {
    let all = [(TOKEN_FILE, token_file()), (CA_FILE, ca_file())];
    all.into_iter().filter_map(|(name, path)| Some((name, std::path::absolute(path?).ok()?)))
}

/// Returns the certificates of the CA file. Like the token file, it is read for each connection
/// unless it is a pipe.
pub(super) fn trusted_certificates() -> Result<Vec<CertificateDer<'static>>, Failure> {
    static LAST: Mutex<Vec<CertificateDer<'static>>> = Mutex::new(Vec::new());
    let Some(path) = ca_file() else { return Ok(Vec::new()) };
    let mut last = LAST.lock().unwrap_or_else(PoisonError::into_inner);
    if last.is_empty() || path.is_file() {
        match read_pem(&path)
            .map_err(|error| error.to_string())
            .and_then(|text| Ok(bruit_tls::pem_certificates(&text)?))
        {
            Ok(certificates) => *last = certificates,
            Err(why) if last.is_empty() => {
                return Err(unusable(&format!("the CA file {}", path.display()), &why));
            }
            // The file is probably being replaced.
            Err(_) => {}
        }
    }
    Ok(last.clone())
}

/// Returns whether the token file now holds another token than the one that a connection has
/// `sent`.
pub(super) fn is_replaced(sent: Option<&HeaderValue>) -> bool {
    sent.is_some() && authorization().is_ok_and(|current| current.as_ref() != sent)
}

/// Returns the `Authorization` header, if there is a token. A regular file is read for each
/// connection, so that a long-running command picks up a new token. A pipe can be read only once.
pub(super) fn authorization() -> Result<Option<HeaderValue>, Failure> {
    static LAST: Mutex<Option<HeaderValue>> = Mutex::new(None);
    let Some(path) = &token_file() else {
        let from_variable =
            |token: OsString| header(&token.to_string_lossy()).map_err(|why| unusable(TOKEN, &why));
        return variable(TOKEN).map(from_variable).transpose();
    };
    let mut last = LAST.lock().unwrap_or_else(PoisonError::into_inner);
    if last.is_none() || path.is_file() {
        match read_text(path).map_err(|error| error.to_string()).and_then(|text| header(&text)) {
            Ok(header) => *last = Some(header),
            // The path is not shown if it is a token that was given in place of its file.
            Err(_)
                if last.is_none()
                    && !path.exists()
                    && path.to_str().is_some_and(looks_like_token) =>
            {
                return Err(unusable(
                    "the token file",
                    "its name is a token: give the file that holds it, or set BRUIT_TOKEN",
                ));
            }
            Err(why) if last.is_none() => {
                return Err(unusable(&format!("the token file {}", path.display()), &why));
            }
            // The file is probably being replaced.
            Err(_) => {}
        }
    }
    Ok(last.clone())
}

fn looks_like_token(text: &str) -> bool {
    text.starts_with(TOKEN_PREFIX) && text.len() > 40 && !text.contains(['.', '/'])
}

fn header(text: &str) -> Result<HeaderValue, String> {
    let token = text.trim_start_matches('\u{feff}').trim();
    if token.is_empty() {
        return Err("it is empty".into());
    }
    if token.len() > MAX_TOKEN || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(format!(
            "it must hold only the token: one word of at most {MAX_TOKEN} ASCII characters"
        ));
    }
    let mut header = HeaderValue::try_from(format!("Bearer {token}")).expect("visible ASCII");
    header.set_sensitive(true);
    Ok(header)
}

fn unusable(source: &str, why: &str) -> Failure {
    Failure::permanent(BAD_CONFIG, format!("bruit: cannot use {source}: {why}"))
}
