//! Which keys a mirror covers.

use crate::client::Failure;
use crate::client::http::escape;
use crate::exit;
use bruit::kv::MAX_KEY;
use bruit::stacks::kv::SHARED_PREFIX;

/// The keys under a prefix, without those under some longer ones, and without the shared keys.
pub(super) struct Selection {
    prefix: String,
    except: Vec<String>,
}

impl Selection {
    pub(super) fn new(prefix: &str, except: &[String]) -> Result<Selection, Failure> {
        let invalid = |text: String| Err(Failure::new(exit::USAGE, text));
        if prefix.starts_with(SHARED_PREFIX) {
            let why = "are shared keys, and are not mirrored";
            return invalid(format!("the keys under {SHARED_PREFIX} {why}"));
        }
        let mut all = except.iter().map(String::as_str).chain([prefix]);
        if all.any(|it| it.len() > MAX_KEY || it.contains(char::is_control)) {
            let why = format!("at most {MAX_KEY} bytes, and no control characters");
            return invalid(format!("invalid prefix: like a key, it has {why}"));
        }
        if let Some(other) = except.iter().find(|it| !it.starts_with(prefix) || *it == prefix) {
            let why = "give a longer prefix that starts with it";
            return invalid(format!("--except {other:?} is not under {prefix:?}: {why}"));
        }
        Ok(Selection { prefix: prefix.into(), except: except.to_vec() })
    }

    pub(super) fn prefix(&self) -> &str {
        &self.prefix
    }

    pub(super) fn except(&self) -> &[String] {
        &self.except
    }

    /// Returns whether a key is mirrored. The other cluster is not trusted to send only those.
    pub(super) fn covers(&self, key: &str) -> bool {
        key.starts_with(&self.prefix)
            && !key.starts_with(SHARED_PREFIX)
            && !self.except.iter().any(|prefix| key.starts_with(prefix))
    }

    /// Returns the parameters of a stream or of a page of digests.
    pub(super) fn query(&self) -> String {
        format!("prefix={}&except={}", escape(&self.prefix), escape(&self.except.join("\n")))
    }
}
