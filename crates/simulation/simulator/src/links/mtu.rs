//! The sizes of packets that pass a path with a wrong MTU.

/// The MTU that every host assumes: Ethernet's.
const ASSUMED: usize = 1_500;
/// The bytes of the IPv4 and UDP headers.
const UDP_HEADERS: usize = 28;
/// The bytes of the IPv4 and TCP headers, with the timestamp option.
const TCP_HEADERS: usize = 52;

/// The largest IP packet that a path carries. Larger ones vanish without an ICMP message, so their
/// senders never adapt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PathMtu(usize);

impl PathMtu {
    /// The smallest MTU that IPv4 allows.
    pub const MIN: usize = 68;

    /// Creates a limit of `bytes`, including the headers.
    ///
    /// # Panics
    /// If `bytes` is below 68, the minimum of IPv4.
    #[track_caller]
    pub fn new(bytes: usize) -> PathMtu {
        assert!(
            bytes >= Self::MIN,
            "an MTU is at least {} bytes, but {bytes} was given",
            Self::MIN
        );
        PathMtu(bytes)
    }

    /// Returns `true` if a datagram with this payload is dropped.
    pub fn drops_datagram(self, payload: usize) -> bool {
        self.drops(payload + UDP_HEADERS)
    }

    /// Returns `true` if the first segment of a write of this size is dropped. Otherwise, none is.
    pub fn stalls_write(self, bytes: usize) -> bool {
        self.drops(bytes + TCP_HEADERS)
    }

    /// The sender splits whatever exceeds the MTU that it assumes.
    fn drops(self, bytes: usize) -> bool {
        bytes.min(ASSUMED) > self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_includes_the_headers() {
        let tunnel = PathMtu::new(1_400);
        assert!(!tunnel.drops_datagram(1_372) && tunnel.drops_datagram(1_373));
        assert!(!tunnel.stalls_write(1_348) && tunnel.stalls_write(1_349));
    }

    #[test]
    fn full_segments_need_the_mtu_of_ethernet() {
        assert!(PathMtu::new(1_499).stalls_write(100_000));
        assert!(!PathMtu::new(1_500).stalls_write(100_000));
    }
}
