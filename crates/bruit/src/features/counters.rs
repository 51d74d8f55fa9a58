//! Counters and rate limits that all nodes share, without a server.
//!
//! Each node decides from its own copy of the counts, so a call is synchronous and sends no
//! request. What it admits reaches the other nodes within milliseconds.
//!
//! ```
//! use bruit::counters::Limit;
//! use std::time::Duration;
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let node = bruit::Node::bind("127.0.0.1:0").enable_counters().start().await?;
//! let api = node.counter("api", Limit::new(100, Duration::from_secs(10)))?;
//! node.wait_until_ready(Duration::from_secs(30)).await?;
//!
//! let usage = api.take("alice", 1)?;
//! if !usage.allowed {
//!     println!("try again in {:?}", usage.retry_after);
//! }
//! # Ok(())
//! # }
//! ```
//!
//! **A count is never too high, but it lacks what other nodes have admitted a moment ago.** A burst
//! within that delay can get the limit on every node, and each side of a partition admits the whole
//! limit. Counts are only in memory. They survive the restart of any node but the last.

pub(super) mod metrics;
pub(super) mod setup;

use crate::runtime::handle::CommandSender;
use crate::runtime::platform::Platform;
use crate::runtime::task::ControlMessage;
use bruit_proto::Wall;
use bruit_stacks::Stack;
use bruit_stacks::counters::{CounterId, Counters, Tally};
use setup::LockedTally;
use std::fmt;
use std::sync::Arc;

pub use bruit_stacks::counters::{Config, Error, Limit, Problem, Usage};

/// A named limit with a count for each key, returned by [`Node::counter`](crate::Node::counter).
///
/// Clones are cheap, and any thread can use them. They do not keep the node running. Only a hash of
/// the name and the key is stored and sent.
#[derive(Clone)]
pub struct Counter {
    name: Arc<str>,
    limit: Limit,
    tally: LockedTally,
    platform: Arc<dyn Platform>,
    commands: CommandSender<Stack>,
}

impl Counter {
    /// Admits and counts `amount` if it fits within the limit of `key`. A refusal counts nothing,
    /// and is not an error: check [`Usage::allowed`].
    ///
    /// # Errors
    /// Returns [`Error::NotSynced`] until the node is ready, and [`Error::Full`] for a new key if
    /// memory is used up; the caller decides whether to admit the request then. Also fails if
    /// `amount` exceeds the limit, or the node has stopped.
    pub fn take(&self, key: impl AsRef<[u8]>, amount: u64) -> Result<Usage, Error> {
        self.call(key.as_ref(), |tally, id, wall| tally.take(id, amount, self.limit, wall))
    }

    /// Counts `amount` even beyond the limit of `key`, for a cost that is known only afterwards.
    ///
    /// # Errors
    /// Fails like [`take`](Counter::take), but accepts any amount.
    pub fn add(&self, key: impl AsRef<[u8]>, amount: u64) -> Result<(), Error> {
        self.call(key.as_ref(), |tally, id, wall| tally.add(id, amount, self.limit, wall))
    }

    /// Returns the usage of `key`, and counts nothing. An unknown key has a count of zero.
    ///
    /// # Errors
    /// Returns [`Error::NotSynced`] or [`Error::Stopped`].
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Usage, Error> {
        self.call(key.as_ref(), |tally, id, wall| tally.get(id, self.limit, wall))
    }

    fn call<T>(&self, key: &[u8], f: impl FnOnce(&mut Tally, CounterId, Wall) -> T) -> T {
        let id = CounterId::new(&self.name, key);
        let mut tally = self.tally.guard();
        // Read under the lock, so that a thread that has waited for it cannot count in a window that
        // has ended meanwhile.
        let result = f(&mut tally, id, self.platform.wall_clock());
        let needs_wake = tally.take_wake();
        drop(tally);
        if needs_wake {
            self.commands.send_detached(ControlMessage::Command(Box::new(|node, now| {
                node.command(now, |stack, cx| stack.in_counters(cx, Counters::wake));
            })));
        }
        result
    }
}

impl fmt::Debug for Counter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("Counter");
        fields.field("name", &self.name).field("limit", &self.limit).finish_non_exhaustive()
    }
}
