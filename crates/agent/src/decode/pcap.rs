//! Reads pcap and pcapng captures: UDP over IPv4 and IPv6, on Ethernet, loopback, Linux's `any`
//! device and raw IP.

use super::{Datagram, InputError, Position};
use etherparse::{EtherType, NetSlice, SlicedPacket, TransportSlice};
use pcap_parser::traits::PcapNGPacketBlock;
use pcap_parser::{Block, Linktype, PcapBlockOwned, PcapError, create_reader};
use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, SocketAddr};

/// The initial size of the read buffer, in bytes. It grows for larger blocks.
const INITIAL_BUFFER_BYTES: usize = 1 << 20;
/// The length of the address family that precedes a loopback packet, in bytes.
const FAMILY_HEADER_BYTES: usize = 4;
/// The link type of Linux cooked captures, version 2.
const LINUX_SLL2: Linktype = Linktype(276);

/// The reason why a captured packet is not printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Skipped {
    NotUdp,
    Foreign,
    Fragment,
    Truncated,
    Malformed,
    UnknownInterface,
    LinkType(i32),
}

/// The number of skipped packets per reason.
pub(super) type Skips = BTreeMap<Skipped, usize>;

impl Skipped {
    /// Returns whether the packet may be a bruit packet that could not be read.
    pub(super) fn is_unreadable(self) -> bool {
        !matches!(self, Skipped::NotUdp | Skipped::Foreign)
    }
}

impl fmt::Display for Skipped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Skipped::NotUdp => f.write_str("not UDP"),
            Skipped::Foreign => f.write_str("UDP of another protocol, or damaged"),
            Skipped::Fragment => f.write_str("IP fragments are not reassembled"),
            Skipped::Truncated => {
                f.write_str("truncated by the snapshot length; capture again with `tcpdump -s 0`")
            }
            Skipped::Malformed => f.write_str("malformed link, IP or UDP header"),
            Skipped::UnknownInterface => f.write_str("the capture does not describe the interface"),
            Skipped::LinkType(link) => {
                write!(f, "link type {link} is not supported; capture again with `tcpdump -i any`")
            }
        }
    }
}

/// Returns whether `input` starts with the magic number of a capture.
pub(super) fn is_pcap(input: &[u8]) -> bool {
    let Some(magic) = input.first_chunk::<4>() else { return false };
    let either = |number: u32| [number.to_be_bytes(), number.to_le_bytes()].contains(magic);
    either(0xA1B2_C3D4) || either(0xA1B2_3C4D) || *magic == [0x0A, 0x0D, 0x0D, 0x0A]
}

/// A capture interface: its link type and timestamp format.
#[derive(Clone, Copy)]
struct Interface {
    link: Linktype,
    per_second: u128,
    /// The offset to add to timestamps, in seconds.
    offset: i64,
}

impl Interface {
    /// Converts a timestamp to Unix microseconds, saturating if it is out of range.
    fn micros(&self, ts: u64) -> u64 {
        // 2^64 * 10^6 is below 2^84.
        let counted = u128::from(ts) * 1_000_000 / self.per_second;
        let micros = i128::try_from(counted)
            .unwrap_or(i128::MAX)
            .saturating_add(i128::from(self.offset) * 1_000_000);
        u64::try_from(micros.max(0)).unwrap_or(u64::MAX)
    }
}

/// Returns the ticks per second for `if_tsresol`, which is a negative power of 10, or of 2 if the
/// top bit is set.
fn per_second(resolution: u8) -> u128 {
    match (resolution & 0x80 != 0, u32::from(resolution & 0x7F)) {
        (true, power) => 1 << power,
        (false, power) => 10_u128.checked_pow(power).unwrap_or(u128::MAX),
    }
}

