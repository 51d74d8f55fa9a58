//! Flow control: limits the rumors that a node sends without getting replies.

use crate::message::Message;
use crate::rumor::MAX_RUMORS_PER_CONTACT;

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
    pub(crate) fn try_spend(&mut self, index: usize, is_blind: bool) -> bool {
        let may_send = is_blind || index < MIN_RUMORS_PER_CONTACT || self.0 >= COST_PER_RUMOR;
        if may_send {
            self.0 = self.0.saturating_sub(COST_PER_RUMOR);
        }
        may_send
    }

    /// Adds credit if a received message is a reply to a rumor.
    pub(crate) fn earn<Id, Item>(&mut self, message: &Message<Id, Item>) {
        if matches!(message, Message::Heard(..) | Message::Known(..) | Message::Want(_)) {
            self.0 = MAX_CREDIT.min(self.0 + CREDIT_PER_REPLY);
        }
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
            credit.earn(&Message::<u8, u8>::Heard(0, true));
            credit.earn(&Message::<u8, u8>::Ask);
        }
        assert_eq!(contact(&mut credit, false), 10);
    }
}
