use crate::context::Context;
use crate::protocol::Protocol;
use crate::stream::Origin;
use std::time::Duration;

/// A protocol that only generates packets for others to piggyback on. It pings a random peer each
/// second and acknowledges pings.
#[derive(Debug, Default)]
pub struct Beat {
    /// Whether pinging is disabled.
    pub off: bool,
}

/// A message of [`Beat`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Pulse {
    /// A request for an acknowledgement.
    Ping,
    /// The reply to a ping.
    Ack,
}

impl Protocol for Beat {
    type Message = Pulse;
    type Timer = ();
    type Event = ();

    fn on_start(&mut self, cx: &mut Context<'_, Self>) {
        let first = cx.rng.between(Duration::ZERO, Duration::from_secs(1));
        cx.set((), first);
    }

    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Pulse) {
        if message == Pulse::Ping {
            cx.reply(from.path, Pulse::Ack);
        }
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self>, (): ()) {
        cx.set((), Duration::from_secs(1));
        let mut out = Vec::new();
        cx.pick(1, &|_| false, &mut out);
        if self.off {
            return;
        }
        for peer in out {
            cx.send(peer, Pulse::Ping);
        }
    }
}
