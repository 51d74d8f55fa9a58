//! A hash ring that assigns keys to the members of the cluster.

#[cfg(feature = "forward")]
pub mod forward;
mod part;

pub use bruit_stacks::ring::agreement::{Difference, OnCrash, Report, Version};
pub use bruit_stacks::ring::control::{Health, Role};
pub use bruit_stacks::ring::{EVEN, Move, Ring, SLOTS, TooMany, slot};
pub use bruit_stacks::sharing::{Config, Hop, LongZone, MAX_FORWARDS, MAX_ZONE, Route, Sharer, Shares, Standing, Unowned};
pub(crate) use part::{Part, Setup};

use crate::error::{CallError, Stopped};
use crate::node::Node;
use bruit_proto::PeerId;
use bruit_stacks::Full;
use bruit_stacks::sharing::{DRAIN_PORT, drain_message};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long a command waits for its effect to show in this node's ring.
const EFFECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The number of members asked for their versions per millisecond. A socket's buffer holds 256 replies.
const QUERY_BATCH: usize = 64;
/// How long to wait for replies after each round of queries, in milliseconds.
const REPLY_TIMEOUTS: [u64; 4] = [5, 50, 250, 700];

/// A node's access to the ring, from [`Node::ring`](crate::Node::ring).
#[derive(Clone, Copy, Debug)]
pub struct Sharing<'a> {
    pub(crate) node: &'a Node,
    pub(crate) part: Option<&'a Part>,
}

