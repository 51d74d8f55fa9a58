//! The settings of TLS and tokens, and the combinations of them that are invalid or unsafe.

use super::{certificate, expiry, opens_old_address, requires_token, tokens};
use crate::features::consul;
use crate::settings::Shape::{Tables, Text, Word};
use crate::settings::value::{choice, first_text};
use crate::settings::{
    Fault, Location, Setting, Settings, Values, fault, is_beyond_loopback, read,
};
use bruit_http::{Certificate, Token};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::SystemTime;

pub(super) const SETTINGS: &[Setting] = &[
    Setting::new("tls_cert", Text, |s, v| {
        read::path(v, "a certificate").map(|x| s.edit::<AccessSettings>().tls_cert = Some(x))
    })
    .flag("--tls-cert", "FILE")
    .takes("a path")
    .reloads(reload)
    .compares(|s, new| {
        s.get::<AccessSettings>().certificate == new.get::<AccessSettings>().certificate
    })
    .help(
        "PEM file with the certificate chain with which --http and --consul serve TLS. A reload \
         reads it again",
    ),
    Setting::new("tls_key", Text, |s, v| {
        read::path(v, "a private key").map(|x| s.edit::<AccessSettings>().tls_key = Some(x))
    })
    .flag("--tls-key", "FILE")
    .takes("a path")
    .reloads(reload)
    .help("PEM file with the private key of that certificate"),
    Setting::new("http_auth", Word, |s, v| {
        choice(v, &AUTH_MODES).map(|x| s.edit::<AccessSettings>().http_auth = Some(x))
    })
    .flag("--http-auth", "MODE")
    .takes("`require`, `read-only`, `off`")
    .reloads(reload)
    .help(
        "What a client without a token may do on --http and --consul: nothing (require), read \
         (read-only), or read anywhere and do everything on loopback (off). Tokens need this \
         setting. If unset, a client may do all but administer the agent, and only on loopback",
    ),
    Setting::new("tokens", Tables(&tokens::TABLES), |s, v| {
        tokens::add(&mut s.edit::<AccessSettings>().tokens, v)
    })
    .takes("a table for each token")
    .reloads(reload)
    .help(
        "Bearer tokens that --http and --consul accept, each with its hash and scopes. Create one \
         with `bruit tokens generate`",
    ),
];

/// The values of `http_auth`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HttpAuth {
    Require,
    ReadOnly,
    Off,
}

const AUTH_MODES: [(&str, HttpAuth); 3] =
    [("require", HttpAuth::Require), ("read-only", HttpAuth::ReadOnly), ("off", HttpAuth::Off)];

fn reload(settings: &mut Settings, new: &Settings) {
    settings.edit::<AccessSettings>().clone_from(&new.get());
}

/// The settings of TLS and tokens.
#[derive(Clone, Debug, Default)]
pub(crate) struct AccessSettings {
    pub(super) tls_cert: Option<PathBuf>,
    pub(super) tls_key: Option<PathBuf>,
    /// The contents of those two files, as last read.
    pub(crate) certificate: Option<Certificate>,
    /// Why a reload has kept the previous certificate instead.
    pub(super) kept_because: Option<String>,
    pub(super) http_auth: Option<HttpAuth>,
    /// The tokens by name.
    pub(crate) tokens: BTreeMap<String, Token>,
    /// Whether the agent required a token before this reload. Only `http_auth = "off"` ends that.
    pub(super) was_required: bool,
}

/// Reads the certificate. A reload that revokes a token applies even if that fails.
pub(super) fn complete(
    settings: &mut Settings,
    values: &Values,
    running: Option<&Settings>,
) -> Result<(), Fault> {
    settings.edit::<AccessSettings>().was_required = running.is_some_and(requires_token);
    if running.is_some_and(|running| opens_old_address(running, settings)) {
        let message = "a listener's new address takes a restart, so the new rules for clients without \
                       a token would apply to its old one";
        let help = "restart the agent, or reload with the old address or `http_auth = \"require\"`";
        return Err(fault(values, "http_auth", message, help));
    }
    let access = settings.edit::<AccessSettings>();
    let old = running.map(Settings::get::<AccessSettings>).unwrap_or_default();
    let revokes = old.tokens.iter().any(|(name, token)| access.tokens.get(name) != Some(token));
    access.certificate = match read_certificate(access, values, old.certificate.is_some()) {
        Err(fault) if revokes => {
            access.kept_because = Some(fault.message);
            old.certificate.clone()
        }
        read => read?,
    };
    let (Some(new), Some(served)) = (&access.certificate, &old.certificate) else { return Ok(()) };
    // The other settings still apply, since they may revoke a token.
    if let (Some(refusal), None) = (expiry::refusal(new), expiry::refusal(served)) {
        access.kept_because = Some(refusal.message);
        access.certificate = Some(served.clone());
    }
    Ok(())
}

