//! Flow control: limits the rumors that a node sends without getting replies.

use crate::message::Message;
use crate::rumor::Rumor;
use bruit_data_structures::Set;
use bruit_proto::PeerId;
use smallvec::SmallVec;

/// The maximum number of rumors sent or offered per contact, newest first. This limits the reply to
/// any pull to a few packets.
const MAX_RUMORS_PER_CONTACT: usize = 64;

const COST_PER_RUMOR: u16 = 2;
/// Each reply earns one and a half rumors, so that a narrow link is not offered twice its capacity.
const CREDIT_PER_REPLY: u16 = 3;
/// The maximum credit: four full contacts.
const MAX_CREDIT: u16 = COST_PER_RUMOR * 4 * MAX_RUMORS_PER_CONTACT as u16;
/// This many rumors per contact are sent even without credit.
const MIN_RUMORS_PER_CONTACT: usize = 4;

/// The budget for sending without a reply, in units of half a rumor.
#[derive(Debug)]
pub(crate) struct Credit(u16);

impl Credit {
    pub(crate) const FULL: Credit = Credit(MAX_CREDIT);

    /// Pays for a rumor that follows `index` others in its contact. Returns `false` if it must be
    /// withheld. A blind node gets no replies, so it withholds nothing.
    fn try_spend(&mut self, index: usize, is_blind: bool) -> bool {
        let may_send = is_blind || index < MIN_RUMORS_PER_CONTACT || self.0 >= COST_PER_RUMOR;
        if may_send {
            self.0 = self.0.saturating_sub(COST_PER_RUMOR);
        }
        may_send
    }

    /// Adds credit if a received message is a reply to a rumor.
    pub(crate) fn earn<Id, Item>(&mut self, message: &Message<Id, Item>) {
        if matches!(message, Message::Feedback { .. } | Message::Known { .. } | Message::Want(_)) {
            self.0 = MAX_CREDIT.min(self.0 + CREDIT_PER_REPLY);
        }
    }
}

impl<S: Set> Rumor<S> {
    /// Returns the indices of the hot rumors to send to `peer`, newest first, and pays for them. It
    /// skips those that arrived in this cycle, and those that the peer is known to have.
    pub(crate) fn select_rumors(&mut self, peer: PeerId) -> SmallVec<[usize; 4]> {
        let is_blind = !self.config.stop.needs_feedback();
        let newest_first = self.hot.iter_mut().enumerate().rev();
        let due =
            newest_first.filter(|(_, hot)| hot.received_in != self.cycle && !hot.is_held_by(peer));
        let mut selected = SmallVec::new();
        for (position, (i, hot)) in due.take(MAX_RUMORS_PER_CONTACT).enumerate() {
            // A rumor that is withheld stays unanswered too, so it is eventually dropped.
            hot.unanswered += 1;
            if self.credit.try_spend(position, is_blind) {
                selected.push(i);
            }
        }
        selected
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of rumors that a full contact sends.
    fn contact(credit: &mut Credit, is_blind: bool) -> usize {
        (0..MAX_RUMORS_PER_CONTACT).filter(|index| credit.try_spend(*index, is_blind)).count()
    }

    #[test]
    fn replies_limit_the_rumors_after_four_full_contacts() {
        let mut credit = Credit::FULL;
        assert_eq!([(); 5].map(|()| contact(&mut credit, false)), [64, 64, 64, 64, 4]);
        assert_eq!(contact(&mut credit, true), 64);
        for _ in 0..7 {
            credit.earn(&Message::<u8, u8>::Feedback { id: 0, was_new: true });
            credit.earn(&Message::<u8, u8>::Pull);
        }
        assert_eq!(contact(&mut credit, false), 10);
    }
}
