//! Captures as tcpdump and Wireshark write them: UDP over IPv4 and IPv6, on Ethernet, loopback, Linux's `any` and raw IP.

use super::{Bad, Datagram, Place};
use etherparse::{NetSlice, SlicedPacket, TransportSlice};
use pcap_parser::traits::PcapNGPacketBlock;
use pcap_parser::{Block, Linktype, PcapBlockOwned, PcapError, create_reader};
use std::net::{IpAddr, SocketAddr};

/// What is read at once. A block may be longer: then there is more room.
const BUFFER: usize = 1 << 20;
/// The address family in front of a packet on loopback.
const FAMILY: usize = 4;
/// Linux's `any`, second version: 20 bytes, of which the first two are the protocol.
const SLL2: (i32, usize) = (276, 20);

/// Whether these are the first bytes of a capture.
pub(super) fn is_pcap(input: &[u8]) -> bool {
    let Some(magic) = input.first_chunk::<4>() else { return false };
    let either = |number: u32| [number.to_be_bytes(), number.to_le_bytes()].contains(magic);
    either(0xA1B2_C3D4) || either(0xA1B2_3C4D) || *magic == [0x0A, 0x0D, 0x0D, 0x0A]
}

/// An interface of a capture: its link, how its clock counts.
#[derive(Clone, Copy)]
struct Interface {
    link: Linktype,
    per_second: u128,
    /// Seconds to be added.
    offset: i64,
}

impl Interface {
    /// Microseconds since 1970 of what this clock says; the first or the last that there are, if it says something else.
    fn micros(&self, ts: u64) -> u64 {
        // 2^64 * 10^6 is below 2^84.
        let counted = u128::from(ts) * 1_000_000 / self.per_second;
        let micros = i128::try_from(counted).unwrap_or(i128::MAX).saturating_add(i128::from(self.offset) * 1_000_000);
        u64::try_from(micros.max(0)).unwrap_or(u64::MAX)
    }
}

/// Ticks a second by `if_tsresol`: a negative power of 10, or, with the top bit, of 2.
fn per_second(resolution: u8) -> u128 {
    match (resolution & 0x80 != 0, u32::from(resolution & 0x7F)) {
        (true, power) => 1 << power,
        (false, power) => 10_u128.checked_pow(power).unwrap_or(u128::MAX),
    }
}

pub(super) fn read(input: &[u8]) -> (Vec<Datagram>, Vec<Bad>) {
    let (mut capture, mut bad) = (Capture::default(), Vec::new());
    let mut reader = match create_reader(BUFFER, input) {
        Ok(reader) => reader,
        Err(wrong) => return (Vec::new(), vec![(Place::Packet(0), format!("the capture cannot be read: {wrong}"))]),
    };
    let mut size = BUFFER;
    let ended = loop {
        let more = match reader.next() {
            Ok((read, block)) => {
                capture.take(&block);
                reader.consume(read);
                false
            }
            Err(PcapError::Incomplete(_)) => true,
            Err(PcapError::BufferTooSmall) if size <= input.len() => {
                size = (2 * size).min(input.len() + 1);
                reader.grow(size)
            }
            Err(wrong) => break wrong.to_owned_vec(),
        };
        if more && let Err(wrong) = reader.refill() {
            break wrong.to_owned_vec();
        }
    };
    if !matches!(ended, PcapError::Eof) {
        bad.push((Place::Packet(capture.packets + 1), format!("the capture is cut off or damaged here: {ended}")));
    }
    (capture.found, bad)
}

#[derive(Default)]
struct Capture {
    found: Vec<Datagram>,
    interfaces: Vec<Interface>,
    /// So many so far, of any kind.
    packets: usize,
}

