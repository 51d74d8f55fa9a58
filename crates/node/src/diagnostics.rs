use crate::blocked_dials::BlockedDials;
use crate::failures::Failures;
use crate::mismatches::Mismatches;

/// What a node knows about failed contact with peers. Most simulated nodes have none of it, so it is boxed.
#[derive(Debug, Default)]
pub(crate) struct Diagnostics {
    pub(crate) mismatches: Mismatches,
    pub(crate) blocked_dials: BlockedDials,
    /// `None` unless the driver logs them.
    pub(crate) failures: Option<Failures>,
}
