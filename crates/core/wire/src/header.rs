//! The layout of an encrypted datagram.

use crate::cipher::Cipher;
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
/// Mark in the counter: the sender reads AES-256-GCM-SIV. To 0.8.0, it is just a high counter.
pub(crate) const READS_SIV: u64 = 1 << 47;
/// Mark in the counter: the datagram is encrypted with that cipher.
pub(crate) const IS_SIV: u64 = 1 << 46;
/// The size of the header in bytes: flags, session and counter.
pub(crate) const HEADER: usize = 1 + 8 + 6;
/// The size of the authentication tag in bytes.
pub(crate) const TAG: usize = 16;
/// The size of the sender's id in the encrypted payload, in bytes.
pub(crate) const SENDER_SIZE: usize = 8;

/// The plaintext header of an encrypted datagram.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Header {
    pub(crate) flags: u8,
    pub(crate) session: u64,
    /// The counter, without its marks.
    pub(crate) counter: u64,
    /// The cipher of this datagram.
    pub(crate) cipher: Cipher,
    /// The cipher for the sender's session, which counts only once the datagram is authenticated.
    pub(crate) reply_cipher: Cipher,
}

impl Header {
    pub(crate) fn read(packet: &[u8]) -> Result<Header, Malformed> {
        if packet.len() < HEADER + TAG {
            return Err(Malformed("encrypted packet too short"));
        }
        let mut input = Reader::new(packet);
        let flags = input.u8()?;
        let session = input.u64()?;
        let marked = input.array::<6>()?.iter().fold(0, |n, b| n << 8 | u64::from(*b));
        let cipher = |mark| if marked & mark == 0 { Cipher::Gcm } else { Cipher::Siv };
        let counter = marked & !(READS_SIV | IS_SIV);
        Ok(Header {
            flags,
            session,
            counter,
            cipher: cipher(IS_SIV),
            reply_cipher: cipher(READS_SIV),
        })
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
