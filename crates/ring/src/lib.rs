//! Who owns a key: a pure function of the members.
//!
//! ```
//! use bruit_proto::PeerId;
//! use bruit_ring::{Ring, slot};
//!
//! let ring = Ring::new(["web-1", "web-2", "web-3"].map(|name| (PeerId::named(name), ""))).unwrap();
//! assert_eq!(ring.owner(slot("user-17")), Some(PeerId::named("web-3")));
//! ```
//!
//! Nodes hear of changes in different orders, and nothing is voted on. So the ring may depend on nothing but the set of members, which
//! rules out jump hashing (its members are numbered) and AnchorHash (it remembers who went when).
//!
//! 1. A key is in one of 16,384 [slots](slot), which all keep their number for ever.
//! 2. Each pair of a slot and a member has a weight, a hash of both: rendezvous hashing (Thaler, Ravishankar 1998, "Using name-based
//!    mappings to increase hit rates"). The heaviest would own the slot, but by chance some would own half as much again as others.
//! 3. So **slots are given away from the heaviest pair of all to the lightest**, and who has a twentieth more than its share takes no
//!    more. That is the one stable matching of slots and members (Gale, Shapley 1962, "College admissions and the stability of
//!    marriage"), so it has no order of events in it, and few slots move when a member comes or goes.
//! 4. Second and third owners follow by the same rule, in zones that the slot does not have yet. `docs/ring.md` has it all in a form
//!    that other languages can compute, with test vectors.

pub mod agreement;
mod assign;
pub mod control;
mod heavy;
mod moves;
mod ring;
mod standing;

pub use moves::Move;
pub use ring::{EVEN, Ring, SLOTS, TooMany, slot};
pub use standing::{Standing, Unknown};
