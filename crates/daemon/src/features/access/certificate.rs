//! Reads the TLS certificate while the settings are loaded, so that a bad one is reported as a settings error.

use super::settings::AccessSettings;
use crate::settings::{Fault, Values, fault, read_text};
use bruit_http::{BadCertificate, Certificate, Intermediate};
use std::path::Path;
use std::time::SystemTime;

pub(super) fn read(settings: &AccessSettings, values: &Values) -> Result<Option<Certificate>, Fault> {
    let unpaired = |given, missing| {
        fault(values, given, format!("{given} is set, but {missing} is not"), "set both; they may name the same file")
    };
    let (chain, key) = match (&settings.tls_cert, &settings.tls_key) {
        (Some(chain), Some(key)) => (chain, key),
        (Some(_), None) => return Err(unpaired("tls_cert", "tls_key")),
        (None, Some(_)) => return Err(unpaired("tls_key", "tls_cert")),
        (None, None) => return Ok(None),
    };
    let unusable =
        |setting, path: &Path, why: String, help| fault(values, setting, format!("cannot use {}: {why}", path.display()), help);
    let text = |setting, path: &Path| {
        if path.to_string_lossy().contains("-----BEGIN ") {
            let message = format!("{setting} must be the path of a PEM file, not its contents");
            return Err(fault(values, setting, message, "save them in a file that only the agent's user can read"));
        }
        read_text(path).map_err(|error| unusable(setting, path, error.to_string(), "the agent's user must be able to read it"))
    };
    let certificate = Certificate::from_pem(&text("tls_cert", chain)?, &text("tls_key", key)?).map_err(|bad| match bad {
        BadCertificate::Chain(why) => {
            unusable("tls_cert", chain, why, "give the agent's certificate, followed by any intermediates")
        }
        BadCertificate::Key(why) => unusable("tls_key", key, why, "give the unencrypted private key of the agent's certificate"),
    })?;
    let expiry = *certificate.validity().end();
    if expiry < SystemTime::now() {
        let why = format!("the certificate expired at {}", humantime::format_rfc3339_seconds(expiry));
        return Err(unusable("tls_cert", chain, why, "renew it, or check this machine's clock"));
    }
    // No client can do without the direct issuer. A later certificate may be a cross-signed root, and only causes a warning.
    if let Some(why) = certificate.intermediates().first().and_then(expired) {
        return Err(unusable("tls_cert", chain, why, "replace it with the CA's current one, or check this machine's clock"));
    }
    Ok(Some(certificate))
}

/// Returns the warnings about dates that do not prevent the agent from starting.
pub(super) fn warnings(certificate: &Certificate, values: &Values) -> Vec<Fault> {
    let intermediates = certificate.intermediates().iter();
    let help = "clients refuse the chain unless they trust a CA before it: replace it, or remove it if it is a cross-signed root";
    let mut warnings: Vec<_> =
        intermediates.clone().filter_map(expired).map(|why| fault(values, "tls_cert", why, help)).collect();
    let start = intermediates.map(|intermediate| *intermediate.validity.start()).fold(*certificate.validity().start(), Ord::max);
    if start > SystemTime::now() {
        let message = format!("the certificate is not valid until {}", humantime::format_rfc3339_seconds(start));
        warnings.push(fault(values, "tls_cert", message, "clients refuse it until then; check this machine's clock"));
    }
    warnings
}

fn expired(Intermediate { subject, validity }: &Intermediate) -> Option<String> {
    let expiry = humantime::format_rfc3339_seconds(*validity.end());
    (*validity.end() < SystemTime::now()).then(|| format!("the intermediate certificate {subject:?} expired at {expiry}"))
}
