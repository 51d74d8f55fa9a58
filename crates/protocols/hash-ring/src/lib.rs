//! Consistent hashing: maps each key to its owners as a pure function of the member set.
//!
//! ```
//! use bruit_proto::PeerId;
//! use bruit_ring::{Ring, slot};
//!
//! let members = ["web-1", "web-2", "web-3"].map(|name| (PeerId::named(name), ""));
//! let ring = Ring::new(members).unwrap();
//! assert_eq!(ring.owner(slot("user-17")), Some(PeerId::named("web-3")));
//! ```
//!
//! Nodes receive membership updates in different orders, and there is no consensus. The ring must
//! therefore depend only on the set of members. That rules out jump hashing, which numbers the
//! members, and AnchorHash, which depends on the order of removals.
//!
//! 1. Each key hashes to one of 16,384 [slots](slot). This mapping never changes.
//! 2. Each (slot, member) pair has a weight, a hash of both: rendezvous hashing (Thaler,
//!    Ravishankar 1998, "Using name-based mappings to increase hit rates"). If the heaviest member
//!    always won, some members would own 50% more slots than others.
//! 3. Instead, **pairs are assigned from the heaviest to the lightest**, and a member that is 5%
//!    above its fair share gets no more slots. The result is the unique stable matching of slots
//!    and members (Gale, Shapley 1962, "College admissions and the stability of marriage"). It is
//!    independent of history, and few slots move when a member joins or leaves.
//! 4. Second and third owners are chosen by the same rule, from zones that the slot does not use
//!    yet.
//!
//! `docs/internals/ring.md` specifies the algorithm for implementations in other languages, with
//! test vectors.

pub mod agreement;
mod balance;
mod candidates;
pub mod control;
mod moves;
mod owners;
mod ring;
mod status;

pub use moves::Move;
pub use ring::{BALANCED_OWNERS, Ring, SLOTS, TooMany, slot};
pub use status::{RingStatus, UnknownStatus};
