//! Tracks which of a node's seeds are live members.

use super::Config;
use super::decision::SeedEvidence;
use super::message::{ClusterStatus, FULL_CLEARANCE};
use bruit_proto::{Change, PeerId, Peers, mutant};
use bruit_swim::{Member, Status, Swim};
use std::net::SocketAddr;

/// The maximum number of seed addresses that are tracked: as many as a node keeps contacts, at 64
/// bytes each.
const MAX_ADDRESSES: usize = 1024;
/// The number of requested joins whose addresses are kept as seeds.
const MAX_JOINED: usize = 8;
/// The number of seeds that must agree to start a cluster. The others only have to be live members.
const MAX_CONSULTED: usize = 16;

/// The result of looking up one seed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Seed {
    /// The addresses of other nodes.
    pub others: Vec<SeedAddress>,
    /// The addresses that reach this node itself.
    pub own: Vec<SocketAddr>,
    /// Whether the seed is a name, whose addresses can change.
    pub is_name: bool,
    /// Whether these are all its addresses. A name that does not exist has none; a lookup that
    /// fails proves nothing.
    pub is_complete: bool,
}

impl Seed {
    /// Returns a seed that is the literal address of another node.
    pub fn at(contact: PeerId, address: SocketAddr) -> Seed {
        Seed {
            others: vec![SeedAddress { contact, address }],
            is_complete: true,
            ..Seed::default()
        }
    }
}

/// An address of a [`Seed`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SeedAddress {
    /// The id of the address in the node's address book.
    pub contact: PeerId,
    /// The address.
    pub address: SocketAddr,
}

#[derive(Debug)]
pub(super) struct Tracked {
    pub(super) contact: PeerId,
    pub(super) address: SocketAddr,
    pub(super) token: u16,
    /// The index of the seed that has this address.
    seed: usize,
    /// The live member that advertises this address, or has answered at it.
    member: Option<PeerId>,
    /// The clearance in that member's last answer.
    clearance: u8,
    /// The member that had this address when it failed, unless it has returned or left since.
    failed: Option<PeerId>,
}

impl Tracked {
    /// Returns the live or failed member at this address.
    fn identity(&self) -> Option<PeerId> {
        self.member.or(self.failed)
    }
}

#[derive(Debug, Default)]
pub(super) struct Seeds {
    /// The configured seeds, as they were last reported.
    configured: Vec<Seed>,
    /// The addresses through which the node has joined on request, oldest first.
    joined: Vec<Seed>,
    tracked: Vec<Tracked>,
    /// For each seed, whether it has an IPv4 address of this node, and whether an IPv6 one.
    own_families: Vec<[bool; 2]>,
    /// The indices in `tracked` of the addresses that have to be reached and are not.
    missing: Vec<usize>,
    last_token: u16,
    /// Whether the first lookup is still running.
    is_pending: bool,
    has_failed: bool,
    /// Whether a name does not exist, so that a node may appear behind it.
    has_vacant_name: bool,
    /// Whether such a name counts as a seed that has answered.
    accepts_vacant_name: bool,
    has_own_name: bool,
    /// Whether [`Seeds::take_identified`] has a new result.
    has_new_members: bool,
}

fn family(address: SocketAddr) -> usize {
    usize::from(address.is_ipv6())
}

impl Seeds {
    pub(super) fn configure(&mut self, config: &Config) {
        self.is_pending = config.has_seeds;
        self.accepts_vacant_name =
            config.bootstrap_expect == 1 || mutant("name without an address has answered");
    }

    /// Replaces the configured seeds.
    pub(super) fn replace(&mut self, seeds: &[Seed], swim: &Swim) {
        self.configured = seeds.to_vec();
        self.is_pending = false;
        self.track(swim);
    }

    /// Adds an address through which the node has joined on request.
    pub(super) fn add_joined(
        &mut self,
        SeedAddress { contact, address }: SeedAddress,
        swim: &Swim,
    ) {
        if self.tracked.iter().all(|seed| seed.address != address) {
            self.joined.push(Seed::at(contact, address));
            self.joined.drain(..self.joined.len().saturating_sub(MAX_JOINED));
            self.track(swim);
        }
    }

