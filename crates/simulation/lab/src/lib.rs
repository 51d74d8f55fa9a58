//! Studies built on the simulator [`bruit_sim`]: invariant checks under random faults, experiments,
//! parameter sweeps and reproductions of published results.

pub mod antientropy;
pub mod article;
pub mod bench;
pub mod case;
pub mod check;
pub mod cluster;
pub mod compare;
pub mod crossover;
pub mod epidemic;
pub mod experiment;
mod heartbeats;
pub mod lifecycle;
pub mod members;
pub mod miss;
pub mod multicast;
#[cfg(feature = "mutants")]
pub mod mutants;
pub mod overlay;
pub mod paper;
pub mod plot;
pub mod replay;
pub mod rounds;
pub mod shrink;
pub mod swarm;
pub mod sweep;
pub mod topology;

pub use bruit_sim::{
    Bandwidth, Burst, Delay, Disk, Entry, Links, NodeEvent, Order, ProcessStart, SentTraffic, Solo,
    Traffic, Wheel, World, cycles,
};
