//! What every node needs of the key-value store, even in a build without the feature `kv`.

use crate::node::extension::FeatureSettings;
use crate::runtime::disk::SeparateLog;
use crate::types::error::StartError;
use bruit_disk_log::Options;
use bruit_proto::Context;
use bruit_stacks::{Membership, Stack, kv};
use std::sync::Arc;

/// Returns the log of the store, which an earlier process may have left in the data directory.
pub(crate) fn separate_log() -> SeparateLog {
    SeparateLog {
        prefix: Stack::KV_KEY_PREFIX,
        options: Options { damage_marker: Some(Stack::KV_DAMAGE_MARKER.into()), reserve: true },
        generation_row: Some(&Stack::KV_GENERATION_ROW),
    }
}

/// Persists the database again from memory, after damaged records were dropped from its log.
pub(crate) fn rewrite_log(stack: &mut Stack, cx: &mut Context<'_, Stack>) {
    stack.in_kv(cx, |kv, cx| kv.rewrite_log(cx));
}

/// Checks that a node can keep the identity of its cluster, which is that of the database.
pub(crate) fn check_manual_bootstrap(
    settings: &FeatureSettings,
    membership: Membership,
    has_disk: bool,
) -> Result<(), StartError> {
    let requirements = [
        (membership == Membership::Full, "full membership"),
        (has_disk, "a data directory; call `Builder::data_dir`"),
        (settings.get::<Arc<kv::Config>>().is_some(), "the key-value store; call `Builder::kv`"),
    ];
    match requirements.into_iter().find(|(is_met, _)| !is_met) {
        Some((_, lacking)) => Err(StartError::ManualBootstrap(lacking)),
        None => Ok(()),
    }
}