    /// Lists the addresses of all seeds. What is known about one that remains is kept.
    fn track(&mut self, swim: &Swim) {
        let seeds: Vec<&Seed> = self.configured.iter().chain(&self.joined).collect();
        let old = std::mem::take(&mut self.tracked);
        let addresses = seeds
            .iter()
            .enumerate()
            .flat_map(|(index, seed)| seed.others.iter().map(move |other| (index, *other)));
        for (seed, SeedAddress { contact, address }) in addresses.take(MAX_ADDRESSES) {
            let tracked = match old.iter().find(|known| known.address == address) {
                Some(known) => Tracked { contact, seed, ..*known },
                None => {
                    self.last_token = self.last_token % bruit_swim::LifecycleProbe::MAX_TOKEN + 1;
                    let advertises = |member: &&Member| {
                        member.is_live() && member.record.addresses().contains(&address)
                    };
                    let member = swim.members().skip(1).find(advertises).map(Member::id);
                    let token = self.last_token;
                    Tracked { contact, address, token, seed, member, clearance: 0, failed: None }
                }
            };
            self.tracked.push(tracked);
        }
        let has_own =
            |seed: &Seed, wanted| seed.own.iter().any(|address| family(*address) == wanted);
        self.own_families = seeds.iter().map(|seed| [has_own(seed, 0), has_own(seed, 1)]).collect();
        self.has_failed = seeds.iter().any(|seed| !seed.is_complete);
        self.has_vacant_name =
            seeds.iter().any(|seed| seed.is_name && seed.own.is_empty() && seed.others.is_empty());
        self.has_own_name = seeds.iter().any(|seed| seed.is_name && !seed.own.is_empty());
        self.on_change();
    }

    /// Handles a member that has come up, changed its record or gone.
    pub(super) fn on_member(&mut self, swim: &Swim, peer: PeerId, change: Change) {
        let member = if swim.contains(peer) { swim.member(peer) } else { None };
        let mut has_changed = false;
        for seed in &mut self.tracked {
            let is_here =
                member.is_some_and(|member| member.record.addresses().contains(&seed.address));
            if is_here || seed.identity() == Some(peer) {
                seed.member = is_here.then_some(peer);
                seed.failed = (change == Change::Down).then_some(peer);
                seed.clearance = 0;
                has_changed = true;
            }
        }
        if has_changed {
            self.on_change();
        }
    }

    /// Handles the answer of a live member. It may be a seed that advertises another address, which
    /// only the token reveals.
    pub(super) fn on_answer(&mut self, peer: PeerId, token: u16, status: ClusterStatus) {
        let mut has_changed = false;
        for seed in
            self.tracked.iter_mut().filter(|seed| seed.token == token || seed.member == Some(peer))
        {
            has_changed |= seed.member.replace(peer) != Some(peer);
            seed.clearance =
                if let ClusterStatus::New { clearance } = status { clearance } else { 0 };
        }
        if has_changed {
            self.on_change();
        }
    }

    fn on_change(&mut self) {
        self.missing = self.indices_without(|seed| seed.member.is_some());
        self.has_new_members = true;
    }

    /// Returns the live and failed members that are seeds, if they may have changed since the last
    /// call.
    pub(super) fn take_identified(&mut self) -> Option<Vec<PeerId>> {
        std::mem::take(&mut self.has_new_members)
            .then(|| self.tracked.iter().filter_map(Tracked::identity).collect())
    }

    /// Returns the addresses that have to answer, and have not.
    pub(super) fn unreached(&self, has_answered: impl Fn(&Tracked) -> bool) -> Vec<SocketAddr> {
        self.indices_without(has_answered).iter().map(|at| self.tracked[*at].address).collect()
    }

