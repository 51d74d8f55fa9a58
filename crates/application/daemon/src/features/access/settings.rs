//! The settings of TLS and tokens, and the combinations of them that are invalid or unsafe.

use super::{certificate, expiry, is_read_only, requires_token, tokens};
use crate::settings::Shape::{Tables, Text, Word};
use crate::settings::value::{choice, first_text};
use crate::settings::{Fault, Location, Setting, Settings, Values, fault, is_loopback, read};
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
        "Whether --http and --consul require a token: require (the default if there are tokens) or \
         off. With read-only, --http needs one for all but reading, and --consul keeps its default",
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
const ADD_TOKEN: &str = "add a token with `bruit tokens generate`";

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

/// Reads the certificate.
pub(super) fn complete(
    settings: &mut Settings,
    values: &Values,
    running: Option<&Settings>,
) -> Result<(), Fault> {
    let access = settings.edit::<AccessSettings>();
    access.was_required = running.is_some_and(requires_token);
    access.certificate = certificate::read(access, values)?;
    let Some(served) =
        running.and_then(|running| running.get::<AccessSettings>().certificate.clone())
    else {
        return Ok(());
    };
    let Some(new) = &access.certificate else {
        let message = "the running agent serves TLS, but the new settings have no certificate";
        return Err(fault(
            values,
            "tls_cert",
            message,
            "set tls_cert and tls_key again, or restart it to serve plaintext",
        ));
    };
    // The other settings still apply, since they may revoke a token.
    if let (Some(refusal), None) = (expiry::refusal(new), expiry::refusal(&served)) {
        access.kept_because = Some(refusal.message);
        access.certificate = Some(served);
    }
    Ok(())
}

pub(super) fn errors(settings: &Settings, values: &Values) -> Vec<Fault> {
    let access = settings.get::<AccessSettings>();
    let message = "tokens are configured, but http_auth is off, so they would protect nothing";
    let is_ignored = access.http_auth == Some(HttpAuth::Off) && !access.tokens.is_empty();
    is_ignored
        .then(|| fault(values, "http_auth", message, "remove http_auth or the tokens"))
        .into_iter()
        .collect()
}

pub(super) fn warnings(settings: &Settings, values: &Values) -> Vec<Fault> {
    let access = settings.get::<AccessSettings>();
    let listeners = values.iter().filter(|(setting, _)| setting.is_api);
    let mut warnings: Vec<Fault> = listeners
        .filter_map(|(setting, value)| {
            exposure(settings, values, setting, first_text(&value.texts))
        })
        .collect();
    if access.was_required && access.tokens.is_empty() && access.http_auth.is_none() {
        warnings.push(Fault {
            message: "the last token was removed: --http refuses every request for data now, but \
                      would accept it after a restart"
                .into(),
            at: Location::Argument("tokens".into()),
            help: Some(
                "set `http_auth = \"require\"` to keep it closed, or `http_auth = \"off\"` to \
                 open it"
                    .into(),
            ),
        });
    }
    if let Some(why) = &access.kept_because {
        let message = format!("{why}, so the agent still serves the previous one");
        warnings.push(fault(
            values,
            "tls_cert",
            message,
            "install a current one and reload, or check this machine's clock",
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

/// Returns the warning for a listener beyond loopback that lacks tokens or TLS.
fn exposure(
    settings: &Settings,
    values: &Values,
    listener: &Setting,
    address: &str,
) -> Option<Fault> {
    address.rsplit_once(':').filter(|(host, _)| !is_loopback(host))?;
    let (flag, _) = listener.flag?;
    if is_read_only(settings) && listener.name == "http" {
        let message = format!(
            "{flag} {address} is read-only without a token: anyone who can reach it can read the \
             whole key-value store, the services, and the members and their tags"
        );
        let help = "bind it to 127.0.0.1, or set `http_auth = \"require\"`";
        return Some(fault(values, listener.name, message, help));
    }
    if !requires_token(settings) {
        let data = match listener.name {
            "http" => {
                "the members and their tags, endpoint state, events, the settings and decrypted \
                 packets"
            }
            _ => "the services, and the members and their tags",
        };
        let message = format!(
            "{flag} {address} has no tokens: anyone who can reach it can read the whole key-value \
             store, {data}"
        );
        return Some(fault(
            values,
            listener.name,
            message,
            &format!("use --metrics for Prometheus and probes, or {ADD_TOKEN}"),
        ));
    }
    let message = format!(
        "{flag} {address} has no certificate, so it refuses the tokens of all other machines"
    );
    settings
        .get::<AccessSettings>()
        .tls_cert
        .is_none()
        .then(|| fault(values, listener.name, message, "set tls_cert and tls_key"))
}