impl Capture {
    fn take(&mut self, block: &PcapBlockOwned<'_>) {
        match block {
            PcapBlockOwned::LegacyHeader(header) => {
                let per_second = if header.is_nanosecond_precision() { 1_000_000_000 } else { 1_000_000 };
                self.interfaces = vec![Interface { link: header.network, per_second, offset: 0 }];
            }
            PcapBlockOwned::Legacy(packet) => {
                let Some(interface) = self.interfaces.first().copied() else { return };
                let micros = interface.micros(u64::from(packet.ts_usec));
                self.packet(interface.link, u64::from(packet.ts_sec) * 1_000_000 + micros, packet.data);
            }
            PcapBlockOwned::NG(Block::SectionHeader(_)) => self.interfaces.clear(),
            PcapBlockOwned::NG(Block::InterfaceDescription(one)) => self.interfaces.push(Interface {
                link: one.linktype,
                per_second: per_second(one.if_tsresol),
                offset: one.if_tsoffset,
            }),
            PcapBlockOwned::NG(Block::EnhancedPacket(packet)) => {
                let Some(interface) = self.interfaces.get(packet.if_id as usize).copied() else { return };
                let micros = interface.micros(u64::from(packet.ts_high) << 32 | u64::from(packet.ts_low));
                self.packet(interface.link, micros, packet.packet_data());
            }
            PcapBlockOwned::NG(Block::SimplePacket(packet)) => {
                let Some(interface) = self.interfaces.first().copied() else { return };
                self.packet(interface.link, 0, packet.packet_data());
            }
            PcapBlockOwned::NG(_) => {}
        }
    }

    fn packet(&mut self, link: Linktype, micros: u64, data: &[u8]) {
        self.packets += 1;
        if let Some((from, to, bytes)) = datagram(link, data) {
            self.found.push(Datagram { at: Place::Packet(self.packets), seen: Some((micros, from, to)), bytes });
        }
    }
}

