//! The deadlines for membership changes in the fault-free phase: M3.

use bruit_proto::{PeerId, Reader};
use bruit_stacks::beside::Message;
use bruit_stacks::{Never, history};
use bruit_swim::{Message as Swim, Swim as View};
use bruit_wire::{Envelope, take_message};
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

/// The deadline for a crash: one or two periods to detect it, plus the longest suspicion, 6 x 1.5 s x log10 41 = 14.5 s.
const CRASH: Duration = Duration::from_secs(20);
/// The deadline for a change that a member makes to its own record.
const CHANGE: Duration = Duration::from_secs(2);

/// A membership change that must reach every node.
#[derive(Clone, Debug)]
pub(super) enum Fact {
    /// The process of this member has ended.
    Crash(PeerId),
    /// This member has changed its record and now has this incarnation.
    Change(PeerId, u64),
}

impl Fact {
    fn bound(&self) -> Duration {
        match self {
            Fact::Crash(_) => CRASH,
            Fact::Change(..) => CHANGE,
        }
    }

    fn is_known(&self, view: &View) -> bool {
        match self {
            Fact::Crash(id) => view.member(*id).is_none_or(|m| !m.is_live()),
            Fact::Change(id, incarnation) => view.member(*id).is_some_and(|m| m.incarnation >= *incarnation),
        }
    }
}

/// The changes that have not reached every node yet, with the time of each.
#[derive(Debug, Default)]
pub(super) struct Facts(Vec<(Duration, Fact)>);

impl Facts {
    pub(super) fn add(&mut self, now: Duration, fact: Fact) {
        self.0.push((now, fact));
    }

    /// Drops the pending changes of a member, which are obsolete once its process ends or restarts.
    pub(super) fn forget(&mut self, id: PeerId) {
        self.0.retain(|(_, fact)| !matches!(fact, Fact::Crash(x) | Fact::Change(x, _) if *x == id));
    }

    /// Drops the changes that have reached all `views`. The error names a node at which a change is overdue.
    pub(super) fn look<'a>(
        &mut self,
        now: Duration,
        views: impl Iterator<Item = (u32, &'a View)> + Clone,
    ) -> Result<(), (u32, String)> {
        let mut overdue = None;
        self.0.retain(|(at, fact)| {
            let ignorant = views.clone().find(|v| !fact.is_known(v.1));
            if let Some((node, _)) = ignorant
                && *at + fact.bound() <= now
            {
                overdue = Some((node, format!("{fact:?} at {at:?} was not received within {:?}", fact.bound())));
            }
            ignorant.is_some()
        });
        overdue.map_or(Ok(()), Err)
    }
}

/// The time of the last ping between each pair of hosts, as observed on the network.
#[derive(Clone, Debug)]
pub(super) struct Pings {
    n: usize,
    last: Rc<RefCell<Vec<Duration>>>,
}

impl Pings {
    pub(super) fn new(n: u32) -> Pings {
        let n = n as usize;
        Pings { n, last: Rc::new(RefCell::new(vec![Duration::ZERO; n * n])) }
    }

    /// Records any ping in a delivered datagram.
    pub(super) fn hear(&self, at: Duration, from: u32, to: u32, packet: &[u8]) {
        let mut input = Reader::new(packet.get(Envelope::HEADER..).unwrap_or_default());
        while let Ok(message) = take_message::<Message<history::Message, Never>>(&mut input) {
            if let Some(Message::Swim(Swim::Ping { .. })) = message {
                self.last.borrow_mut()[from as usize * self.n + to as usize] = at;
            }
        }
    }

    /// Returns when `from` last pinged `to`.
    pub(super) fn last(&self, from: u32, to: u32) -> Duration {
        self.last.borrow()[from as usize * self.n + to as usize]
    }
}
