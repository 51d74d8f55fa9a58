use crate::encryption::is_encrypted;
use crate::envelope::Envelope;
use crate::frames::{Buffer, Frame, Hello, MAGIC, StreamItem};
use crate::mismatch::{NO_LOCAL_KEY, PLAINTEXT_REFUSED};
use crate::noise::{INITIATION_SIZE, Noise, read_flags};
use bruit_proto::{Malformed, PeerId, Time};
use std::net::SocketAddr;

/// The codec of one stream. It converts between messages and a byte stream that may be split at any
/// point. The connecting side chooses between plaintext and encryption.
///
/// The channel buffers only bytes that have arrived. It validates a length before waiting for the
/// data, and never allocates based on it. Once [`next`](Channel::next) has been drained, at most
/// [`MAX_FRAME`](crate::MAX_FRAME) bytes and one Noise record remain buffered. Until the peer has
/// proved that it has the key, the limit is one record.
#[derive(Debug)]
pub struct Channel {
    kind: Kind,
    /// The received bytes.
    received: Buffer,
    /// The decrypted contents of received records.
    decrypted: Buffer,
}

#[derive(Debug)]
enum Kind {
    /// An outbound stream on which nothing has been sent yet.
    Outbound {
        at: Option<SocketAddr>,
        /// Whether to encrypt even if the peer is not known to have a key.
        prefers_encryption: bool,
    },
    /// An inbound stream. Its first byte determines whether it is encrypted.
    Inbound,
    Plaintext {
        hello_sent: bool,
        hello_received: bool,
    },
    Encrypted(Box<Noise>),
}

impl Channel {
    /// Creates the channel for an inbound stream.
    pub fn inbound() -> Channel {
        Channel { kind: Kind::Inbound, received: Buffer::default(), decrypted: Buffer::default() }
    }

    /// Creates the channel for an outbound stream to the address `at`, if it is known.
    pub fn outbound(at: Option<SocketAddr>) -> Channel {
        Channel { kind: Kind::Outbound { at, prefers_encryption: false }, ..Channel::inbound() }
    }

    /// Creates the channel for an outbound link. Where encryption is optional, the caller chooses.
    pub fn for_link(prefers_encryption: bool) -> Channel {
        Channel { kind: Kind::Outbound { at: None, prefers_encryption }, ..Channel::inbound() }
    }

    /// Buffers received bytes.
    pub fn push(&mut self, bytes: &[u8]) {
        self.received.push(bytes);
    }

