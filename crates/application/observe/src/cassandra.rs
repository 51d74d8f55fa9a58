//! A client for the gossip of Cassandra 4.0 to 5.0, in messaging versions 12 and 13.
//!
//! The client sends only SYN messages, and never lists itself in them, so no node learns of it. A
//! node sends its ACK on a connection that it opens to the client, which therefore has a listener.

mod client;
pub mod codec;
mod endpoints;
mod exchange;
pub mod fixture;
mod link;
mod listener;
mod session;
mod silence;
mod tls;
mod yaml;

pub use client::{BindError, Client, Config};
pub use endpoints::Endpoints;
pub use exchange::Exchange;
pub use session::NodeSession;
pub use tls::TlsFiles;
pub use yaml::{Yaml, YamlError};

/// The default `storage_port`, on which nodes gossip.
pub const DEFAULT_PORT: u16 = 7000;
/// The partitioner of the stock configuration.
pub const DEFAULT_PARTITIONER: &str = "org.apache.cassandra.dht.Murmur3Partitioner";
