use crate::card::Card;
use bruit_proto::{PeerId, Rng};

/// The passive view: whom a node could ask to be its neighbour.
///
/// Who has answered this node is *proven*, and makes no room for those whom others named. At most half are, so that there is
/// always room for others: whoever floods names of nobody reaches the other half only.
#[derive(Debug, Default)]
pub(crate) struct PassiveView {
    held: Vec<(Card, bool)>,
    heap: usize,
}

/// Memory for each node in reserve: a card of 51 bytes, which is a name of 35, an IPv4 address, and 24 bytes beside it. A hundred
/// are 7.5 kB, and 3.2 kB for the list. Where names are longer, fewer are kept.
const ROOM: usize = 75;

impl PassiveView {
    /// What it takes, in bytes.
    pub(crate) fn memory(&self) -> usize {
        self.heap + self.held.capacity() * size_of::<(Card, bool)>()
    }

    pub(crate) fn cards(&self) -> impl Iterator<Item = &Card> {
        self.held.iter().map(|(card, _)| card)
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = PeerId> {
        self.cards().map(Card::id)
    }

    pub(crate) fn get(&self, id: PeerId) -> Option<&Card> {
        self.cards().find(|card| card.id() == id)
    }

    /// Takes somebody into a reserve of at most `most`. "A node will first attempt to remove identifiers sent to the peer. If no
    /// such identifiers remain in the passive view, it will remove identifiers at random."
    pub(crate) fn insert(&mut self, rng: &mut Rng, most: usize, card: Card, proven: bool, sent: &[PeerId]) {
        if let Some(i) = self.held.iter().position(|held| held.0.id() == card.id()) {
            if self.held[i].1 && !proven {
                return; // whoever was heard is known better than by hearsay
            }
            self.remove_at(i);
        }
        while self.held.len() >= most || self.heap + card.heap() > most * ROOM {
            let sent = |held: &(Card, bool)| !held.1 && sent.contains(&held.0.id());
            let victim = self.held.iter().position(sent).or_else(|| self.random(rng, |held| !held.1));
            let Some(i) = victim.or_else(|| self.random(rng, |_| proven)) else { return };
            self.remove_at(i);
        }
        if proven
            && self.held.iter().filter(|held| held.1).count() >= most / 2
            && let Some(i) = self.random(rng, |held| held.1)
        {
            self.held[i].1 = false;
        }
        self.heap += card.heap();
        if self.held.len() == self.held.capacity() {
            // Doubling would end at 128 places for 100.
            self.held.reserve_exact((most - self.held.len()).min(most.div_ceil(4)));
        }
        self.held.push((card, proven));
    }

    pub(crate) fn remove(&mut self, id: PeerId) -> Option<Card> {
        let i = self.held.iter().position(|held| held.0.id() == id)?;
        Some(self.remove_at(i))
    }

    /// One at random, but for these; of those that are not proven, if there are any and it is asked for.
    pub(crate) fn one(&self, rng: &mut Rng, unproven: bool, skip: impl Fn(PeerId) -> bool) -> Option<&Card> {
        let first = if unproven { self.random(rng, |held| !held.1 && !skip(held.0.id())) } else { None };
        let i = first.or_else(|| self.random(rng, |held| !skip(held.0.id())))?;
        Some(&self.held[i].0)
    }

    fn random(&self, rng: &mut Rng, fits: impl Fn(&(Card, bool)) -> bool) -> Option<usize> {
        let n = self.held.iter().filter(|held| fits(held)).count();
        let nth = rng.below(n as u32) as usize;
        self.held.iter().enumerate().filter(|(_, held)| fits(held)).nth(nth).map(|(i, _)| i)
    }

    fn remove_at(&mut self, i: usize) -> Card {
        let (card, _) = self.held.swap_remove(i);
        self.heap -= card.heap();
        card
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_proto::{Record, Tags};

    fn card(name: &str) -> Card {
        Card::of(&Record::new(name, 1, vec!["10.0.0.1:1".parse().unwrap()], Tags::default()).unwrap())
    }

    #[test]
    fn hearsay_never_pushes_out_who_has_answered() {
        let (mut reserve, mut rng) = (PassiveView::default(), Rng::seeded(1));
        (0..5).for_each(|i| reserve.insert(&mut rng, 10, card(&format!("proven{i}")), true, &[]));
        (0..10_000).for_each(|i| reserve.insert(&mut rng, 10, card(&format!("named{i}")), false, &[]));
        assert_eq!(reserve.held.len(), 10);
        assert!((0..5).all(|i| reserve.get(card(&format!("proven{i}")).id()).is_some()));
        (0..100).for_each(|i| reserve.insert(&mut rng, 10, card(&format!("more{i}")), true, &[]));
        assert_eq!(reserve.held.iter().filter(|held| held.1).count(), 5);
    }

    #[test]
    fn what_was_sent_goes_first_and_long_names_take_more_room() {
        let (mut reserve, mut rng) = (PassiveView::default(), Rng::seeded(1));
        (0..10).for_each(|i| reserve.insert(&mut rng, 10, card(&format!("n{i}")), false, &[]));
        let sent: Vec<PeerId> = ["n3", "n7"].map(|name| card(name).id()).into();
        (0..2).for_each(|i| reserve.insert(&mut rng, 10, card(&format!("new{i}")), false, &sent));
        assert!(sent.iter().all(|id| reserve.get(*id).is_none()) && reserve.held.len() == 10);
        (0..100).for_each(|i| reserve.insert(&mut rng, 10, card(&format!("{i:0128}")), false, &[]));
        assert!(reserve.heap <= 10 * ROOM && (2..10).contains(&reserve.held.len()), "{}", reserve.held.len());
    }
}
