//! The settings of TLS and tokens, and the combinations of them that are invalid or unsafe.

use super::{certificate, tokens};
use crate::settings::Shape::{Text, Tokens, Word};
use crate::settings::value::choice;
use crate::settings::{Fault, Location, Setting, Settings, Values, is_loopback, location, read};
use bruit_http::{Certificate, Token};
use std::collections::BTreeMap;
use std::path::PathBuf;

#[rustfmt::skip]
pub(super) const SETTINGS: &[Setting] = &[
    Setting::new("tls_cert", Text, |s, v| read::path(v, "a certificate").map(|x| s.access.tls_cert = Some(x)))
        .flag("--tls-cert", "FILE").takes("a path").reloads(reload)
        .help("PEM file with the certificate chain with which --http serves TLS. A reload reads it again"),
    Setting::new("tls_key", Text, |s, v| read::path(v, "a private key").map(|x| s.access.tls_key = Some(x)))
        .flag("--tls-key", "FILE").takes("a path").reloads(reload)
        .help("PEM file with the private key of that certificate"),
    Setting::new("http_auth", Word, |s, v| choice(v, &[("require", true), ("off", false)]).map(|x| s.access.http_auth = Some(x)))
        .flag("--http-auth", "MODE").takes("`require`, `off`").reloads(reload)
        .help("Whether --http requires a token: require (the default if there are tokens) or off"),
    Setting::new("tokens", Tokens, |s, v| tokens::add(&mut s.access.tokens, v))
        .takes("a table for each token").reloads(reload)
        .help("Bearer tokens that --http accepts, each with its hash and scopes. Create one with `bruit tokens generate`"),
];

const ADD_TOKEN: &str = "add a token with `bruit tokens generate`";

fn reload(settings: &mut Settings, new: &Settings) {
    settings.access = new.access.clone();
}

/// The settings of TLS and tokens.
#[derive(Clone, Debug, Default)]
pub(crate) struct AccessSettings {
    pub(super) tls_cert: Option<PathBuf>,
    pub(super) tls_key: Option<PathBuf>,
    /// The contents of those two files, as last read.
    pub(crate) certificate: Option<Certificate>,
    http_auth: Option<bool>,
    /// The tokens by name.
    pub(crate) tokens: BTreeMap<String, Token>,
    /// Whether the agent required a token before this reload. Only `http_auth = "off"` ends that.
    was_required: bool,
}

impl AccessSettings {
    pub(crate) fn requires_token(&self) -> bool {
        self.http_auth.unwrap_or(self.was_required || !self.tokens.is_empty())
    }

    /// Reads the certificate once all layers are merged. On a reload, `running` has the settings in effect.
    pub(crate) fn complete(&mut self, values: &Values, running: Option<&AccessSettings>) -> Result<(), Fault> {
        self.was_required = running.is_some_and(AccessSettings::requires_token);
        self.certificate = certificate::read(self, values)?;
        if self.certificate.is_none() && running.is_some_and(|running| running.certificate.is_some()) {
            let message = "the running agent serves TLS, but the new settings have no certificate";
            return Err(fault(values, "tls_cert", message, "set tls_cert and tls_key again, or restart it to serve plaintext"));
        }
        Ok(())
    }
}

pub(super) fn fault(values: &Values, setting: &str, message: impl Into<String>, help: &str) -> Fault {
    Fault { message: message.into(), at: location(values, setting), help: Some(help.into()) }
}

pub(super) fn errors(Settings { access, .. }: &Settings, values: &Values) -> Vec<Fault> {
    let message = "tokens are configured, but http_auth is off, so they would protect nothing";
    let is_ignored = access.http_auth == Some(false) && !access.tokens.is_empty();
    is_ignored.then(|| fault(values, "http_auth", message, "remove http_auth or the tokens")).into_iter().collect()
}

pub(super) fn warnings(settings: &Settings, values: &Values) -> Vec<Fault> {
    let access = &settings.access;
    let mut warnings = Vec::from_iter(exposure(settings, values));
    if access.was_required && access.tokens.is_empty() && access.http_auth.is_none() {
        warnings.push(Fault {
            message: "the last token was removed: --http refuses every request for data now, but would accept it after a restart"
                .into(),
            at: Location::Argument("tokens".into()),
            help: Some("set `http_auth = \"require\"` to keep it closed, or `http_auth = \"off\"` to open it".into()),
        });
    }
    warnings.extend(access.certificate.iter().flat_map(|certificate| certificate::warnings(certificate, values)));
    warnings
}

/// Returns the warning for a listener beyond loopback that lacks tokens or TLS.
fn exposure(Settings { http, access, .. }: &Settings, values: &Values) -> Option<Fault> {
    let address = http.as_deref().filter(|http| http.rsplit_once(':').is_some_and(|(host, _)| !is_loopback(host)))?;
    if !access.requires_token() {
        let message = format!(
            "--http {address} has no tokens: anyone who can reach it can read the whole key-value store, the members and their \
             tags, endpoint state, events, the settings and decrypted packets"
        );
        return Some(fault(values, "http", message, &format!("use --metrics for Prometheus and probes, or {ADD_TOKEN}")));
    }
    let message = format!("--http {address} has no certificate, so it refuses the tokens of all other machines");
    access.tls_cert.is_none().then(|| fault(values, "http", message, "set tls_cert and tls_key"))
}
