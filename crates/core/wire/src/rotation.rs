//! Rotation of the cluster key, without I/O: [`Keys`] is what a member stores, and [`Coordinator`]
//! chooses the next step.
//!
//! ```text
//!   install   every member accepts the new key
//!   use       every member encrypts with it
//!   retire    every member drops all other keys
//! ```
//!
//! A member applies a [`Change`] by writing it to disk, and then reports its [`Status`]. A
//! coordinator derives each step from the statuses alone, so any member can continue a rotation,
//! and any number of them can coordinate at once.
//!
//! # Why no member is locked out
//!
//! The invariant is that every member holds the primary key of every other. Rotations are numbered
//! by *epoch*, and each epoch decides on one key, much like an instance of Paxos whose quorum is
//! all members:
//!
//! 1. A member that installs a [`Proposal`] promises not to be the first to use a lower one. That
//!    is the tie-break.
//! 2. A proposal is first used only after all members have installed it, and a member that uses a
//!    key installs no other proposal of that epoch. So at most one key per epoch is ever used. It
//!    is then *decided*.
//! 3. Other keys are retired only after all members use the decided key.
//! 4. Proposals that lost are pruned from a full ring only after all members have promised a higher
//!    one.
//!
//! Each of these conditions stays true once it holds, or else members refuse the step. Delayed,
//! repeated and reordered messages are therefore harmless. The argument does not cover a member
//! that loses its disk or that the coordinator leaves out.

mod coordinator;
mod file;
mod keys;
mod message;
mod status;

pub use coordinator::{Coordinator, Step};
pub use file::Damaged;
pub use keys::{Change, Keys, MAX_REPLACED};
pub use message::{Message, Reply, Request};
pub use status::{Proposal, Status, parse_key_id};