    pub(super) fn addresses(&self) -> impl Iterator<Item = SocketAddr> {
        let own = self.configured.iter().flat_map(|seed| &seed.own).copied();
        own.chain(self.tracked.iter().map(|seed| seed.address))
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Tracked> {
        self.tracked.iter()
    }

    /// Each address may be another node, except that the IPv4 and IPv6 addresses of a name lead to
    /// the same nodes, so either family suffices.
    fn indices_without(&self, has_answered: impl Fn(&Tracked) -> bool) -> Vec<usize> {
        let mut has_any = self.own_families.clone();
        let mut has_missing = vec![[false; 2]; has_any.len()];
        for address in &self.tracked {
            has_any[address.seed][family(address.address)] = true;
            has_missing[address.seed][family(address.address)] |= !has_answered(address);
        }
        let is_reached =
            |seed: usize| (0..2).any(|family| has_any[seed][family] && !has_missing[seed][family]);
        let is_missing = |index: &usize| {
            !has_answered(&self.tracked[*index]) && !is_reached(self.tracked[*index].seed)
        };
        (0..self.tracked.len()).filter(is_missing).collect()
    }

    pub(super) fn missing(&self) -> impl ExactSizeIterator<Item = &Tracked> + Clone {
        self.missing.iter().map(|index| &self.tracked[*index])
    }

    /// Returns the seeds that are missing or suspect.
    pub(super) fn to_call(&self, swim: &Swim) -> impl Iterator<Item = &Tracked> + Clone {
        let tracked = if swim.diagnostics().has_suspects() { &self.tracked[..] } else { &[] };
        let is_suspect =
            |peer| swim.member(peer).is_some_and(|member| member.status == Status::Suspect);
        self.missing().chain(tracked.iter().filter(move |seed| seed.member.is_some_and(is_suspect)))
    }

    /// Returns the seeds that are listed as live members.
    pub(super) fn listed(&self) -> impl Iterator<Item = &Tracked> + Clone {
        self.tracked.iter().filter(|seed| seed.member.is_some())
    }

    pub(super) fn has_missing(&self) -> bool {
        !self.missing.is_empty()
    }

    pub(super) fn contact(&self, token: u16) -> Option<PeerId> {
        self.tracked.iter().find(|seed| seed.token == token).map(|seed| seed.contact)
    }

    pub(super) fn contacts(&self) -> Vec<PeerId> {
        self.tracked.iter().map(|seed| seed.contact).collect()
    }

    /// Returns the live seeds whose agreement is needed to start a cluster, each with its
    /// clearance.
    pub(super) fn consulted(&self) -> impl Iterator<Item = (PeerId, u8)> {
        self.tracked
            .iter()
            .filter_map(|seed| Some((seed.member?, seed.clearance)))
            .take(MAX_CONSULTED)
    }

    /// Returns the clearance of a node that does not wait for anything itself.
    pub(super) fn clearance(&self) -> u8 {
        self.consulted().map(|(_, clearance)| clearance + 1).fold(FULL_CLEARANCE, u8::min)
    }

    pub(super) fn evidence(&self) -> SeedEvidence {
        SeedEvidence {
            is_pending: self.is_pending,
            is_unresolved: self.awaits_lookup(),
            has_missing: self.has_missing(),
            are_silent: !self.are_all_found() && self.consulted().next().is_none(),
            are_searching: self.clearance() < FULL_CLEARANCE,
        }
    }

    pub(super) fn is_resolved(&self) -> bool {
        !self.is_pending && !self.has_failed
    }

    /// Returns whether a lookup may yet lead to a seed that has to answer.
    pub(super) fn awaits_lookup(&self) -> bool {
        !self.is_resolved() || (self.has_vacant_name && !self.accepts_vacant_name)
    }

    pub(super) fn has_vacant_name(&self) -> bool {
        self.has_vacant_name
    }

    pub(super) fn are_all_found(&self) -> bool {
        self.is_resolved() && !self.has_missing() && !self.has_vacant_name
    }

    pub(super) fn may_lead_elsewhere(&self) -> bool {
        !self.is_resolved() || self.has_missing() || self.consulted().next().is_some()
    }

    /// Returns whether other nodes may reach this one through a name, which they first have to look
    /// up again.
    pub(super) fn may_name_this_node(&self) -> bool {
        self.has_own_name || self.has_vacant_name
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_proto::{Record, Tags};
    use bruit_swim::{Config, Profile};
    use std::sync::Arc;

    /// Returns the missing addresses of a name that has `others` and `own`, once the first of
    /// `others` has answered.
    fn missing(others: &[&str], own: &[&str]) -> Vec<String> {
        let record =
            Record::new("n1", 1, vec!["10.0.0.9:1".parse().unwrap()], Tags::default()).unwrap();
        let swim = Swim::new(Arc::new(Config::of(Profile::Lan)), Arc::new(record));
        let others = others.iter().map(|text| SeedAddress {
            contact: PeerId::contact(1),
            address: text.parse().unwrap(),
        });
        let own = own.iter().map(|text| text.parse().unwrap()).collect();
        let mut seeds = Seeds::default();
        seeds.replace(
            &[Seed { others: others.collect(), own, is_name: true, is_complete: true }],
            &swim,
        );
        seeds.on_answer(PeerId::named("n2"), 1, ClusterStatus::Member);
        seeds.missing().map(|seed| seed.address.to_string()).collect()
    }

    #[test]
    fn a_name_is_reached_when_all_addresses_of_one_family_are() {
        assert_eq!(missing(&["10.0.0.1:1", "10.0.0.2:1"], &[]), ["10.0.0.2:1"]);
        assert_eq!(
            missing(&["10.0.0.1:1", "10.0.0.2:1", "[::1]:1"], &[]),
            ["10.0.0.2:1", "[::1]:1"]
        );
        assert!(missing(&["10.0.0.1:1", "[::1]:1"], &[]).is_empty());
        assert!(missing(&["[::2]:1", "[::1]:1"], &["10.0.0.9:1"]).is_empty());
    }
}
