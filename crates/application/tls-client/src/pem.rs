//! Reads PEM files as people save them.

use crate::certificate::validity;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// Parses all certificates of a PEM file.
///
/// # Errors
/// Returns the reason if the file is malformed or has no certificate.
pub fn pem_certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, &'static str> {
    match CertificateDer::pem_slice_iter(normalize(text).as_bytes()).collect::<Result<Vec<_>, _>>()
    {
        // Such a section may reject a certificate, so it must not be skipped.
        Ok(_) if text.contains("-----BEGIN TRUSTED CERTIFICATE") => {
            Err("`BEGIN TRUSTED CERTIFICATE` sections are not supported: convert each with \
                 `openssl x509 -in FILE`")
        }
        Ok(all) if all.is_empty() => Err("it has no `BEGIN CERTIFICATE` section: give a PEM file"),
        Ok(all) if all.iter().any(|certificate| validity(certificate).is_none()) => {
            Err("a certificate in it is malformed")
        }
        Ok(all) => Ok(all),
        Err(error) => Err(describe(&error)),
    }
}

/// Parses the first private key of a PEM file.
///
/// # Errors
/// Returns the reason if the file is malformed or has no unencrypted key.
pub fn pem_private_key(text: &str) -> Result<PrivateKeyDer<'static>, &'static str> {
    PrivateKeyDer::from_pem_slice(normalize(text).as_bytes()).map_err(|error| {
        if text.contains("ENCRYPTED") {
            "the key is protected by a passphrase: remove it with `openssl pkey`"
        } else {
            describe(&error)
        }
    })
}

/// Removes the indentation that a file keeps when it is copied out of YAML, and separates files
/// that were concatenated with a byte order mark or without a final newline. The parser would
/// silently skip the second of them.
fn normalize(text: &str) -> String {
    let separated = text.replace('\u{feff}', "").replace("----------BEGIN ", "-----\n-----BEGIN ");
    separated.lines().flat_map(|line| [line.trim(), "\n"]).collect()
}

/// Describes an error without quoting the file, which may hold a key.
fn describe(error: &pem::Error) -> &'static str {
    match error {
        pem::Error::NoItemsFound => "it has no `BEGIN PRIVATE KEY` section: give a PEM file",
        pem::Error::MissingSectionEnd { .. } => {
            "a PEM section has no END line: the file may be truncated"
        }
        _ => "it is not valid PEM",
    }
}
