//! Runs a user's custom protocol alongside the default stack.

use crate::features::{Feature, Plan, Prepared};
use crate::node::Node;
use crate::node::extension::{Extension, Extensions};
use crate::node::settings::Builder;
use crate::runtime::driver::{self, Local};
use crate::runtime::handle::Handle;
use crate::runtime::subscribers::{Events, Notification, Subscribers};
use crate::types::error::Stopped;
use crate::types::event::Event;
use bruit_proto::Context;
use bruit_proto::custom;
use bruit_stacks::Stack;
use bruit_stacks::parts::Parts;
use std::any::Any;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

/// Constructs a node's custom protocol together with its subscriber list.
#[derive(Clone)]
struct Factory(Arc<MakeProtocol>);

type MakeProtocol = dyn Fn(&Local) -> (custom::AnyProtocol, Listeners) + Send + Sync;

/// A type-erased [`TypedSubscribers`], since [`Node`] is not generic over the custom protocol.
type Listeners = Arc<dyn Any + Send + Sync>;

struct TypedSubscribers<P: driver::Stack<Event: Clone>> {
    subscribers: Subscribers<Notification<P::Event>>,
    protocol: PhantomData<fn() -> P>,
}

/// Owned by the protocol stack. Closes all subscriptions when the node stops.
struct EventSender<P: driver::Stack<Event: Clone>>(Arc<TypedSubscribers<P>>);

impl<P: driver::Stack<Event: Clone>> Drop for EventSender<P> {
    fn drop(&mut self) {
        self.0.subscribers.close();
    }
}

impl fmt::Debug for Factory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a protocol")
    }
}

impl Builder {
    /// Adds a custom protocol that shares the node's sockets and member list.
    /// [`Node::custom_protocol`] gives access to it.
    ///
    /// Nodes announce `name` in their endpoint state, and the protocol's peers are the members that
    /// announce the same name. Without endpoint state its peers are all members, including those
    /// that do not run it. A node has at most one custom protocol.
    ///
    /// Use message tags from 128 upwards.
    pub fn custom_protocol<P: driver::Stack<Event: Clone>>(
        mut self,
        name: impl Into<Arc<str>>,
        make: impl Fn(&Local) -> P + Send + Sync + 'static,
    ) -> Builder {
        let name = name.into();
        self.features.set(Factory(Arc::new(move |local| {
            let typed = Arc::new(TypedSubscribers::<P> {
                subscribers: Subscribers::default(),
                protocol: PhantomData,
            });
            let sender = EventSender(Arc::clone(&typed));
            let publish = move |event| sender.0.subscribers.publish(&Notification::Event(event));
            (custom::AnyProtocol::new(Arc::clone(&name), make(local), publish), typed)
        })));
        self
    }
}

impl Node {
    /// Returns the protocol that was added with [`Builder::custom_protocol`], or `None` if the node
    /// has none of type `P`.
    pub fn custom_protocol<P: driver::Stack<Event: Clone>>(&self) -> Option<CustomProtocol<'_, P>> {
        let listeners: &Listeners = self.extension()?;
        listeners.is::<TypedSubscribers<P>>().then_some(CustomProtocol {
            handle: self.handle(),
            listeners,
            protocol: PhantomData,
        })
    }
}

impl Extension for Listeners {}

pub(super) fn prepare(plan: &Plan<'_>) -> Prepared {
    let Some(factory) = plan.settings.get::<Factory>() else { return Ok(None) };
    Ok(Some(Box::new(factory.clone())))
}

impl Feature for Factory {
    fn install(&mut self, parts: &mut Parts, local: &Local, extensions: &mut Extensions) {
        let (protocol, listeners) = (self.0)(local);
        extensions.add(listeners);
        parts.custom = Some(protocol);
    }
}

/// A handle to a node's custom protocol, returned by [`Node::custom_protocol`].
#[derive(Debug)]
pub struct CustomProtocol<'a, P: driver::Stack> {
    handle: &'a Handle<Stack, Event>,
    listeners: &'a Listeners,
    protocol: PhantomData<fn() -> P>,
}

impl<'a, P: driver::Stack<Event: Clone>> CustomProtocol<'a, P> {
    /// Runs `f` in the node's task with mutable access to the protocol, and returns its result. `f`
    /// must not block.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// `f` may or may not run, and its result is discarded.
    pub async fn command<R: Send + 'static>(
        &self,
        f: impl FnOnce(&mut P, &mut Context<'_, P>) -> R + Send + 'static,
    ) -> Result<R, Stopped> {
        self.handle
            .command(|stack, cx| {
                stack.in_custom(cx, f).expect("the type was checked when this handle was created")
            })
            .await
    }

    /// Runs `f` in the node's task with read-only access to the protocol, and returns its result.
    /// `f` must not block.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn inspect<R: Send + 'static>(
        &self,
        f: impl FnOnce(&P) -> R + Send + 'static,
    ) -> Result<R, Stopped> {
        self.handle
            .inspect(|stack| {
                f(stack.custom().expect("the type was checked when this handle was created"))
            })
            .await
    }

    /// Subscribes to the protocol's future events. Up to
    /// [`EVENT_QUEUE_CAPACITY`](crate::EVENT_QUEUE_CAPACITY) are buffered.
    pub fn events(&self) -> Events<Notification<P::Event>> {
        self.listeners
            .downcast_ref::<TypedSubscribers<P>>()
            .expect("the type was checked when this handle was created")
            .subscribers
            .add()
    }
}