pub(super) fn read(input: &[u8], skips: &mut Skips) -> (Vec<Datagram>, Vec<InputError>) {
    let mut capture = Capture::default();
    let mut errors = Vec::new();
    let mut reader = match create_reader(INITIAL_BUFFER_BYTES, input) {
        Ok(reader) => reader,
        Err(error) => {
            return (
                Vec::new(),
                vec![(Position::Packet(0), format!("the capture cannot be read: {error}"))],
            );
        }
    };
    let mut size = INITIAL_BUFFER_BYTES;
    let ended = loop {
        let more = match reader.next() {
            Ok((read, block)) => {
                if let Err(reason) = capture.take(&block) {
                    *skips.entry(reason).or_default() += 1;
                }
                reader.consume(read);
                false
            }
            Err(PcapError::Incomplete(_)) => true,
            Err(PcapError::BufferTooSmall) if size <= input.len() => {
                size = (2 * size).min(input.len() + 1);
                reader.grow(size)
            }
            Err(error) => break error.to_owned_vec(),
        };
        if more && let Err(error) = reader.refill() {
            break error.to_owned_vec();
        }
    };
    if !matches!(ended, PcapError::Eof) {
        errors.push((
            Position::Packet(capture.packets + 1),
            format!("the capture is truncated or damaged here: {ended}"),
        ));
    }
    (capture.found, errors)
}

#[derive(Default)]
struct Capture {
    found: Vec<Datagram>,
    interfaces: Vec<Interface>,
    /// The number of packets read so far, including skipped ones.
    packets: usize,
}

impl Capture {
    fn take(&mut self, block: &PcapBlockOwned<'_>) -> Result<(), Skipped> {
        match block {
            PcapBlockOwned::LegacyHeader(header) => {
                let per_second =
                    if header.is_nanosecond_precision() { 1_000_000_000 } else { 1_000_000 };
                self.interfaces = vec![Interface { link: header.network, per_second, offset: 0 }];
            }
            PcapBlockOwned::Legacy(packet) => {
                let interface = self.next_packet(0)?;
                let micros = interface.micros(u64::from(packet.ts_usec));
                self.packet(
                    interface.link,
                    u64::from(packet.ts_sec) * 1_000_000 + micros,
                    packet.data,
                    packet.origlen,
                )?;
            }
            PcapBlockOwned::NG(Block::SectionHeader(_)) => self.interfaces.clear(),
            PcapBlockOwned::NG(Block::InterfaceDescription(one)) => {
                self.interfaces.push(Interface {
                    link: one.linktype,
                    per_second: per_second(one.if_tsresol),
                    offset: one.if_tsoffset,
                })
            }
            PcapBlockOwned::NG(Block::EnhancedPacket(packet)) => {
                let interface = self.next_packet(packet.if_id)?;
                let micros =
                    interface.micros(u64::from(packet.ts_high) << 32 | u64::from(packet.ts_low));
                self.packet(interface.link, micros, packet.packet_data(), packet.origlen)?;
            }
            PcapBlockOwned::NG(Block::SimplePacket(packet)) => {
                let interface = self.next_packet(0)?;
                self.packet(interface.link, 0, packet.packet_data(), packet.origlen)?;
            }
            PcapBlockOwned::NG(_) => {}
        }
        Ok(())
    }

    /// Counts a packet, and returns the interface that captured it.
    fn next_packet(&mut self, interface: u32) -> Result<Interface, Skipped> {
        self.packets += 1;
        self.interfaces.get(interface as usize).copied().ok_or(Skipped::UnknownInterface)
    }

    fn packet(
        &mut self,
        link: Linktype,
        micros: u64,
        data: &[u8],
        original_length: u32,
    ) -> Result<(), Skipped> {
        let (from, to, bytes) = datagram(link, data).map_err(|reason| match reason {
            Skipped::Malformed if data.len() < original_length as usize => Skipped::Truncated,
            _ => reason,
        })?;
        self.found.push(Datagram {
            at: Position::Packet(self.packets),
            seen: Some((micros, from, to)),
            bytes,
        });
        Ok(())
    }
}

