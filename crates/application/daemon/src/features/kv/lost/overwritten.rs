//! Saves the values that an operator's merge has overwritten. That is no fault, so only the log
//! reports their file.

use super::file::Appender;
use super::{OVERWRITTEN_FILE, append, batch, path};
use crate::LOG;
use crate::agent::Agent;
use bruit::kv::LostWrite;
use bruit::stacks::Stack;
use tracing::{info, warn};

#[derive(Default)]
pub(super) struct Saver {
    /// The file stays open while values keep arriving, because opening reads it.
    open: Option<Appender>,
    is_failing: bool,
}

pub(super) fn next_batch(stack: &Stack) -> Vec<LostWrite> {
    stack.kv().map(|kv| batch(kv.store().overwritten())).unwrap_or_default()
}

impl Saver {
    /// Moves all overwritten values from the replica into the file. After an error, the replica
    /// keeps them for the next call.
    pub(super) async fn save(&mut self, agent: &Agent) {
        let mut open = self.open.take();
        while let Ok(writes) = agent.node.handle().inspect(next_batch).await
            && !writes.is_empty()
        {
            let path = path(agent, OVERWRITTEN_FILE);
            let file = path.display();
            match append(open.take().or(self.open.take()), &path, &writes).await {
                Ok(appender) => *self = Saver { open: Some(appender), is_failing: false },
                Err(error) => {
                    if !std::mem::replace(&mut self.is_failing, true) {
                        warn!(target: LOG, %file, %error, "cannot save overwritten values");
                    }
                    return;
                }
            }
            info!(
                target: LOG,
                writes = writes.len(),
                %file,
                "saved the values that a merge has overwritten; `bruit kv import` restores them"
            );
            _ = agent.node.kv().forget_lost(&writes).await;
        }
    }
}
