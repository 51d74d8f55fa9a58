//! Two checkers that run a [`Cluster`](bruit_cluster::Cluster) through random faults. `INVARIANTS.md`
//! lists what each of them demands.
//!
//! | checker | explores | modules |
//! |---|---|---|
//! | cases | the protocols, under faults of the network, disks and clocks | [`swarm`] generates a [`case`], [`check`] runs it, [`shrink`] minimises a failure, and [`replay`] prints it |
//! | lifecycle | readiness and data, while an operator deploys and replaces agents | [`lifecycle`] |

pub mod case;
pub mod check;
mod hosts;
pub mod lifecycle;
#[cfg(feature = "mutants")]
pub mod mutants;
pub mod replay;
pub mod shrink;
pub mod swarm;
