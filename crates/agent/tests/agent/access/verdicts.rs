//! The TLS client's verdicts on chains that `openssl` makes and serves. curl gives a second opinion
//! where there is only one path.

use super::openssl::{Certificate, Dates, Server};
use crate::debian::require;
use crate::machine::{Machine, assert_stderr};
use bruit_tls::{Refusal, Verifier};
use std::net::TcpStream;
use std::process::Command;
use std::sync::Arc;

const CA: Certificate = Certificate::with("basicConstraints=critical,CA:TRUE");
const LEAF: Certificate = Certificate::with("subjectAltName=DNS:localhost");
/// What `openssl req -x509 -addext subjectAltName=...` makes.
const LEAF_AND_CA: Certificate =
    Certificate::with("basicConstraints=critical,CA:TRUE\nsubjectAltName=DNS:localhost");
const VERSION_1: Certificate = Certificate::with("");

const RSA: &str = "rsa:2048";
const P384: &str = "ec -pkeyopt ec_paramgen_curve:P-384";
const P521: &str = "ec -pkeyopt ec_paramgen_curve:P-521";

/// The expected outcome, with the summary of a refusal.
#[derive(Clone, Copy, Debug)]
enum Verdict {
    Accepted,
    /// It is accepted by a path that curl may not find.
    Found,
    /// curl refuses it too.
    Refused(&'static str),
    /// curl may accept it.
    Stricter(&'static str),
}
use Verdict::{Accepted, Found, Refused, Stricter};

const NOT_CA: Verdict = Refused("has an issuer that is not a CA");
const EXPIRED_ISSUER: Verdict = Refused("has an expired issuer");
const EXPIRED: Verdict = Refused("has expired");
const WRONG_USAGE: Verdict = Refused("is not meant for a server");

/// A chain from the server's certificate to a self-signed one, the index of the one in the CA file,
/// and the verdict. An index beyond the chain stands for an unrelated CA.
type Row<'a> = (&'a [Certificate], usize, Verdict);

#[test]
#[ignore = "needs curl and openssl"]
fn self_signed_certificates() {
    compare(&[
        (&[LEAF], 0, Accepted),
        (&[LEAF_AND_CA], 0, Accepted),
        (&[CA], 0, Accepted),
        (&[VERSION_1], 0, Accepted),
        (&[Certificate { key: RSA, ..VERSION_1 }], 0, Accepted),
        (&[Certificate { key: RSA, digest: "sha1", ..LEAF }], 0, Accepted),
        (&[Certificate { key: P384, digest: "sha512", ..LEAF }], 0, Accepted),
        (&[Certificate { key: P521, ..LEAF_AND_CA }], 0, Accepted),
        (&[Certificate { key: "ed25519", digest: "null", ..LEAF }], 0, Accepted),
        (&[Certificate { key: "rsa-pss", ..LEAF }], 0, Accepted),
        (
            &[Certificate::with(
                "subjectAltName=DNS:localhost\ncertificatePolicies=critical,1.2.3.4",
            )],
            0,
            Accepted,
        ),
        (&[Certificate { key: "rsa:1024", ..LEAF }], 0, Refused("has a weak or unsupported key")),
        (&[Certificate { dates: Dates::Past, ..LEAF }], 0, EXPIRED),
        (&[Certificate { dates: Dates::Future, ..LEAF }], 0, Refused("is not valid yet")),
        (
            &[Certificate::with("subjectAltName=DNS:other.example.org")],
            0,
            Refused("is for another name"),
        ),
        (
            &[Certificate::with("subjectAltName=DNS:localhost\nextendedKeyUsage=clientAuth")],
            0,
            WRONG_USAGE,
        ),
        (&[Certificate::with("basicConstraints=CA:TRUE\nkeyUsage=keyCertSign")], 0, WRONG_USAGE),
        (
            &[Certificate::with("1.2.3.4=critical,ASN1:NULL")],
            0,
            Refused("has an unsupported critical extension"),
        ),
        (&[LEAF_AND_CA], 9, Refused("is not trusted")),
        (&[VERSION_1], 9, Refused("is not trusted")),
    ]);
}

#[test]
#[ignore = "needs curl and openssl"]
fn keys_and_signatures_of_a_ca() {
    let signed = |digest| Certificate { digest, ..LEAF };
    let ca = |key| Certificate { key, ..CA };
    compare(&[
        (&[LEAF, CA], 1, Accepted),
        (&[signed("sha384"), CA], 1, Accepted),
        (&[signed("sha512"), CA], 1, Accepted),
        (&[signed("sha512"), ca(P384)], 1, Accepted),
        (&[LEAF, ca(P521)], 1, Accepted),
        (&[signed("sha384"), ca(P521)], 1, Accepted),
        (&[signed("sha512"), ca(P521)], 1, Accepted),
        (&[signed("sha512"), ca(RSA)], 1, Accepted),
        (&[signed("null"), Certificate { key: "ed25519", digest: "null", ..CA }], 1, Accepted),
        (&[Certificate { key: P521, ..LEAF }, CA], 1, Accepted),
        (&[signed("sha1"), ca(RSA)], 1, Refused("has a weak or unsupported signature")),
        (
            &[
                signed("sha256 -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest"),
                ca(RSA),
            ],
            1,
            Accepted,
        ),
        (
            &[signed("sha256 -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:max"), ca(RSA)],
            1,
            Stricter("has a weak or unsupported signature"),
        ),
        (&[signed("sha224"), CA], 1, Stricter("has a weak or unsupported signature")),
        (&[LEAF, ca("rsa:1024")], 1, Refused("is not trusted")),
    ]);
}

#[test]
#[ignore = "needs curl and openssl"]
fn dates_at_each_level() {
    let old_leaf = Certificate { dates: Dates::Past, ..LEAF };
    let old_ca = Certificate { dates: Dates::Past, ..CA };
    compare(&[
        (&[LEAF, CA, CA], 2, Accepted),
        (&[LEAF, CA, CA], 1, Accepted),
        (&[LEAF, CA, CA], 0, Accepted),
        (&[LEAF, CA, CA], 9, Refused("is not trusted")),
        (&[old_leaf, CA, CA], 2, EXPIRED),
        (&[old_leaf, CA, CA], 0, EXPIRED),
        (&[LEAF, old_ca, CA], 2, EXPIRED_ISSUER),
        (&[LEAF, old_ca, CA], 1, EXPIRED_ISSUER),
        (&[LEAF, old_ca, CA], 0, Stricter("has an expired issuer")),
        (&[LEAF, CA, old_ca], 2, EXPIRED_ISSUER),
        (&[LEAF, CA, old_ca], 1, Accepted),
        (
            &[LEAF, Certificate { dates: Dates::Future, ..CA }],
            1,
            Refused("has an issuer that is not valid yet"),
        ),
    ]);
}

#[test]
#[ignore = "needs curl and openssl"]
fn what_an_issuer_may_sign() {
    let with = Certificate::with;
    let constrained = Refused("violates a constraint of its issuer");
    compare(&[
        (&[LEAF, with("basicConstraints=critical,CA:FALSE"), CA], 1, NOT_CA),
        (&[LEAF, with("basicConstraints=critical,CA:FALSE"), CA], 2, NOT_CA),
        (&[LEAF, LEAF], 1, NOT_CA),
        (&[LEAF, VERSION_1, CA], 1, NOT_CA),
        (&[LEAF, with("keyUsage=keyCertSign")], 1, Accepted),
        (&[LEAF, with("basicConstraints=CA:TRUE\nkeyUsage=digitalSignature")], 1, NOT_CA),
        (&[LEAF, with("basicConstraints=CA:TRUE\nkeyUsage=digitalSignature"), CA], 2, NOT_CA),
        (&[LEAF, with("basicConstraints=CA:TRUE\nextendedKeyUsage=clientAuth")], 1, WRONG_USAGE),
        (&[LEAF, with("basicConstraints=CA:TRUE,pathlen:0")], 1, Accepted),
        (&[LEAF, CA, with("basicConstraints=CA:TRUE,pathlen:0")], 2, constrained),
        (
            &[LEAF, with("basicConstraints=CA:TRUE\nnameConstraints=permitted;DNS:example.org")],
            1,
            constrained,
        ),
        (&[with("subjectAltName=DNS:localhost\nkeyUsage=cRLSign"), CA], 1, WRONG_USAGE),
        (&[with("subjectAltName=DNS:localhost\nnsCertType=client"), CA], 1, WRONG_USAGE),
        (&[LEAF_AND_CA, CA], 1, Stricter("is marked as a CA")),
        (&[LEAF_AND_CA, CA], 0, Accepted),
        (&[with("basicConstraints=CA:FALSE"), CA], 1, Stricter("has no subjectAltName")),
        (&[VERSION_1, CA], 0, Accepted),
    ]);
}

fn compare(rows: &[Row<'_>]) {
    require(&[("curl", "curl"), ("openssl", "openssl")]);
    for (chain, trusted, verdict) in rows {
        let machine = Machine::new();
        Certificate::issue_chain(&machine, chain);
        if *trusted >= chain.len() {
            CA.issue(&machine, *trusted, *trusted);
        }
        // Before TLS 1.3, rustls cannot use an RSA-PSS key, and the server itself refuses to sign
        // with a key for another usage.
        let needs_tls13 = chain[0].key == "rsa-pss" || chain[0].extensions.contains("keyUsage");
        for version in ["-tls1_3", "-tls1_2"].into_iter().take(if needs_tls13 { 1 } else { 2 }) {
            println!("{chain:?}, trusting {trusted}, {version}");
            assert_verdict(&machine, version, &format!("{trusted}.pem"), *verdict);
        }
    }
}

#[test]
#[ignore = "needs curl and openssl"]
fn several_versions_of_one_issuer() {
    require(&[("curl", "curl"), ("openssl", "openssl")]);
    let machine = Machine::new();
    let leaf = Certificate::with(
        "subjectAltName=DNS:localhost\nauthorityKeyIdentifier=keyid,issuer:always",
    );
    Certificate::issue_chain(&machine, &[LEAF, CA, CA]);
    let current = machine.read("1.pem");
    let root = machine.read("2.pem");
    let expired = Certificate { dates: Dates::Past, ..CA }.sign(&machine, 1, 2);
    let self_signed = CA.sign(&machine, 1, 1);
    let renewed = CA.sign(&machine, 1, 2);
    let check = |sent: &[&str], trusted: &[&str], verdict| {
        machine.write("sent.pem", sent.concat());
        machine.write("trusted.pem", trusted.concat());
        assert_verdict(&machine, "-tls1_3", "trusted.pem", verdict);
    };
    check(&[&expired, &current], &[&root], Accepted);
    check(&[], &[&expired, &current], Accepted);
    check(&[&current], &[&root, &expired], Found);
    check(&[&current, &self_signed], &[&root], Accepted);
    check(&[&self_signed, &current], &[&root], Found);
    let restricted = Certificate::with("basicConstraints=CA:TRUE,pathlen:0").sign(&machine, 2, 2);
    machine.write("2.pem", &root);
    check(&[&current], &[&root, &restricted], Accepted);
    check(&[&current], &[&restricted, &root], Found);
    // This certificate names the serial number of `renewed`.
    leaf.sign(&machine, 0, 1);
    check(&[&renewed], &[&root], Accepted);
    check(&[&current], &[&root], Found);
}

/// Serves the machine's chain, and connects without verification, with it, with curl and with the
/// command.
#[track_caller]
fn assert_verdict(machine: &Machine, version: &str, ca_file: &str, verdict: Verdict) {
    let server = Server::start(machine, version);
    assert_eq!(handshake(Verifier::insecure(), server.port), Ok(()));
    let certificates = bruit_tls::pem_certificates(&machine.read(ca_file)).unwrap();
    let ours = handshake(Verifier::with_system_roots(certificates), server.port);
    let summary = ours.as_ref().err().map(Refusal::summary);
    let url = format!("https://localhost:{}", server.port);
    let ca_file = machine.path(ca_file);
    match verdict {
        Accepted => assert_eq!((summary, curl_accepts(&url, &ca_file)), (None, true)),
        Refused(why) => assert_eq!((summary, curl_accepts(&url, &ca_file)), (Some(why), false)),
        Found => assert_eq!(summary, None),
        Stricter(why) => assert_eq!(summary, Some(why)),
    }
    if let Err(refusal) = ours {
        // The end of the text may be the current time.
        let words: String = refusal.to_string().chars().take(40).collect();
        assert_stderr(
            &machine.bruit(&["info", "--agent", &url, "--ca-file", &ca_file]),
            4,
            &[&words],
        );
    }
}

fn handshake(verifier: Arc<Verifier>, port: u16) -> Result<(), Refusal> {
    let config = Arc::new(verifier.client().with_no_client_auth());
    let mut connection =
        rustls::ClientConnection::new(config, "localhost".try_into().unwrap()).unwrap();
    let result = connection.complete_io(&mut TcpStream::connect(("127.0.0.1", port)).unwrap());
    result.map(drop).map_err(|error| {
        bruit_tls::cause(&error).and_then(Refusal::of).unwrap_or_else(|| panic!("{error}")).clone()
    })
}

/// Uses the security level of Debian and of OpenSSL 3.2 and later.
fn curl_accepts(url: &str, ca_file: &str) -> bool {
    let mut curl = Command::new("curl");
    curl.args([
        "-sS4",
        "--noproxy",
        "*",
        "--ciphers",
        "DEFAULT@SECLEVEL=2",
        "--cacert",
        ca_file,
        url,
    ]);
    let out = curl.output().unwrap();
    assert!(matches!(out.status.code(), Some(0 | 35 | 60)), "{out:?}");
    out.status.success()
}
