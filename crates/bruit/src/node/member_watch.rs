//! Watching the live members that match a filter.

use crate::runtime::handle::CommandSender;
use crate::runtime::request::Request;
use crate::runtime::subscribers::Events;
use crate::types::event::Event;
use bruit_proto::Record;
use bruit_stacks::Full;
use bruit_stacks::events::Filter;
use futures_core::Stream;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

/// A [`Stream`] of the live members that match a filter, returned by
/// [`Node::watch_members`](crate::Node::watch_members).
#[must_use = "a watch does nothing unless it is polled"]
pub struct MemberWatch {
    pub(crate) group: Filter,
    pub(crate) events: Events<Event>,
    /// Not a [`Node`](crate::Node), which would keep the node running.
    pub(crate) commands: CommandSender<Full>,
    pub(crate) last_returned: Option<Vec<Arc<Record>>>,
    /// Whether membership may have changed since it was last read.
    pub(crate) stale: bool,
    pub(crate) request: Request<Vec<Arc<Record>>>,
}

impl MemberWatch {
    /// Returns the matching live members, sorted by name: immediately on the first call, and then
    /// after each change. Changes between two calls are merged. Returns `None` once the node has
    /// stopped.
    ///
    /// # Cancel safety
    /// No change is lost, and this makes progress however often it is cancelled.
    pub async fn next(&mut self) -> Option<Vec<Arc<Record>>> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }
}

impl Stream for MemberWatch {
    type Item = Vec<Arc<Record>>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Vec<Arc<Record>>>> {
        let this = self.get_mut();
        loop {
            if !this.request.is_in_flight() {
                while !this.stale {
                    let Some(event) = ready!(this.events.poll(cx)) else {
                        return Poll::Ready(None);
                    };
                    this.stale = affects_members(&event);
                }
                // The request also covers the events that are already queued.
                while this.events.try_next().is_some() {}
                let group = this.group.clone();
                this.request.send(&this.commands, move |full| live_members(full, &group));
            }
            let Ok(members) = ready!(this.request.poll_response(cx)) else {
                return Poll::Ready(None);
            };
            this.stale = false;
            if this.last_returned.as_ref() != Some(&members) {
                this.last_returned = Some(members.clone());
                return Poll::Ready(Some(members));
            }
        }
    }
}

impl std::fmt::Debug for MemberWatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "MemberWatch({:?})", self.group)
    }
}

/// The live members of `group`, sorted by name.
fn live_members(full: &Full, group: &Filter) -> Vec<Arc<Record>> {
    let live = full.swim().members().filter(|member| member.is_live());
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
