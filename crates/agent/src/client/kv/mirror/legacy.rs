//! Mirrors to or from an agent of 0.8.0, which knows neither versions of copies nor origins.
//!
//! Each copy is then an ordinary write, so the last one to arrive wins. The destination's stream
//! reports it like an edit, and the check of that edit writes nothing more.

use super::channel::Channel;
use super::fault::Fault;
use super::report::log;
use super::selection::Selection;
use crate::client::http::escape;
use bruit_api::kv::Change;
use bruit_api::mirror::{Copied, Offer, Outcome};

pub(super) fn warn(subject: &str) {
    log(&format!("warning: {subject}: it runs 0.8.0, so keys can go back until it is upgraded"));
}

/// Returns whether an agent may have refused a parameter that 0.8.0 lacks.
pub(super) fn is_unknown_query(fault: &Fault) -> bool {
    fault.failure.status == Some(400)
}

/// Returns the parameters of a stream or of a page of digests.
pub(super) fn query(selection: &Selection) -> String {
    format!("prefix={}", escape(selection.prefix()))
}

pub(super) async fn copy(to: &mut Channel<'_>, offers: Vec<Offer>) -> Result<Copied, Fault> {
    let keys = vec![Outcome::Stored; offers.len()];
    let change = |Offer { key, value, value_base64, deleted, left_ms, .. }| {
        let ttl = left_ms.map(|left| format!("{left}ms"));
        Change { key, value, value_base64, ttl, delete: deleted, ..Change::default() }.repeatable()
    };
    let (deletes, puts) = offers.into_iter().map(change).partition(|change| change.delete);
    // A full store accepts the deletes, which may make room for the puts.
    to.write(deletes).await?;
    to.write(puts).await?;
    Ok(Copied { keys, ..Copied::default() })
}