/// The UDP datagram in this frame, if it holds a whole one.
fn datagram(link: Linktype, data: &[u8]) -> Option<(SocketAddr, SocketAddr, Vec<u8>)> {
    let packet = match link {
        Linktype::ETHERNET => SlicedPacket::from_ethernet(data).ok()?,
        Linktype::NULL | Linktype::LOOP => SlicedPacket::from_ip(data.get(FAMILY..)?).ok()?,
        Linktype::LINUX_SLL => SlicedPacket::from_linux_sll(data).ok()?,
        Linktype(number) if number == SLL2.0 => SlicedPacket::from_ip(data.get(SLL2.1..)?).ok()?,
        Linktype::RAW | Linktype::IPV4 | Linktype::IPV6 => SlicedPacket::from_ip(data).ok()?,
        _ => return None,
    };
    let (from, to): (IpAddr, IpAddr) = match packet.net? {
        NetSlice::Ipv4(ip) => (ip.header().source_addr().into(), ip.header().destination_addr().into()),
        NetSlice::Ipv6(ip) => (ip.header().source_addr().into(), ip.header().destination_addr().into()),
        NetSlice::Arp(_) => return None,
    };
    let Some(TransportSlice::Udp(udp)) = packet.transport else { return None };
    let ends = (SocketAddr::new(from, udp.source_port()), SocketAddr::new(to, udp.destination_port()));
    Some((ends.0, ends.1, udp.payload().to_vec()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use etherparse::PacketBuilder;

    const SAID: &[u8] = b"a datagram";

    fn ethernet() -> Vec<u8> {
        let mut out = Vec::new();
        let ip = PacketBuilder::ethernet2([1; 6], [2; 6]).ipv4([10, 0, 0, 1], [10, 0, 0, 2], 64);
        ip.udp(7946, 7947).write(&mut out, SAID).expect("written");
        out
    }

    fn ipv6() -> Vec<u8> {
        let mut out = Vec::new();
        PacketBuilder::ipv6([1; 16], [2; 16], 64).udp(7946, 7947).write(&mut out, SAID).expect("written");
        out
    }

    fn pcap(link: u32, frames: &[Vec<u8>]) -> Vec<u8> {
        let mut file =
            [0xA1B2_C3D4_u32.to_le_bytes(), [2, 0, 4, 0], [0; 4], [0; 4], 65_535_u32.to_le_bytes(), link.to_le_bytes()].concat();
        for frame in frames {
            let size = (frame.len() as u32).to_le_bytes();
            file.extend([5_u32.to_le_bytes(), 7_u32.to_le_bytes(), size, size].concat());
            file.extend(frame);
        }
        file
    }

    #[test]
    fn datagrams_come_out_of_every_link_and_both_families() {
        let loopback = [&[2, 0, 0, 0], &ethernet()[14..]].concat();
        for (link, frame) in [(1, ethernet()), (0, loopback), (101, ipv6()), (229, ipv6())] {
            let file = pcap(link, &[frame.clone(), vec![1, 2, 3], frame]);
            assert!(is_pcap(&file));
            let (found, bad) = read(&file);
            assert!(bad.is_empty() && found.len() == 2, "link {link}: {bad:?}");
            let (micros, from, to) = found[1].seen.expect("seen");
            assert_eq!((found[1].at, &found[1].bytes[..], micros), (Place::Packet(3), SAID, 5_000_007));
            assert_eq!((from.port(), to.port()), (7946, 7947));
        }
    }

    /// A block of pcapng: its type, what it holds, its length before and behind.
    fn block(kind: u32, body: &[u8]) -> Vec<u8> {
        let body = [body, &vec![0; body.len().next_multiple_of(4) - body.len()]].concat();
        let size = (body.len() as u32 + 12).to_le_bytes();
        [&kind.to_le_bytes()[..], &size, &body, &size].concat()
    }

    /// A section with one interface, whose clock has this resolution (`if_tsresol`) and offset, and a packet seen at `ts`.
    fn pcapng(between: &[u8], resolution: u8, offset: i64, ts: u64) -> Vec<u8> {
        let header = block(0x0A0D_0D0A, &[&0x1A2B_3C4D_u32.to_le_bytes()[..], &[1, 0, 0, 0], &[0xFF; 8]].concat());
        let options = [&[9, 0, 1, 0, resolution, 0, 0, 0, 14, 0, 8, 0][..], &offset.to_le_bytes(), &[0; 4]].concat();
        let interface = block(1, &[&[1, 0, 0, 0, 0, 0, 0, 0][..], &options].concat());
        let (frame, high, low) = (ethernet(), (ts >> 32) as u32, ts as u32);
        let size = frame.len() as u32;
        let fields = [0, high, low, size, size].map(u32::to_le_bytes).concat();
        [header, interface, between.to_vec(), block(6, &[&fields[..], &frame].concat())].concat()
    }

    #[test]
    fn a_block_may_be_longer_than_any_packet() {
        // The secrets of TLS sessions, as Wireshark keeps them.
        let size = 3_u32 << 20;
        let secrets = block(10, &[&0x544C_534B_u32.to_le_bytes()[..], &size.to_le_bytes(), &vec![7; size as usize]].concat());
        let (found, bad) = read(&pcapng(&secrets, 6, 0, 5_000_007));
        assert!(bad.is_empty() && found.len() == 1, "{bad:?}");
        assert_eq!(found[0].seen.expect("seen").0, 5_000_007);
    }

    #[test]
    fn a_clock_counts_in_powers_of_ten_and_of_two() {
        const AT: u64 = 1_700_000_000;
        for (resolution, ts) in
            [(6, AT * 1_000_000), (9, AT * 1_000_000_000), (0x80 | 20, AT << 20), (0x80 | 32, AT << 32), (0, AT)]
        {
            let (found, bad) = read(&pcapng(&[], resolution, 0, ts));
            assert!(bad.is_empty(), "{bad:?}");
            assert_eq!(found[0].seen.expect("seen").0, AT * 1_000_000, "{resolution:#x}");
        }
        // Half a second, an offset, and what no clock says.
        assert_eq!(read(&pcapng(&[], 0x80 | 1, 10, 3)).0[0].seen.expect("seen").0, 11_500_000);
        assert_eq!(read(&pcapng(&[], 6, -10, 3)).0[0].seen.expect("seen").0, 0);
        assert_eq!(read(&pcapng(&[], 0xFF, i64::MAX, u64::MAX)).0.len(), 1);
    }

    #[test]
    fn a_capture_that_is_cut_off_gives_what_it_has_and_says_where() {
        let mut file = pcap(1, &[ethernet(), ethernet()]);
        file.truncate(file.len() - 5);
        let (found, bad) = read(&file);
        assert_eq!((found.len(), bad.len()), (1, 1));
        assert_eq!(bad[0].0, Place::Packet(2));
    }
}
