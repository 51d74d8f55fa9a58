//! Compositions of protocols, one file each. Drivers run them as one protocol; the wiring is all that is here.

mod bag;
pub mod beside;
pub mod carrier;
mod core;
mod full;
#[cfg(feature = "state")]
mod internal_keys;
mod never;
mod participants;
#[cfg(feature = "state")]
pub mod sharing;

pub use beside::Beside;
#[cfg(feature = "state")]
pub use bruit_state as state;
pub use carrier::{Carrier, Spread};
pub use core::{Core, CoreConfig, Event, Membership, Message, Said, Timer};
pub use full::{Full, FullEvent, Third};
pub use never::Never;
/// The parts, for whoever sets them up or looks at them.
pub use {
    bruit_aggregate as aggregate, bruit_events as events, bruit_history as history, bruit_hyparview as hyparview, bruit_kv as kv,
    bruit_multicast as multicast, bruit_ring as ring, bruit_rumor as rumor, bruit_swim as swim, bruit_unicast as unicast,
};
