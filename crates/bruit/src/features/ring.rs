//! Consistent hashing: a ring that assigns each key to a member of the cluster. Requires the
//! feature `ring`.
//!
//! Every node computes the ring from the member list and the statuses that members publish, so a
//! lookup needs no network round trip. Enable it with [`Builder::ring`](crate::Builder::ring) and
//! use it through [`Node::ring`].
//!
//! To reach a key's owner, give each node the address of its server in [`Config::serves`], and
//! connect to the owner's [`RingMember::serves`].
//!
//! ```
//! use bruit::Node;
//! use bruit::ring::{Config, RingStatus, Route};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let config = Config { serves: Some("127.0.0.1:8000".parse()?), ..Config::default() };
//! let node = Node::bind("127.0.0.1:0").ring(config).start().await?;
//! // A node owns no keys until it is ready.
//! node.ring().set_status(RingStatus::Ready).await?;
//!
//! match node.ring().route("user-17")? {
//!     Route::Here => println!("this node owns the key"),
//!     Route::To(owner) => println!("{} serves the key at {:?}", owner.name(), owner.serves),
//! }
//! # Ok(()) }
//! ```

#[cfg(feature = "forward")]
pub mod forward;
mod handover;
pub(super) mod metrics;
pub(super) mod setup;
mod tasks;

pub use bruit_stacks::ring::agreement::{Difference, OnCrash, Report, Version};
pub use bruit_stacks::ring::control::{Health, Role};
pub use bruit_stacks::ring::{BALANCED_OWNERS, Move, Ring, SLOTS, TooMany, slot};
pub use bruit_stacks::ring_membership::{
    Config, Hop, MAX_FORWARDS, MAX_ZONE, RingMember, RingSnapshot, RingStatus, Route, Unowned,
    ZoneTooLong,
};
pub(crate) use tasks::RingState;

use crate::node::Node;
use crate::runtime::request::ChangeWaiter;
use crate::types::error::{CallError, Stopped};
use bruit_proto::PeerId;
use bruit_stacks::Stack;
use bruit_stacks::ring::control::Lifetime;
use bruit_stacks::ring_membership::{DRAIN_PORT, drain_message};
use futures_core::Stream;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long a command waits for its effect to show in this node's ring.
pub(crate) const EFFECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The number of members queried for their versions per millisecond. A socket's buffer holds 256
/// replies.
const QUERY_BATCH: usize = 64;
/// How long to wait for replies after each round of queries, in milliseconds.
const REPLY_TIMEOUTS: [u64; 4] = [5, 50, 250, 700];

/// A handle to the hash ring, returned by [`Node::ring`].
#[derive(Clone, Copy, Debug)]
pub struct RingHandle<'a> {
    pub(crate) node: &'a Node,
    pub(crate) state: Option<&'a RingState>,
}

