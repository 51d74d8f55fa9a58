//! Wakes the requests that wait for a name or a prefix. A change costs a few look-ups, however many
//! requests wait for something else.

use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::sync::watch;

/// A byte that UTF-8 never contains, and that sorts after all others.
pub(super) const END: u8 = 0xff;

/// A set of names. A single name ends with [`END`], so that one interest includes another exactly
/// if its bytes are a prefix of the other's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Interest(Vec<u8>);

impl Interest {
    pub(super) const ALL: Interest = Interest(Vec::new());

    pub(super) fn name(name: &str) -> Interest {
        Interest([name.as_bytes(), &[END]].concat())
    }

    pub(super) fn prefix(prefix: &str) -> Interest {
        Interest(prefix.into())
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns the values of the interests that include this one.
    pub(super) fn enclosing<'a, T>(
        &'a self,
        map: &'a BTreeMap<Vec<u8>, T>,
    ) -> impl Iterator<Item = &'a T> {
        let mut longest = Some(self.0.len());
        std::iter::from_fn(move || {
            loop {
                let bound = &self.0[..longest?];
                let (found, value) =
                    map.range::<[u8], _>((Unbounded, Included(bound))).next_back()?;
                let common = found.iter().zip(bound).take_while(|(a, b)| a == b).count();
                if common == found.len() {
                    longest = common.checked_sub(1);
                    return Some(value);
                }
                longest = Some(common);
            }
        })
    }

    /// Returns the values of the interests that this one includes.
    pub(super) fn enclosed<'a, T>(
        &'a self,
        map: &'a BTreeMap<Vec<u8>, T>,
    ) -> impl Iterator<Item = &'a T> {
        map.range::<[u8], _>((Included(self.bytes()), Unbounded))
            .take_while(|(found, _)| found.starts_with(&self.0))
            .map(|(_, value)| value)
    }
}

/// For each interest, its index if that was computed since the last change.
type Channels = BTreeMap<Vec<u8>, watch::Sender<Option<u64>>>;

/// The subscriptions, of which there is one for each request.
#[derive(Default)]
pub(super) struct Subscriptions(Mutex<Channels>);

impl Subscriptions {
    fn channels(&self) -> MutexGuard<'_, Channels> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn subscribe(&self, interest: Interest) -> Subscription<'_> {
        let sender = self.channels().entry(interest.0.clone()).or_default().clone();
        Subscription { all: self, interest, receiver: sender.subscribe(), sender }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.channels().is_empty()
    }

    pub(super) fn wake(&self, name: &str) {
        for sender in Interest::name(name).enclosing(&self.channels()) {
            sender.send_replace(None);
        }
    }

    /// Wakes the subscribers of each name whose index is no longer the `current` one.
    pub(super) fn wake_outdated(&self, current: impl Fn(&str) -> Option<u64>) {
        for (interest, sender) in self.channels().iter() {
            let name = interest.strip_suffix(&[END]).and_then(|name| str::from_utf8(name).ok());
            let known = *sender.borrow();
            if known.is_none() || known != name.and_then(&current) {
                sender.send_replace(None);
            }
        }
    }

    pub(super) fn wake_all(&self) {
        for sender in self.channels().values() {
            sender.send_replace(None);
        }
    }
}

pub(super) struct Subscription<'a> {
    all: &'a Subscriptions,
    interest: Interest,
    sender: watch::Sender<Option<u64>>,
    receiver: watch::Receiver<Option<u64>>,
}

impl Subscription<'_> {
    /// Returns the index of the interest, which only the first subscriber computes after a change.
    /// The caller must hold the lock under which changes are made.
    pub(super) fn index(&mut self, compute: impl FnOnce(&Interest) -> u64) -> u64 {
        let known = *self.receiver.borrow_and_update();
        let index = known.unwrap_or_else(|| compute(&self.interest));
        self.sender.send_if_modified(|known| {
            *known = Some(index);
            false
        });
        index
    }

    /// Completes at the first change after [`index`](Self::index).
    pub(super) async fn changed(&mut self) {
        self.receiver.changed().await.expect("the subscription holds a sender");
    }
}

impl Drop for Subscription<'_> {
    fn drop(&mut self) {
        let mut channels = self.all.channels();
        if self.sender.receiver_count() == 1 {
            channels.remove(self.interest.bytes());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_change_wakes_exactly_those_that_it_concerns(
            wanted in prop::collection::vec(("[aéè]{0,3}", any::<bool>()), 0..30),
            name in "[aéè]{1,4}",
        ) {
            let all = Subscriptions::default();
            let subscriptions = Vec::from_iter(wanted.iter().map(|(text, is_prefix)| {
                let interest = if *is_prefix { Interest::prefix } else { Interest::name };
                all.subscribe(interest(text))
            }));
            all.wake(&name);
            for ((text, is_prefix), mut subscription) in wanted.iter().zip(subscriptions) {
                let is_concerned = if *is_prefix { name.starts_with(text) } else { name == *text };
                prop_assert_eq!(subscription.changed().now_or_never().is_some(), is_concerned);
            }
            prop_assert!(all.channels().is_empty());
        }
    }
}
