//! Ports for tests that run at the same time. The tests of the agent use this file too.

use std::net::TcpStream;
use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};

/// Below the range from which the kernel picks, so that no connection and no bind to port 0 takes
/// one.
const PORTS: Range<u32> = 10_000..24_000;

/// A free port that no other test of this process gets.
///
/// A node can restart on it, and the peers of a stopped node never find another test's node there.
pub(crate) fn port() -> u16 {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    // Processes with similar ids start far apart.
    let first = std::process::id().wrapping_mul(5_347) % PORTS.len() as u32;
    let next = |_| {
        (PORTS.start + (first + NEXT.fetch_add(1, Ordering::Relaxed)) % PORTS.len() as u32) as u16
    };
    PORTS.map(next).find(|port| is_free(*port)).expect("a free port")
}

/// Connects instead of binding: a process that another test spawns at this moment would inherit a
/// bound socket, and hold the port until it executes. Every node listens on TCP.
fn is_free(port: u16) -> bool {
    TcpStream::connect(("127.0.0.1", port)).is_err()
}

/// [`port`] as a loopback address.
pub(crate) fn address() -> String {
    format!("127.0.0.1:{}", port())
}
