//! The two halves of a start: binding the sockets, and loading the data directory.

use crate::features::Features;
use crate::node::Node;
use crate::node::network_fault::NetworkFault;
use crate::runtime::driver::{Bound, Loaded};
use crate::types::error::StartError;
use bruit_stacks::Stack;
use std::pin::Pin;
use std::{fmt, io};

/// The state that is loaded from the data directory.
pub(crate) struct Contents {
    pub(crate) loaded: Loaded,
    /// Whether the data directory held no state from an earlier run.
    pub(crate) is_new: bool,
    /// The features, which have restored their own state.
    pub(crate) features: Features,
}

/// A node that accepts subscriptions, and does nothing until `run` is called.
pub(crate) struct Built {
    pub(crate) node: Node,
    pub(crate) run: Box<dyn FnOnce(&Node) + Send>,
}

type Load = Box<dyn FnOnce() -> io::Result<Contents> + Send>;
type Finish = Box<dyn FnOnce(Bound, Contents) -> Result<Built, StartError> + Send>;

/// A node that has locked its data directory and bound its sockets, but is not running yet.
/// Returned by [`Builder::open`](crate::Builder::open).
#[must_use = "the node does not run until `start` is called"]
pub struct Starting {
    pub(crate) bound: Bound,
    pub(crate) load: Load,
    pub(crate) finish: Finish,
}

impl Starting {
    /// Returns the node's name.
    pub fn name(&self) -> &str {
        self.bound.record().name()
    }

    /// Returns the fault for which a start would wait now: the machine has no address in an
    /// [advertised network](crate::Builder::advertise_network).
    pub fn network_fault(&self) -> Option<NetworkFault> {
        let addresses = &self.bound.addresses;
        if addresses.initial().is_empty() { NetworkFault::no_address(addresses) } else { None }
    }

    /// Loads the data directory on this thread, which blocks and needs no runtime.
    ///
    /// Calling this is optional. It lets the thread that will run the node allocate the database,
    /// which matters because some allocators reuse freed memory only for the thread that first
    /// allocated it.
    ///
    /// # Errors
    /// Returns [`StartError`] if the data directory cannot be read.
    pub fn load_blocking(self) -> Result<Starting, StartError> {
        let contents = (self.load)().map_err(|source| self.bound.data_error(source))?;
        Ok(Starting { load: Box::new(|| Ok(contents)), ..self })
    }

    /// Loads the data directory on the runtime's blocking pool, unless it is loaded already, and
    /// starts the node as [`Builder::start`](crate::Builder::start) does.
    ///
    /// # Errors
    /// Returns a [`StartError`], and leaves no socket or task behind.
    ///
    /// # Cancel safety
    /// The node does not start. The data directory stays locked until a load in progress has ended.
    ///
    /// # Panics
    /// Panics if called outside a tokio runtime with I/O and time enabled.
    pub async fn start(self) -> Result<Node, StartError> {
        Ok(self.start_with(|_| ()).await?.0)
    }

    /// Like [`start`](Starting::start), but subscribes first, as
    /// [`Builder::start_with`](crate::Builder::start_with) does.
    ///
    /// # Errors
    /// Returns a [`StartError`], and leaves no socket or task behind.
    ///
    /// # Cancel safety
    /// The node does not start. The data directory stays locked until a load in progress has ended.
    ///
    /// # Panics
    /// Panics if called outside a tokio runtime with I/O and time enabled.
    pub async fn start_with<T>(
        self,
        subscribe: impl FnOnce(&Node) -> T,
    ) -> Result<(Node, T), StartError> {
        let (node, subscribed) = self.start_now_with(subscribe).await?;
        // The first node of a cluster is usable as soon as it has started.
        let has_to_listen =
            |stack: &Stack| !stack.lifecycle().has_seeds() && stack.has_cluster_data();
        if node.handle().inspect(has_to_listen).await == Ok(true) {
            _ = node.wait_for_lifecycle(|status| !status.is_listening()).await;
        }
        Ok((node, subscribed))
    }

    /// Starts the node like [`start`](Starting::start), but does not wait while it listens for its
    /// cluster.
    ///
    /// # Errors
    /// Returns a [`StartError`], and leaves no socket or task behind.
    ///
    /// # Cancel safety
    /// The node does not start. The data directory stays locked until a load in progress has ended.
    ///
    /// # Panics
    /// Panics if called outside a tokio runtime with I/O and time enabled.
    pub async fn start_now(self) -> Result<Node, StartError> {
        Ok(self.start_now_with(|_| ()).await?.0)
    }

    /// Like [`start_now`](Starting::start_now), but subscribes first, as
    /// [`Builder::start_with`](crate::Builder::start_with) does.
    ///
    /// # Errors
    /// Returns a [`StartError`], and leaves no socket or task behind.
    ///
    /// # Cancel safety
    /// The node does not start. The data directory stays locked until a load in progress has ended.
    ///
    /// # Panics
    /// Panics if called outside a tokio runtime with I/O and time enabled.
    pub async fn start_now_with<T>(
        self,
        subscribe: impl FnOnce(&Node) -> T,
    ) -> Result<(Node, T), StartError> {
        let Built { node, run } = self.boxed().await?;
        let started = node.start_extensions();
        let subscribed = subscribe(&node);
        run(&node);
        if let Ok(Err(error)) = started.await {
            node.stop().await;
            return Err(error);
        }
        Ok((node, subscribed))
    }

    /// Compiles the future in this crate instead of the caller's.
    #[inline(never)]
    fn boxed(mut self) -> Pin<Box<dyn Future<Output = Result<Built, StartError>> + Send>> {
        Box::pin(async move {
            let contents = self.bound.load(self.load).await?;
            self.bound.await_address().await?;
            (self.finish)(self.bound, contents)
        })
    }
}

impl fmt::Debug for Starting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Starting({:?})", self.bound.record())
    }
}
