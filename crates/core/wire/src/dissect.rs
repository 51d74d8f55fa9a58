use crate::encryption::is_encrypted;
use crate::envelope::{Envelope, parts};
use crate::header::{HAS_SENDER, Header, KEY, SENDER_SIZE};
use crate::keys::KeyRing;
use crate::local_session::open;
use bruit_proto::{Malformed, PeerId, Reader};

/// The parts of a captured datagram that can be read without a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Captured<'a> {
    /// A plaintext datagram. Verifying its checksum requires the cluster label and the receiver's
    /// id.
    Open {
        /// Whether it was sent by IP multicast.
        group: bool,
        /// The claimed sender.
        sender: PeerId,
        /// The concatenated messages.
        body: &'a [u8],
    },
    /// The plaintext header of an encrypted datagram.
    Sealed {
        /// Whether it is a hello, which requests the receiver's session and carries no messages.
        hello: bool,
        /// Whether it was sent by IP multicast.
        group: bool,
        /// Whether the ciphertext includes the sender's id.
        named: bool,
        /// The low five bits of the key's id.
        key: u8,
        /// The sender's session, which identifies its process.
        session: u64,
        /// The packet's sequence number within the session.
        counter: u64,
    },
}

impl<'a> Captured<'a> {
    /// Parses a datagram without decrypting or verifying it.
    ///
    /// # Errors
    /// [`Malformed`] if it is not a bruit datagram, or is truncated.
    pub fn read(packet: &'a [u8]) -> Result<Captured<'a>, Malformed> {
        if is_encrypted(packet) {
            let header = Header::read(packet)?;
            let hello = header.is_hello();
            let group = header.is_group();
            let Header { flags, session, counter, .. } = header;
            return Ok(Captured::Sealed {
                hello,
                group,
                named: flags & HAS_SENDER != 0,
                key: flags & KEY,
                session,
                counter,
            });
        }
        let (group, sender, body) = parts(packet)?;
        Ok(Captured::Open { group, sender, body })
    }
}

/// The decrypted contents of a captured datagram.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unsealed {
    /// The sender's id, if it is included. Otherwise the receiver infers it from the session.
    pub sender: Option<PeerId>,
    /// The concatenated messages.
    pub body: Vec<u8>,
}

/// Decrypts a captured datagram, given the cluster's keys and label and the receiver's session.
/// Returns `None` if authentication fails, for example because the datagram is for another session.
///
/// # Errors
/// [`Malformed`] if the datagram is truncated, or its key id matches none of `keys`.
pub fn unseal(
    keys: &KeyRing,
    label: &str,
    receiver: u64,
    packet: &[u8],
) -> Result<Option<Unsealed>, Malformed> {
    let header = Header::read(packet)?;
    let Some(mut text) = open(keys, label.as_bytes(), header, receiver, packet)? else {
        return Ok(None);
    };
    if header.flags & HAS_SENDER == 0 {
        return Ok(Some(Unsealed { sender: None, body: text }));
    }
    let sender = Some(PeerId(Reader::new(&text).u64()?));
    text.drain(..SENDER_SIZE);
    Ok(Some(Unsealed { sender, body: text }))
}

/// Returns whether the checksum of a captured plaintext datagram is valid for `receiver`. Pass
/// [`PeerId::NONE`] for a datagram that was multicast or addressed to a contact.
pub fn verifies(label: &str, receiver: PeerId, packet: &[u8]) -> bool {
    let mut envelope = Envelope::plaintext(label, receiver);
    !is_encrypted(packet)
        && (envelope.open_plaintext(packet).is_ok() || envelope.open_group(packet).is_ok())
}
