//! Watching the live members that match a filter, and what such watches have in common.

use crate::node::Node;
use crate::node::local_record::Own;
use crate::runtime::handle::CommandSender;
use crate::runtime::request::{ChangeWaiter, Request};
use crate::runtime::subscribers::Events;
use crate::runtime::watch;
use crate::types::event::Event;
use bruit_proto::Record;
use bruit_stacks::Stack;
use bruit_stacks::events::Filter;
use futures_core::Stream;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

/// The successive values of a view of the live members. It is read again after each event that may
/// have changed it, but only when its reader asks for the next value.
pub(crate) struct Snapshots<T> {
    is_affected: Box<dyn Fn(&Event) -> bool + Send + Sync>,
    read: Arc<dyn Fn(&Stack) -> T + Send + Sync>,
    events: Events<Event>,
    local: watch::Receiver<Own>,
    local_waiter: ChangeWaiter,
    /// Not a [`Node`], which would keep the node running.
    commands: CommandSender<Stack>,
    request: Request<T>,
    last_returned: Option<T>,
}

impl<T: Clone + PartialEq + Send + Sync + 'static> Snapshots<T> {
    pub(crate) fn new(
        node: &Node,
        is_affected: impl Fn(&Event) -> bool + Send + Sync + 'static,
        read: impl Fn(&Stack) -> T + Send + Sync + 'static,
    ) -> Snapshots<T> {
        Snapshots {
            is_affected: Box::new(is_affected),
            read: Arc::new(read),
            events: node.internal_events(),
            local: node.local_record().subscribe(),
            local_waiter: ChangeWaiter::default(),
            commands: node.handle().commands().clone(),
            request: Request::default(),
            last_returned: None,
        }
    }

    pub(crate) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<T>> {
        loop {
            if !self.request.is_in_flight() {
                if self.last_returned.is_some() {
                    ready!(self.poll_change(cx));
                }
                // The request also covers the changes that are already waiting.
                while self.events.try_next().is_some() {}
                self.local.mark_unchanged();
                self.local_waiter = ChangeWaiter::default();
                let read = Arc::clone(&self.read);
                self.request.send(&self.commands, move |stack| read(stack));
            }
            let Ok(current) = ready!(self.request.poll_response(cx)) else {
                return Poll::Ready(None);
            };
            if self.last_returned.as_ref() != Some(&current) {
                self.last_returned = Some(current.clone());
                return Poll::Ready(Some(current));
            }
        }
    }

    /// Waits until the view may have changed, or the node has stopped.
    fn poll_change(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.local_waiter.poll(&self.local, cx).is_pending() {
            while ready!(self.events.poll(cx)).is_some_and(|event| !(self.is_affected)(&event)) {}
        }
        Poll::Ready(())
    }
}

/// A [`Stream`] of the live members that match a filter, returned by [`Node::watch_members`].
#[must_use = "a watch does nothing unless it is polled"]
pub struct MemberWatch {
    group: Filter,
    snapshots: Snapshots<Vec<Arc<Record>>>,
}

impl MemberWatch {
    pub(super) fn new(node: &Node, group: Filter) -> MemberWatch {
        let wanted = group.clone();
        let read = move |stack: &Stack| live_members(stack, &wanted);
        MemberWatch { group, snapshots: Snapshots::new(node, affects_members, read) }
    }

    /// Returns the matching live members, sorted by name: immediately on the first call, and then
    /// after each change. Changes between two calls are merged. Returns `None` once the node has
    /// stopped.
    ///
    /// # Cancel safety
    /// No change is lost, and this makes progress however often it is cancelled.
    pub async fn next(&mut self) -> Option<Vec<Arc<Record>>> {
        poll_fn(|cx| self.snapshots.poll_next(cx)).await
    }
}

impl Stream for MemberWatch {
    type Item = Vec<Arc<Record>>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Vec<Arc<Record>>>> {
        self.get_mut().snapshots.poll_next(cx)
    }
}

impl std::fmt::Debug for MemberWatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "MemberWatch({:?})", self.group)
    }
}

/// The live members of `group`, sorted by name.
fn live_members(stack: &Stack, group: &Filter) -> Vec<Arc<Record>> {
    let live = stack.swim().members().filter(|member| member.is_live());
    let matching = live.filter(|member| group.matches(member.record.name(), member.record.tags()));
    let mut records: Vec<Arc<Record>> = matching.map(|member| Arc::clone(&member.record)).collect();
    records.sort_by(|a, b| a.name().cmp(b.name()));
    records
}

/// Whether the live members or their records may have changed.
pub(crate) fn affects_members(event: &Event) -> bool {
    matches!(
        event,
        Event::Up(_) | Event::Down(_) | Event::Left(_) | Event::Changed(_) | Event::Lagged(_)
    )
}
