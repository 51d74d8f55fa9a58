//! The layout of an encrypted datagram.

use bruit_proto::{Malformed, Reader};

/// Flag in the first byte: the datagram or stream is encrypted. The low five bits come from the key
/// id.
pub(crate) const ENCRYPTED: u8 = 0x80;
/// Flag: the datagram is bound to receiver session 0. With [`HAS_SENDER`] it is a hello, and
/// otherwise it is multicast.
pub(crate) const UNBOUND: u8 = 0x40;
/// Flag: the encrypted payload begins with the sender's id.
pub(crate) const HAS_SENDER: u8 = 0x20;
/// The flags of a hello, which requests the receiver's session.
pub(crate) const HELLO: u8 = UNBOUND | HAS_SENDER;
/// The flags of a multicast datagram.
pub(crate) const GROUP: u8 = UNBOUND;
/// The mask for the key id bits in the first byte.
pub(crate) const KEY: u8 = 0x1F;
/// The size of the header in bytes: flags, session and counter.
pub(crate) const HEADER: usize = 1 + 8 + 6;
/// The size of the AES-GCM authentication tag in bytes.
pub(crate) const TAG: usize = 16;
/// The size of the sender's id in the encrypted payload, in bytes.
pub(crate) const SENDER_SIZE: usize = 8;

/// The plaintext header of an encrypted datagram.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Header {
    pub(crate) flags: u8,
    pub(crate) session: u64,
    pub(crate) counter: u64,
}

impl Header {
    pub(crate) fn read(packet: &[u8]) -> Result<Header, Malformed> {
        if packet.len() < HEADER + TAG {
            return Err(Malformed("encrypted packet too short"));
        }
        let mut input = Reader::new(packet);
        let flags = input.u8()?;
        let session = input.u64()?;
        let counter = input.array::<6>()?.iter().fold(0, |n, b| n << 8 | u64::from(*b));
        Ok(Header { flags, session, counter })
    }

    /// Returns whether the datagram is a hello.
    pub(crate) fn is_hello(self) -> bool {
        self.flags & HELLO == HELLO
    }

    /// Returns whether the datagram is multicast.
    pub(crate) fn is_group(self) -> bool {
        self.flags & HELLO == GROUP
    }
}
