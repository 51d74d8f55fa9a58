//! Stores the copies that a mirror offers.

use super::{Database, Refused, Version};
use crate::types::error::CallError;
use bruit_proto::Context;
use bruit_stacks::Stack;
use bruit_stacks::kv::{Accepted, Copied, CopyOutcome, Kv};
use std::sync::Arc;

impl Database<'_> {
    /// Runs `copy`, which calls [`Kv::copy`], and returns once the copies are on this node's disk.
    #[doc(hidden)]
    pub async fn copy<F>(&self, copy: F) -> Result<Vec<Result<CopyOutcome, Refused>>, CallError>
    where
        F: FnOnce(&mut Kv, &mut Context<'_, Kv>) -> Result<Copied, Refused> + Send + 'static,
    {
        let waiters = Arc::clone(self.waiters.ok_or(CallError::NoKv)?);
        self.check_storage()?;
        let submit = move |stack: &mut Stack, cx: &mut Context<'_, Stack>| {
            let Copied { outcomes, write } = stack.in_kv(cx, copy).ok_or(CallError::NoKv)??;
            let accepted = write.map(|id| Accepted { id, stamp: Version::default() });
            Ok::<_, CallError>((outcomes, accepted.map(|accepted| waiters.register(accepted, 1))))
        };
        let (outcomes, pending) = self.handle.command(submit).await??;
        if let Some(pending) = pending {
            pending.wait().await?;
        }
        Ok(outcomes)
    }
}
