use bruit_data_structures::Hlc;
use bruit_proto::varint_size;
use std::fmt;
use std::sync::Arc;

/// A key of endpoint state: either a node's own key, or a shared key in a cluster-wide namespace.
#[doc(alias = "ApplicationState")]
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Key {
    /// The namespace; empty for a node's own keys.
    pub namespace: Arc<str>,
    /// The name of the key.
    pub name: Arc<str>,
}

impl Key {
    /// The maximum length of a namespace and of a name, in bytes of UTF-8.
    pub const MAX: usize = 64;

    /// Creates a node's own key, which only that node can write.
    pub fn own(name: &str) -> Key {
        Key { namespace: "".into(), name: name.into() }
    }

    /// Creates a shared key, which any node can write. The last write wins.
    pub fn shared(namespace: &str, name: &str) -> Key {
        Key { namespace: namespace.into(), name: name.into() }
    }

    /// Returns whether this is a shared key.
    pub fn is_shared(&self) -> bool {
        !self.namespace.is_empty()
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_shared() {
            write!(f, "{}/{}", self.namespace, self.name)
        } else {
            f.write_str(&self.name)
        }
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

/// A published value and its version.
#[doc(alias = "VersionedValue")]
#[derive(Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Value {
    /// The text of the value.
    pub value: Arc<str>,
    /// The version within the owner's generation. Heartbeats and values share one counter.
    pub version: u64,
    /// For a shared key, the timestamp of the write, which determines the latest value.
    pub stamp: Option<Hlc>,
}

impl Value {
    /// The upper bound of [`Config::value`](crate::Config::value), in bytes. With the longest key,
    /// lengths, version and timestamp, a value takes 800 + 128 + 4 + 7 + 8 = 947 bytes. With a
    /// message header of 26 bytes, a delta header of 37 and an end of 24, it fits into the smallest
    /// allowed packet, [`Config::MIN_PACKET`](crate::Config::MIN_PACKET).
    pub const MAX: usize = 800;

    /// Returns the encoded size of this value together with `key`.
    pub(crate) fn size(&self, key: &Key) -> usize {
        let text = |n: usize| varint_size(n as u64) + n;
        let stamp = if key.is_shared() { 8 } else { 0 };
        text(key.namespace.len())
            + text(key.name.len())
            + varint_size(self.version)
            + stamp
            + text(self.value.len())
    }
}

impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}:{}", self.value, self.version)?;
        self.stamp.iter().try_for_each(|stamp| write!(f, "@{stamp:?}"))
    }
}
