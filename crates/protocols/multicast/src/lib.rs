//! Multicast without gossip, generic over the item type. These protocols are the baselines for the
//! epidemic ones.
//!
//! [`Mail`] is direct mail (Demers et al. 1987, "Epidemic algorithms for replicated database
//! maintenance", section 1.2), also called centralized multicast. The origin sends an item to every
//! peer, so its load and the latency grow linearly with their number. An item that is lost, or sent
//! while a node is down, is repaired only in [acknowledged](mail::Ack) mode, in which the sender
//! receives one acknowledgement per peer: the *ACK implosion*.
//!
//! [`Tree`] multicasts along a spanning tree. Each node forwards an item to a bounded number of
//! children, so load is constant and latency logarithmic. If a node fails to forward an item, its
//! whole subtree misses it until [`Repair`] recovers it:
//!
//! | [`Repair`] | loss is detected by | loss is repaired by | based on |
//! |---|---|---|---|
//! | `None` | - | - | |
//! | `Ack` | the parent, from its children's bitmaps | the parent, from its cache | RMTP |
//! | `Nak` | the receiver, from a later item or a session message | the nearest node with the item | SRM |
//!
//! The sources are Lin, Paul 1996, "RMTP: a reliable multicast transport protocol", and for SRM,
//! Floyd et al. 1997, "A reliable multicast framework for light-weight sessions and application
//! level framing".
//!
//! [`Build`] selects whether each node computes the tree from its peer table or joins it by
//! requesting a parent. A node that the membership protocol declares down is removed from all
//! trees.
//!
//! Sends are [paced](Pace): a node sends a burst, then waits. A sender that crashes partway through
//! its send loop has therefore reached only some of its peers.

mod config;
mod counters;
pub mod mail;
mod pace;
pub mod tree;

pub use bruit_data_structures::Invalid;
pub use config::{Build, Repair, Root, Scope};
pub use counters::Counters;
pub use mail::Mail;
pub use pace::Pace;
pub use tree::Tree;
