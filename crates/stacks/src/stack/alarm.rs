//! The timer that starts a turn at the earliest deadline of the features.

use super::{Cx, Protocols};
use bruit_proto::{Context, Origin, Protocol, Time};
use bruit_ring::control::NoMessage;
use std::convert::Infallible;

/// A part that has only a timer. A feature checks its deadlines in every turn, and requests the
/// next one again, so only the earliest is armed.
#[derive(Debug, Default)]
pub struct Alarm {
    armed: Option<Time>,
}

impl Protocol for Alarm {
    type Message = NoMessage;
    type Timer = ();
    type Event = Infallible;

    fn on_start(&mut self, _: &mut Context<'_, Self>) {}

    fn on_message(&mut self, _: &mut Context<'_, Self>, _: Origin, message: NoMessage) {
        match message {}
    }

    fn on_timer(&mut self, _: &mut Context<'_, Self>, (): ()) {
        self.armed = None;
    }
}

impl Protocols {
    /// Requests a turn no later than `at`.
    pub(crate) fn wake_at(&mut self, cx: Cx<'_, '_>, at: Time) {
        if self.alarm.armed.is_none_or(|armed| at < armed) {
            self.alarm.armed = Some(at);
            self.call_alarm(cx, |_, cx| cx.set((), at.since(cx.now)));
        }
    }
}
