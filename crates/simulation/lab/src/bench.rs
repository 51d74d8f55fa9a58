//! Benchmarks of agents in virtual time.

mod agents;
mod breakdown;
pub mod query;
mod sample;
pub mod scale;
pub mod stack;
pub mod turnover;

pub use sample::{Sample, Spread, Summary};
