//! The methods of [`Node`] that most programs use.

use super::Node;
use super::member_watch::MemberWatch;
use super::settings::Builder;
use crate::runtime::subscribers::Events;
use crate::types::error::{CallError, Stopped};
use crate::types::event::Event;
use bruit_proto::{PeerId, Tags};
use bruit_stacks::events::Filter;
use bruit_stacks::swim::Member;
use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

impl Node {
    /// Returns a builder for a node on `host:port`. UDP and TCP use the same port; port 0 selects
    /// one that is free for both.
    pub fn bind(address: impl Into<String>) -> Builder {
        Builder::new(address)
    }

    /// Like [`bind`](Node::bind), for a parsed address.
    pub fn bind_addr(address: SocketAddr) -> Builder {
        Builder::new(address.to_string())
    }

    /// Returns all known members, starting with this node and including those that are dead or have
    /// left. A member that has left stays listed for a day, unless it is
    /// [pruned](Node::prune_left). To count or divide by the members, use
    /// [`live_members`](Node::live_members).
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn members(&self) -> Result<Vec<Member>, Stopped> {
        self.handle.inspect(|stack| stack.swim().members().cloned().collect()).await
    }

    /// Returns the members that are alive or suspect, starting with this node.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn live_members(&self) -> Result<Vec<Member>, Stopped> {
        let live = |member: &&Member| member.is_live();
        self.handle
            .inspect(move |stack| stack.swim().members().filter(live).cloned().collect())
            .await
    }

    /// Returns the member with this name, if it is known.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn member(&self, name: &str) -> Result<Option<Member>, Stopped> {
        let peer = PeerId::named(name);
        self.handle.inspect(move |stack| stack.swim().member(peer).cloned()).await
    }

    /// Watches the live members whose names and tags match `group`, for example to distribute work
    /// among them. With the feature `state`, `node.state().watch(prefix)` also returns their keys.
    pub fn watch_members(&self, group: Filter) -> MemberWatch {
        MemberWatch::new(self, group)
    }

    /// Subscribes to future events. To receive all events, call this in [`Builder::start_with`]. A
    /// later subscriber misses no membership change if it reads [`members`](Node::members) next.
    pub fn events(&self) -> Events<Event> {
        self.handle.events()
    }

    /// Returns this node's tags.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn tags(&self) -> Result<Tags, Stopped> {
        self.handle.inspect(|stack| stack.swim().me().record.tags().clone()).await
    }

    /// Replaces this node's tags. Changes in quick succession are merged into one membership
    /// update.
    ///
    /// # Errors
    /// Returns [`CallError`] if the tags are too large, or the node is leaving or has stopped.
    /// Nothing is changed.
    ///
    /// # Cancel safety
    /// The tags may or may not have been replaced.
    pub async fn set_tags<K: Into<String>, V: Into<String>>(
        &self,
        tags: impl IntoIterator<Item = (K, V)>,
    ) -> Result<(), CallError> {
        let tags: Tags = tags.into_iter().collect();
        self.extensions.iter().try_for_each(|extension| extension.check_tags(&tags))?;
        Ok(self.handle.command(move |stack, cx| stack.set_tags(cx, tags)).await??)
    }

    /// Returns the node's name.
    pub fn name(&self) -> &str {
        self.handle.record().name()
    }

    /// Returns the time of day, to the millisecond, by the clock that orders this node's writes.
    /// Unlike [`SystemTime::now`], it is that of the node's host in a simulation.
    pub fn wall_clock(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_millis(self.handle.platform().wall_clock().0)
    }

    /// Returns the address that the node is bound to.
    pub fn local_addr(&self) -> SocketAddr {
        self.handle.local_addr()
    }

    /// Returns the addresses that the node advertises now, in order of preference. Those of a node
    /// that is bound to all interfaces can change with the addresses and routes of its machine.
    pub fn advertised(&self) -> &[SocketAddr] {
        self.local_record().addresses()
    }

    /// Returns the name of the member with this id, such as
    /// [`Delivered::origin`](crate::Delivered::origin) or
    /// [`Received::from`](crate::Received::from), or `None` if no known member has it.
    /// [`PeerId::named`] is the reverse.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn name_of(&self, id: PeerId) -> Result<Option<String>, Stopped> {
        self.handle
            .inspect(move |stack| {
                stack.swim().last_known(id).map(|member| member.name().to_owned())
            })
            .await
    }

    /// Spawns a task on the current runtime that is cancelled when this node stops. In a simulation
    /// it belongs to the node's host: it is paused with it, and fails the test if it panics.
    ///
    /// A task that holds a clone of the node keeps it running until [`stop`](Node::stop) or
    /// [`leave`](Node::leave).
    pub fn spawn(
        &self,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> tokio::task::AbortHandle {
        let commands = self.handle.commands().clone();
        self.handle.spawn(async move {
            tokio::select! {
                biased;
                () = commands.0.closed() => {}
                () = task => {}
            }
        })
    }

    /// Stops the node immediately and waits until its sockets are closed. Peers are not notified
    /// and detect it as failed.
    ///
    /// # Cancel safety
    /// The node stops regardless.
    pub async fn stop(&self) {
        self.handle.stop().await;
    }

    /// Returns whether the node is still running.
    pub fn is_running(&self) -> bool {
        self.handle.is_running()
    }
}
