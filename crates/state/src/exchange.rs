//! SYN, ACK, ACK2; and how two that differ find out where.
//!
//! By heartbeats each round's SYN lists whose heart may beat. Whoever is gone for good or for long is left out: one sum before
//! the SYN stands for all of these, and only where sums differ are they listed. Agents of 0.1.0 pass over that sum, and answer
//! for all who are not listed: they get complete lists.

use crate::delta::{Delta, bound};
use crate::digest::{Digest, Verdict, compare};
use crate::liveness::Liveness;
use crate::message::{Ack, Ack2, Message, Sums, Syn};
use crate::notation::Exchange;
use crate::spread::Spread;
use crate::state::State;
use crate::table::{Entry, sum_of};
use crate::wire::{SUM_MASK, base, digest_size};
use bruit_proto::{Context, Origin, Path, PeerId, Time};

/// The least id and the greatest.
const LOW: PeerId = PeerId(1);
const HIGH: PeerId = PeerId(u64::MAX >> 1);
/// Nodes of which digests are compared one by one: 16, a message of 200 bytes; sums of more are split first.
const LEAF: usize = 16;
/// The head of a SYN: tag, range, base, count. That of an ACK is smaller: tag, flags, base, two counts.
const HEAD: usize = 1 + 16 + 7 + 2;
/// A sum before it.
const SUM: usize = 1 + 6;

/// Where a SYN goes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum To {
    Peer(PeerId),
    Back(Origin),
}

impl<S: Spread> State<S> {
    /// All that this node knows of a range, in as many SYNs as that takes; of whom `left_out` is true, but for a sum.
    pub(crate) fn send_syns(
        &mut self,
        cx: &mut Context<'_, Self>,
        to: To,
        mut from: PeerId,
        last: PeerId,
        left_out: impl Fn(&Entry) -> bool,
    ) {
        let (mut digests, mut resting) = (Vec::new(), Vec::new());
        for (node, entry) in self.table.known(from, last) {
            if left_out(entry) { &mut resting } else { &mut digests }.push(entry.endpoint.digest(node));
        }
        let head = if resting.is_empty() { HEAD } else { SUM + HEAD };
        let mut resting = resting.into_iter().peekable();
        if self.config.trace
            && let Some(with) = match to {
                To::Peer(peer) => Some(peer),
                To::Back(origin) => origin.peer,
            }
        {
            self.open = Some(Exchange { with, syn: digests.clone(), ..Exchange::default() });
        }
        let (base, mut rest) = (base(&digests, &[]), &digests[..]);
        loop {
            let mut size = head;
            let fits = rest.iter().take_while(|digest| {
                size += digest_size(digest, base);
                size <= self.config.packet
            });
            let (digests, later) = rest.split_at(fits.count());
            let end = if later.is_empty() { last } else { digests.last().map_or(last, |digest| digest.node) };
            self.counters.syns += 1;
            let others: Vec<Digest> = std::iter::from_fn(|| resting.next_if(|digest| digest.node <= end)).collect();
            let sum = (!others.is_empty()).then(|| Message::Sum(sum_of(others.into_iter()) & SUM_MASK));
            for message in sum.into_iter().chain([Message::Syn(Syn { from, to: end, digests: digests.to_vec() })]) {
                match to {
                    To::Peer(peer) => cx.send(peer, message),
                    To::Back(origin) => cx.reply(origin.path, message),
                }
            }
            if later.is_empty() {
                return;
            }
            from = PeerId(end.0 + 1);
            rest = later;
        }
    }

    /// A round's SYNs.
    pub(crate) fn send_all_syns(&mut self, cx: &mut Context<'_, Self>, to: PeerId) {
        let brief = self.table.get(to).is_none_or(|entry| !entry.plain);
        let rests = self.rests(cx.now);
        self.send_syns(cx, To::Peer(to), LOW, HIGH, |entry| brief && rests(entry));
    }