impl RingHandle<'_> {
    fn state(&self) -> Result<&RingState, CallError> {
        self.state.ok_or(CallError::NoRing)
    }

    /// Waits until the ring satisfies `condition`. A timeout is no error, since a later command may
    /// have overridden this one.
    async fn wait_for(&self, condition: impl Fn(&RingSnapshot) -> bool) -> Result<(), CallError> {
        let mut snapshot = self.state()?.snapshot.clone();
        let outcome =
            timeout(EFFECT_TIMEOUT, snapshot.wait_for(|snapshot| condition(snapshot))).await;
        Ok(outcome.map_or(Ok(()), |seen| seen.map(drop)).map_err(|_| Stopped)?)
    }

    async fn command(
        &self,
        status: RingStatus,
        drain: Option<Duration>,
        lifetime: Lifetime,
    ) -> Result<RingStatus, CallError> {
        self.state()?;
        let handle = self.node.handle();
        Ok(handle
            .command(move |stack, cx| stack.command_ring(cx, status, drain, lifetime))
            .await??)
    }

    /// Sets this node's status, and waits until its own ring shows the result.
    async fn change_status(
        &self,
        status: RingStatus,
        drain: Option<Duration>,
        lifetime: Lifetime,
    ) -> Result<(), CallError> {
        let status = self.command(status, drain, lifetime).await?;
        let me = self.node.handle().record().id();
        self.wait_for(|snapshot| {
            snapshot.get(me).is_some_and(|me| me.standing == status && me.is_live())
        })
        .await
    }

    /// Returns this node's current snapshot of the ring. It is empty once the node has left the
    /// cluster or stopped.
    ///
    /// # Errors
    /// Returns [`CallError::NoRing`] if the ring is not enabled.
    pub fn snapshot(&self) -> Result<Arc<RingSnapshot>, CallError> {
        Ok(self.state()?.current())
    }

    /// Returns the member that should handle a request for `key`, according to this node's
    /// snapshot. Its address is in [`RingMember::serves`].
    ///
    /// Ownership is not a lock: for some milliseconds during a change, and throughout a partition,
    /// two nodes may both route a key to themselves.
    ///
    /// # Errors
    /// Returns [`CallError`] if no member is ready, or if this node is not in the ring, has left
    /// the cluster or has stopped.
    pub fn route(&self, key: impl AsRef<[u8]>) -> Result<Route, CallError> {
        if self.state()?.has_departed() {
            return Err(Stopped.into());
        }
        Ok(self.snapshot()?.route(key)?)
    }

    /// Watches the ring for changes.
    ///
    /// # Errors
    /// Returns [`CallError::NoRing`] if the ring is not enabled.
    pub fn watch(&self) -> Result<Watch, CallError> {
        let mut state = self.state()?.clone();
        state.snapshot.mark_changed();
        Ok(Watch(state, ChangeWaiter::default()))
    }

    /// Sets this node's ring status. A node starts as [`Joining`](RingStatus::Joining), while
    /// [`RingSnapshot::moves`] lists the slots that it will receive. It owns them once it is
    /// [`Ready`](RingStatus::Ready).
    ///
    /// A node that has not reached its seeds stays `Joining`, and becomes ready when it does. This
    /// waits five seconds for that; [`role`](RingHandle::role) shows whether it has happened.
    ///
    /// # Errors
    /// Returns [`CallError`] if the node is not a member of the ring, or has stopped.
    ///
    /// # Cancel safety
    /// The status may or may not have been set.
    pub async fn set_status(&self, status: RingStatus) -> Result<(), CallError> {
        self.change_status(status, None, Lifetime::Stored).await
    }

    /// Makes a member, possibly this node, give up its slots after `within`, and returns its
    /// status. It is [`Leaving`](RingStatus::Leaving) until then, unless another command follows.
    /// Slots that are [held](RingMember::held) for it move at once.
    ///
    /// # Errors
    /// Returns [`CallError`] if either node is not a member of the ring, or if the member does not
    /// reply.
    ///
    /// # Cancel safety
    /// The drain may or may not have been started.
    pub async fn drain(&self, member: &str, within: Duration) -> Result<RingStatus, CallError> {
        let id = PeerId::named(member);
        if id == self.node.handle().record().id() {
            self.command(RingStatus::Leaving, Some(within), Lifetime::Stored).await?;
        } else if self
            .snapshot()?
            .get(id)
            .ok_or_else(|| CallError::NotInRing(member.into()))?
            .is_live()
        {
            self.node.ports().send(id, DRAIN_PORT, &drain_message(within)).await?;
        } else {
            self.node.handle().command(move |stack, cx| stack.release_claim(cx, id)).await??;
        }
        let status = |snapshot: &RingSnapshot| {
            snapshot.get(id).map_or(RingStatus::Left, |member| member.standing)
        };
        let minimum = if within.is_zero() { RingStatus::Left } else { RingStatus::Leaving };
        self.wait_for(|snapshot| status(snapshot) >= minimum).await?;
        Ok(status(&*self.snapshot()?))
    }

    /// Queries the other live members for the version of their ring, and returns the reports that
    /// arrive within a second.
    ///
    /// # Errors
    /// Returns [`CallError`] if the node is not a member of the ring, or has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn versions(&self) -> Result<BTreeMap<PeerId, Report>, CallError> {
        let handle = self.node.handle();
        let snapshot = Arc::clone(&self.state()?.snapshot.borrow());
        let begun = self.node.now();
        let fresh = move |stack: &Stack| {
            stack
                .agreement()
                .iter()
                .flat_map(|all| all.reports())
                .filter(|x| x.1.at >= begun)
                .collect()
        };
        let mut reports = BTreeMap::new();
        for wait in REPLY_TIMEOUTS {
            let live = snapshot
                .members()
                .iter()
                .filter(|member| member.is_live())
                .map(|member| member.record.id());
            let silent: Vec<PeerId> = live
                .filter(|id| *id != handle.record().id() && !reports.contains_key(id))
                .collect();
            if silent.is_empty() {
                break;
            }
            for batch in silent.chunks(QUERY_BATCH).map(<[PeerId]>::to_vec) {
                handle
                    .command(move |stack, cx| {
                        for peer in batch {
                            stack.request_ring_report(cx, peer);
                        }
                    })
                    .await?;
                sleep(Duration::from_millis(1)).await;
            }
            sleep(Duration::from_millis(wait)).await;
            reports = handle.inspect(fresh).await?;
        }
        Ok(reports)
    }

    /// Returns the ring's health, as last reported by [`Event::Ring`](crate::Event::Ring). A fault
    /// shows after five seconds.
    ///
    /// # Errors
    /// Returns [`CallError::NoRing`] if the ring is not enabled.
    pub fn health(&self) -> Result<Health, CallError> {
        Ok(self.role()?.health)
    }

    /// Returns this node's role, which includes the status that was requested and the one that it
    /// has published.
    ///
    /// # Errors
    /// Returns [`CallError::NoRing`] if the ring is not enabled.
    pub fn role(&self) -> Result<Role, CallError> {
        Ok(self.state()?.role.borrow().clone())
    }
}

/// A [`Stream`] of ring snapshots, returned by [`RingHandle::watch`].
pub struct Watch(RingState, ChangeWaiter);

impl Watch {
    /// Returns the current snapshot without waiting. It is empty once the node has left the cluster
    /// or stopped.
    pub fn now(&self) -> Arc<RingSnapshot> {
        self.0.current()
    }

    /// Returns the current ring: at once on the first call, and then after each change. Changes
    /// that occur between two calls are merged. Returns `None` once the node has left the cluster
    /// or stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe: nothing is lost.
    pub async fn next(&mut self) -> Option<Arc<RingSnapshot>> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }
}

impl Stream for Watch {
    type Item = Arc<RingSnapshot>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Arc<RingSnapshot>>> {
        let Watch(state, change_waiter) = self.get_mut();
        let Ok(()) = ready!(change_waiter.poll(&state.snapshot, cx)) else {
            return Poll::Ready(None);
        };
        let snapshot = Arc::clone(&state.snapshot.borrow_and_update());
        Poll::Ready((!state.has_departed()).then_some(snapshot))
    }
}

impl std::fmt::Debug for Watch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Watch").field(&self.0).finish()
    }
}
