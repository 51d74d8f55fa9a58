//! The marker that names the process which has published a node's own keys.
//!
//! Membership and endpoint state spread separately, so the member record and the state of a
//! restarted node arrive in either order. The marker lets a reader tell that they belong to
//! different processes. A process publishes it together with the first key of its application, so
//! a node without such keys pays nothing.

use crate::{Endpoint, Key, Value};

/// The unlisted key that names the process which has published a node's own keys.
pub const PROCESS_MARKER_KEY: &str = "bruit.process";
const PREFIX: &str = "process/";

/// The low bits of the session in a member's record. One restart in 2^32 goes unnoticed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Process(u32);

impl Process {
    pub(crate) fn of_session(session: u64) -> Process {
        Process(session as u32)
    }

    pub(crate) fn decode(key: &Key, value: &str) -> Option<Process> {
        if key.is_shared() || &*key.name != PROCESS_MARKER_KEY {
            return None;
        }
        u32::from_str_radix(value.strip_prefix(PREFIX)?, 16).ok().map(Process)
    }

    pub(crate) fn encode(self, version: u64) -> (Key, Value) {
        let text = format!("{PREFIX}{:08x}", self.0);
        (Key::own(PROCESS_MARKER_KEY), Value { value: text.into(), version, stamp: None })
    }
}

impl Endpoint {
    /// Returns the process that the marker names, if the state has one.
    pub(crate) fn process(&self) -> Option<Process> {
        self.hidden().iter().find_map(|(key, value)| Process::decode(key, &value.value))
    }

    /// Returns whether one of this endpoint's own values is known not to come from the process
    /// `session`.
    #[doc(hidden)]
    pub fn is_from_other_process(&self, value: &Value, session: u64) -> bool {
        let writer = if value.version == 0 { self.carried_over_from() } else { self.process() };
        writer.is_some_and(|writer| writer != Process::of_session(session))
    }

    /// Returns whether a value was carried over from a process that has ended. If the next process
    /// publishes the same text, that is still a change to readers.
    pub(crate) fn is_from_ended_process(&self, value: &Value) -> bool {
        value.version == 0 && self.carried_over_from().is_some_and(|it| Some(it) != self.process())
    }

    /// Drops the own keys that are known not to come from the process `session`, from a snapshot.
    #[doc(hidden)]
    pub fn retain_process(&mut self, session: u64) {
        let others = self
            .values()
            .filter(|(key, value)| !key.is_shared() && self.is_from_other_process(value, session));
        for key in Vec::from_iter(others.map(|(key, _)| key.clone())) {
            self.remove(&key);
        }
    }
}
