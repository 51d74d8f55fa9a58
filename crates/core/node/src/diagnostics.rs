use crate::blocked_tcp::BlockedTcp;
use crate::failures::Failures;
use crate::mismatches::Mismatches;
use crate::refusals::Refusals;

/// Evidence of failed communication with peers. Most simulated nodes have none, so it is boxed.
#[derive(Debug, Default)]
pub(crate) struct Diagnostics {
    pub(crate) mismatches: Mismatches,
    pub(crate) refusals: Refusals,
    pub(crate) blocked_tcp: BlockedTcp,
    /// Failed exchanges to be logged. `None` unless the driver has enabled them.
    pub(crate) failures: Option<Failures>,
}
