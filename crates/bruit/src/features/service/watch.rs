//! Watching the healthy instances of a service.

use super::setup::CatalogReceiver;
use super::{Lookup, Resolved, ServiceError};
use crate::runtime::request::ChangeWaiter;
use futures_core::Stream;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

/// A [`Stream`] of the healthy instances of a service, returned by
/// [`Services::watch`](super::Services::watch).
#[must_use = "a watch does nothing unless it is polled"]
pub struct ServiceWatch {
    lookup: Lookup,
    catalog: Result<CatalogReceiver, ServiceError>,
    waiter: ChangeWaiter,
    last_returned: Result<Resolved, ServiceError>,
}

impl ServiceWatch {
    pub(super) fn new(
        lookup: Lookup,
        catalog: Result<CatalogReceiver, ServiceError>,
    ) -> ServiceWatch {
        ServiceWatch {
            lookup,
            catalog,
            waiter: ChangeWaiter::default(),
            last_returned: Err(ServiceError::NotSynced),
        }
    }

    /// Returns the healthy instances: as soon as the node is synced, and then whenever they or
    /// their staleness change. Changes between two calls are merged. Returns `None` once the node
    /// has stopped.
    ///
    /// # Errors
    /// Returns [`ServiceError::NotSynced`] if the node has ceased to be synced, after which the
    /// watch continues. Any other error means that services are unavailable on this node, and ends
    /// the watch.
    ///
    /// # Cancel safety
    /// No change is lost, and this makes progress however often it is cancelled.
    pub async fn next(&mut self) -> Option<Result<Resolved, ServiceError>> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }
}

impl Stream for ServiceWatch {
    type Item = Result<Resolved, ServiceError>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        let receiver = match &mut this.catalog {
            Ok(receiver) => receiver,
            Err(ServiceError::Stopped) => return Poll::Ready(None),
            Err(error) => {
                return Poll::Ready(Some(Err(std::mem::replace(error, ServiceError::Stopped))));
            }
        };
        while receiver.has_changed().is_ok() {
            let catalog = receiver.borrow_and_update().clone();
            let current = catalog
                .map(|catalog| Resolved::new(&catalog, &this.lookup))
                .ok_or(ServiceError::NotSynced);
            if current != this.last_returned {
                this.last_returned = current.clone();
                return Poll::Ready(Some(current));
            }
            _ = ready!(this.waiter.poll(receiver, cx));
        }
        Poll::Ready(None)
    }
}

impl std::fmt::Debug for ServiceWatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "ServiceWatch({:?})", self.lookup.selector.service())
    }
}
