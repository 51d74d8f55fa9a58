//! The payloads of SYN and ACK.

use super::DecodeError;
use super::primitives::{JavaString, Reader, put_address, put_list, put_string};
use crate::MAX_MEMBERS;
use std::net::SocketAddr;

/// The ordinals of the application states that the client interprets.
pub mod key {
    /// The status, in the form that Cassandra 3 reads.
    pub const STATUS: i32 = 0;
    /// The size of the data in bytes.
    pub const LOAD: i32 = 1;
    /// The schema version.
    pub const SCHEMA: i32 = 2;
    /// The data centre.
    pub const DC: i32 = 3;
    /// The rack.
    pub const RACK: i32 = 4;
    /// The release.
    pub const RELEASE_VERSION: i32 = 5;
    /// The identity of the node.
    pub const HOST_ID: i32 = 12;
    /// The tokens.
    pub const TOKENS: i32 = 13;
    /// The status.
    pub const STATUS_WITH_PORT: i32 = 17;
}

/// Longer text is cut off. Only `INDEX_STATUS` is longer in practice, and can have 64 KiB for each
/// endpoint.
const MAX_TEXT: usize = 512;

/// The highest version of an endpoint's state that the sender has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digest {
    /// The endpoint.
    pub endpoint: SocketAddr,
    /// Its generation.
    pub generation: i32,
    /// The highest version of its heartbeat and its values.
    pub version: i32,
}

impl Digest {
    fn read_list(reader: &mut Reader) -> Result<Vec<Digest>, DecodeError> {
        reader.list("endpoints", MAX_MEMBERS, |reader| {
            Ok(Digest {
                endpoint: reader.address()?,
                generation: reader.i32()?,
                version: reader.i32()?,
            })
        })
    }

    fn put(&self, out: &mut Vec<u8>) {
        put_address(out, self.endpoint);
        out.extend(self.generation.to_be_bytes());
        out.extend(self.version.to_be_bytes());
    }
}

/// A request for the states that are newer than the digests, or for all states if there are no
/// digests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Syn {
    /// The cluster name, which must equal the receiver's.
    pub cluster: String,
    /// The class name of the partitioner, which must equal the receiver's.
    pub partitioner: String,
    /// The versions that the sender has.
    pub digests: Vec<Digest>,
}

impl Syn {
    /// Returns the encoded payload.
    ///
    /// # Panics
    /// If a name takes more than 65,535 bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        put_string(&mut out, self.cluster.encode_utf16());
        put_string(&mut out, self.partitioner.encode_utf16());
        put_list(&mut out, &self.digests, Digest::put);
        out
    }

    /// Decodes a payload.
    pub fn decode(payload: &[u8]) -> Result<Syn, DecodeError> {
        let mut reader = Reader(payload);
        let cluster = reader.java_string()?.chars().collect();
        let partitioner = reader.java_string()?.chars().collect();
        Ok(Syn { cluster, partitioner, digests: Digest::read_list(&mut reader)? })
    }
}

/// The content of an application state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// Text. Beyond 512 bytes, it is cut off and ends in an ellipsis.
    Text(String),
    /// The number of tokens. The tokens themselves, about 5 KB for each endpoint, are discarded.
    Tokens(usize),
}

/// An application state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionedValue {
    /// Its ordinal; see [`key`].
    pub key: i32,
    /// Its content.
    pub value: Value,
    /// Its version.
    pub version: i32,
}

impl VersionedValue {
    fn read(reader: &mut Reader) -> Result<VersionedValue, DecodeError> {
        let key = reader.i32()?;
        let string = reader.java_string()?;
        let value = if key == key::TOKENS {
            Value::Tokens(count_tokens(string))
        } else {
            Value::Text(shorten(string))
        };
        Ok(VersionedValue { key, value, version: reader.i32()? })
    }

    fn put(&self, out: &mut Vec<u8>) {
        out.extend(self.key.to_be_bytes());
        match &self.value {
            Value::Text(text) => put_string(out, text.encode_utf16()),
            Value::Tokens(count) => {
                put_string(out, invent_tokens(*count).into_iter().map(u16::from))
            }
        }
        out.extend(self.version.to_be_bytes());
    }
}

fn shorten(string: JavaString) -> String {
    let mut text = String::new();
    for character in string.chars() {
        if text.len() + character.len_utf8() > MAX_TEXT {
            text.push('…');
            break;
        }
        text.push(character);
    }
    text
}

/// Counts the complete tokens in a string that has one character for each byte. Each token follows
/// its 32-bit length, and a length of zero ends the list.
fn count_tokens(mut bytes: JavaString) -> usize {
    let mut skip_token = || {
        let len =
            (0..4).try_fold(0, |len, _| Some((len << 8) | usize::from(bytes.next()? as u8)))?;
        bytes.nth(len.checked_sub(1)?)
    };
    std::iter::from_fn(&mut skip_token).count()
}

/// Returns a list of evenly spread Murmur3 tokens.
fn invent_tokens(count: usize) -> Vec<u8> {
    let mut out = Vec::new();
    for index in 1..=count as u64 {
        out.extend_from_slice(&8_u32.to_be_bytes());
        out.extend_from_slice(&index.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes());
    }
    out.extend_from_slice(&[0; 4]);
    out
}

/// The state of an endpoint, or the part of it that is newer than a digest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndpointState {
    /// The endpoint.
    pub endpoint: SocketAddr,
    /// Its generation.
    pub generation: i32,
    /// The version of its heartbeat.
    pub heartbeat: i32,
    /// Its application states.
    pub values: Vec<VersionedValue>,
}

impl EndpointState {
    /// The most application states of an endpoint. Cassandra 5.0 defines 31.
    pub const MAX_VALUES: usize = 64;

    /// Returns the value of an application state.
    pub fn get(&self, key: i32) -> Option<&Value> {
        self.values.iter().find(|value| value.key == key).map(|value| &value.value)
    }

    fn read(reader: &mut Reader) -> Result<EndpointState, DecodeError> {
        let endpoint = reader.address()?;
        let generation = reader.i32()?;
        let heartbeat = reader.i32()?;
        let values = reader.list("application states", Self::MAX_VALUES, VersionedValue::read)?;
        Ok(EndpointState { endpoint, generation, heartbeat, values })
    }

    fn put(&self, out: &mut Vec<u8>) {
        put_address(out, self.endpoint);
        out.extend(self.generation.to_be_bytes());
        out.extend(self.heartbeat.to_be_bytes());
        put_list(out, &self.values, VersionedValue::put);
    }
}

/// The reply to a [`Syn`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ack {
    /// The endpoints of which the sender has an older state than the SYN listed, or none.
    pub requests: Vec<Digest>,
    /// The states that are newer than the SYN listed.
    pub states: Vec<EndpointState>,
}

impl Ack {
    /// Returns the encoded payload, for a mock node. The tokens are invented.
    ///
    /// # Panics
    /// If a value takes more than 65,535 bytes, as about 3,400 tokens do.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        put_list(&mut out, &self.requests, Digest::put);
        put_list(&mut out, &self.states, EndpointState::put);
        out
    }

    /// Decodes a payload.
    pub fn decode(payload: &[u8]) -> Result<Ack, DecodeError> {
        let mut reader = Reader(payload);
        Ok(Ack {
            requests: Digest::read_list(&mut reader)?,
            states: reader.list("endpoints", MAX_MEMBERS, EndpointState::read)?,
        })
    }
}
