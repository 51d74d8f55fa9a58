//! A request to a node's task that survives the cancellation of the future that sent it.

use crate::driver::Stack;
use crate::error::Stopped;
use crate::handle::CommandSender;
use crate::task::ControlMessage;
use bruit_node::Node;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::oneshot;

/// A slot for at most one read-only request in flight.
///
/// A `next` method that awaits a fresh round trip on each call never completes in a `select!` loop whose other branches are
/// faster than that round trip. Keeping the request here lets the following call pick up the response.
pub(crate) struct Request<R>(Option<oneshot::Receiver<R>>);

impl<R> Default for Request<R> {
    fn default() -> Self {
        Request(None)
    }
}

impl<R: Send + 'static> Request<R> {
    /// Whether a request was sent and its response has not been taken.
    pub(crate) fn is_in_flight(&self) -> bool {
        self.0.is_some()
    }

    /// Queues `read` for the node's task. Inside a tokio runtime this completes on its first poll.
    pub(crate) async fn send<P: Stack>(&mut self, commands: &CommandSender<P>, read: impl FnOnce(&P) -> R + Send + 'static) {
        let (respond, response) = oneshot::channel();
        let command = ControlMessage::Command(Box::new(move |node: &mut Node<P>, _| drop(respond.send(read(node.protocol())))));
        // If the node has stopped, the command is dropped and `response` reports it.
        if let Err(TrySendError::Full(command)) = commands.0.try_send(command) {
            // A task waits for capacity. A future stored here would hold a slot of the queue while it is not polled.
            let queue = commands.0.clone();
            let enqueue = async move { drop(queue.send(command).await) };
            match tokio::runtime::Handle::try_current() {
                Ok(runtime) => drop(runtime.spawn(enqueue)),
                Err(_) => enqueue.await,
            }
        }
        self.0 = Some(response);
    }

    /// Waits for the response to the request in flight. Cancel safe.
    pub(crate) async fn response<P: Stack>(&mut self, commands: &CommandSender<P>) -> Result<R, Stopped> {
        let pending = self.0.as_mut().expect("a request is in flight");
        let response = tokio::select! {
            biased;
            response = pending => response.map_err(|_| Stopped),
            () = commands.0.closed() => Err(Stopped),
        };
        self.0 = None;
        response
    }
}
