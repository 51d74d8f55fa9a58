use crate::links::Dialler;
use bruit_proto::{Path, PeerId, Record, Time};
use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;

/// The maximum number of contacts retained; 1,024 entries of 40 bytes take 40 KiB. The least
/// recently used one is evicted.
pub const MAX_CONTACTS: usize = 1_024;

/// The maximum number of reply addresses retained, for senders whose source address differs from
/// the address book's.
///
/// 256 entries of 48 bytes take 12 KiB. A reply can be delayed by half a second even with 500 such
/// senders per second.
pub const MAX_REPLY_ADDRESSES: usize = 256;

/// The maximum number of addresses with a reduced packet size limit, at 40 bytes each. The oldest
/// is evicted.
pub const MAX_PACKET_LIMITS: usize = 64;

/// Set in a route that is the number of a reply address. Any other route is a peer id.
const REPLY_ADDRESS_BIT: u64 = 1 << 63;

/// The address that a packet is sent to, and the peer that its checksum or encryption is bound to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Destination {
    pub(crate) peer: PeerId,
    pub(crate) address: SocketAddr,
}

/// A fallback source of peer addresses. It lets thousands of nodes in one process share one view
/// instead of each storing every record.
pub trait Directory: Send + Sync {
    /// Returns the address of `peer`, if known.
    fn address(&self, peer: PeerId) -> Option<SocketAddr>;
}

/// Returns whether the machine has a route to an address.
pub type RouteCheck = fn(SocketAddr) -> bool;

/// Maps peers to addresses. A member's address always comes from its record, never from the source
/// of its packets.
#[derive(Default)]
pub(crate) struct AddressBook {
    members: BTreeMap<PeerId, Arc<Record>>,
    directory: Option<Arc<dyn Directory>>,
    /// Whether the node lacks an IPv4 socket, and whether it lacks an IPv6 socket.
    unbound: (bool, bool),
    extra: Option<Box<ExtraEntries>>,
}

/// Entries other than members. Most nodes have none once they have joined, so they are boxed.
#[derive(Debug, Default)]
struct ExtraEntries {
    contacts: VecDeque<(PeerId, SocketAddr)>,
    last_contact: u64,
    reply_addresses: VecDeque<Destination>,
    /// The number of reply addresses evicted so far, which is also the number of the oldest one
    /// retained.
    evicted: u64,
    packet_limits: VecDeque<(SocketAddr, usize)>,
    has_route: Option<RouteCheck>,
    /// The members whose first usable address has no route, each with a later one that has.
    detours: BTreeMap<PeerId, SocketAddr>,
    dialler: Option<Dialler>,
}

impl AddressBook {
    /// Sets the fallback for peers without a record.
    pub(crate) fn set_directory(&mut self, directory: Arc<dyn Directory>) {
        self.directory = Some(directory);
    }

    /// Sets the address families that the node can send from. The default is both.
    pub(crate) fn set_address_families(&mut self, v4: bool, v6: bool) {
        self.unbound = (!v4, !v6);
    }

    pub(crate) fn set_record(&mut self, peer: PeerId, record: Option<&Arc<Record>>) {
        match record {
            Some(record) => self.members.insert(peer, record.clone()),
            None => self.members.remove(&peer),
        };
        self.choose_address(peer);
    }

    pub(crate) fn set_route_check(&mut self, has_route: RouteCheck) {
        self.extra.get_or_insert_default().has_route = Some(has_route);
    }

    /// Returns the dialler of links, if the node has had a reason for one.
    pub(crate) fn dialler(&mut self) -> Option<&mut Dialler> {
        self.extra.as_mut()?.dialler.as_mut()
    }

    pub(crate) fn ensure_dialler(&mut self, now: Time) -> &mut Dialler {
        self.extra.get_or_insert_default().dialler.get_or_insert_with(|| Dialler::new(now))
    }

