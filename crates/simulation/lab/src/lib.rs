//! Studies built on the simulator [`bruit_sim`]: lessons, parameter sweeps, reproductions of
//! published results and benchmarks in virtual time.

pub mod antientropy;
pub mod article;
pub mod bench;
pub mod compare;
pub mod crossover;
pub mod epidemic;
pub mod experiment;
mod heartbeats;
pub mod members;
pub mod miss;
pub mod multicast;
mod nodes;
pub mod overlay;
pub mod paper;
pub mod plot;
pub mod rounds;
pub mod sweep;
pub mod topology;

pub use bruit_sim::{
    Bandwidth, Burst, Delay, Disk, Entry, Links, NodeEvent, Order, ProcessStart, SentTraffic, Solo,
    Traffic, Wheel, World, cycles,
};
