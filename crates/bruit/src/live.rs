use crate::event::Event;
use crate::handle::Orders;
use crate::request::Request;
use crate::subscribers::Events;
use bruit_proto::Record;
use bruit_stacks::Full;
use bruit_stacks::events::Filter;
use std::sync::Arc;

/// The live members of a group, as they change: [`Node::live`](crate::Node::live).
#[must_use = "the members come by `next`"]
pub struct Live {
    pub(crate) group: Filter,
    pub(crate) events: Events<Event>,
    /// No [`Node`](crate::Node), which would run as long as this is held.
    pub(crate) orders: Orders<Full>,
    pub(crate) told: Option<Vec<Arc<Record>>>,
    /// Something has happened since they were looked at.
    pub(crate) stale: bool,
    pub(crate) request: Request<Vec<Arc<Record>>>,
}

impl Live {
    /// The members as they are now: the first time at once, then after each change, by name. Changes that come faster than they are
    /// taken are one. `None` when the node has stopped.
    ///
    /// Cancellation: no change is lost, and this makes progress however often it is cancelled.
    pub async fn next(&mut self) -> Option<Vec<Arc<Record>>> {
        loop {
            if !self.request.is_in_flight() {
                while !self.stale {
                    self.stale = concerns(&self.events.next().await?);
                }
                // The request also covers the events that are already queued.
                while self.events.try_next().is_some() {}
                let group = self.group.clone();
                self.request.send(&self.orders, move |full| live_members(full, &group)).await;
            }
            let now = self.request.response(&self.orders).await.ok()?;
            self.stale = false;
            if self.told.as_ref() != Some(&now) {
                self.told = Some(now.clone());
                return Some(now);
            }
        }
    }
}

impl std::fmt::Debug for Live {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Live({:?})", self.group)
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
pub(crate) fn concerns(event: &Event) -> bool {
    matches!(event, Event::Up(_) | Event::Down(_) | Event::Left(_) | Event::Changed(_) | Event::Lagged(_))
}
