//! Error types.
//!
//! Each message includes its cause, so [`source`](std::error::Error::source) does not return the
//! cause again; an error chain would print it twice. Spelling the field `r#source` stops thiserror
//! from treating it as the source.
//!
//! A variant depends on a cargo feature only if the type that it contains does. A new feature
//! defines its errors in its own module.

use bruit_proto::BadRecord;
use bruit_stacks::kv::MergeEffect;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::path::PathBuf;

/// An error from starting a node. No socket or task is left behind.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The named feature requires full membership, but the node is configured for partial
    /// membership.
    #[error(
        "{0} requires full membership, but this node uses partial membership; disable it or \
         change the membership mode"
    )]
    Partial(&'static str),
    /// There are too many services, or one is too large.
    #[cfg(feature = "service")]
    #[error(transparent)]
    Service(#[from] bruit_stacks::service::ServiceError),
    /// A key of [`Builder::state_key`](crate::Builder::state_key) was refused.
    #[cfg(feature = "state")]
    #[error("cannot set the initial key {key:?}: {source}")]
    StateKey {
        /// The name of the key.
        key: String,
        /// The reason.
        r#source: Box<CallError>,
    },
    /// The bind address cannot be parsed or resolved.
    #[error(
        "cannot resolve the bind address {address:?} ({source}); expected host:port, such as \
         0.0.0.0:7946"
    )]
    Resolve {
        /// The configured bind address.
        address: String,
        /// The resolver's error.
        r#source: io::Error,
    },
    /// Another process is using the port.
    #[error(
        "{address} is in use by another process (UDP or TCP); stop it, or bind another port (port \
         0 selects a free one)"
    )]
    InUse {
        /// The address that could not be bound.
        address: SocketAddr,
    },
    /// No local interface has the bind address.
    #[error(
        "{address} is not an address of this machine; bind a local address, or bind 0.0.0.0 and \
         advertise this one"
    )]
    NotOurs {
        /// The address that could not be bound.
        address: SocketAddr,
    },
    /// The operating system denied permission to bind the address.
    #[error("no permission to bind {address}: ports below 1024 are privileged; use a higher port")]
    Forbidden {
        /// The address that could not be bound.
        address: SocketAddr,
    },
    /// Binding failed for another reason.
    #[error("cannot bind {address}: {source}")]
    Socket {
        /// The address that could not be bound.
        address: SocketAddr,
        /// The operating system's error.
        r#source: io::Error,
    },
    /// The multicast group is not a multicast address.
    #[error(
        "{group} is not an IP multicast address; use one in 224.0.0.0 to 239.255.255.255, such as \
         239.77.0.1:7947, or in ff00::/8"
    )]
    NoGroup {
        /// The configured group.
        group: SocketAddr,
    },
    /// A multicast group is set together with [`Transport::Tcp`](crate::Transport::Tcp).
    #[error("IP multicast needs UDP, but the transport is TCP; remove the multicast group")]
    MulticastWithoutUdp,
    /// The multicast group cannot be joined on the link of the bound address.
    #[error(
        "cannot join the multicast group {group} from {bound}: {source}; bind an address of the \
         intended interface, in the group's address family and with a different port; a group in \
         ff02::/16 needs the interface index, as in [ff02::77%2]:7947"
    )]
    Group {
        /// The configured group.
        group: SocketAddr,
        /// The bound address.
        bound: SocketAddr,
        /// The operating system's error.
        r#source: io::Error,
    },
    /// The node is bound to all interfaces, and no route selects an address to advertise.
    #[error(
        "bound to {bound}, but there is no route to a seed and no default route to take an \
         address from; set the address to advertise"
    )]
    NoAddress {
        /// The bound address.
        bound: SocketAddr,
    },
    /// The node is to advertise its address in a network, and is bound to no address there.
    #[error(
        "bound to {bound}, which receives nothing in the advertised network {network}; bind an \
         address in it, or all interfaces (0.0.0.0 for IPv4, [::] for both families)"
    )]
    NetworkNotBound {
        /// The bound address.
        bound: SocketAddr,
        /// The configured network.
        network: ipnet::IpNet,
    },
    /// There is no encryption key, although encryption was requested or the node is bound to a
    /// non-loopback address.
    #[error(
        "bound to {bound} without an encryption key; set a key file (`bruit keys generate` \
         creates one), bind a loopback address, or allow plaintext by turning encryption off"
    )]
    NoKey {
        /// The bound address.
        bound: SocketAddr,
    },
    /// The key file is unreadable or invalid.
    #[error(transparent)]
    Keys(#[from] KeyFileError),
    /// [`Builder::key_rotation`](crate::Builder::key_rotation) lacks the setting that the text
    /// describes.
    #[error("key rotation requires {0}")]
    KeyRotation(&'static str),
    /// The keys that a rotation has stored in the data directory are unreadable or damaged.
    #[error("cannot use the key ring {}: {why}", path.display())]
    StoredKeys {
        /// The file.
        path: PathBuf,
        /// The cause, which never includes the file's contents.
        why: String,
    },
    /// Another process has locked the data directory.
    #[error(
        "data directory {path:?} is in use ({source}); each node needs its own: stop that process \
         or use another directory"
    )]
    DataInUse {
        /// The configured data directory.
        path: PathBuf,
        /// The error that names the other process.
        r#source: io::Error,
    },
    /// A newer version of bruit wrote to the data directory. The directory was not modified.
    #[error(
        "data directory {path:?} was written by a later version than this one ({}): {why}; run \
         that version again, or use another directory",
        env!("CARGO_PKG_VERSION")
    )]
    DataLater {
        /// The configured data directory.
        path: PathBuf,
        /// The file that has an unsupported format, and the details.
        why: String,
    },
    /// The data directory cannot be created, read or written.
    #[error("data directory {path:?}: {source}")]
    Data {
        /// The configured data directory.
        path: PathBuf,
        /// The operating system's error.
        r#source: io::Error,
    },
    /// The node's name, addresses or tags exceed their limits.
    #[error(transparent)]
    Record(#[from] BadRecord),
    /// The event configuration is invalid.
    #[error(transparent)]
    Events(#[from] bruit_stacks::events::BadConfig),
    /// The endpoint state configuration is invalid.
    #[cfg(feature = "state")]
    #[error(transparent)]
    State(#[from] bruit_stacks::state::BadConfig),
    /// The key-value store configuration is invalid.
    #[error("invalid key-value store configuration: {0}")]
    Kv(String),
    /// The aggregate configuration is invalid.
    #[error("invalid aggregate configuration: {0}")]
    Aggregate(String),
    /// The configuration of counters is invalid.
    #[cfg(feature = "counters")]
    #[error("invalid configuration of counters: {0}")]
    Counters(String),
    /// The node's zone name is too long.
    #[cfg(feature = "ring")]
    #[error(transparent)]
    Zone(#[from] bruit_stacks::ring_membership::ZoneTooLong),
    /// The operating system could not provide entropy for the random seed and the session id.
    #[error("cannot get entropy from the operating system: {0}")]
    Entropy(String),
    /// [Manual bootstrap](crate::Builder::bootstrap) lacks the setting that the text describes.
    #[error("manual bootstrap requires {0}")]
    ManualBootstrap(&'static str),
}

impl StartError {
    pub(crate) fn binding(address: SocketAddr, source: io::Error) -> StartError {
        match source.kind() {
            ErrorKind::AddrInUse => StartError::InUse { address },
            ErrorKind::AddrNotAvailable => StartError::NotOurs { address },
            ErrorKind::PermissionDenied => StartError::Forbidden { address },
            _ => StartError::Socket { address, source },
        }
    }
}

/// An error from reading an encryption key file.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum KeyFileError {
    /// The file cannot be read, or is not valid text.
    #[error("cannot read key file {path:?}: {source}")]
    Unreadable {
        /// The path of the key file.
        path: PathBuf,
        /// The operating system's error.
        r#source: io::Error,
    },
    /// The file's contents are invalid.
    #[error("key file {path:?}: {source}")]
    Bad {
        /// The path of the key file.
        path: PathBuf,
        /// The parse error, which never includes key material.
        r#source: bruit_node::BadKeys,
    },
}

/// The call had no effect because the node has left the cluster, was stopped, or its runtime has
/// shut down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the node has stopped")]
pub struct Stopped;

/// An error from [`Node::join`](crate::Node::join). The node keeps running, and retries the seeds
/// while it has no peers.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum JoinError {
    /// No seed could be resolved. The error describes the first one.
    #[error("cannot resolve seed {seed:?} ({source}); expected the host:port of a running node")]
    Resolve {
        /// The seed as it was passed in.
        seed: String,
        /// The resolver's error.
        r#source: io::Error,
    },
    /// Every seed was unreachable or rejected this node.
    #[error("cannot join through any seed: {seeds}")]
    Unreachable {
        /// Each seed with the reason for its failure, followed by a suggested remedy.
        seeds: String,
    },
    /// Another running node in the cluster has the same name.
    #[error(
        "another running node is called {name:?}; stop it, or start this node under another name"
    )]
    NameTaken {
        /// This node's name.
        name: String,
    },
    /// The node stopped during the join.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

/// An error from a call to a running node. Unless a variant states otherwise, the call had no
/// effect.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// The named operation requires full membership, but the node uses partial membership.
    #[error("{0} requires full membership, but this node uses partial membership")]
    Partial(&'static str),
    /// The call concerns all members, but the node has not found its cluster or is cut off from it.
    #[error(
        "this node is not in contact with its cluster: {wait}{hint}",
        wait = .0,
        hint = remedy(*.0)
    )]
    NoCluster(bruit_stacks::lifecycle::Wait),
    /// The membership protocol rejected the call.
    #[error(transparent)]
    Membership(#[from] bruit_stacks::swim::Refused),
    /// The event is invalid.
    #[error(transparent)]
    Event(#[from] bruit_stacks::events::Refused),
    /// The cluster's event rate stayed above the limit for reliable delivery for the five seconds
    /// that the call waited.
    #[error(
        "too many events: sending this one could evict events that some members have not \
         received; try again in a second"
    )]
    TooManyEvents,
    /// A whole window of this node's events has reached no other member, and none is live. The node
    /// keeps those events, and accepts no more until a member returns or all are removed.
    #[error(
        "the event is refused, because a whole window of events waits for missing members ({}); \
         restore contact with one, or, if they are gone for good, give those events up by removing \
         the members with force-leave",
        abridged(missing)
    )]
    EventsUnconfirmed {
        /// The sorted names of the missing members.
        missing: Vec<std::sync::Arc<str>>,
    },
    /// The event was sent, but the disk is full or hangs, and no other member has confirmed the
    /// event within five seconds. It is still delivered unless the node stops first.
    #[error(
        "the event was sent, but neither the disk nor another member has confirmed it; it is lost \
         if this node stops now"
    )]
    EventNotSaved,
    /// Encryption was requested without a key.
    #[error("encryption requires a key; set a key file, or turn encryption off")]
    NoKey,
    /// The history rejected the entry.
    #[error(transparent)]
    History(#[from] bruit_stacks::history::Refused),
    /// Endpoint state rejected the call.
    #[cfg(feature = "state")]
    #[error(transparent)]
    State(#[from] bruit_stacks::state::Refused),
    /// A key could not be removed from endpoint state.
    #[cfg(feature = "state")]
    #[error(transparent)]
    NotRemoved(#[from] bruit_stacks::state::NotRemoved),
    /// The write or removal would change a key of endpoint state that a protocol uses.
    #[cfg(feature = "state")]
    #[error(
        "cannot change state key {0}: it is reserved, because nodes announce a protocol or \
         service with it; use another name"
    )]
    ReservedKey(bruit_stacks::state::Key),
    /// Endpoint state is not enabled on this node.
    #[error("endpoint state is not enabled; call `Builder::enable_state`")]
    NoState,
    /// The aggregation protocol rejected the call.
    #[error(transparent)]
    Aggregate(#[from] bruit_stacks::aggregate::Refused),
    /// No queried member has the gauge.
    #[error("no queried member has a gauge named {name:?}; existing gauges: {known}")]
    NoNumber {
        /// The name of the requested gauge.
        name: String,
        /// The names of the existing gauges, separated by commas.
        known: String,
    },
    /// Aggregates are not enabled on this node.
    #[error("aggregates are not enabled; call `Builder::aggregate`")]
    NoAggregate,
    /// The key-value store rejected the call.
    #[error(transparent)]
    Kv(#[from] bruit_stacks::kv::Refused),
    /// The options of a write cannot be applied.
    #[cfg(feature = "kv")]
    #[error(transparent)]
    InvalidWrite(#[from] super::write::InvalidWrite),
    /// The write was applied, but too few nodes acknowledged it before the timeout or a disk
    /// failed. It is not rolled back.
    #[cfg(feature = "kv")]
    #[error(
        "write applied, but only {} of {wanted} nodes acknowledged it{}: a disk is full, a node is \
         unreachable, or the cluster has fewer replicas (those with a data directory count first, \
         and alone if the writer has one); it is not rolled back",
        if written.durability.nodes() < *wanted { written.durability.nodes() } else { written.durability.disks },
        if written.durability.nodes() < *wanted { "" } else { " from a disk" }
    )]
    TooFewAcks {
        /// The write's version, and the number of nodes that have stored it.
        written: super::write::Written,
        /// The number of acknowledgements that the write required.
        wanted: u32,
    },
    /// No other replica confirmed this node's data in time. The node still runs, and accepts writes
    /// again.
    #[error(
        "no other replica confirmed this node's key-value data within {timeout:?}; leaving now \
         may lose acknowledged writes"
    )]
    NotHandedOver {
        /// How long the node waited.
        timeout: std::time::Duration,
    },
    /// No other node confirmed an event of this node in time. The node still runs, and sends it
    /// when it reaches its cluster.
    #[error(
        "no other node confirmed an event of this node within {timeout:?}; leaving now may lose \
         the event"
    )]
    EventsNotHandedOver {
        /// How long the node waited.
        timeout: std::time::Duration,
    },
    /// The key-value store is not enabled on this node.
    #[error("the key-value store is not enabled; call `Builder::kv`")]
    NoKv,
    /// A snapshot was asked for a key that does not start with its prefix.
    #[error("the key {key:?} is outside the snapshot of {prefix:?}: give the whole key")]
    OutsideSnapshot {
        /// The key.
        key: String,
        /// The prefix of the snapshot.
        prefix: String,
    },
    /// The node is not ready for traffic, for this reason.
    #[error("the node is not ready: {0}")]
    NotReady(bruit_stacks::lifecycle::Unready),
    /// The node has given up its ring slots before their data was handed over.
    #[error("the data of this node's ring slots was not handed over within {timeout:?}")]
    SlotsNotHandedOver {
        /// The time that was allowed.
        timeout: std::time::Duration,
    },
    /// No member of the ring owns any keys.
    #[cfg(feature = "ring")]
    #[error(transparent)]
    Unowned(#[from] bruit_stacks::ring_membership::Unowned),
    /// The ring is not enabled on this node.
    #[error("the ring is not enabled on this node; call `Builder::ring`")]
    NoRing,
    /// The ring has no member with this name.
    #[error("no member of the ring is called {0:?}")]
    NotInRing(String),
    /// The node's zone name is too long.
    #[cfg(feature = "ring")]
    #[error(transparent)]
    Zone(#[from] bruit_stacks::ring_membership::ZoneTooLong),
    /// A direct message was not acknowledged.
    #[error(transparent)]
    Undelivered(#[from] bruit_stacks::unicast::Undelivered),
    /// The history entry could not be written to disk.
    #[error("cannot write the history entry to disk; check whether the disk is full")]
    NotRecorded,
    /// The node has stopped.
    #[error(transparent)]
    Stopped(#[from] Stopped),
    /// A merge would have accepted a copy that is still arriving.
    #[error("a complete replica is still sending this node its copy; wait until that has arrived")]
    MergeWhileCopying,
    /// A merge would have created or merged a cluster with manual bootstrap.
    #[error(
        "with manual bootstrap, a merge neither creates a cluster nor merges two; use `bruit init` \
         for a first start, or switch both clusters to `bootstrap = \"auto\"` to merge them"
    )]
    MergeWhileManual,
    /// A merge would have accepted an empty replica, although complete ones exist and have diverged.
    #[error("the complete replicas have diverged, and this node has no copy; merge on one of them")]
    MergeWhileDiverged,
}

impl CallError {
    /// Returns the error of a merge with this effect.
    #[doc(hidden)]
    pub fn of_merge(effect: MergeEffect) -> Option<CallError> {
        match effect {
            MergeEffect::RefusedWhileCopying => Some(CallError::MergeWhileCopying),
            MergeEffect::RefusedWhileManual => Some(CallError::MergeWhileManual),
            MergeEffect::RefusedWhileDiverged => Some(CallError::MergeWhileDiverged),
            _ => None,
        }
    }
}

/// Lists the first few names.
fn abridged(names: &[std::sync::Arc<str>]) -> String {
    const LISTED: usize = 5;
    match names.len().checked_sub(LISTED) {
        Some(more @ 1..) => format!("{} and {more} more", names[..LISTED].join(", ")),
        _ => names.join(", "),
    }
}

fn remedy(wait: bruit_stacks::lifecycle::Wait) -> &'static str {
    use bruit_stacks::lifecycle::Wait;
    match wait {
        Wait::Seeds => "; check that it is running, and that UDP and TCP reach it",
        Wait::Lookup => "; check the seeds and DNS",
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::error::Error;

    #[test]
    fn error_chain_names_each_cause_once() {
        let cause = || io::Error::other("the cause");
        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        let path = PathBuf::from("a");
        let all: [Box<dyn Error>; 9] = [
            Box::new(StartError::Resolve { address: "a".into(), source: cause() }),
            Box::new(StartError::Socket { address, source: cause() }),
            Box::new(StartError::Group { group: address, bound: address, source: cause() }),
            Box::new(StartError::DataInUse { path: path.clone(), source: cause() }),
            Box::new(StartError::Data { path: path.clone(), source: cause() }),
            Box::new(StartError::Keys(KeyFileError::Unreadable {
                path: path.clone(),
                source: cause(),
            })),
            Box::new(KeyFileError::Unreadable { path, source: cause() }),
            Box::new(JoinError::Resolve { seed: "a".into(), source: cause() }),
            Box::new(StartError::Entropy("the cause".into())),
        ];
        for error in all {
            let (mut text, mut next) = (String::new(), Some(&*error));
            while let Some(error) = next {
                text += &format!("{error}\n");
                next = error.source();
            }
            assert_eq!(text.matches("the cause").count(), 1, "{text}");
        }
    }
}
