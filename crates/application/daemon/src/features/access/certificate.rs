//! Reads the TLS certificate while the settings are loaded, so that a bad one is reported as a
//! settings error.

use super::settings::AccessSettings;
use crate::settings::{Fault, Values, fault, read_pem};
use bruit_http::{BadCertificate, Certificate};
use std::path::Path;

pub(super) fn read(
    settings: &AccessSettings,
    values: &Values,
) -> Result<Option<Certificate>, Fault> {
    let unpaired = |given, missing| {
        fault(
            values,
            given,
            format!("{given} is set, but {missing} is not"),
            "set both; they may name the same file",
        )
    };
    let (chain, key) = match (&settings.tls_cert, &settings.tls_key) {
        (Some(chain), Some(key)) => (chain, key),
        (Some(_), None) => return Err(unpaired("tls_cert", "tls_key")),
        (None, Some(_)) => return Err(unpaired("tls_key", "tls_cert")),
        (None, None) => return Ok(None),
    };
    let unusable = |setting, path: &Path, why: String, help| {
        fault(values, setting, format!("cannot use {}: {why}", path.display()), help)
    };
    let text = |setting, path: &Path| {
        if path.to_string_lossy().contains("-----BEGIN ") {
            let message = format!("{setting} must be the path of a PEM file, not its contents");
            return Err(fault(
                values,
                setting,
                message,
                "save them in a file that only the agent's user can read",
            ));
        }
        read_pem(path).map_err(|error| {
            unusable(
                setting,
                path,
                error.to_string(),
                "it must be a PEM file that the agent's user can read",
            )
        })
    };
    let certificate = Certificate::from_pem(&text("tls_cert", chain)?, &text("tls_key", key)?)
        .map_err(|bad| match bad {
            BadCertificate::Chain(why) => unusable(
                "tls_cert",
                chain,
                why,
                "give the agent's certificate, followed by any intermediates",
            ),
            BadCertificate::Key(why) => unusable(
                "tls_key",
                key,
                why,
                "give the unencrypted private key of the agent's certificate",
            ),
        })?;
    Ok(Some(certificate))
}
