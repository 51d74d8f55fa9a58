//! What a mirror logs about keys.

use super::super::counted;
use crate::client::print::sanitize;
use std::fmt;

/// The number of keys that a line names.
const MAX_NAMED_KEYS: usize = 3;

pub(super) fn log(line: &str) {
    eprintln!("bruit: {}", sanitize(line));
}

/// A number of keys, and the first few of them.
#[derive(Clone, Debug, Default)]
pub(super) struct KeySample {
    count: u64,
    first: Vec<String>,
}

impl KeySample {
    pub(super) fn add(&mut self, key: &str) {
        self.count += 1;
        if self.first.len() < MAX_NAMED_KEYS {
            self.first.push(key.into());
        }
    }

    pub(super) fn count(&self) -> u64 {
        self.count
    }

    /// Returns the number of keys, then `which`, and then their names.
    pub(super) fn describe(&self, which: &str) -> String {
        let names: Vec<_> = self.first.iter().map(|key| format!("{key:?}")).collect();
        let more = self.count - names.len() as u64;
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        format!("{}{which}: {}{more}", counted(self.count, "key"), names.join(", "))
    }

    /// Logs the keys after `verb`, unless there are none.
    fn log(&self, verb: &str, which: &str) {
        if self.count > 0 {
            log(&format!("{verb} {}", self.describe(which)));
        }
    }

    fn log_as_extra(&self) {
        self.log("warning: kept", " that the source neither has nor has deleted");
    }
}

impl<K: AsRef<str>> Extend<K> for KeySample {
    fn extend<I: IntoIterator<Item = K>>(&mut self, keys: I) {
        for key in keys {
            self.add(key.as_ref());
        }
    }
}

impl fmt::Display for KeySample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.describe(""))
    }
}

/// What became of the keys that a pass found to differ.
#[derive(Default)]
pub(super) struct Tally {
    pub(super) copied: u64,
    pub(super) deleted: u64,
    /// The keys for which the destination keeps a newer value.
    pub(super) ahead: KeySample,
    /// The keys that only the destination has.
    pub(super) extra: KeySample,
    /// The number of keys that had failed and were waiting when it ended.
    pub(super) failed: u64,
    /// Whether nothing but the passing of time called for the pass.
    pub(super) is_routine: bool,
}

impl Tally {
    /// Returns the number of keys that still differ, although nothing has failed.
    pub(super) fn differences(&self) -> u64 {
        self.ahead.count + self.extra.count
    }

    pub(super) fn log(&self) {
        self.ahead.log("warning: kept", " for which the destination is ahead of the source");
        self.extra.log_as_extra();
        if !self.is_routine || self.copied + self.deleted + self.failed + self.differences() > 0 {
            let failed = format!("; still failing: {}", counted(self.failed, "key"));
            log(&format!(
                "compared the sides: {self}{}",
                if self.failed > 0 { &failed } else { "" }
            ));
        }
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "copied {}, and deleted {}", counted(self.copied, "key"), self.deleted)
    }
}

/// The keys of one request that an operator should know about.
#[derive(Default)]
pub(super) struct Notices {
    /// They have failed for the first time.
    pub(super) failed: KeySample,
    /// They have passed after a failure.
    pub(super) recovered: KeySample,
    /// They had been written at the destination.
    pub(super) overwritten: KeySample,
    pub(super) extra: KeySample,
}

impl Notices {
    /// `reason` is why keys have failed.
    pub(super) fn log(&self, reason: &str) {
        if self.failed.count > 0 {
            log(&format!("warning: cannot copy {}; retrying later. {reason}", self.failed));
        }
        self.recovered.log("caught up on", " that had failed");
        self.overwritten.log("warning: replaced", " that had been written at the destination");
        self.extra.log_as_extra();
    }
}
