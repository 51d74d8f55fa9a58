//! The deterministic simulator: any [`Protocol`](bruit_proto::Protocol) in virtual time. One seed decides everything.
//!
//! | engine | runs | for |
//! |---|---|---|
//! | [`World`] | complete nodes, with packets, streams, disks and clocks | tests of programs, and of bruit under faults |
//! | [`Solo`] | one protocol in timed events, without a codec | up to ten million nodes |
//! | [`Cycles`](cycles::Cycles) | one protocol in synchronous rounds | the tables of the literature |

mod clock;
mod crash_mid_send;
pub mod cycles;
mod links;
mod overlay;
pub mod runner;
mod solo;
mod sort;
mod wheel;
mod world;

pub use crash_mid_send::CrashMidSend;
pub use links::{Bandwidth, Burst, Delay, Links, Medium, Uplink};
pub use solo::{Order, Solo, Stalls, Weight, Witness};
#[doc(hidden)]
pub use sort::sort_by_key;
pub use wheel::{Entry, Wheel};
pub use world::{Birth, Disk, Told, Traffic, World, id, name};
