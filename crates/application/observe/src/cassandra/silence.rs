//! Explains why a node gave no answer.

use super::client::Shared;
use super::codec::{MAX_VERSION, MIN_VERSION};
use super::link::HandshakeError;
use super::listener::Refusal;
use crate::PollError;
use std::io::ErrorKind;
use std::sync::atomic::Ordering;

const TLS_FLAGS: &str = "--tls-cert, --tls-key and --tls-ca";
const UNTRUSTED: &str =
    "it does not trust our certificate, which it checks even without require_client_auth";

/// Explains why our connection to a node failed.
pub(super) fn handshake_failed(shared: &Shared, error: HandshakeError) -> PollError {
    let error = match error {
        HandshakeError::Connect(error) => {
            return PollError::Unreachable(format!("cannot connect: {error}"));
        }
        HandshakeError::Version(version) => {
            return PollError::Protocol(format!(
                "it uses messaging version {version}; only {MIN_VERSION} and {MAX_VERSION} \
                 (Cassandra 4.0 to 5.0) are supported"
            ));
        }
        HandshakeError::TlsRequired => {
            return PollError::Denied(format!("it requires TLS; give {TLS_FLAGS}"));
        }
        HandshakeError::OtherProtocol => {
            return PollError::Protocol(
                "it does not speak Cassandra's internode protocol; use the node's storage_port"
                    .into(),
            );
        }
        HandshakeError::Io(error) => error,
    };
    if let Some(cause) = bruit_tls::cause(&error) {
        return tls_failed(cause);
    }
    // Once the settings have worked, a node that closes the connection is more likely to be
    // stopping.
    if error.kind() == ErrorKind::TimedOut || shared.confirmed.load(Ordering::Relaxed) {
        return PollError::Unreachable(format!("the handshake failed: {error}"));
    }
    let cause = match shared.tls {
        Some(_) => {
            format!("it does not use TLS (omit {TLS_FLAGS}), it does not trust our certificate")
        }
        None => format!("it requires TLS (give {TLS_FLAGS})"),
    };
    PollError::Denied(format!(
        "it closed the connection during the handshake: {cause}, or this is not its storage_port"
    ))
}

fn tls_failed(error: &rustls::Error) -> PollError {
    if let Some(refusal) = bruit_tls::Refusal::of(error) {
        let remedy = if *refusal == bruit_tls::Refusal::UnknownIssuer {
            "; --tls-ca must hold its issuer"
        } else {
            ""
        };
        return PollError::Denied(format!("its certificate is not accepted: {refusal}{remedy}"));
    }
    PollError::Denied(match error {
        rustls::Error::AlertReceived(alert) => format!(
            "it ended the TLS handshake ({alert:?}): {UNTRUSTED}, or it has no cipher in common \
             with us; add the issuer of --tls-cert to its truststore"
        ),
        _ => format!("the TLS handshake failed: {}", bruit_tls::describe(error)),
    })
}

/// Explains a connection that a node opened for its reply and that we could not use.
pub(super) fn refused(refusal: Refusal) -> PollError {
    match refusal {
        Refusal::TlsRequired => {
            PollError::Denied(format!("it connected back with TLS; give {TLS_FLAGS}"))
        }
        Refusal::Tls(error) => tls_failed(&error),
        Refusal::Unencrypted(_) => PollError::Unreachable(format!(
            "it connected back without TLS, so its reply was ignored; omit {TLS_FLAGS}"
        )),
        Refusal::NotAsked(address) => PollError::Unreachable(format!(
            "no reply from this address, but a node connected back as {address}; name a node by \
             its broadcast address"
        )),
    }
}

/// Explains the silence of a node that has accepted our request. A node connects back only to
/// deliver a reply, so one that has done so agrees with all our settings.
pub(super) fn no_reply(shared: &Shared, connected_back: bool) -> PollError {
    let Shared { cluster, partitioner, advertised, .. } = shared;
    PollError::Unreachable(if connected_back {
        "no reply, although it has connected back before; it is paused, overloaded or cut off, or \
         its gossip is disabled"
            .into()
    } else {
        let certificate = match shared.tls {
            Some(_) => UNTRUSTED.to_owned(),
            None => format!(
                "it uses TLS and does not trust us without a certificate (give {TLS_FLAGS})"
            ),
        };
        let hint = if shared.confirmed.load(Ordering::Relaxed) {
            "; another node has replied, so the first is likely"
        } else {
            ""
        };
        format!(
            "it accepted the request but did not connect back: either it cannot reach us at \
             {advertised} (set --advertise); or its cluster name is not {cluster:?} or its \
             partitioner is not {partitioner} (give the path of its cassandra.yaml); or \
             {certificate}{hint}"
        )
    })
}
