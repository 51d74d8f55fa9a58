//! The log of requests: who changed what, and why a request was refused.

use super::caller::Caller;
use super::connection_limit::lock;
use super::problem::{Reason, abridge};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode, Uri};
use axum::response::Response;
use bruit_api::problem::ProblemCode;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::Instant;
use tracing::{debug, info, warn};

const LOG: &str = "bruit::agent::api";
/// A reason for a refusal is logged at most once in this time.
const REFUSAL_INTERVAL: Duration = Duration::from_secs(30);
/// The maximum number of reasons that are logged for one problem code in that time. A stranger can
/// provoke about three codes, and so 15 lines of at most 1 KiB.
const MAX_REASONS: usize = 5;
/// The number of keys that the line of a batch names.
const MAX_NAMED_KEYS: usize = 3;

static REFUSALS: Mutex<Refusals> = Mutex::new(Refusals(BTreeMap::new()));

/// Lets a handler complete the log line of its request. Every request that may change something has
/// one among its extensions.
#[derive(Clone, Default)]
pub struct Audit(Arc<Mutex<Notes>>);

#[derive(Default)]
struct Notes {
    changes: Option<usize>,
    deletes: Option<usize>,
    keys: Option<String>,
    prefix: Option<String>,
    is_routine: bool,
}

impl Audit {
    /// Names the keys of a batch, and counts those that it deletes.
    pub fn keys<'a>(&self, keys: impl ExactSizeIterator<Item = &'a str>, deletes: usize) {
        let mut notes = lock(&self.0);
        notes.changes = Some(keys.len());
        notes.deletes = (deletes > 0).then_some(deletes);
        notes.keys = Some(Vec::from_iter(keys.take(MAX_NAMED_KEYS).map(abridge)).join(", "));
    }

    /// Names the prefix of the keys that the request deletes.
    pub fn prefix(&self, prefix: &str) {
        lock(&self.0).prefix = Some(abridge(prefix).into());
    }

    /// Records whether a periodic request has changed anything. If not, it is logged at the debug
    /// level.
    pub fn has_changed(&self, has_changed: bool) {
        lock(&self.0).is_routine = !has_changed;
    }

    /// Logs the request at the debug level, because clients make such requests all the time.
    pub fn set_routine(&self) {
        lock(&self.0).is_routine = true;
    }
}

/// A request in progress. It is logged when this is dropped, so also if its client disconnects.
pub(super) struct Entry {
    method: Method,
    uri: Uri,
    caller: Caller,
    /// `None` for a read.
    audit: Option<Audit>,
    failure: Option<(StatusCode, ProblemCode, Reason)>,
    /// Without a response, the request may or may not have had its effect.
    has_response: bool,
}

impl Entry {
    pub(super) fn new(head: &mut Parts, caller: Caller) -> Entry {
        let audit = (!head.method.is_safe()).then(Audit::default);
        if let Some(audit) = &audit {
            head.extensions.insert(audit.clone());
        }
        Entry {
            method: head.method.clone(),
            uri: head.uri.clone(),
            caller,
            audit,
            failure: None,
            has_response: false,
        }
    }

    pub(super) fn finish(mut self, response: &mut Response) {
        self.has_response = true;
        let reason = response.extensions_mut().remove::<Reason>();
        let code = response.extensions().get::<ProblemCode>().cloned();
        self.failure = code.zip(reason).map(|(code, reason)| (response.status(), code, reason));
    }
}

/// Returns whether a request that failed with this status has had no effect.
fn is_refusal(status: StatusCode) -> bool {
    let refusals = [
        StatusCode::NOT_IMPLEMENTED,
        StatusCode::SERVICE_UNAVAILABLE,
        StatusCode::INSUFFICIENT_STORAGE,
    ];
    status.is_client_error() || refusals.contains(&status)
}

impl Drop for Entry {
    fn drop(&mut self) {
        let status = self.failure.as_ref().map(|failure| failure.0);
        let is_denied = matches!(status, Some(StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN));
        let notes = match &self.audit {
            Some(audit) => std::mem::take(&mut *lock(&audit.0)),
            None if is_denied => Notes::default(),
            None => return,
        };
        let reason = self.failure.as_ref().map(|(_, _, reason)| abridge(&reason.0));
        macro_rules! log {
            ($level:ident, $($rest:tt)*) => {
                $level!(
                    target: LOG,
                    method = %self.method,
                    path = &*abridge(self.uri.path()),
                    prefix = notes.prefix,
                    changes = notes.changes,
                    deletes = notes.deletes,
                    keys = notes.keys,
                    by = %self.caller,
                    status = status.map(|status| status.as_u16()),
                    reason = reason.as_deref(),
                    $($rest)*
                )
            };
        }
        match (&self.failure, &reason) {
            (Some((status, code, _)), Some(reason)) if is_refusal(*status) => {
                let admitted = lock(&REFUSALS).admit(code, reason, Instant::now());
                match admitted {
                    Some(0) => log!(warn, "API request refused"),
                    Some(suppressed) => log!(warn, suppressed, "API request refused"),
                    None => log!(debug, "API request refused"),
                }
            }
            _ if notes.is_routine => log!(debug, "API request"),
            _ if !self.has_response => log!(info, "API request interrupted"),
            _ => log!(info, "API request"),
        }
    }
}

/// Limits the lines about refusals. Each problem code has a limit of its own, so that a frequent
/// refusal does not hide a rare one.
struct Refusals(BTreeMap<String, Recent>);

#[derive(Default)]
struct Recent {
    logged: Vec<(Instant, String)>,
    suppressed: u64,
}

impl Refusals {
    /// Returns `None` if a refusal is not to be logged, and otherwise the number of those with its
    /// code that were left out since the last line.
    fn admit(&mut self, code: &ProblemCode, reason: &str, now: Instant) -> Option<u64> {
        let recent = self.0.entry(code.as_str().into()).or_default();
        recent.logged.retain(|(at, _)| now < *at + REFUSAL_INTERVAL);
        if recent.logged.len() == MAX_REASONS || recent.logged.iter().any(|line| line.1 == reason) {
            recent.suppressed += 1;
            return None;
        }
        recent.logged.push((now, reason.into()));
        Some(std::mem::take(&mut recent.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_refusals_is_counted_and_hides_no_other_kind() {
        let mut refusals = Refusals(BTreeMap::new());
        let start = Instant::now();
        assert_eq!(refusals.admit(&ProblemCode::Denied, "first", start), Some(0));
        assert_eq!(refusals.admit(&ProblemCode::Denied, "first", start), None);
        assert_eq!(refusals.admit(&ProblemCode::Denied, "second", start), Some(1));
        let flood =
            (0..1000).filter_map(|i| refusals.admit(&ProblemCode::Denied, &i.to_string(), start));
        assert_eq!(flood.count(), MAX_REASONS - 2);
        assert_eq!(refusals.admit(&ProblemCode::BadRequest, "other", start), Some(0));
        let later = start + REFUSAL_INTERVAL;
        assert_eq!(refusals.admit(&ProblemCode::Denied, "first", later), Some(997));
    }
}
