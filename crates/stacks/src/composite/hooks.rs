//! Turn hooks: the parts of features that act on several protocols of a stack, and so cannot be
//! protocols themselves.

use super::Composite;
use bruit_proto::{Context, Protocol};
use bruit_unicast as unicast;
use std::any::Any;

/// The callbacks with which a feature takes part in the turns of the stack `W`.
///
/// A hook may run commands on the stack. The events that they cause are passed on after it has
/// returned, so no hook is re-entered.
pub(crate) trait TurnHook<W: Protocol>: AsAny + Send {
    /// Observes an event before it reaches the application.
    fn on_event(&mut self, _stack: &mut W, _cx: &mut Context<'_, W>, _event: &W::Event) {}

    /// Handles an event of direct messages, and returns whether it is accepted. Returns `None` if
    /// it is not for this hook.
    fn on_direct_message(
        &mut self,
        _stack: &mut W,
        _cx: &mut Context<'_, W>,
        _event: &unicast::Event,
    ) -> Option<bool> {
        None
    }

    /// Acts on the changes of a turn. It is called again whenever a hook has run a command.
    fn advance(&mut self, _stack: &mut W, _cx: &mut Context<'_, W>) {}
}

/// Lets a hook be found by its type. With `Any` as a supertrait instead, every protocol of a stack
/// would have to be `'static`.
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

/// The hooks of a stack, in the order in which they were added.
pub(super) struct Hooks<W> {
    all: Vec<Box<dyn TurnHook<W>>>,
    /// Whether the hooks are running, and are therefore not in `all`.
    pub(super) are_running: bool,
    /// Whether one of them has made a change that the others have not seen.
    pub(super) needs_pass: bool,
}

impl<W: Protocol> Default for Hooks<W> {
    fn default() -> Self {
        Hooks { all: Vec::new(), are_running: false, needs_pass: false }
    }
}

impl<Q: Protocol, R: Protocol> Composite<Q, R> {
    /// Adds a hook, or replaces the one of the same type.
    pub(crate) fn add_hook<H: TurnHook<Self> + 'static>(&mut self, hook: H) {
        match self.hook_mut() {
            Some(old) => *old = hook,
            None => self.hooks.all.push(Box::new(hook)),
        }
    }

    /// Returns the hook of type `H`, if there is one.
    ///
    /// # Panics
    /// Panics if a hook is running. All hooks are lent out then, and would seem to be absent.
    #[cfg(feature = "state")]
    pub(crate) fn hook<H: TurnHook<Self> + 'static>(&self) -> Option<&H> {
        assert!(!self.hooks.are_running, "a hook cannot look up a hook");
        self.hooks.all.iter().find_map(|hook| (**hook).as_any().downcast_ref())
    }

    /// Returns the hook of type `H` mutably. Panics if a hook is running.
    pub(crate) fn hook_mut<H: TurnHook<Self> + 'static>(&mut self) -> Option<&mut H> {
        assert!(!self.hooks.are_running, "a hook cannot look up a hook");
        find(&mut self.hooks.all)
    }

    /// Runs a command on the hook of type `H`, and ends the turn.
    pub(crate) fn with_hook<H: TurnHook<Self> + 'static, T>(
        &mut self,
        cx: &mut Context<'_, Self>,
        f: impl FnOnce(&mut H, &mut Self, &mut Context<'_, Self>) -> T,
    ) -> Option<T> {
        let result = self.run_hooks(|hooks, stack| Some(f(find(hooks)?, stack, cx)));
        self.end_command(cx);
        result
    }

    /// Lends `f` the hooks and the rest of the stack.
    pub(super) fn run_hooks<T>(
        &mut self,
        f: impl FnOnce(&mut [Box<dyn TurnHook<Self>>], &mut Self) -> T,
    ) -> T {
        let mut hooks = std::mem::take(&mut self.hooks.all);
        let were_running = std::mem::replace(&mut self.hooks.are_running, true);
        let result = f(&mut hooks, self);
        self.hooks.all = hooks;
        self.hooks.are_running = were_running;
        result
    }
}

fn find<W: Protocol, H: TurnHook<W> + 'static>(
    hooks: &mut [Box<dyn TurnHook<W>>],
) -> Option<&mut H> {
    hooks.iter_mut().find_map(|hook| (**hook).as_any_mut().downcast_mut())
}