fn read_certificate(
    access: &AccessSettings,
    values: &Values,
    serves_tls: bool,
) -> Result<Option<Certificate>, Fault> {
    let certificate = certificate::read(access, values)?;
    if serves_tls && certificate.is_none() {
        let message = "the running agent serves TLS, but the new settings have no certificate";
        let help = "set tls_cert and tls_key again, or restart it to serve plaintext";
        return Err(fault(values, "tls_cert", message, help));
    }
    Ok(certificate)
}

pub(super) fn errors(settings: &Settings, values: &Values) -> Vec<Fault> {
    let access = settings.get::<AccessSettings>();
    let (message, help) = match access.http_auth {
        _ if access.tokens.is_empty() => return Vec::new(),
        Some(HttpAuth::Require | HttpAuth::ReadOnly) => return Vec::new(),
        Some(HttpAuth::Off) => (
            "tokens are configured, but http_auth is off, so they would protect nothing",
            "set `http_auth = \"require\"`, or remove the tokens",
        ),
        None => (
            "tokens are configured, but http_auth is not set, so removing the last one would open \
             the API to every local user",
            "add `http_auth = \"require\"` (--http-auth require) at the top of the settings, above \
             the first [table]",
        ),
    };
    vec![fault(values, "http_auth", message, help)]
}

pub(super) fn warnings(settings: &Settings, values: &Values) -> Vec<Fault> {
    let access = settings.get::<AccessSettings>();
    let listeners = values.iter().filter(|(setting, _)| setting.is_api);
    let mut warnings: Vec<Fault> = listeners
        .filter_map(|(setting, value)| {
            missing_certificate(settings, values, setting, first_text(&value.texts))
        })
        .collect();
    let opens = match access.http_auth {
        None => Some("the API"),
        Some(HttpAuth::ReadOnly) => consul::address(settings).map(|_| "Consul's API"),
        Some(HttpAuth::Require | HttpAuth::Off) => None,
    };
    if let Some(api) = opens.filter(|_| access.was_required && access.tokens.is_empty()) {
        warnings.push(Fault {
            message: format!(
                "the settings no longer require a token: {api} refuses every request for data now, \
                 but only until the agent restarts"
            ),
            at: Location::Argument("tokens".into()),
            help: Some(
                "set `http_auth = \"require\"` to keep it closed; otherwise run `bruit config \
                 validate` before the restart"
                    .into(),
            ),
        });
    }
    if let Some(why) = &access.kept_because {
        let message = format!("{why}; the agent has kept its previous certificate, if it had one");
        warnings.push(fault(
            values,
            "tls_cert",
            message,
            "install a valid one and reload, or check this machine's clock",
        ));
    }
    let findings = access
        .certificate
        .iter()
        .flat_map(|certificate| expiry::findings(certificate, SystemTime::now()));
    warnings
        .extend(findings.map(|finding| fault(values, "tls_cert", finding.message, finding.remedy)));
    warnings
}

/// Returns the warning for a listener beyond loopback that needs tokens, and cannot accept them.
fn missing_certificate(
    settings: &Settings,
    values: &Values,
    listener: &Setting,
    address: &str,
) -> Option<Fault> {
    let (flag, _) = listener.flag?;
    let message = format!(
        "{flag} {address} has no certificate, so it refuses the tokens of all other machines"
    );
    let is_missing = requires_token(settings)
        && settings.get::<AccessSettings>().tls_cert.is_none()
        && is_beyond_loopback(address);
    is_missing.then(|| fault(values, listener.name, message, "set tls_cert and tls_key"))
}
