//! The token and the CA file with which a command connects to an agent.

use super::Failure;
use crate::cli::CredentialOptions;
use crate::exit;
use bruit_daemon::settings::{TOKEN_PREFIX, read_pem, read_text};
use hyper::header::HeaderValue;
use rustls::pki_types::CertificateDer;
use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::{Mutex, OnceLock, PoisonError};

pub(super) const TOKEN: &str = "BRUIT_TOKEN";
const TOKEN_FILE: &str = "BRUIT_TOKEN_FILE";
const CA_FILE: &str = "BRUIT_CA_FILE";
/// The ways to give them, for error messages.
pub(super) const TOKEN_OPTIONS: &str = "--token-file, BRUIT_TOKEN_FILE or BRUIT_TOKEN";
pub(super) const CA_OPTIONS: &str = "--ca-file or BRUIT_CA_FILE";
/// The longest token, in bytes. A generated one has 49.
const MAX_TOKEN: usize = 1024;

static OWN: OnceLock<Credentials> = OnceLock::new();
static OTHER: OnceLock<Credentials> = OnceLock::new();

/// The credentials for one cluster. A regular file is read for each connection, so that a
/// long-running command picks up a new one. A pipe can be read only once.
#[derive(Default)]
pub(super) struct Credentials {
    flags: CredentialOptions,
    /// Whether the environment supplies what the flags do not.
    reads_environment: bool,
    last_token: Mutex<Option<HeaderValue>>,
    last_certificates: Mutex<Vec<CertificateDer<'static>>>,
}

/// Sets the flags for all connections to the agent of `--agent`.
pub(crate) fn configure(flags: CredentialOptions) {
    OWN.get_or_init(|| Credentials { flags, reads_environment: true, ..Credentials::default() });
}

impl Credentials {
    /// Returns the credentials for the agent of `--agent`.
    pub(super) fn own() -> &'static Credentials {
        OWN.get_or_init(Credentials::default)
    }

    /// Returns the credentials for the one other cluster that a command connects to. That cluster
    /// never gets the token of the own one.
    pub(super) fn of_other_cluster(
        token_file: Option<PathBuf>,
        ca_file: Option<PathBuf>,
    ) -> Result<&'static Credentials, Failure> {
        let flags = CredentialOptions { token_file, ca_file };
        let credentials = OTHER.get_or_init(|| Credentials { flags, ..Credentials::default() });
        credentials.check_flags().map(|()| credentials)
    }

    /// Reads the files that flags name. Those that variables name are read only for a connection
    /// that needs them.
    pub(super) fn check_flags(&self) -> Result<(), Failure> {
        if self.flags.token_file.is_some() {
            self.authorization()?;
        }
        if self.flags.ca_file.is_some() {
            self.trusted_certificates()?;
        }
        Ok(())
    }

    fn variable(&self, name: &str) -> Option<OsString> {
        std::env::var_os(name).filter(|value| self.reads_environment && !value.is_empty())
    }

    fn token_file(&self) -> Option<PathBuf> {
        self.flags.token_file.clone().or_else(|| self.variable(TOKEN_FILE).map(PathBuf::from))
    }

    fn ca_file(&self) -> Option<PathBuf> {
        self.flags.ca_file.clone().or_else(|| self.variable(CA_FILE).map(PathBuf::from))
    }

    /// Returns the variables that give the same files to a `bruit` command in a child process.
    pub(super) fn environment(&self) -> impl Iterator<Item = (&'static str, PathBuf)> + use<> {
        let all = [(TOKEN_FILE, self.token_file()), (CA_FILE, self.ca_file())];
        all.into_iter().filter_map(|(name, path)| Some((name, std::path::absolute(path?).ok()?)))
    }

    /// Returns the certificates of the CA file.
    pub(super) fn trusted_certificates(&self) -> Result<Vec<CertificateDer<'static>>, Failure> {
        let Some(path) = self.ca_file() else { return Ok(Vec::new()) };
        let mut last = self.last_certificates.lock().unwrap_or_else(PoisonError::into_inner);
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

    /// Returns the `Authorization` header, if there is a token.
    pub(super) fn authorization(&self) -> Result<Option<HeaderValue>, Failure> {
        let Some(path) = &self.token_file() else {
            let from_variable = |token: OsString| {
                header(&token.to_string_lossy()).map_err(|why| unusable(TOKEN, &why))
            };
            return self.variable(TOKEN).map(from_variable).transpose();
        };
        let mut last = self.last_token.lock().unwrap_or_else(PoisonError::into_inner);
        if last.is_none() || path.is_file() {
            match read_text(path).map_err(|error| error.to_string()).and_then(|text| header(&text))
            {
                Ok(header) => *last = Some(header),
                // The path is not shown if it is a token that was given in place of its file.
                Err(_)
                    if last.is_none()
                        && !path.exists()
                        && path.to_str().is_some_and(looks_like_token) =>
                {
                    let hint = if self.reads_environment { ", or set BRUIT_TOKEN" } else { "" };
                    let why = format!("its name is a token: give the file that holds it{hint}");
                    return Err(unusable("the token file", &why));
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
    Failure::permanent(exit::BAD_CONFIG, format!("bruit: cannot use {source}: {why}"))
}
