//! Waits that a stream keeps between polls, so that they survive the cancellation of a call to
//! `next`.

use crate::runtime::driver::Stack;
use crate::runtime::handle::CommandSender;
use crate::runtime::task::ControlMessage;
use crate::runtime::watch;
use crate::types::error::Stopped;
use bruit_node::Node;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::sync::oneshot;

type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send + Sync>>;

/// A slot for at most one read-only request to the node's task.
///
/// A `next` method that awaits a fresh round trip on each call never completes in a `select!` loop
/// whose other branches are faster than that round trip. Keeping the request here lets the
/// following call pick up the response.
pub(crate) struct Request<R>(Option<BoxFuture<Result<R, Stopped>>>);

impl<R> Default for Request<R> {
    fn default() -> Self {
        Request(None)
    }
}

impl<R: Send + Sync + 'static> Request<R> {
    /// Returns whether a request was sent and its response has not been taken.
    pub(crate) fn is_in_flight(&self) -> bool {
        self.0.is_some()
    }

    /// Queues `read` for the node's task.
    pub(crate) fn send<P: Stack>(
        &mut self,
        commands: &CommandSender<P>,
        read: impl FnOnce(&P) -> R + Send + 'static,
    ) {
        let (respond, response) = oneshot::channel();
        // If the node has stopped, the command is dropped and `poll_response` reports it.
        commands.send_detached(ControlMessage::Command(Box::new(move |node: &mut Node<P>, _| {
            drop(respond.send(read(node.protocol())));
        })));
        let queue = commands.0.clone();
        self.0 = Some(Box::pin(async move {
            tokio::select! {
                biased;
                response = response => response.map_err(|_| Stopped),
                () = queue.closed() => Err(Stopped),
            }
        }));
    }

    /// Polls for the response to the request in flight.
    pub(crate) fn poll_response(&mut self, cx: &mut Context<'_>) -> Poll<Result<R, Stopped>> {
        let response = ready!(self.0.as_mut().expect("a request is in flight").as_mut().poll(cx));
        self.0 = None;
        Poll::Ready(response)
    }
}

/// Makes [`watch::Receiver::changed`] pollable.
#[derive(Default)]
pub(crate) struct ChangeWaiter(Option<BoxFuture<Result<(), Stopped>>>);

impl ChangeWaiter {
    /// Polls until `receiver` has an unseen value or its sender is dropped. The caller must mark
    /// the value as seen.
    pub(crate) fn poll<T: Send + Sync + 'static>(
        &mut self,
        receiver: &watch::Receiver<T>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), Stopped>> {
        let changed = self.0.get_or_insert_with(|| {
            let mut receiver = receiver.clone();
            Box::pin(async move { receiver.changed().await.map_err(|_| Stopped) })
        });
        let outcome = ready!(changed.as_mut().poll(cx));
        self.0 = None;
        Poll::Ready(outcome)
    }
}
