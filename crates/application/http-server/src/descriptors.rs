//! The process's file descriptor limit, and the connection limit derived from it.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The maximum number of client connections, descriptors permitting: 1,024 event streams and as
/// many ordinary requests.
const MAX_CONNECTIONS: usize = 2048;

/// Raises the soft file descriptor limit to the hard limit, since each connection needs a
/// descriptor. Returns the new limit.
pub fn raise_descriptors() -> usize {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let raised = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })
        .map_or(current, |()| maximum);
    raised.map_or(usize::MAX, |n| n as usize)
}

/// Returns the maximum number of client connections. They may use at most a third of the file
/// descriptors, because the gossip sockets, peer connections and data directory also need some.
pub fn connections() -> usize {
    MAX_CONNECTIONS.min(raise_descriptors() / 3).max(1)
}
