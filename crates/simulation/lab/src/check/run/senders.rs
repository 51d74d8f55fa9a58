//! Sends the events of a script.

use super::Run;
use crate::case::Act;
use bruit_events::Filter;
use std::time::Duration;

impl Run<'_> {
    /// Sends the events that are due in the active streams.
    pub(super) fn send_stream_events(&mut self, now: Duration) {
        let mut streams = std::mem::take(&mut self.streams);
        for (next, _, act) in &mut streams {
            if let Act::Stream { node, bytes, every_ms, .. } = act
                && *next <= now
            {
                *next = now + Duration::from_millis((*every_ms).max(1));
                self.event(*node, *bytes, false);
            }
        }
        streams.retain(|(next, until, _)| next < until);
        self.streams = streams;
    }

    pub(super) fn event(&mut self, node: u32, bytes: u32, wants_report: bool) {
        if !self.can_act(node) {
            return;
        }
        let payload: Vec<u8> = (0..bytes).map(|_| self.rng.bits() as u8).collect();
        let sent = self.world.command(node, |core, cx| {
            let all = Filter::all();
            if wants_report {
                core.in_events(cx, |events, cx| events.event_covered(cx, "lab", &payload, all))
            } else {
                core.event(cx, "lab", &payload, all)
            }
        });
        if let Ok(id) = sent {
            let before_join = self.processes[node as usize]
                .as_ref()
                .is_some_and(|process| process.member_since.is_none());
            self.event_log.record_sent(
                id,
                self.process(node),
                before_join,
                self.world.now(),
                payload,
            );
        }
    }
}
