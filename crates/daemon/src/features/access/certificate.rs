//! Reads the TLS certificate while the settings are loaded, so that a bad one is reported as a settings error.

use super::settings::{AccessSettings, fault};
use crate::settings::{Fault, Values, read_text};
use bruit_http::{BadCertificate, Certificate};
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
    Ok(Some(certificate))
}