/// Extracts the source, destination and payload of the UDP datagram in a frame.
fn datagram(link: Linktype, data: &[u8]) -> Result<(SocketAddr, SocketAddr, Vec<u8>), Skipped> {
    let split = |header: usize| data.split_at_checked(header).ok_or(Skipped::Malformed);
    // A cooked header has the same layout for every hardware type, so only its protocol field
    // matters.
    let cooked = |length: usize, protocol: usize| {
        let (header, packet) = split(length)?;
        Ok(SlicedPacket::from_ether_type(
            EtherType(u16::from_be_bytes([header[protocol], header[protocol + 1]])),
            packet,
        ))
    };
    let packet = match link {
        Linktype::ETHERNET => SlicedPacket::from_ethernet(data),
        Linktype::NULL | Linktype::LOOP => SlicedPacket::from_ip(split(FAMILY_HEADER_BYTES)?.1),
        Linktype::LINUX_SLL => cooked(16, 14)?,
        LINUX_SLL2 => cooked(20, 0)?,
        Linktype::RAW | Linktype::IPV4 | Linktype::IPV6 => SlicedPacket::from_ip(data),
        Linktype(other) => return Err(Skipped::LinkType(other)),
    };
    let packet = packet.map_err(|_| Skipped::Malformed)?;
    if packet.is_ip_payload_fragmented() {
        return Err(Skipped::Fragment);
    }
    let (from, to): (IpAddr, IpAddr) = match packet.net {
        Some(NetSlice::Ipv4(ip)) => {
            (ip.header().source_addr().into(), ip.header().destination_addr().into())
        }
        Some(NetSlice::Ipv6(ip)) => {
            (ip.header().source_addr().into(), ip.header().destination_addr().into())
        }
        Some(NetSlice::Arp(_)) | None => return Err(Skipped::NotUdp),
    };
    let Some(TransportSlice::Udp(udp)) = packet.transport else { return Err(Skipped::NotUdp) };
    let ends =
        (SocketAddr::new(from, udp.source_port()), SocketAddr::new(to, udp.destination_port()));
    Ok((ends.0, ends.1, udp.payload().to_vec()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use etherparse::PacketBuilder;

    const PAYLOAD: &[u8] = b"a datagram";

    fn read(input: &[u8]) -> (Vec<Datagram>, Vec<InputError>) {
        super::read(input, &mut Skips::new())
    }

    fn ethernet() -> Vec<u8> {
        let mut out = Vec::new();
        let ip = PacketBuilder::ethernet2([1; 6], [2; 6]).ipv4([10, 0, 0, 1], [10, 0, 0, 2], 64);
        ip.udp(7946, 7947).write(&mut out, PAYLOAD).expect("written");
        out
    }

    fn ipv6() -> Vec<u8> {
        let mut out = Vec::new();
        PacketBuilder::ipv6([1; 16], [2; 16], 64)
            .udp(7946, 7947)
            .write(&mut out, PAYLOAD)
            .expect("written");
        out
    }

    fn pcap(link: u32, frames: &[Vec<u8>]) -> Vec<u8> {
        let mut file = [
            0xA1B2_C3D4_u32.to_le_bytes(),
            [2, 0, 4, 0],
            [0; 4],
            [0; 4],
            65_535_u32.to_le_bytes(),
            link.to_le_bytes(),
        ]
        .concat();
        for frame in frames {
            let size = (frame.len() as u32).to_le_bytes();
            file.extend([5_u32.to_le_bytes(), 7_u32.to_le_bytes(), size, size].concat());
            file.extend(frame);
        }
        file
    }

    #[test]
    fn datagrams_are_extracted_for_every_link_type_and_ip_version() {
        let loopback = [&[2, 0, 0, 0], &ethernet()[14..]].concat();
        for (link, frame) in [(1, ethernet()), (0, loopback), (101, ipv6()), (229, ipv6())] {
            let file = pcap(link, &[frame.clone(), vec![1, 2, 3], frame]);
            assert!(is_pcap(&file));
            let (found, errors) = read(&file);
            assert!(errors.is_empty() && found.len() == 2, "link {link}: {errors:?}");
            let (micros, from, to) = found[1].seen.expect("seen");
            assert_eq!(
                (found[1].at, &found[1].bytes[..], micros),
                (Position::Packet(3), PAYLOAD, 5_000_007)
            );
            assert_eq!((from.port(), to.port()), (7946, 7947));
        }
    }

    #[test]
    fn cooked_captures_are_read_for_every_hardware_type() {
        for hardware in [1_u16, 772, 65_534] {
            for (protocol, packet) in [(0x0800_u16, &ethernet()[14..]), (0x86DD, &ipv6())] {
                let (hardware, protocol) = (hardware.to_be_bytes(), protocol.to_be_bytes());
                let v1 = [&[0; 2][..], &hardware, &[0; 10], &protocol, packet].concat();
                let v2 = [&protocol[..], &[0; 6], &hardware, &[0; 10], packet].concat();
                for file in [pcap(113, &[v1]), pcap(276, &[v2])] {
                    assert_eq!(read(&file).0[0].bytes, PAYLOAD);
                }
            }
        }
    }

    #[test]
    fn every_packet_is_returned_or_counted() {
        let patched =
            |at: usize, byte: u8| [&ethernet()[..at], &[byte], &ethernet()[at + 1..]].concat();
        let mut truncated = pcap(1, &[ethernet()[..40].to_vec()]);
        truncated[36] = ethernet().len() as u8;
        for (file, reason) in [
            (pcap(1, &[patched(23, 47)]), Skipped::NotUdp),
            (pcap(1, &[patched(12, 0x90)]), Skipped::NotUdp),
            (pcap(1, &[patched(20, 0x20)]), Skipped::Fragment),
            (pcap(1, &[vec![1, 2, 3]]), Skipped::Malformed),
            (pcap(105, &[ethernet()]), Skipped::LinkType(105)),
            (truncated, Skipped::Truncated),
        ] {
            let mut skips = Skips::new();
            assert!(super::read(&file, &mut skips).0.is_empty());
            assert_eq!(skips, Skips::from([(reason, 1)]));
        }
    }

    /// Builds a pcapng block: type, length, padded body, and the length again.
    fn block(kind: u32, body: &[u8]) -> Vec<u8> {
        let body = [body, &vec![0; body.len().next_multiple_of(4) - body.len()]].concat();
        let size = (body.len() as u32 + 12).to_le_bytes();
        [&kind.to_le_bytes()[..], &size, &body, &size].concat()
    }

    /// Builds a section with one interface of the given `if_tsresol` and offset, and one packet
    /// with the timestamp `ts`.
    fn pcapng(between: &[u8], resolution: u8, offset: i64, ts: u64) -> Vec<u8> {
        let header = block(
            0x0A0D_0D0A,
            &[&0x1A2B_3C4D_u32.to_le_bytes()[..], &[1, 0, 0, 0], &[0xFF; 8]].concat(),
        );
        let options =
            [&[9, 0, 1, 0, resolution, 0, 0, 0, 14, 0, 8, 0][..], &offset.to_le_bytes(), &[0; 4]]
                .concat();
        let interface = block(1, &[&[1, 0, 0, 0, 0, 0, 0, 0][..], &options].concat());
        let (frame, high, low) = (ethernet(), (ts >> 32) as u32, ts as u32);
        let size = frame.len() as u32;
        let fields = [0, high, low, size, size].map(u32::to_le_bytes).concat();
        [header, interface, between.to_vec(), block(6, &[&fields[..], &frame].concat())].concat()
    }

    #[test]
    fn a_block_may_be_longer_than_any_packet() {
        // A block of TLS secrets, as Wireshark writes it.
        let size = 3_u32 << 20;
        let secrets = block(
            10,
            &[&0x544C_534B_u32.to_le_bytes()[..], &size.to_le_bytes(), &vec![7; size as usize]]
                .concat(),
        );
        let (found, errors) = read(&pcapng(&secrets, 6, 0, 5_000_007));
        assert!(errors.is_empty() && found.len() == 1, "{errors:?}");
        assert_eq!(found[0].seen.expect("seen").0, 5_000_007);
    }

    #[test]
    fn timestamp_resolution_may_be_decimal_or_binary() {
        const AT: u64 = 1_700_000_000;
        for (resolution, ts) in [
            (6, AT * 1_000_000),
            (9, AT * 1_000_000_000),
            (0x80 | 20, AT << 20),
            (0x80 | 32, AT << 32),
            (0, AT),
        ] {
            let (found, errors) = read(&pcapng(&[], resolution, 0, ts));
            assert!(errors.is_empty(), "{errors:?}");
            assert_eq!(found[0].seen.expect("seen").0, AT * 1_000_000, "{resolution:#x}");
        }
        // Half-second ticks with an offset, then out-of-range timestamps.
        assert_eq!(read(&pcapng(&[], 0x80 | 1, 10, 3)).0[0].seen.expect("seen").0, 11_500_000);
        assert_eq!(read(&pcapng(&[], 6, -10, 3)).0[0].seen.expect("seen").0, 0);
        assert_eq!(read(&pcapng(&[], 0xFF, i64::MAX, u64::MAX)).0.len(), 1);
    }

    #[test]
    fn truncated_capture_yields_its_complete_packets_and_an_error() {
        let mut file = pcap(1, &[ethernet(), ethernet()]);
        file.truncate(file.len() - 5);
        let (found, errors) = read(&file);
        assert_eq!((found.len(), errors.len()), (1, 1));
        assert_eq!(errors[0].0, Position::Packet(2));
    }
}
