use crate::driver::{Local, Stack};
use crate::error::Stopped;
use crate::event::Event;
use crate::handle::Handle;
use crate::subscribers::{Events, News, Subscribers};
use bruit_proto::Context;
use bruit_proto::guest::Guest;
use bruit_stacks::Full;
use std::any::Any;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

/// How a node's own protocol is made, and who listens to it.
#[derive(Clone)]
pub(crate) struct Factory(Arc<MakeOwn>);

type MakeOwn = dyn Fn(&Local) -> (Guest, Listeners) + Send + Sync;

/// Of a protocol whose type the node does not know.
pub(crate) type Listeners = Arc<dyn Any + Send + Sync>;

struct Listening<P: Stack<Event: Clone>> {
    subscribers: Subscribers<News<P::Event>>,
    of: PhantomData<fn() -> P>,
}

/// The protocol's end of it: gone when the node is.
struct EventSender<P: Stack<Event: Clone>>(Arc<Listening<P>>);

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
            let listening = Arc::new(Listening::<P> { subscribers: Subscribers::default(), of: PhantomData });
            let telling = EventSender(Arc::clone(&listening));
            let tell = move |event| telling.0.subscribers.tell(&News::Event(event));
            (Guest::new(Arc::clone(&name), make(local), tell), listening)
        }))
    }

    pub(crate) fn make(&self, local: &Local) -> (Guest, Listeners) {
        (self.0)(local)
    }
}

/// A protocol of your own that runs [beside](crate::Builder::beside) all that a node runs.
#[derive(Debug)]
pub struct Own<'a, P: Stack> {
    handle: &'a Handle<Full, Event>,
    listeners: &'a Listeners,
    of: PhantomData<fn() -> P>,
}

impl<'a, P: Stack<Event: Clone>> Own<'a, P> {
    /// Nothing if it is of another type.
    pub(crate) fn of(handle: &'a Handle<Full, Event>, listeners: &'a Listeners) -> Option<Own<'a, P>> {
        listeners.is::<Listening<P>>().then_some(Own { handle, listeners, of: PhantomData })
    }

    /// Runs one turn of it: `own.command(|p, cx| p.say(cx, ..))`.
    ///
    /// # Errors
    /// [`Stopped`].
    ///
    /// Cancellation: the turn runs, or not; its result is lost.
    pub async fn command<R: Send + 'static>(
        &self,
        f: impl FnOnce(&mut P, &mut Context<'_, P>) -> R + Send + 'static,
    ) -> Result<R, Stopped> {
        self.handle.command(|full, cx| full.in_guest(cx, f).expect("a node's protocol stays what it is")).await
    }

    /// Looks at it, without a turn.
    ///
    /// # Errors
    /// [`Stopped`].
    ///
    /// Cancellation: nothing happened.
    pub async fn look<R: Send + 'static>(&self, f: impl FnOnce(&P) -> R + Send + 'static) -> Result<R, Stopped> {
        self.handle.look(|full| f(full.guest().expect("a node's protocol stays what it is"))).await
    }

    /// What it tells, from now on; bounded by [`EVENTS_KEPT`](crate::EVENTS_KEPT).
    pub fn events(&self) -> Events<News<P::Event>> {
        self.listeners.downcast_ref::<Listening<P>>().expect("checked when this was made").subscribers.add()
    }
}