    /// Whom rounds leave out.
    pub(crate) fn rests<'a>(&self, now: Time) -> impl Fn(&Entry) -> bool + use<'a, S>
    where
        S: 'a,
    {
        let (liveness, quarantine): (&'a dyn Liveness<S>, _) = (self.liveness(), self.config.quarantine);
        move |entry| liveness.is_gone(entry, now, quarantine)
    }

    /// The sum over a range, by heartbeats over those alone who are left out of rounds: the others change every sum.
    fn sum_over(&self, now: Time, from: PeerId, to: PeerId) -> u32 {
        let (beats, rests) = (self.config.beats(), self.rests(now));
        let compared = self.table.known(from, to).filter(|x| !beats || rests(x.1));
        (sum_of(compared.map(|(node, entry)| entry.endpoint.digest(node))) >> 32) as u32
    }

    /// A peer knows something else. While news is on its way that is no reason to ask; once a round is often enough.
    pub(crate) fn on_sum(&mut self, cx: &mut Context<'_, Self>, from: Origin, sum: u64) {
        if self.config.beats() {
            self.left_out = from.peer.map(|peer| (peer, sum));
            return from.peer.and_then(|peer| self.table.get_mut(peer)).into_iter().for_each(|entry| entry.plain = false);
        }
        if sum == self.table.sum() & SUM_MASK {
            return;
        }
        self.counters.differing += 1;
        let fresh = self.config.spread && self.news.is_some_and(|news| cx.now.since(news) < self.config.every / 5);
        if !fresh && cx.now >= self.next {
            self.next = cx.now + self.config.every / 2;
            self.differ(cx, from, LOW, HIGH);
        }
    }

    pub(crate) fn on_sums(&mut self, cx: &mut Context<'_, Self>, from: Origin, sums: &Sums) {
        let mut low = sums.from;
        for (last, sum) in &sums.parts {
            if self.sum_over(cx.now, low, *last) != *sum {
                self.differ(cx, from, low, *last);
            }
            low = PeerId(last.0 + 1);
        }
    }

    /// We differ in this range: digests if there are few, sums over parts of it if there are many.
    fn differ(&mut self, cx: &mut Context<'_, Self>, from: Origin, low: PeerId, high: PeerId) {
        let nodes: Vec<PeerId> = self.table.digests(low, high).map(|digest| digest.node).collect();
        if nodes.len() <= LEAF {
            return self.send_syns(cx, To::Back(from), low, high, |_| false);
        }
        let mut ends: Vec<PeerId> = nodes.chunks(nodes.len().div_ceil(Sums::PARTS)).map(|part| part[part.len() - 1]).collect();
        ends.pop();
        ends.push(high);
        let mut start = low;
        let part = |end: PeerId| {
            let sum = self.sum_over(cx.now, start, end);
            start = PeerId(end.0 + 1);
            (end, sum)
        };
        let parts = ends.into_iter().map(part).collect();
        cx.reply(from.path, Message::Sums(Sums { from: low, parts }));
    }

    pub(crate) fn on_syn(&mut self, cx: &mut Context<'_, Self>, from: Origin, syn: &Syn) {
        let (mut wants, mut tells) = (Vec::new(), Vec::new());
        let left_out = self.left_out.take().filter(|(peer, _)| Some(*peer) == from.peer);
        let mut listed = syn.digests.iter().map(|digest| digest.node).peekable();
        let (mut resting, rests) = (Vec::new(), self.rests(cx.now));
        for (node, entry) in self.table.known(syn.from, syn.to) {
            while listed.next_if(|listed| *listed < node).is_some() {}
            if listed.peek() == Some(&node) {
                continue;
            }
            if left_out.is_some() && rests(entry) {
                resting.push(entry.endpoint.digest(node));
            } else {
                tells.push((node, 0));
            }
        }
        let differs = left_out.is_some_and(|(_, sum)| sum_of(resting.into_iter()) & SUM_MASK != sum);
        for digest in &syn.digests {
            self.hear_of_me(cx, *digest);
            let mine = self.table.get(digest.node).filter(|entry| !entry.endpoint.is_blank());
            match compare(mine.map(|entry| entry.endpoint.digest(digest.node)), *digest) {
                Verdict::Ask(version) if digest.generation > 0 && digest.node != self.me => {
                    wants.push(Digest { version, ..*digest });
                }
                Verdict::Tell(above) => tells.push((digest.node, above)),
                Verdict::Ask(_) | Verdict::Equal => {}
            }
        }
        wants.retain(|want| !self.is_quarantined(cx, want.node, want.generation));
        let (deltas, more) = self.deltas(cx, &wants, &tells);
        if wants.is_empty() && deltas.is_empty() && !self.config.beats() {
            return;
        }
        self.counters.acks += 1;
        cx.reply(from.path, Message::Ack(Ack { wants, deltas, more, shadow: false }));
        if differs {
            self.counters.differing += 1;
            self.differ(cx, from, syn.from, syn.to);
        }
    }

    /// What is above these versions, as much as fits beside these wants; whether something was left out.
    fn deltas(&mut self, cx: &mut Context<'_, Self>, wants: &[Digest], tells: &[(PeerId, u64)]) -> (Vec<Delta>, bool) {
        let all: Vec<Delta> = tells.iter().filter_map(|(node, above)| self.table.delta(*node, *above, cx.now)).collect();
        let (base, count) = (base(wants, &all), all.len());
        let size = HEAD + wants.iter().map(|want| digest_size(want, base)).sum::<usize>();
        let (deltas, cut) = bound(all, base, self.config.packet.saturating_sub(size), &self.config, cx.rng);
        let more = cut || deltas.len() < count;
        (deltas, more)
    }

    pub(crate) fn on_ack(&mut self, cx: &mut Context<'_, Self>, from: Origin, ack: Ack) {
        let mut tells = Vec::new();
        for want in &ack.wants {
            let Some(entry) = self.table.get(want.node) else { continue };
            // A life that began meanwhile is told from its start.
            let held = entry.endpoint.heart_beat.generation;
            if held >= want.generation {
                tells.push((want.node, if held == want.generation { want.version } else { 0 }));
            }
        }
        self.look_for_answers_unasked(cx, from, &ack.deltas);
        let progress = self.learn_all(cx, from, &ack.deltas);
        let (deltas, more) = self.deltas(cx, &[], &tells);
        if self.open.as_ref().is_some_and(|open| Some(open.with) == from.peer)
            && let Some(open) = self.open.take()
        {
            let Ack { wants, deltas: ack, .. } = ack;
            self.trace = Some(Exchange { wants, ack, ack2: deltas.clone(), ..open });
        }
        if !deltas.is_empty() || self.config.beats() {
            self.counters.ack2s += 1;
            cx.reply(from.path, Message::Ack2(Ack2 { deltas, more }));
        }
        self.go_on(cx, from, ack.more && progress);
    }

    /// Who tells what was left out, and is the same here, does not know of sums.
    fn look_for_answers_unasked(&mut self, cx: &Context<'_, Self>, from: Origin, deltas: &[Delta]) {
        let rests = self.rests(cx.now);
        let known = |delta: &Delta| {
            let entry = self.table.get(delta.node);
            delta.age > 0 && entry.is_some_and(|entry| rests(entry) && entry.endpoint.digest(delta.node) == delta.digest())
        };
        if self.config.beats()
            && deltas.iter().any(known)
            && let Some(entry) = from.peer.and_then(|peer| self.table.get_mut(peer))
        {
            entry.plain = true;
        }
    }

    pub(crate) fn on_ack2(&mut self, cx: &mut Context<'_, Self>, from: Origin, ack2: Ack2) {
        let progress = self.learn_all(cx, from, &ack2.deltas);
        self.go_on(cx, from, ack2.more && progress);
    }

    /// More is there than fitted. With heartbeats the next round has it; without, nobody else would ask.
    fn go_on(&mut self, cx: &mut Context<'_, Self>, from: Origin, more: bool) {
        if more && !self.config.beats() {
            self.differ(cx, from, LOW, HIGH);
        }
    }

    /// Takes all news of a message, asks for what is missing before some of it; whether anything was news.
    fn learn_all(&mut self, cx: &mut Context<'_, Self>, from: Origin, deltas: &[Delta]) -> bool {
        let mut gaps = Vec::new();
        let mut news = false;
        for delta in deltas {
            news |= self.learn(cx, from, delta, false, &mut gaps);
        }
        self.ask_for(cx, from.path, gaps);
        news
    }

    pub(crate) fn on_news(&mut self, cx: &mut Context<'_, Self>, from: Origin, delta: &Delta) {
        let mut gaps = Vec::new();
        self.learn(cx, from, delta, true, &mut gaps);
        self.ask_for(cx, from.path, gaps);
    }

    fn ask_for(&mut self, cx: &mut Context<'_, Self>, path: Path, wants: Vec<Digest>) {
        if !wants.is_empty() {
            self.counters.acks += 1;
            cx.reply(path, Message::Ack(Ack { wants, ..Ack::default() }));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wiki::{hold, node, turn};
    use bruit_proto::Wire;

    const NODES: u64 = 5_000;

    fn large() -> State {
        let mut state = node(1, &[(1, 1_900_000_000, 600_000)]);
        (2..=NODES).for_each(|id| hold(&mut state.table, PeerId(id * 7_919), 1_900_000_000 + id % 90_000, 600_000));
        state
    }

    /// Digests of 5,000 nodes: several SYNs that cover all ids without a gap, none larger than a packet.
    #[test]
    fn a_syn_larger_than_a_packet_is_several_each_of_its_own() {
        let mut state = large();
        let said = turn(&mut state, |state, cx| state.send_all_syns(cx, PeerId(2)));
        let (mut next, mut listed) = (LOW, 0);
        for message in &said {
            assert!(message.size() <= state.config.packet, "{} bytes", message.size());
            let Message::Syn(syn) = message else { panic!("{message:?}") };
            assert_eq!(syn.from, next);
            next = PeerId(syn.to.0 + 1);
            listed += syn.digests.len() as u64;
        }
        assert_eq!((next.0 - 1, listed), (HIGH.0, NODES));
        let full = NODES as usize * 13 / state.config.packet;
        assert!((full..full + 8).contains(&said.len()), "{} packets, {full} of them full", said.len());
    }

    /// One who knows nothing asks one who knows 5,000: each answer is one packet.
    #[test]
    fn no_answer_is_larger_than_a_packet() {
        let (mut small, mut large) = (node(2, &[(2, 1_900_000_000, 5)]), large());
        let packet = large.config.packet;
        let from = |id| Origin { peer: Some(PeerId(id)), path: Path::new(id, None) };
        let syns = turn(&mut small, |state, cx| state.send_all_syns(cx, PeerId(1)));
        let acks: Vec<Message> =
            syns.into_iter().flat_map(|syn| turn(&mut large, |state, cx| state.dispatch(cx, from(2), syn))).collect();
        assert_eq!(acks.len(), 1);
        assert!(acks[0].size() <= packet && acks[0].size() > packet - 30, "{}", acks[0].size());
        let back = turn(&mut large, |state, cx| state.send_all_syns(cx, PeerId(2)));
        for syn in back {
            for ack in turn(&mut small, |state, cx| state.dispatch(cx, from(1), syn)) {
                assert!(ack.size() <= packet, "{}", ack.size());
                for ack2 in turn(&mut large, |state, cx| state.dispatch(cx, from(2), ack)) {
                    assert!(ack2.size() <= packet, "{}", ack2.size());
                }
            }
        }
    }
}
