//! Tokio's watch channel, with receivers that wake in the order in which they began to wait. Tokio
//! wakes them in a random order, so a simulation would not replay from its seed.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use tokio::sync::watch::error::RecvError;
use tokio::sync::{Notify, watch};

pub(crate) fn channel<T>(value: T) -> (Sender<T>, Receiver<T>) {
    let sender = Sender::new(value);
    let receiver = sender.subscribe();
    (sender, receiver)
}

#[derive(Debug)]
pub(crate) struct Sender<T> {
    // Dropped first, so that the receivers find the channel closed when they wake.
    inner: watch::Sender<T>,
    waiters: Waiters,
}

#[derive(Debug, Default)]
struct Waiters(Arc<Notify>);

impl Drop for Waiters {
    fn drop(&mut self) {
        self.0.notify_waiters();
    }
}

impl<T: Default> Default for Sender<T> {
    fn default() -> Sender<T> {
        Sender::new(T::default())
    }
}

impl<T> Sender<T> {
    pub(crate) fn new(value: T) -> Sender<T> {
        Sender { inner: watch::Sender::new(value), waiters: Waiters::default() }
    }

    pub(crate) fn subscribe(&self) -> Receiver<T> {
        Receiver { inner: self.inner.subscribe(), changed: Arc::clone(&self.waiters.0) }
    }

    pub(crate) fn borrow(&self) -> watch::Ref<'_, T> {
        self.inner.borrow()
    }

    pub(crate) fn send_replace(&self, value: T) -> T {
        let previous = self.inner.send_replace(value);
        self.waiters.0.notify_waiters();
        previous
    }

    pub(crate) fn send_modify(&self, modify: impl FnOnce(&mut T)) {
        self.inner.send_modify(modify);
        self.waiters.0.notify_waiters();
    }

    pub(crate) fn send_if_modified(&self, modify: impl FnOnce(&mut T) -> bool) {
        if self.inner.send_if_modified(modify) {
            self.waiters.0.notify_waiters();
        }
    }
}

/// Dereferences to tokio's receiver for the methods that do not wait.
#[derive(Debug)]
pub(crate) struct Receiver<T> {
    inner: watch::Receiver<T>,
    changed: Arc<Notify>,
}

impl<T> Receiver<T> {
    pub(crate) async fn changed(&mut self) -> Result<(), RecvError> {
        loop {
            let notified = self.changed.notified();
            if !matches!(self.inner.has_changed(), Ok(false)) {
                return self.inner.changed().await;
            }
            notified.await;
        }
    }

    /// Waits until the value satisfies `condition`, and returns a copy of it.
    pub(crate) async fn wait_for(
        &mut self,
        mut condition: impl FnMut(&T) -> bool,
    ) -> Result<T, RecvError>
    where
        T: Clone,
    {
        loop {
            if let Some(value) =
                Some(&*self.inner.borrow_and_update()).filter(|value| condition(value))
            {
                return Ok(value.clone());
            }
            self.changed().await?;
        }
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Receiver<T> {
        Receiver { inner: self.inner.clone(), changed: Arc::clone(&self.changed) }
    }
}

impl<T> Deref for Receiver<T> {
    type Target = watch::Receiver<T>;

    fn deref(&self) -> &watch::Receiver<T> {
        &self.inner
    }
}

impl<T> DerefMut for Receiver<T> {
    fn deref_mut(&mut self) -> &mut watch::Receiver<T> {
        &mut self.inner
    }
}
