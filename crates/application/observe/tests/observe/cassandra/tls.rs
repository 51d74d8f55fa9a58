//! Internode encryption with mock nodes.

use super::{endpoint, error, healthy, session, start, view};
use bruit_observe::PollError;
use bruit_observe::cassandra::fixture::Node;
use bruit_observe::cassandra::{Client, Config, NodeSession, TlsFiles};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, ExtendedKeyUsagePurpose, IsCa, KeyPair,
};
use tempfile::TempDir;

/// Returns the files of a new authority and of a server certificate from it that names no address.
fn files() -> (TempDir, TlsFiles) {
    let mut authority = CertificateParams::default();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    authority.distinguished_name.push(rcgen::DnType::CommonName, "authority");
    let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate().unwrap()).unwrap();
    let (mut leaf, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
    leaf.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
    let dir = TempDir::new().unwrap();
    let write = |name: &str, text: String| {
        std::fs::write(dir.path().join(name), text).unwrap();
        dir.path().join(name)
    };
    let cert = write("cert.pem", leaf.signed_by(&key, &authority).unwrap().pem());
    let files = TlsFiles {
        cert,
        key: write("key.pem", key.serialize_pem()),
        ca: write("ca.pem", authority.pem()),
        read: |path| std::fs::read_to_string(path),
    };
    (dir, files)
}

async fn connect(
    ours: Option<&TlsFiles>,
    inbound: &TlsFiles,
    outbound: Option<&TlsFiles>,
) -> NodeSession {
    let node = start(
        Node {
            inbound_tls: Some(inbound.clone()),
            outbound_tls: outbound.cloned(),
            ..Node::default()
        },
        healthy,
    )
    .await;
    session(Config { tls: ours.cloned(), ports: 0..=0, ..Config::new("test") }, node).await
}

#[tokio::test]
async fn certificates_need_a_trusted_issuer_but_no_address() {
    let ((_dir, trusted), (_other_dir, other)) = (files(), files());
    assert_eq!(
        view(&mut connect(Some(&trusted), &trusted, Some(&trusted)).await).await.members.len(),
        2
    );
    let error = error(
        &mut connect(Some(&trusted), &other, Some(&other)).await,
        "--tls-ca must hold its issuer",
    )
    .await;
    assert!(matches!(error, PollError::Denied(_)));
}

#[tokio::test]
async fn a_node_that_distrusts_us_when_it_connects_back_is_reported() {
    let ((_dir, trusted), (_other_dir, other)) = (files(), files());
    let distrustful = TlsFiles { ca: other.ca, ..trusted.clone() };
    let error = error(
        &mut connect(Some(&trusted), &trusted, Some(&distrustful)).await,
        "it ended the TLS handshake",
    )
    .await;
    assert!(matches!(error, PollError::Denied(_)));
}

#[tokio::test]
async fn a_reply_with_an_untrusted_certificate_is_ignored() {
    let ((_dir, trusted), (_other_dir, other)) = (files(), files());
    let untrusted = TlsFiles { ca: trusted.ca.clone(), ..other };
    error(
        &mut connect(Some(&trusted), &trusted, Some(&untrusted)).await,
        "its certificate is not accepted",
    )
    .await;
}

#[tokio::test]
async fn tls_in_only_one_direction_is_reported() {
    let (_dir, files) = files();
    let (mut with, mut without) =
        (connect(Some(&files), &files, None).await, connect(None, &files, Some(&files)).await);
    tokio::join!(
        error(&mut with, "connected back without TLS"),
        error(&mut without, "connected back with TLS")
    );
}

#[tokio::test]
async fn unusable_files_are_named() {
    let ((dir, good), (_other_dir, other)) = (files(), files());
    for (files, cause) in [
        (
            TlsFiles { ca: dir.path().join("missing.pem"), ..good.clone() },
            "missing.pem: No such file",
        ),
        (
            TlsFiles { cert: good.key.clone(), ..good.clone() },
            "key.pem: it has no `BEGIN CERTIFICATE`",
        ),
        (
            TlsFiles { key: good.ca.clone(), ..good.clone() },
            "ca.pem: it has no `BEGIN PRIVATE KEY`",
        ),
        (TlsFiles { key: other.key.clone(), ..good.clone() }, "key.pem: it is not the key of"),
    ] {
        let error = Client::bind(
            Config { tls: Some(files), ports: 0..=0, ..Config::new("test") },
            endpoint(1),
        )
        .await
        .err()
        .unwrap()
        .to_string();
        assert!(error.contains(cause), "{error}");
    }
}
