//! `bruit bench ring`: what a change of the ring costs a node, how soon all nodes have it, and what a forward takes.

mod forward;

use super::bound::Bound;
use crate::cli::{Format, RingBenchOptions};
use crate::output::{self, progress};
use anyhow::Result;
use bruit::PeerId;
use bruit::ring::Ring;
use bruit_daemon::process::cpu_of_thread;
use bruit_lab::bench::Spread;
use bruit_lab::bench::ring::{Options, switches};
use serde::Serialize;
use std::process::ExitCode;

/// So many members come, one after the other, for a figure.
const TIMES: u32 = 10;
const LOSS_PPM: u32 = 50_000;

#[derive(Debug, Serialize)]
struct Report {
    nodes: u32,
    /// Processor time until one more member is in the ring of so many, in milliseconds.
    computed_ms_100: f64,
    computed_ms_1000: f64,
    /// From the first node that switches to the last, in the simulator.
    switched_ms: Spread,
    lossy_switched_ms: Spread,
    /// A request through a node that forwards by the ring, and through one with a fixed target: medians, in microseconds.
    forwarded_us: f64,
    fixed_us: f64,
    bounds: Vec<Bound>,
}

/// `bench ring`; exits 1 if a bound is missed.
pub(crate) fn ring(options: &RingBenchOptions, format: Format) -> Result<ExitCode> {
    let (computed_ms_100, computed_ms_1000) = (computed(100)?, computed(1000)?);
    let [forwarded_us, fixed_us] =
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(forward::medians())?;
    let bar = progress(2 * u64::from(options.trials), "switches");
    let switched = |loss_ppm| {
        let options = Options { nodes: options.nodes, switches: options.trials, loss_ppm, seed: options.seed };
        switches(&options, &mut || bar.inc(1))
    };
    let (switched_ms, lossy_switched_ms) = (switched(0), switched(LOSS_PPM));
    bar.finish_and_clear();
    let nodes = options.nodes;
    let bounds = vec![
        Bound::new("one more of 100 members, ms of processor time", Some(computed_ms_100), 5.0),
        Bound::new("one more of 1000 members, ms of processor time", Some(computed_ms_1000), 50.0),
        Bound::new(format!("{nodes} nodes switch, first to last, ms, slowest"), switched_ms.max, 50.0),
        Bound::new("the same with 5 % lost, ms, slowest", lossy_switched_ms.max, 500.0),
        Bound::new("a forward, over one to a fixed target", Some(forwarded_us / fixed_us), 1.5),
    ];
    let kept = bounds.iter().all(|bound| bound.kept);
    match format {
        Format::Json => {
            output::json(&Report {
                nodes,
                computed_ms_100,
                computed_ms_1000,
                switched_ms,
                lossy_switched_ms,
                forwarded_us,
                fixed_us,
                bounds,
            });
        }
        Format::Text => bounds.iter().for_each(Bound::print),
    }
    Ok(output::exit_code(kept))
}

/// Processor time until another member is in the ring.
fn computed(members: u32) -> Result<f64> {
    let ids: Vec<PeerId> = (0..members + TIMES).map(|i| PeerId::named(&format!("node-{i}"))).collect();
    let ring_of = |n: u32| ids[..n as usize].iter().map(|id| (*id, ""));
    let mut ring = Ring::new(ring_of(members))?;
    let start = cpu_of_thread();
    for i in 1..=TIMES {
        ring = ring.next(ring_of(members + i))?;
    }
    Ok((cpu_of_thread() - start).as_secs_f64() * 1e3 / f64::from(TIMES))
}
