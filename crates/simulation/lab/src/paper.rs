//! Reproductions of published results: `bruit lab paper`.

pub mod aggregates;
pub mod averaging;
pub mod beat_demers;
pub mod beat_lifeguard;
pub mod cassandra_round;
pub mod cassandra_wiki;
pub mod catalog;
pub mod demers;
pub mod demers_antientropy;
pub mod demers_spatial;
pub mod gupta_2001;
pub mod hyparview;
pub mod key_owners;
pub mod lifeguard;
mod mean;
pub mod mp1;
pub mod multicast;
pub mod phi;
pub mod plumtree;
pub mod pushes_uiuc;
pub mod reconcile;
pub mod ring;
pub mod rounds;
mod runner;
pub mod scuttlebutt;
mod seeds;
pub mod serf_convergence;
pub mod swim_detection;
pub mod swim_false_positives;
pub mod swim_infection;
mod verdict;

pub use mean::Mean;
pub use runner::Runner;
pub use seeds::Seeds;
pub use verdict::{Bound, Measurement, Paper, Status, Verdict};
