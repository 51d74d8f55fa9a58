use bruit_proto::{PeerId, Time, Wall};
use bruit_wire::EncryptionConfig;
use std::net::SocketAddr;

/// The driver's clock readings, passed with each call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Now {
    /// The monotonic time. It includes the time for which the machine was
    /// [suspended](crate::Node::resume).
    pub mono: Time,
    /// The wall-clock time.
    pub wall: Wall,
}

/// The configuration of a [`Node`](crate::Node).
#[derive(Clone, Debug)]
pub struct Settings {
    /// The local node's id: [`PeerId::named`] of its name.
    pub id: PeerId,
    /// The seed of all the node's RNGs. In production it comes from the operating system's entropy.
    pub seed: u64,
    /// The cluster label. Packets with another label are rejected.
    pub label: String,
    /// The maximum datagram size in bytes, clamped between [`bruit_wire::MIN_PACKET`] and
    /// [`bruit_wire::MAX_PACKET`]. A message that does not fit is sent alone, in a packet of up to
    /// [`bruit_wire::DEFAULT_PACKET`] bytes.
    pub packet: usize,
    /// The encryption settings for packets and streams, or `None` for plaintext.
    pub encryption: Option<EncryptionConfig>,
    /// The address of the IP multicast group for messages to all nodes on the local link, or `None`
    /// to disable multicast.
    pub group: Option<SocketAddr>,
}

impl Settings {
    /// Returns settings with an empty cluster label, no encryption, and packets of
    /// [`bruit_wire::DEFAULT_PACKET`] bytes.
    pub fn new(id: PeerId, seed: u64) -> Settings {
        Settings {
            id,
            seed,
            label: String::new(),
            packet: bruit_wire::DEFAULT_PACKET,
            encryption: None,
            group: None,
        }
    }

    /// Sets the cluster label.
    pub fn label(mut self, label: impl Into<String>) -> Settings {
        self.label = label.into();
        self
    }

    /// Enables encryption. The session must match the one in the node's record, which is drawn at
    /// each process start.
    pub fn encryption(mut self, encryption: EncryptionConfig) -> Settings {
        self.encryption = Some(encryption);
        self
    }

    /// Sets the IP multicast group.
    pub fn group(mut self, group: SocketAddr) -> Settings {
        self.group = Some(group);
        self
    }

    /// Sets the maximum datagram size, in bytes.
    pub fn packet(mut self, bytes: usize) -> Settings {
        self.packet = bytes;
        self
    }
}