    /// Returns the addresses of a member in the families that the node can send to.
    fn usable<'a>(&'a self, record: &'a Record) -> impl Iterator<Item = SocketAddr> {
        let is_usable =
            |a: &SocketAddr| if a.is_ipv4() { !self.unbound.0 } else { !self.unbound.1 };
        record.addresses().iter().copied().filter(is_usable)
    }

    /// Selects the first address of a member to which there is a route. The result is kept, because
    /// the check takes system calls.
    fn choose_address(&mut self, peer: PeerId) {
        let Some(has_route) = self.extra.as_ref().and_then(|extra| extra.has_route) else { return };
        let detour = self.members.get(&peer).and_then(|record| {
            let first = self.usable(record).next()?;
            self.usable(record).nth(1)?;
            self.usable(record).find(|at| has_route(*at)).filter(|at| *at != first)
        });
        let detours = &mut self.extra.get_or_insert_default().detours;
        match detour {
            Some(address) => detours.insert(peer, address),
            None => detours.remove(&peer),
        };
    }

    /// Chooses again for the members that have `address` among several, and returns them.
    pub(crate) fn reroute(&mut self, address: SocketAddr) -> Vec<PeerId> {
        let is_affected = |all: &[SocketAddr]| all.len() > 1 && all.contains(&address);
        let affected = self.records().filter(|(_, record)| is_affected(record.addresses()));
        let peers: Vec<PeerId> = affected.map(|(peer, _)| peer).collect();
        for peer in &peers {
            self.choose_address(*peer);
        }
        peers
    }

    pub(crate) fn record(&self, peer: PeerId) -> Option<&Arc<Record>> {
        self.members.get(&peer)
    }

    /// Returns all member records.
    pub(crate) fn records(&self) -> impl Iterator<Item = (PeerId, &Arc<Record>)> {
        self.members.iter().map(|(peer, record)| (*peer, record))
    }

    /// Returns the contact id for `address`, and whether another contact was evicted to make room.
    pub(crate) fn contact(&mut self, address: SocketAddr) -> (PeerId, bool) {
        let extra = self.extra.get_or_insert_default();
        let known = extra.contacts.iter().position(|x| x.1 == address);
        let peer = match known.and_then(|i| extra.contacts.remove(i)) {
            Some((peer, _)) => peer,
            None => {
                extra.last_contact += 1;
                PeerId::contact(extra.last_contact)
            }
        };
        extra.contacts.push_back((peer, address));
        let full = extra.contacts.len() > MAX_CONTACTS;
        if full {
            extra.contacts.pop_front();
        }
        (peer, full)
    }

    /// Returns the address of a contact, or the first address of a member that the node can send
    /// to.
    pub(crate) fn find(&self, peer: PeerId) -> Option<SocketAddr> {
        if peer.is_contact() {
            return self.extra.as_ref()?.contacts.iter().find(|x| x.0 == peer).map(|x| x.1);
        }
        let detour = self.extra.as_ref().and_then(|extra| extra.detours.get(&peer)).copied();
        match (self.members.get(&peer), &self.directory) {
            (Some(record), _) => detour.or_else(|| self.usable(record).next()),
            (None, directory) => directory.as_ref()?.address(peer),
        }
    }

    /// Returns the reply path for a datagram.
    pub(crate) fn path(&mut self, sender: PeerId, from: SocketAddr) -> Path {
        let path = Path::new(self.route(sender, from), None);
        let contact = self
            .extra
            .iter()
            .flat_map(|extra| &extra.contacts)
            .find(|(_, address)| *address == from);
        contact.map_or(path, |(contact, _)| path.via_contact(*contact))
    }

    /// Returns the route of a reply: the sender's id if that resolves to `from`, or else a numbered
    /// reply address.
    fn route(&mut self, sender: PeerId, from: SocketAddr) -> u64 {
        if self.find(sender) == Some(from) {
            return sender.0;
        }
        let reply_address = Destination { peer: sender, address: from };
        let extra = self.extra.get_or_insert_default();
        // Reuse an entry only from the newer half, so that it is not evicted before the reply is
        // sent.
        let recent = extra
            .reply_addresses
            .iter()
            .rev()
            .take(MAX_REPLY_ADDRESSES / 2)
            .position(|x| *x == reply_address);
        let index = match recent {
            Some(from_back) => extra.reply_addresses.len() - 1 - from_back,
            None => {
                if extra.reply_addresses.len() == MAX_REPLY_ADDRESSES {
                    extra.reply_addresses.pop_front();
                    extra.evicted += 1;
                }
                extra.reply_addresses.push_back(reply_address);
                extra.reply_addresses.len() - 1
            }
        };
        REPLY_ADDRESS_BIT | (extra.evicted + index as u64)
    }

    /// Returns the destination of a reply on `path`, or `None` if its entry has been removed.
    pub(crate) fn reply_destination(&self, path: Path) -> Option<Destination> {
        let route = path.route();
        if route & REPLY_ADDRESS_BIT == 0 {
            let peer = PeerId(route);
            return Some(Destination { peer, address: self.find(peer)? });
        }
        let extra = self.extra.as_ref()?;
        let index = (route & !REPLY_ADDRESS_BIT).checked_sub(extra.evicted)?;
        extra.reply_addresses.get(usize::try_from(index).ok()?).copied()
    }

    /// Returns the packet size limit for `to`: the configured `packet` size, unless it was reduced
    /// for this address.
    pub(crate) fn limit(&self, to: SocketAddr, packet: usize) -> usize {
        let packet_limits =
            self.extra.iter().flat_map(|extra| &extra.packet_limits).find(|x| x.0 == to);
        packet_limits.map_or(packet, |x| x.1.min(packet))
    }

    pub(crate) fn set_packet_limit(&mut self, to: SocketAddr, limit: usize) {
        let packet_limits = &mut self.extra.get_or_insert_default().packet_limits;
        packet_limits.retain(|x| x.0 != to);
        if packet_limits.len() == MAX_PACKET_LIMITS {
            packet_limits.pop_front();
        }
        packet_limits.push_back((to, limit));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_proto::Tags;

    fn at(port: u16) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, 1], port))
    }

    fn record(addresses: &[&str]) -> Arc<Record> {
        let addresses = addresses.iter().map(|a| a.parse().unwrap()).collect();
        Arc::new(Record::new("peer", 1, addresses, Tags::default()).unwrap())
    }

    #[test]
    fn contacts_are_unique_per_address_and_evicted_lru() {
        let mut book = AddressBook::default();
        let first = book.contact(at(1)).0;
        for port in 2..=MAX_CONTACTS as u16 {
            assert!(!book.contact(at(port)).1);
        }
        assert_eq!(book.contact(at(1)), (first, false));
        assert!(book.contact(at(2000)).1);
        assert_eq!(book.find(first), Some(at(1)));
        assert_eq!(
            book.find(PeerId::contact(2)),
            None,
            "the second contact was the least recently used"
        );
    }

    #[test]
    fn first_address_of_a_bound_family_is_used() {
        let mut book = AddressBook::default();
        book.set_record(PeerId(7), Some(&record(&["[::1]:1", "10.0.0.1:1"])));
        assert_eq!(book.find(PeerId(7)), Some("[::1]:1".parse().unwrap()));
        book.set_address_families(true, false);
        assert_eq!(book.find(PeerId(7)), Some(at(1)));
        book.set_record(PeerId(7), None);
        assert_eq!(book.find(PeerId(7)), None);
    }

    #[test]
    fn first_address_with_a_route_is_used() {
        let [v6, v4] = ["[fd00::1]:1", "10.0.0.1:1"];
        let mut book = AddressBook::default();
        book.set_route_check(|address| address.is_ipv4());
        book.set_record(PeerId(7), Some(&record(&[v6, v4])));
        assert_eq!(book.find(PeerId(7)), v4.parse().ok());
        let changes: [(RouteCheck, &str); 3] =
            [(|_| true, v6), (|address| address.is_ipv4(), v4), (|_| false, v6)];
        for (has_route, expected) in changes {
            book.set_route_check(has_route);
            assert_eq!(book.reroute(book.find(PeerId(7)).unwrap()), [PeerId(7)]);
            assert_eq!(book.find(PeerId(7)), expected.parse().ok());
        }
    }

    #[test]
    fn reply_goes_to_the_source_address() {
        let mut book = AddressBook::default();
        book.set_record(PeerId(7), Some(&record(&["10.0.0.1:1"])));
        let (home, away) = (book.path(PeerId(7), at(1)), book.path(PeerId(7), at(2)));
        assert_eq!(book.reply_destination(home).unwrap().address, at(1));
        assert_eq!(
            book.reply_destination(away),
            Some(Destination { peer: PeerId(7), address: at(2) })
        );
        assert_eq!(
            book.find(PeerId(7)),
            Some(at(1)),
            "a packet's source does not change the member's address"
        );
    }

    #[test]
    fn peers_without_a_record_are_looked_up_in_the_directory() {
        struct FixedDirectory;
        impl Directory for FixedDirectory {
            fn address(&self, peer: PeerId) -> Option<SocketAddr> {
                (peer.0 < 100).then(|| at(peer.0 as u16))
            }
        }
        let mut book = AddressBook::default();
        book.set_directory(Arc::new(FixedDirectory));
        book.set_record(PeerId(7), Some(&record(&["10.0.0.1:1"])));
        assert_eq!([7, 8, 100].map(|i| book.find(PeerId(i))), [Some(at(1)), Some(at(8)), None]);
    }

    #[test]
    fn reply_addresses_are_bounded_and_evicted_paths_are_not_reused() {
        let mut book = AddressBook::default();
        let first = book.path(PeerId(9), at(1));
        assert_eq!(book.path(PeerId(9), at(1)), first, "a repeated sender reuses its entry");
        for port in 2..=MAX_REPLY_ADDRESSES as u16 {
            book.path(PeerId(9), at(port));
        }
        assert_eq!(book.reply_destination(first).unwrap().address, at(1));
        book.path(PeerId(9), at(2000));
        assert_eq!(book.reply_destination(first), None);
    }
}
