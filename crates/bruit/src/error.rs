//! Each error's text names its cause, so [`source`](std::error::Error::source) does not give it again: whoever prints a chain
//! would print it twice. `r#source` is what keeps thiserror from it.

use bruit_proto::BadRecord;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::path::PathBuf;

/// Why a node did not start. Nothing is left behind: no socket, no task.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// A node that is to know its neighbours alone was given the settings of something that needs all members.
    #[error("{0} needs all members, and this node is to know its neighbours alone: leave it out, or take another membership")]
    Partial(&'static str),
    /// The address to bind is no address.
    #[error("cannot resolve {address:?} ({source}): give host:port, as in 0.0.0.0:7946")]
    Resolve {
        /// As it was given.
        address: String,
        /// What the resolver said.
        r#source: io::Error,
    },
    /// Somebody else has the port.
    #[error(
        "{address} is in use by another process, on UDP or TCP: stop that one, or bind another port (port 0 takes a free one)"
    )]
    InUse {
        /// As it was tried.
        address: SocketAddr,
    },
    /// No interface has the address.
    #[error("{address} is not an address of this machine: bind one that is, or 0.0.0.0 and advertise this one")]
    NotOurs {
        /// As it was tried.
        address: SocketAddr,
    },
    /// The system forbids it.
    #[error("no permission to bind {address}: ports below 1024 need a privilege, take a higher one")]
    Forbidden {
        /// As it was tried.
        address: SocketAddr,
    },
    /// Any other trouble with sockets.
    #[error("cannot bind {address}: {source}")]
    Socket {
        /// As it was tried.
        address: SocketAddr,
        /// What the system said.
        r#source: io::Error,
    },
    /// What was given as a group of IP multicast is none.
    #[error("{group} is no group of IP multicast: give one of 224.0.0.0 to 239.255.255.255, as 239.77.0.1:7947, or of ff00::/8")]
    NoGroup {
        /// As it was given.
        group: SocketAddr,
    },
    /// The group cannot be joined on the link that the node is bound to.
    #[error(
        "cannot join the group {group} at {bound}: {source}; bind the address of the interface whose link it is for, of the \
         group's family and with another port than the group's; a group of ff02::/16 names the interface's number, as \
         [ff02::77%2]:7947"
    )]
    Group {
        /// As it was given.
        group: SocketAddr,
        /// Where the sockets are bound.
        bound: SocketAddr,
        /// What the system said.
        r#source: io::Error,
    },
    /// The node is bound to all interfaces, and no route selects an address to advertise.
    #[error(
        "bound to {bound}, but there is no route to a seed and no default route to take an address from: set the address to advertise"
    )]
    NoAddress {
        /// Where the sockets are bound.
        bound: SocketAddr,
    },
    /// Others reach the node, or it was told to seal, and it has no key.
    #[error(
        "bound to {bound}, and there is no key to seal with: name a key file (`bruit keys generate` makes one), or bind a \
         loopback address, or say that the cluster travels in the open (encryption off)"
    )]
    NoKey {
        /// Where the sockets are bound.
        bound: SocketAddr,
    },
    /// The key file is of no use.
    #[error(transparent)]
    Keys(#[from] KeyFileError),
    /// Another process has the data directory.
    #[error("data directory {path:?} is in use ({source}): one node, one directory; stop that one, or give this one another")]
    DataInUse {
        /// As it was given.
        path: PathBuf,
        /// Which process.
        r#source: io::Error,
    },
    /// A later version wrote in the data directory. Nothing there was changed.
    #[error(
        "data directory {path:?} is of a later version than this one, {}: {why}; start that version again, or give this node \
         another directory",
        env!("CARGO_PKG_VERSION")
    )]
    DataLater {
        /// As it was given.
        path: PathBuf,
        /// Which file says so, and how.
        why: String,
    },
    /// The data directory cannot be made, read or written.
    #[error("data directory {path:?}: {source}")]
    Data {
        /// As it was given.
        path: PathBuf,
        /// What the system said.
        r#source: io::Error,
    },
    /// Name, addresses or tags are out of their bounds.
    #[error(transparent)]
    Record(#[from] BadRecord),
    /// Settings of events are out of their bounds.
    #[error(transparent)]
    Events(#[from] bruit_stacks::events::BadConfig),
    /// Settings of endpoint state are out of their bounds.
    #[cfg(feature = "state")]
    #[error(transparent)]
    State(#[from] bruit_stacks::state::BadConfig),
    /// Settings of the database are out of their bounds.
    #[cfg(feature = "kv")]
    #[error("database: {0}")]
    Kv(String),
    /// Settings of aggregates are out of their bounds.
    #[cfg(feature = "aggregate")]
    #[error("aggregates: {0}")]
    Aggregate(String),
    /// The name of its zone is too long.
    #[cfg(feature = "ring")]
    #[error(transparent)]
    Zone(#[from] crate::ring::LongZone),
    /// No entropy for seed and session.
    #[error("the operating system gave no entropy: {0}")]
    Entropy(String),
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

/// Why a key file was not taken.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum KeyFileError {
    /// It cannot be read.
    #[error("cannot read key file {path:?}: {source}")]
    Unreadable {
        /// As it was given.
        path: PathBuf,
        /// What the system said.
        r#source: io::Error,
    },
    /// It is no key file.
    #[error("key file {path:?}: {source}")]
    Bad {
        /// As it was given.
        path: PathBuf,
        /// Which line, and never what stands on it.
        r#source: bruit_node::BadKeys,
    },
}

/// The node runs no more: it left, was stopped, or its runtime ended. The call did nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the node has stopped")]
pub struct Stopped;

/// Why a join did not succeed. The node runs on, and tries its contacts again while it knows nobody else.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum JoinError {
    /// A seed's name leads nowhere.
    #[error("cannot resolve seed {seed:?} ({source}): give host:port of a running node")]
    Resolve {
        /// As it was given.
        seed: String,
        /// What the resolver said.
        r#source: io::Error,
    },
    /// Nobody let this node in.
    #[error("no seed lets this node in: {seeds}")]
    Unreachable {
        /// Those that were asked, each with what became of it, and what to look for.
        seeds: String,
    },
    /// The cluster has a node of this name.
    #[error("another running node is called {name:?}: stop that one, or start this one under another name")]
    NameTaken {
        /// This node's name.
        name: String,
    },
    /// The node stopped meanwhile.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

/// Why a call was refused. Nothing was changed and nothing said.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// This needs all members, and this node knows its neighbours alone.
    #[error("{0} needs all members, and this node knows its neighbours alone: its membership is partial")]
    Partial(&'static str),
    /// By the membership.
    #[error(transparent)]
    Membership(#[from] bruit_stacks::swim::Refused),
    /// By the events.
    #[error(transparent)]
    Event(#[from] bruit_stacks::events::Refused),
    /// The cluster says events faster than all its members can be sure to hear them, and went on for as long as a call waits.
    #[error("too many events: this one would have pushed others out that some member may still lack; try again in a second")]
    TooManyEvents,
    /// There is no key to seal with.
    #[error("sealing needs a key: name a key file, or switch encryption off")]
    NoKey,
    /// By the history.
    #[error(transparent)]
    History(#[from] bruit_stacks::history::Refused),
    /// By endpoint state.
    #[cfg(feature = "state")]
    #[error(transparent)]
    State(#[from] bruit_stacks::state::Refused),
    /// By endpoint state, which keeps a key.
    #[cfg(feature = "state")]
    #[error(transparent)]
    NotRemoved(#[from] bruit_stacks::state::NotRemoved),
    /// The write or removal would change a key of endpoint state that a protocol uses.
    #[cfg(feature = "state")]
    #[error("cannot change state key {0}: it is reserved, because nodes announce their protocols with it; use another name")]
    ReservedKey(bruit_stacks::state::Key),
    /// This node has no endpoint state.
    #[cfg(feature = "state")]
    #[error("this node was started without state: give its builder the settings of it")]
    NoState,
    /// By what adds up numbers.
    #[cfg(feature = "aggregate")]
    #[error(transparent)]
    Aggregate(#[from] bruit_stacks::aggregate::Refused),
    /// Nobody in the group has such a number.
    #[cfg(feature = "aggregate")]
    #[error("nobody has a number {name:?}; there are: {known}")]
    NoNumber {
        /// As it was asked for.
        name: String,
        /// Those that there are.
        known: String,
    },
    /// This node takes no part in adding up numbers.
    #[cfg(feature = "aggregate")]
    #[error("this node was started without aggregates: give its builder the settings of them")]
    NoAggregate,
    /// By the database.
    #[cfg(feature = "kv")]
    #[error(transparent)]
    Kv(#[from] bruit_stacks::kv::Refused),
    /// The options of a write cannot be applied.
    #[cfg(feature = "kv")]
    #[error(transparent)]
    InvalidWrite(#[from] crate::kv::InvalidWrite),
    /// It is written, and not yet safe where it was to be: the time was up, or the disk failed.
    #[cfg(feature = "kv")]
    #[error(
        "write applied, but only {} of {wanted} nodes acknowledged it: a disk is full or a node is unreachable; it is not rolled back",
        written.safe.nodes()
    )]
    NotSafe {
        /// What was written, and where it is safe.
        written: crate::kv::Written,
        /// At how many nodes it was to be.
        wanted: u32,
    },
    /// No other replica confirmed this node's data in time. The node still runs, and accepts writes again.
    #[cfg(feature = "kv")]
    #[error("no other replica confirmed this node's key-value data within {timeout:?}; leaving now may lose acknowledged writes")]
    NotHandedOver {
        /// How long the node waited.
        timeout: std::time::Duration,
    },
    /// This node has no database.
    #[cfg(feature = "kv")]
    #[error("this node was started without a database: give its builder the settings of it")]
    NoKv,
    /// Nobody owns any key.
    #[cfg(feature = "ring")]
    #[error(transparent)]
    Unowned(#[from] crate::ring::Unowned),
    /// This node takes no part in the ring.
    #[cfg(feature = "ring")]
    #[error("this node takes no part in the ring: start it with `Builder::ring`, an agent with `--ring ready`")]
    NoRing,
    /// No member of this name takes part in the ring.
    #[cfg(feature = "ring")]
    #[error("no member of the ring is called {0:?}")]
    NotInRing(String),
    /// The name of its zone is too long.
    #[cfg(feature = "ring")]
    #[error(transparent)]
    Zone(#[from] crate::ring::LongZone),
    /// A message to one member was not acknowledged.
    #[error(transparent)]
    Undelivered(#[from] crate::Undelivered),
    /// The disk did not take what was to be recorded.
    #[error("the disk lost the entry of the history; is it full?")]
    NotRecorded,
    /// The node has stopped.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::error::Error;

    #[test]
    fn a_chain_of_errors_names_each_cause_once() {
        let cause = || io::Error::other("the cause");
        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        let path = PathBuf::from("a");
        let all: [Box<dyn Error>; 9] = [
            Box::new(StartError::Resolve { address: "a".into(), source: cause() }),
            Box::new(StartError::Socket { address, source: cause() }),
            Box::new(StartError::Group { group: address, bound: address, source: cause() }),
            Box::new(StartError::DataInUse { path: path.clone(), source: cause() }),
            Box::new(StartError::Data { path: path.clone(), source: cause() }),
            Box::new(StartError::Keys(KeyFileError::Unreadable { path: path.clone(), source: cause() })),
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
