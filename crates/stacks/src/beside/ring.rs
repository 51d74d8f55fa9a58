//! Connects ring control to the other protocols. That needs endpoint state, whose type the generic stack does not know.

use super::Beside;
use bruit_proto::{Context, Protocol};
use bruit_unicast::{DirectMessage, Event};

/// Carries out the decisions of ring control in the stack `W`.
pub(crate) trait RingHost<W: Protocol>: Send {
    /// Returns whether a direct message is accepted, or `None` if it is not addressed to the ring.
    fn on_direct_message(&mut self, stack: &mut W, cx: &mut Context<'_, W>, letter: &DirectMessage) -> Option<bool>;
    /// Carries out pending decisions. Returns `false` if endpoint state refused one.
    fn advance(&mut self, stack: &mut W, cx: &mut Context<'_, W>) -> bool;
}

impl<Q: Protocol, R: Protocol> Beside<Q, R> {
    /// The host is taken out while it runs, so the commands that it issues do not re-enter it.
    fn with_ring_host<T>(&mut self, f: impl FnOnce(&mut dyn RingHost<Self>, &mut Self) -> T) -> Option<T> {
        let mut host = self.ring_host.take()?;
        let result = f(&mut *host, self);
        self.ring_host = Some(host);
        Some(result)
    }

    pub(crate) fn advance_ring(&mut self, cx: &mut Context<'_, Self>) -> bool {
        self.with_ring_host(|host, stack| host.advance(stack, cx)).unwrap_or(true)
    }

    pub(super) fn offer_to_ring(&mut self, cx: &mut Context<'_, Self>, event: &Event) -> Option<bool> {
        let Event::Came(_, _, letter) = event else { return None };
        self.with_ring_host(|host, stack| host.on_direct_message(stack, cx, letter)).flatten()
    }

    #[cfg(feature = "state")]
    pub(crate) fn with_ring_control<T>(
        &mut self,
        cx: &mut Context<'_, Self>,
        f: impl FnOnce(&mut super::Control, &mut Context<'_, super::Control>) -> T,
    ) -> Option<T> {
        self.call_control(cx, f)
    }
}
