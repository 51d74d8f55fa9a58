//! Runs a user's custom protocol alongside the default stack.

use crate::driver::{Local, Stack};
use crate::error::Stopped;
use crate::event::Event;
use crate::handle::Handle;
use crate::subscribers::{Events, Notification, Subscribers};
use bruit_proto::Context;
use bruit_proto::guest;
use bruit_stacks::Full;
use std::any::Any;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

/// Constructs a node's custom protocol together with its subscriber list.
#[derive(Clone)]
pub(crate) struct Factory(Arc<MakeProtocol>);

type MakeProtocol = dyn Fn(&Local) -> (guest::Guest, Listeners) + Send + Sync;

/// A type-erased [`TypedSubscribers`], since [`Node`](crate::Node) is not generic over the custom protocol.
pub(crate) type Listeners = Arc<dyn Any + Send + Sync>;

struct TypedSubscribers<P: Stack<Event: Clone>> {
    subscribers: Subscribers<Notification<P::Event>>,
    protocol: PhantomData<fn() -> P>,
}

/// Owned by the protocol stack. Closes all subscriptions when the node stops.
struct EventSender<P: Stack<Event: Clone>>(Arc<TypedSubscribers<P>>);

impl<P: Stack<Event: Clone>> Drop for EventSender<P> {
    fn drop(&mut self) {
        self.0.subscribers.close();
    }
}

impl fmt::Debug for Factory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a protocol")
    }
}

impl Factory {
    pub(crate) fn new<P: Stack<Event: Clone>>(name: Arc<str>, make: impl Fn(&Local) -> P + Send + Sync + 'static) -> Factory {
        Factory(Arc::new(move |local| {
            let typed = Arc::new(TypedSubscribers::<P> { subscribers: Subscribers::default(), protocol: PhantomData });
            let sender = EventSender(Arc::clone(&typed));
            let publish = move |event| sender.0.subscribers.publish(&Notification::Event(event));
            (guest::Guest::new(Arc::clone(&name), make(local), publish), typed)
        }))
    }

    pub(crate) fn make(&self, local: &Local) -> (guest::Guest, Listeners) {
        (self.0)(local)
    }
}

/// A handle to a node's custom protocol, returned by [`Node::custom_protocol`](crate::Node::custom_protocol).
#[derive(Debug)]
pub struct CustomProtocol<'a, P: Stack> {
    handle: &'a Handle<Full, Event>,
    listeners: &'a Listeners,
    protocol: PhantomData<fn() -> P>,
}

impl<'a, P: Stack<Event: Clone>> CustomProtocol<'a, P> {
    /// Returns `None` if the node's custom protocol is not of type `P`.
    pub(crate) fn of(handle: &'a Handle<Full, Event>, listeners: &'a Listeners) -> Option<CustomProtocol<'a, P>> {
        listeners.is::<TypedSubscribers<P>>().then_some(CustomProtocol { handle, listeners, protocol: PhantomData })
    }

    /// Runs `f` in the node's task with mutable access to the protocol, and returns its result. `f` must not block.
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
        self.handle.command(|full, cx| full.in_guest(cx, f).expect("the type was checked when this handle was created")).await
    }

    /// Runs `f` in the node's task with read-only access to the protocol, and returns its result. `f` must not block.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn inspect<R: Send + 'static>(&self, f: impl FnOnce(&P) -> R + Send + 'static) -> Result<R, Stopped> {
        self.handle.inspect(|full| f(full.guest().expect("the type was checked when this handle was created"))).await
    }

    /// Subscribes to the protocol's future events. Up to [`EVENT_QUEUE_CAPACITY`](crate::EVENT_QUEUE_CAPACITY) are buffered.
    pub fn events(&self) -> Events<Notification<P::Event>> {
        self.listeners
            .downcast_ref::<TypedSubscribers<P>>()
            .expect("the type was checked when this handle was created")
            .subscribers
            .add()
    }
}
