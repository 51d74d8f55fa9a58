//! The parts of an agent with default settings.

use super::{AggregatePart, KvPart, Parts, ServicesPart};
use crate::query::{Listener, Outcome, QueryId, Reply, Request};
use crate::stack::Mailbox;
use crate::unicast::{DirectMessage, Undelivered};
use crate::{Stack, kv, lifecycle};
use bruit_proto::{PeerId, Restored, StreamId};
use std::sync::Arc;

impl Stack {
    /// Adds the parts of an agent with default settings, after `adjust` has replaced or omitted
    /// some. The ring is off by default, and partial membership excludes all replicated data.
    #[must_use]
    pub fn into_agent(
        self,
        lifecycle: lifecycle::Config,
        restored: &Restored,
        adjust: impl FnOnce(&mut Parts),
    ) -> Stack {
        let record = &self.swim().me().record;
        let mut parts = Parts {
            lifecycle,
            marks_events: true,
            mailbox: Some(Box::new(NoHandlers)),
            queries: Some(Box::new(NoHandlers)),
            aggregate: Some(AggregatePart::new(record, Arc::default())),
            ..Parts::default()
        };
        if !self.swim().is_partial() {
            let rows = Stack::take_kv(&mut restored.clone());
            let config = kv::Config::default();
            parts.state = Some(Arc::default());
            parts.services = Some(ServicesPart::new(Vec::new()));
            parts.kv = Some(KvPart::restore(record.id(), config, lifecycle.has_seeds, rows));
        }
        adjust(&mut parts);
        self.with_parts(parts, restored)
    }
}

/// An application that handles neither direct messages nor queries.
struct NoHandlers;

impl Mailbox for NoHandlers {
    fn take(&mut self, _: PeerId, _: DirectMessage) -> bool {
        false
    }

    fn done(&mut self, _: StreamId, _: Result<(), Undelivered>) {}
}

impl Listener for NoHandlers {
    fn on_request(&mut self, _: Request) -> Option<Outcome> {
        Some(Outcome::NoHandler)
    }

    fn on_reply(&mut self, _: QueryId, _: Reply) {}

    fn on_finished(&mut self, _: QueryId) {}
}
