//! Decodes datagrams, using the names and sessions found in earlier ones.

use super::Datagram;
use crate::cli::DecodeOptions;
use bruit::KeyRing;
use bruit::capture::{Captured, Note, Unsealed, messages, notes, unseal, verifies};
use bruit::proto::{Malformed, PeerId, Protocol};
use bruit::stacks::Stack;
use bruit::stacks::stack;
use bruit::stacks::swim::{Message as Swim, Update};
use std::collections::BTreeMap;
use std::fmt;

type Message = <Stack as Protocol>::Message;

/// The maximum number of receiver sessions to try per packet. Each attempt takes a few
/// microseconds.
const MAX_SESSIONS: usize = 1_024;
/// The maximum number of node names to remember.
const MAX_NAMES: usize = 65_536;

/// The decoder's state for one capture.
pub(super) struct Reader<'a> {
    keys: Option<KeyRing>,
    label: &'a str,
    names: BTreeMap<PeerId, String>,
    /// The sessions that send in the capture or were given with `--session`, each with its node if
    /// known.
    sessions: BTreeMap<u64, Option<PeerId>>,
}

/// The contents of a datagram.
#[derive(Debug)]
pub(super) struct Decoded {
    pub(super) sender: Option<String>,
    /// For plaintext, whether the checksum matches a known receiver. A decrypted datagram is always
    /// verified.
    pub(super) verified: Option<bool>,
    pub(super) sealed: Option<Sealed>,
    /// The messages, or `None` if the datagram could not be decrypted.
    pub(super) notes: Option<Vec<Note>>,
    pub(super) unreadable: Option<String>,
}

/// The plaintext header of an encrypted datagram.
#[derive(Debug)]
pub(super) struct Sealed {
    pub(super) hello: bool,
    pub(super) group: bool,
    pub(super) key: u8,
    pub(super) key_id: Option<String>,
    pub(super) session: u64,
    pub(super) counter: u64,
}

impl fmt::Display for Sealed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Sealed { hello, group, key, key_id, session, counter } = self;
        let hello = match (hello, group) {
            (true, _) => " hello",
            (false, true) => " multicast",
            (false, false) => "",
        };
        match key_id {
            Some(id) => write!(
                f,
                "encrypted{hello} with key {id}, session {session:016x}, counter {counter}"
            ),
            None => {
                write!(
                    f,
                    "encrypted{hello} with a key id ending in bits {key:05b}, session \
                     {session:016x}, counter {counter}"
                )
            }
        }
    }
}

impl<'a> Reader<'a> {
    pub(super) fn new(
        keys: Option<KeyRing>,
        options: &'a DecodeOptions,
        found: &[Datagram],
    ) -> Reader<'a> {
        let names = options.node.iter().map(|name| (PeerId::named(name), name.clone())).collect();
        let senders = found.iter().filter_map(|one| match Captured::read(&one.bytes) {
            Ok(Captured::Sealed { session, .. }) => Some(session),
            _ => None,
        });
        let mut sessions = BTreeMap::new();
        for session in options.session.iter().copied().chain(senders) {
            if sessions.len() < MAX_SESSIONS {
                sessions.insert(session, None);
            }
        }
        Reader { keys, label: &options.label, names, sessions }
    }

    /// Decodes one datagram.
    ///
    /// # Errors
    /// Fails if it is not a bruit datagram.
    pub(super) fn read(&mut self, packet: &[u8]) -> Result<Decoded, Malformed> {
        match Captured::read(packet)? {
            Captured::Open { sender, body, .. } => {
                let mut decoded = self.decode_body(sender, body);
                decoded.verified = Some(self.verifies(sender, packet));
                Ok(decoded)
            }
            Captured::Sealed { hello, group, key, session, counter, .. } => {
                let id = |keys: &KeyRing| {
                    keys.ids().find(|id| (id.0 & 0x1F) as u8 == key).map(|id| id.to_string())
                };
                let sealed = Sealed {
                    hello,
                    group,
                    key,
                    key_id: self.keys.as_ref().and_then(id),
                    session,
                    counter,
                };
                let decoded = self.decrypt(hello || group, session, packet);
                Ok(Decoded { sealed: Some(sealed), ..decoded })
            }
        }
    }

    fn decrypt(&mut self, has_no_receiver: bool, session: u64, packet: &[u8]) -> Decoded {
        let undecrypted = |why: Option<&str>| Decoded {
            sender: None,
            verified: None,
            sealed: None,
            notes: None,
            unreadable: why.map(str::to_owned),
        };
        let Some(keys) = &self.keys else { return undecrypted(None) };
        let receivers: Vec<u64> =
            if has_no_receiver { vec![0] } else { self.sessions.keys().copied().collect() };
        for receiver in receivers {
            match unseal(keys, self.label, receiver, packet) {
                Ok(Some(Unsealed { sender, body })) => {
                    if let (Some(_), Some(owner)) = (sender, self.sessions.get_mut(&session)) {
                        *owner = sender;
                    }
                    let sender = sender.or_else(|| self.sessions.get(&session).copied().flatten());
                    let mut decoded = self.decode_body(sender.unwrap_or(PeerId::NONE), &body);
                    decoded.verified = Some(true);
                    return decoded;
                }
                Ok(None) => {}
                Err(error) => return undecrypted(Some(error.0)),
            }
        }
        undecrypted(Some(
            "addressed to an unknown session, or with another cluster label: see --session and \
             --label",
        ))
    }

    /// Decodes a plaintext body, after recording any node names that it contains.
    fn decode_body(&mut self, sender: PeerId, body: &[u8]) -> Decoded {
        self.record_names(sender, body);
        let (notes, error) = notes::<Message>(body, &|id| self.name(id));
        let sender = (sender != PeerId::NONE).then(|| self.name(sender));
        let unreadable = error.map(|(at, why)| {
            format!("cannot decode {} bytes at offset {at}: {}", body.len() - at, why.0)
        });
        Decoded { sender, verified: None, sealed: None, notes: Some(notes), unreadable }
    }

    fn name(&self, id: PeerId) -> String {
        self.names
            .get(&id)
            .filter(|name| !name.is_empty())
            .cloned()
            .unwrap_or_else(|| format!("{id:?}"))
    }

    /// Records the names in membership records. An unnamed sender is recorded too, as a candidate
    /// receiver for checksums.
    fn record_names(&mut self, sender: PeerId, body: &[u8]) {
        for message in messages::<Message>(body) {
            let stack::Message::Swim(swim) = message else { continue };
            let (Swim::Update(Update::Alive { record, .. }) | Swim::Join { record, .. }) = swim
            else {
                continue;
            };
            if self.names.len() < MAX_NAMES {
                self.names.insert(record.id(), record.name().to_owned());
            }
        }
        if sender != PeerId::NONE && self.names.len() < MAX_NAMES {
            self.names.entry(sender).or_default();
        }
    }

    fn verifies(&self, sender: PeerId, packet: &[u8]) -> bool {
        let others = self.names.keys().copied().filter(|id| *id != sender);
        std::iter::once(PeerId::NONE)
            .chain(others)
            .any(|receiver| verifies(self.label, receiver, packet))
    }
}
