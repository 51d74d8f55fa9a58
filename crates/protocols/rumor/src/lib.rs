//! Rumor mongering, from Demers et al. 1987 ("Epidemic algorithms for replicated database
//! maintenance", sections 1.4 and 2).
//!
//! With respect to a rumor, a node is *susceptible* (has not received it), *infective* (has it and
//! is spreading it; the rumor is *hot*) or *removed* (has it but no longer spreads it). Once per
//! cycle, an infective node contacts a random peer, and the outcome of these contacts determines
//! when it becomes removed. [`Config`] selects among the variants in the literature:
//!
//! | choice | variants |
//! |---|---|
//! | direction | [`Exchange`]: push, pull, push-pull |
//! | contacts that count against a rumor | all (*blind*), or only those in which the peer already had it (*feedback*) |
//! | stop rule | [`Stop`]: after `k` of these (*counter*), with probability 1/k each (*coin*), or once all have it (*linked*) |
//! | counter reset | a useful contact resets the counter |
//! | connection limit, hunting | the contacts that a node accepts per cycle, and the other peers that a refused node tries |
//! | minimization | both sides compare ids and counters first: data is sent only if missing, and the smaller counter advances |
//!
//! A cycle is one step of the epidemic. A node starts spreading a rumor in the cycle after it
//! received it. Until then, it reports the rumor as new to every peer that sends it.

mod config;
mod connection_limit;
mod credit;
mod event;
mod flood;
mod hot;
mod message;
mod minimize;
mod miss;
mod partners;
mod protocol;
mod rumor;
mod wire;

pub use bruit_data_structures::Invalid;
pub use config::{Config, Exchange, Stop};
pub use event::{Counters, Event, Timer};
pub use message::Message;
pub use rumor::Rumor;
