//! A SYN and its ACK in the notation of `bruit state trace`.

use super::codec::{Ack, Digest, EndpointState, Value, key};
use super::endpoints::{state_name, text};
use serde::Serialize;
use std::fmt::{self, Write};
use std::net::SocketAddr;

/// A SYN that was sent to a node, and the node's ACK. There is no ACK2, because the client never
/// sends state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Exchange {
    /// The node.
    pub node: SocketAddr,
    /// The digests of the SYN, as `endpoint:generation:version`. A SYN without digests requests all
    /// states.
    pub syn: Vec<String>,
    /// The requests of the ACK, followed by its states as
    /// `endpoint:generation KEY=value:version heartbeat:version`.
    pub ack: Vec<String>,
}

impl Exchange {
    /// Describes the digests that were sent to `node`, and its reply.
    pub fn new(node: SocketAddr, syn: &[Digest], ack: &Ack) -> Exchange {
        let ack = ack.requests.iter().map(digest).chain(ack.states.iter().map(state));
        Exchange { node, syn: syn.iter().map(digest).collect(), ack: ack.collect() }
    }
}

/// Writes three lines without a final newline. Characters that are not printable are escaped.
impl fmt::Display for Exchange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "with {}", self.node)?;
        for (step, items, empty) in
            [("syn", &self.syn, "(no digests: requests all states)"), ("ack", &self.ack, "(empty)")]
        {
            write!(f, "\n{step:<4} ")?;
            let line = if items.is_empty() { empty.to_owned() } else { items.join(" ") };
            for character in line.chars() {
                match character {
                    ' '..='~' => f.write_char(character)?,
                    _ => write!(f, "{}", character.escape_debug())?,
                }
            }
        }
        Ok(())
    }
}

fn digest(digest: &Digest) -> String {
    format!("{}:{}:{}", digest.endpoint, digest.generation, digest.version)
}

fn state(state: &EndpointState) -> String {
    let release = text(state, key::RELEASE_VERSION);
    let mut words = vec![format!("{}:{}", state.endpoint, state.generation)];
    words.extend(state.values.iter().map(|value| match &value.value {
        Value::Text(text) => format!("{}={text}:{}", state_name(value.key, release), value.version),
        Value::Tokens(count) => format!("TOKENS=<{count}>:{}", value.version),
    }));
    words.push(format!("heartbeat:{}", state.heartbeat));
    words.join(" ")
}
