//! Runs any protocol on tokio: the node's task, its sockets and its disk, and the handle that
//! controls it.

pub(crate) mod address;
pub(crate) mod clock;
mod connection;
pub(crate) mod disk;
pub(crate) mod driver;
pub(crate) mod encrypt;
pub(crate) mod failures;
pub(crate) mod faults;
pub(crate) mod handle;
pub(crate) mod interfaces;
mod ip_multicast;
pub(crate) mod owned_task;
pub(crate) mod platform;
pub(crate) mod request;
pub(crate) mod resolve;
mod sockets;
#[cfg(feature = "srv")]
mod srv;
pub(crate) mod subscribers;
pub(crate) mod task;
#[cfg(all(test, target_os = "linux"))]
pub(crate) mod test_namespace;
pub(crate) mod traffic;
pub(crate) mod transport;
pub(crate) mod watch;
pub(crate) mod write_ahead;
