//! Shares the slots for direct messages among their receivers, so that a member that does not
//! respond delays no other.

use bruit_proto::PeerId;
use bruit_stacks::unicast::MAX_PENDING;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The slots of which a member can hold only one. It takes this many unresponsive members to delay
/// the others.
const RESERVED: usize = MAX_PENDING / 2;

#[derive(Debug)]
pub(super) struct Slots {
    reserved: Arc<Semaphore>,
    shared: Arc<Semaphore>,
    /// The right to one reserved slot, for each member that has messages in flight or waiting.
    claims: Mutex<BTreeMap<PeerId, Weak<Semaphore>>>,
}

/// The right to have one message in flight.
#[derive(Debug)]
pub(crate) struct Slot {
    _slot: OwnedSemaphorePermit,
    _claim: Option<OwnedSemaphorePermit>,
}

impl Slots {
    pub(super) fn new() -> Slots {
        let reserved = Semaphore::new(RESERVED);
        let shared = Semaphore::new(MAX_PENDING - RESERVED);
        Slots { reserved: reserved.into(), shared: shared.into(), claims: Mutex::default() }
    }

    /// Waits for a slot for a message to `member`. Cancel safe.
    pub(super) async fn acquire(&self, member: PeerId) -> Slot {
        let reserved = async {
            let claim = permit(self.claim(member)).await;
            Slot { _slot: permit(self.reserved.clone()).await, _claim: Some(claim) }
        };
        tokio::select! {
            biased;
            slot = reserved => slot,
            slot = permit(self.shared.clone()) => Slot { _slot: slot, _claim: None },
        }
    }

    fn claim(&self, member: PeerId) -> Arc<Semaphore> {
        let mut claims = self.claims.lock().unwrap_or_else(PoisonError::into_inner);
        claims.get(&member).and_then(Weak::upgrade).unwrap_or_else(|| {
            claims.retain(|_, claim| claim.strong_count() > 0);
            let claim = Arc::new(Semaphore::new(1));
            claims.insert(member, Arc::downgrade(&claim));
            claim
        })
    }
}

async fn permit(semaphore: Arc<Semaphore>) -> OwnedSemaphorePermit {
    semaphore.acquire_owned().await.expect("the semaphore is never closed")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::{Context, Poll, Waker};

    fn try_acquire(slots: &Slots, member: u64) -> Option<Slot> {
        match std::pin::pin!(slots.acquire(PeerId(member)))
            .poll(&mut Context::from_waker(Waker::noop()))
        {
            Poll::Ready(slot) => Some(slot),
            Poll::Pending => None,
        }
    }

    #[test]
    fn unresponsive_members_leave_a_slot_for_the_others() {
        let slots = Slots::new();
        let mut held = Vec::new();
        for member in 0..RESERVED as u64 {
            let before = held.len();
            held.extend(std::iter::from_fn(|| try_acquire(&slots, member)));
            assert!(held.len() > before, "member {member} has to wait");
        }
        assert_eq!(held.len(), MAX_PENDING);
        drop(held);
        assert!(try_acquire(&slots, 99).is_some());
        assert_eq!(slots.claims.lock().unwrap().len(), 1);
    }
}
