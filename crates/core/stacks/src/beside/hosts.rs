//! Hosts: the parts of features that act on several protocols of a stack, and so cannot be protocols themselves.

use super::Beside;
use bruit_proto::{Context, Protocol};
use bruit_unicast as unicast;
use std::any::Any;

/// A feature's hooks into the turns of the stack `W`.
///
/// A host may run commands on the stack. The events that they cause are passed on after it has returned, so no hook is re-entered.
pub(crate) trait Host<W: Protocol>: AsAny + Send {
    /// Observes an event before it reaches the application.
    fn on_event(&mut self, _stack: &mut W, _cx: &mut Context<'_, W>, _event: &W::Event) {}

    /// Handles an event of direct messages, and returns whether it is accepted. Returns `None` if it is not for this host.
    fn on_direct_message(&mut self, _stack: &mut W, _cx: &mut Context<'_, W>, _event: &unicast::Event) -> Option<bool> {
        None
    }

    /// Acts on the changes of a turn. It is called again whenever a host has run a command.
    fn advance(&mut self, _stack: &mut W, _cx: &mut Context<'_, W>) {}
}

/// Lets a host be found by its type. With `Any` as a supertrait instead, every protocol of a stack would have to be `'static`.
pub(crate) trait AsAny {
    #[cfg(feature = "state")]
    fn as_any(&self) -> &dyn Any;
    fn as_any_mut(&mut self) -> &mut dyn Any;
}

impl<T: Any> AsAny for T {
    #[cfg(feature = "state")]
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn as_any_mut(&mut self) -> &mut dyn Any {
        self
    }
}

/// The hosts of a stack, in the order in which they were added.
pub(super) struct Hosts<W> {
    all: Vec<Box<dyn Host<W>>>,
    /// Whether the hosts are running, and are therefore not in `all`.
    pub(super) are_running: bool,
    /// Whether one of them has run a command whose effects have not been passed on.
    pub(super) have_acted: bool,
}

impl<W: Protocol> Default for Hosts<W> {
    fn default() -> Self {
        Hosts { all: Vec::new(), are_running: false, have_acted: false }
    }
}

impl<Q: Protocol, R: Protocol> Beside<Q, R> {
    /// Adds a host, or replaces the one of the same type.
    pub(crate) fn add_host<H: Host<Self> + 'static>(&mut self, host: H) {
        match self.host_mut() {
            Some(old) => *old = host,
            None => self.hosts.all.push(Box::new(host)),
        }
    }

    /// Returns the host of type `H`. Returns `None` if there is none, or if the caller is a host.
    #[cfg(feature = "state")]
    pub(crate) fn host<H: Host<Self> + 'static>(&self) -> Option<&H> {
        self.hosts.all.iter().find_map(|host| (**host).as_any().downcast_ref())
    }

    pub(crate) fn host_mut<H: Host<Self> + 'static>(&mut self) -> Option<&mut H> {
        find(&mut self.hosts.all)
    }

    /// Runs a command on the host of type `H`, and ends the turn.
    pub(crate) fn with_host<H: Host<Self> + 'static, T>(
        &mut self,
        cx: &mut Context<'_, Self>,
        f: impl FnOnce(&mut H, &mut Self, &mut Context<'_, Self>) -> T,
    ) -> Option<T> {
        let result = self.run_hosts(|hosts, stack| Some(f(find(hosts)?, stack, cx)));
        self.drain(cx);
        result
    }

    /// Lends `f` the hosts and the rest of the stack.
    pub(super) fn run_hosts<T>(&mut self, f: impl FnOnce(&mut [Box<dyn Host<Self>>], &mut Self) -> T) -> T {
        let mut hosts = std::mem::take(&mut self.hosts.all);
        let were_running = std::mem::replace(&mut self.hosts.are_running, true);
        let result = f(&mut hosts, self);
        self.hosts.all = hosts;
        self.hosts.are_running = were_running;
        result
    }
}

fn find<W: Protocol, H: Host<W> + 'static>(hosts: &mut [Box<dyn Host<W>>]) -> Option<&mut H> {
    hosts.iter_mut().find_map(|host| (**host).as_any_mut().downcast_mut())
}