    /// Returns the next hello or frame, or `None` if it has not fully arrived.
    ///
    /// # Errors
    /// [`Malformed`] if the input is invalid. The stream cannot recover and must be dropped.
    pub fn next(&mut self, envelope: &Envelope) -> Result<Option<StreamItem<'_>>, Malformed> {
        if matches!(self.kind, Kind::Inbound) {
            return Ok(self.accept(envelope)?.map(StreamItem::Hello));
        }
        match &mut self.kind {
            Kind::Outbound { .. } if self.received.buffered() > 0 => {
                Err(Malformed("data received before the handshake was sent"))
            }
            Kind::Outbound { .. } | Kind::Inbound => Ok(None),
            Kind::Plaintext { hello_received: true, .. } => {
                read_plaintext_frame(envelope, &mut self.received)
            }
            Kind::Plaintext { hello_received, .. } => {
                let hello = read_plaintext_hello(envelope, &mut self.received)?;
                *hello_received = hello.is_some();
                Ok(hello.map(StreamItem::Hello))
            }
            Kind::Encrypted(noise) if !noise.is_ready() => {
                let local = envelope.local_session().ok_or(NO_LOCAL_KEY)?;
                Ok(noise.read_response(local, &mut self.received)?.map(StreamItem::Hello))
            }
            Kind::Encrypted(noise) => {
                read_encrypted_frame(noise, &mut self.received, &mut self.decrypted)
            }
        }
    }

    /// Detects from the first byte whether an inbound stream is encrypted, and reads its hello.
    fn accept(&mut self, envelope: &Envelope) -> Result<Option<Hello>, Malformed> {
        let Some(first) = self.received.rest().first() else { return Ok(None) };
        if !is_encrypted(&[*first]) {
            if !envelope.accepts_plaintext() {
                return if has_plaintext_magic(&self.received)? {
                    Err(PLAINTEXT_REFUSED)
                } else {
                    Ok(None)
                };
            }
            let hello = read_plaintext_hello(envelope, &mut self.received)?;
            if hello.is_some() {
                self.kind = Kind::Plaintext { hello_sent: false, hello_received: true };
            }
            return Ok(hello);
        }
        read_flags(*first)?;
        if self.received.buffered() < INITIATION_SIZE {
            return Ok(None);
        }
        let local = envelope.local_session().ok_or(NO_LOCAL_KEY)?;
        let (noise, hello) = Noise::respond(local, self.received.take(INITIATION_SIZE))?;
        self.kind = Kind::Encrypted(Box::new(noise));
        Ok(Some(hello))
    }

    /// Appends any pending handshake bytes to `out`, followed by a frame that contains `body`, a
    /// sequence of encoded messages. `body` is cleared once it is written, and is left unchanged
    /// while the handshake is incomplete.
    ///
    /// # Panics
    /// If `body` is longer than [`MAX_FRAME`](crate::MAX_FRAME), which no peer would accept.
    pub fn write(
        &mut self,
        now: Time,
        envelope: &Envelope,
        to: PeerId,
        body: &mut Vec<u8>,
        out: &mut Vec<u8>,
    ) {
        if let Kind::Outbound { at, prefers_encryption } = self.kind
            && !body.is_empty()
        {
            self.kind = match envelope.local_session() {
                Some(local) if prefers_encryption || envelope.encrypts_to(now, to, at) => {
                    let cipher = envelope.stream_cipher(now, to, at);
                    Kind::Encrypted(Box::new(Noise::initiate(local, to, cipher)))
                }
                _ => Kind::Plaintext { hello_sent: false, hello_received: false },
            };
        }
        match &mut self.kind {
            Kind::Outbound { .. } | Kind::Inbound => return,
            Kind::Plaintext { .. } if body.is_empty() => return,
            Kind::Plaintext { hello_sent, .. } => {
                if !std::mem::replace(hello_sent, true) {
                    envelope.hello(to, out);
                }
                envelope.frame(body, out);
            }
            Kind::Encrypted(noise) => {
                noise.write_handshake(out);
                if body.is_empty() || !noise.is_ready() {
                    return;
                }
                noise.frame(body, out);
            }
        }
        *body = Vec::new();
    }

    /// Appends the local hello if it has not been sent, for streams on which no frame will follow.
    pub fn write_hello(&mut self, envelope: &Envelope, to: PeerId, out: &mut Vec<u8>) {
        match &mut self.kind {
            Kind::Plaintext { hello_sent: hello_sent @ false, .. } => {
                *hello_sent = true;
                envelope.hello(to, out);
            }
            Kind::Encrypted(noise) => noise.write_handshake(out),
            _ => {}
        }
    }

    /// Returns whether the stream is known to be plaintext.
    pub fn is_plaintext(&self) -> bool {
        matches!(self.kind, Kind::Plaintext { .. })
    }

    /// Returns whether the envelope would no longer accept the stream: it is plaintext while
    /// encryption is required, or its key has been removed.
    pub fn is_revoked(&self, envelope: &Envelope) -> bool {
        match &self.kind {
            Kind::Outbound { .. } | Kind::Inbound => false,
            Kind::Plaintext { .. } => !envelope.accepts_plaintext(),
            Kind::Encrypted(noise) => envelope
                .local_session()
                .is_some_and(|local| local.keys.ids().all(|id| id != noise.key)),
        }
    }

    /// Returns whether the local side has produced its hello or handshake message.
    pub fn has_sent_hello(&self) -> bool {
        !matches!(
            self.kind,
            Kind::Outbound { .. } | Kind::Inbound | Kind::Plaintext { hello_sent: false, .. }
        )
    }

    /// Appends the end-of-stream record of an encrypted stream. Call it before half-closing.
    pub fn end(&mut self, out: &mut Vec<u8>) {
        if let Kind::Encrypted(noise) = &mut self.kind {
            noise.end(out);
        }
    }

    /// Returns whether a half-close by the peer would truncate the stream: a hello or frame is
    /// incomplete, or an encrypted stream has not delivered its end-of-stream record.
    pub fn is_incomplete(&self) -> bool {
        self.buffered() > 0 || matches!(&self.kind, Kind::Encrypted(noise) if !noise.has_ended())
    }

    /// Returns the number of buffered bytes.
    pub fn buffered(&self) -> usize {
        self.received.buffered() + self.decrypted.buffered()
    }
}

/// Returns whether the plaintext magic has fully arrived. Fails at the first wrong byte, without
/// waiting for the rest.
fn has_plaintext_magic(received: &Buffer) -> Result<bool, Malformed> {
    if !received.rest().iter().zip(MAGIC).all(|(a, b)| *a == b) {
        return Err(Malformed("stream of an unknown kind or version"));
    }
    Ok(received.buffered() >= MAGIC.len())
}

fn read_plaintext_hello(
    envelope: &Envelope,
    received: &mut Buffer,
) -> Result<Option<Hello>, Malformed> {
    has_plaintext_magic(received)?;
    if received.buffered() < Hello::SIZE {
        return Ok(None);
    }
    envelope.read_hello(received.take(Hello::SIZE)).map(Some)
}

fn read_plaintext_frame<'a>(
    envelope: &Envelope,
    received: &'a mut Buffer,
) -> Result<Option<StreamItem<'a>>, Malformed> {
    let Some(frame) =
        Frame::read(received.rest(), true)?.filter(|f| f.size() <= received.buffered())
    else {
        return Ok(None);
    };
    let body = &received.take(frame.size())[frame.header..];
    if frame.checksum != Some(envelope.frame_checksum(body)) {
        return Err(Malformed("bad frame checksum"));
    }
    Ok(Some(StreamItem::Body(body)))
}

fn read_encrypted_frame<'a>(
    noise: &mut Noise,
    received: &mut Buffer,
    decrypted: &'a mut Buffer,
) -> Result<Option<StreamItem<'a>>, Malformed> {
    loop {
        if let Some(frame) =
            Frame::read(decrypted.rest(), false)?.filter(|f| f.size() <= decrypted.buffered())
        {
            return Ok(Some(StreamItem::Body(&decrypted.take(frame.size())[frame.header..])));
        }
        if !noise.open(received, decrypted)? {
            return Ok(None);
        }
    }
}
