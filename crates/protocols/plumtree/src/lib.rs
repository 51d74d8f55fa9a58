//! Plumtree, generic over the item type (Leitão, Pereira, Rodrigues 2007, "Epidemic broadcast
//! trees").
//!
//! ```text
//!             eager link: the item                   ──> first copy: the link stays eager
//!   neighbour ────────────────────────> [`Plumtree`] ──> duplicate: prune, the link becomes lazy
//!             ────────────────────────>              ──> still missing after `graft`:
//!             lazy link: the item's id                   graft, the link becomes eager
//! ```
//!
//! The neighbours are the protocol's peers: a partial view with symmetric links. Every link starts
//! out eager, and the links that deliver first stay eager and form a spanning tree. The protocol
//! needs no full member list, stores only the id of an item, and repairs the tree whenever an
//! announced item fails to arrive.
//!
//! Differences from the paper:
//!
//! * **Announcements are batched.** The first is sent immediately, and those that follow within
//!   [`Config::announce`] are sent together.
//! * **Only one item at a time shapes the tree.** Concurrent items arrive first over different
//!   paths. If all of them pruned, some nodes would lose every eager link and have to wait for a
//!   graft.
//! * **Only long paths are optimised.** [`Config::slack`] sets the threshold.
//! * **A node that loses an eager link** grafts another immediately, rather than after missing an
//!   item. A node with no eager links left publishes to all its neighbours.
//! * **An unanswered graft** is retried with the next peer that announced the item, for four
//!   rounds.
//! * **State is bounded**: links by [`Config::MAX_LINKS`], and ids that only one neighbour
//!   announced by [`Config::MAX_UNCONFIRMED`].
//!
//! An item is not recovered if all its copies and announcements are lost. The events protocol
//! covers that case by comparing digests with its neighbours.

mod config;
mod message;
mod missing;
mod plumtree;

pub use bruit_data_structures::Invalid;
pub use config::Config;
pub use message::{Announcement, Message};
pub use plumtree::{Counters, Event, Plumtree, Timer};