impl Sharing<'_> {
    fn part(&self) -> Result<&Part, CallError> {
        self.part.ok_or(CallError::NoRing)
    }

    /// Waits until the ring satisfies `condition`. A timeout is no error, since a later command may have overridden this one.
    async fn wait_for(&self, condition: impl Fn(&Shares) -> bool) -> Result<(), CallError> {
        let mut shares = self.part()?.shares.clone();
        let outcome = timeout(EFFECT_TIMEOUT, shares.wait_for(|shares| condition(shares))).await;
        Ok(outcome.map_or(Ok(()), |seen| seen.map(drop)).map_err(|_| Stopped)?)
    }

    async fn command(&self, standing: Standing, drain: Option<Duration>) -> Result<Standing, CallError> {
        self.part()?;
        Ok(self.node.handle().command(move |full, cx| full.command_ring(cx, standing, drain)).await??)
    }

    /// The ring as this node knows it now. It is empty once the node has left the cluster or stopped.
    ///
    /// # Errors
    /// [`CallError::NoRing`].
    pub fn shares(&self) -> Result<Arc<Shares>, CallError> {
        Ok(self.part()?.current())
    }

    /// The member that should handle a request for `key`, as far as this node knows. This is no lock: for some milliseconds during
    /// a change, and throughout a partition, two nodes may both route a key to themselves.
    ///
    /// # Errors
    /// [`CallError`] if no member is ready, or if this node is not a member of the ring, has left the cluster or has stopped.
    pub fn route(&self, key: impl AsRef<[u8]>) -> Result<Route, CallError> {
        if self.part()?.has_departed() {
            return Err(Stopped.into());
        }
        Ok(self.shares()?.route(key)?)
    }

    /// Follows the changes of the ring.
    ///
    /// # Errors
    /// [`CallError::NoRing`].
    pub fn watch(&self) -> Result<Watch, CallError> {
        let mut part = self.part()?.clone();
        part.shares.mark_changed();
        Ok(Watch(part))
    }

    /// Sets this node's standing. A node starts as [`Joining`](Standing::Joining), when [`Shares::moves`] lists the slots that it
    /// will receive, and owns them once it is [`Ready`](Standing::Ready).
    ///
    /// A node that has not reached its seeds stays `Joining`, and becomes ready when it does. This waits five seconds for that;
    /// [`role`](Sharing::role) shows whether it has happened.
    ///
    /// # Errors
    /// [`CallError`] if the node is not a member of the ring, or has stopped.
    ///
    /// Cancellation: the standing is set, or not.
    pub async fn stand(&self, standing: Standing) -> Result<(), CallError> {
        let standing = self.command(standing, None).await?;
        let me = self.node.handle().record().id();
        self.wait_for(|shares| shares.get(me).is_some_and(|me| me.standing == standing && me.is_live())).await
    }

    /// Makes a member, possibly this node, give up its slots after `within`, and returns its standing. It is
    /// [`Leaving`](Standing::Leaving) until then, unless another command follows. Slots that are [held](Sharer::held) for it move
    /// at once.
    ///
    /// # Errors
    /// [`CallError`] if either node is not a member of the ring, or if the member does not reply.
    ///
    /// Cancellation: the member is drained, or not.
    pub async fn drain(&self, member: &str, within: Duration) -> Result<Standing, CallError> {
        let id = PeerId::named(member);
        if id == self.node.handle().record().id() {
            self.command(Standing::Leaving, Some(within)).await?;
        } else if self.shares()?.get(id).ok_or_else(|| CallError::NotInRing(member.into()))?.is_live() {
            self.node.send(id, DRAIN_PORT, &drain_message(within)).await?;
        } else {
            self.release(id).await?;
        }
        let standing = |shares: &Shares| shares.get(id).map_or(Standing::Left, |sharer| sharer.standing);
        let least = if within.is_zero() { Standing::Left } else { Standing::Leaving };
        self.wait_for(|shares| standing(shares) >= least).await?;
        Ok(standing(&*self.shares()?))
    }

    /// Releases the slots that are held for `member`. This node need not be a member of the ring.
    pub(crate) async fn release(&self, member: PeerId) -> Result<(), CallError> {
        Ok(self.node.handle().command(move |full, cx| full.release(cx, member)).await??)
    }

    /// Asks the other live members for the version of their ring, and returns the reports that arrive within a second.
    ///
    /// # Errors
    /// [`CallError`] if the node is not a member of the ring, or has stopped.
    ///
    /// Cancellation: nothing is changed.
    pub async fn versions(&self) -> Result<BTreeMap<PeerId, Report>, CallError> {
        let (handle, shares, begun) = (self.node.handle(), Arc::clone(&self.part()?.shares.borrow()), self.node.now());
        let fresh =
            move |full: &Full| full.agreement().iter().flat_map(|all| all.reports()).filter(|x| x.1.at >= begun).collect();
        let mut reports = BTreeMap::new();
        for wait in REPLY_TIMEOUTS {
            let live = shares.sharers().iter().filter(|sharer| sharer.is_live()).map(|sharer| sharer.record.id());
            let silent: Vec<PeerId> = live.filter(|id| *id != handle.record().id() && !reports.contains_key(id)).collect();
            if silent.is_empty() {
                break;
            }
            for batch in silent.chunks(QUERY_BATCH).map(<[PeerId]>::to_vec) {
                handle.command(move |full, cx| batch.into_iter().for_each(|peer| full.ask_for_ring(cx, peer))).await?;
                sleep(Duration::from_millis(1)).await;
            }
            sleep(Duration::from_millis(wait)).await;
            reports = handle.look(fresh).await?;
        }
        Ok(reports)
    }

    /// The fault that has lasted five seconds or more, as last reported by [`Event::Ring`](crate::Event::Ring).
    ///
    /// # Errors
    /// [`CallError::NoRing`].
    pub fn health(&self) -> Result<Health, CallError> {
        Ok(self.role()?.health)
    }

    /// This node's own role: the standing that it was given, and the one that it has published.
    ///
    /// # Errors
    /// [`CallError::NoRing`].
    pub fn role(&self) -> Result<Role, CallError> {
        Ok(self.part()?.role.borrow().clone())
    }

    /// Gives up this node's slots, while it stays a member of the cluster. It owns them until `hand_over` completes, and for
    /// `within` at most; [`Shares::moves`] lists where they go. Returns whether `hand_over` completed in time.
    ///
    /// # Errors
    /// [`CallError`] if the node is not a member of the ring, or has stopped.
    ///
    /// Cancellation: the node gives up its slots five seconds after `within`.
    pub async fn leave<F: Future<Output = ()>>(
        &self,
        within: Duration,
        hand_over: impl FnOnce(Arc<Shares>) -> F,
    ) -> Result<bool, CallError> {
        // The deadline only matters if this future is dropped, so it lies after the timeouts below.
        let standing = self.command(Standing::Leaving, Some(within.saturating_add(EFFECT_TIMEOUT))).await?;
        let me = self.node.handle().record().id();
        self.wait_for(|shares| shares.get(me).is_some_and(|me| me.standing == standing)).await?;
        let is_in_time = timeout(within, hand_over(self.shares()?)).await.is_ok();
        self.stand(Standing::Left).await?;
        Ok(is_in_time)
    }
}

/// A stream of the ring's changes.
#[derive(Debug)]
pub struct Watch(Part);

impl Watch {
    /// The current ring, as [`Sharing::shares`] returns it.
    pub fn now(&self) -> Arc<Shares> {
        self.0.current()
    }

    /// Returns the current ring: at once on the first call, and then after each change. Changes that occur between two calls are
    /// merged. Returns `None` once the node has left the cluster or stopped.
    ///
    /// Cancellation: nothing is lost.
    pub async fn next(&mut self) -> Option<Arc<Shares>> {
        self.0.shares.changed().await.ok()?;
        let shares = Arc::clone(&self.0.shares.borrow_and_update());
        (!self.0.has_departed()).then_some(shares)
    }
}
