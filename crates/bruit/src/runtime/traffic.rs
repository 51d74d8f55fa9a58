//! Socket traffic counters.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

macro_rules! counters {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// A node's socket traffic since it started. Byte counts are UDP and TCP payload.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        #[non_exhaustive]
        #[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
        pub struct Traffic { $($(#[$doc])* pub $name: u64,)* }

        /// The atomic counters behind [`Traffic`].
        #[derive(Debug, Default)]
        pub(crate) struct Meter { $(pub(crate) $name: Count,)* }

        impl Meter {
            pub(crate) fn read(&self) -> Traffic {
                Traffic { $($name: self.$name.0.load(Relaxed),)* }
            }
        }
    };
}

counters! {
    /// Datagrams sent.
    packets_out,
    /// Bytes sent in datagrams.
    packet_bytes_out,
    /// Datagrams received.
    packets_in,
    /// Bytes received in datagrams.
    packet_bytes_in,
    /// Bytes written to connections.
    stream_bytes_out,
    /// Bytes read from connections.
    stream_bytes_in,
    /// Datagrams that the operating system refused to send, because of full buffers (ENOBUFS) or a
    /// firewall (EPERM).
    packets_refused,
    /// Datagrams that were too large for the path (EMSGSIZE).
    packets_too_large,
    /// Datagrams dropped by [`Faults`](crate::Faults).
    packets_faulted,
    /// Connections dropped because there were too many.
    streams_refused,
    /// Failed attempts to accept a connection.
    accept_errors,
    /// Errors while receiving a datagram. They do not affect failure detection.
    receive_errors,
}

impl Traffic {
    /// Returns the payload bytes sent over UDP and TCP.
    pub fn bytes_out(&self) -> u64 {
        self.packet_bytes_out + self.stream_bytes_out
    }

    /// Returns the payload bytes received over UDP and TCP.
    pub fn bytes_in(&self) -> u64 {
        self.packet_bytes_in + self.stream_bytes_in
    }
}

#[derive(Debug, Default)]
pub(crate) struct Count(AtomicU64);

impl Count {
    pub(crate) fn add(&self, n: usize) {
        self.0.fetch_add(n as u64, Relaxed);
    }
}
