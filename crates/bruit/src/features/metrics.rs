//! Collects the metrics of a node and of its features.

use crate::node::{self, Node};
use crate::types::error::Stopped;
use crate::types::exposition::Exposition;
use std::pin::Pin;

type Writing<'a> = Pin<Box<dyn Future<Output = Result<(), Stopped>> + Send + 'a>>;
type Writer = for<'a> fn(&'a mut Exposition, &'a Node) -> Writing<'a>;

/// A feature that the node does not run writes nothing, since a zero could raise an alert.
const WRITERS: &[Writer] = &[
    |page, node| Box::pin(node::metrics::write(page, node)),
    |page, node| Box::pin(super::query::metrics::write(page, node)),
    |page, node| Box::pin(super::rotation::metrics::write(page, node)),
    #[cfg(feature = "state")]
    |page, node| Box::pin(super::state::metrics::write(page, node)),
    #[cfg(feature = "kv")]
    |page, node| Box::pin(super::kv::metrics::write(page, node)),
    #[cfg(feature = "ring")]
    |page, node| Box::pin(super::ring::metrics::write(page, node)),
    #[cfg(feature = "service")]
    |page, node| Box::pin(super::service::metrics::write(page, node)),
    #[cfg(feature = "counters")]
    |page, node| Box::pin(super::counters::metrics::write(page, node)),
];

impl Node {
    /// Returns the node's metrics, readiness and health checks in the Prometheus text format.
    ///
    /// They have the agent's names, so its alert rules and Grafana dashboard apply. Features that
    /// the node does not run are left out. Every name starts with `bruit_`, so the text can be
    /// appended to the program's own metrics.
    ///
    /// Only agents export the metrics of HTTP, DNS, TLS, service checks, handlers, forwarding,
    /// standing aggregates and the log, and the check `clock`. The dashboard's panels for CPU and
    /// memory need the standard `process_*` metrics from your program.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn metrics(&self) -> Result<String, Stopped> {
        self.exposition().await.map(Exposition::into_text)
    }

    /// Returns the unfinished page, to which the agent adds. Not part of the stable API.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    #[doc(hidden)]
    pub async fn exposition(&self) -> Result<Exposition, Stopped> {
        let mut page = Exposition::with_version();
        for write in WRITERS {
            write(&mut page, self).await?;
        }
        Ok(page)
    }
}
