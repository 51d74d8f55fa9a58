//! `bruit bench ring`: measures the CPU time and convergence time of a ring change, and the latency
//! of a forwarded request.

mod forward;

use super::bound::{self, Bound};
use crate::cli::{Format, RingBenchOptions};
use crate::output::progress;
use anyhow::Result;
use bruit::PeerId;
use bruit::ring::Ring;
use bruit_daemon::process::cpu_of_thread;
use bruit_lab::bench::Spread;
use bruit_lab::bench::ring::{Options, switches};
use serde::Serialize;
use std::process::ExitCode;

/// The number of successive joins over which the CPU time is averaged.
const JOINS_PER_SAMPLE: u32 = 10;
const LOSS_PPM: u32 = 50_000;

#[derive(Debug, Serialize)]
struct Report {
    nodes: u32,
    /// The CPU time to add one member to a ring of 100 members, in milliseconds. The next field is
    /// the same for 1000.
    computed_ms_100: f64,
    computed_ms_1000: f64,
    /// The time between the first and the last node switching to a new ring, in the simulator.
    switched_ms: Spread,
    lossy_switched_ms: Spread,
    /// The median latency of a request that is routed by the ring, in microseconds. `fixed_us` is
    /// the same with a fixed target.
    forwarded_us: f64,
    fixed_us: f64,
}

/// Runs `bench ring`. Exits 1 if a bound is exceeded.
pub(crate) fn ring(options: &RingBenchOptions, format: Format) -> Result<ExitCode> {
    let computed_ms_100 = cpu_ms_per_join(100)?;
    let computed_ms_1000 = cpu_ms_per_join(1000)?;
    let [forwarded_us, fixed_us] = crate::runtime()?.block_on(forward::medians())?;
    let bar = progress(2 * u64::from(options.trials), "switches");
    let switched = |loss_ppm| {
        let options = Options {
            nodes: options.nodes,
            switches: options.trials,
            loss_ppm,
            seed: options.seed,
        };
        switches(&options, &mut || bar.inc(1))
    };
    let switched_ms = switched(0);
    let lossy_switched_ms = switched(LOSS_PPM);
    bar.finish_and_clear();
    let nodes = options.nodes;
    let bounds = [
        Bound::new("CPU time to add a member to a ring of 100, ms", Some(computed_ms_100), 5.0),
        Bound::new("CPU time to add a member to a ring of 1000, ms", Some(computed_ms_1000), 50.0),
        Bound::new(
            format!("maximum ring switchover window, {nodes} nodes, ms"),
            switched_ms.max,
            50.0,
        ),
        Bound::new(
            "maximum ring switchover window with 5 % packet loss, ms",
            lossy_switched_ms.max,
            500.0,
        ),
        Bound::new(
            "forwarding latency relative to a fixed target",
            Some(forwarded_us / fixed_us),
            1.5,
        ),
    ];
    let report = Report {
        nodes,
        computed_ms_100,
        computed_ms_1000,
        switched_ms,
        lossy_switched_ms,
        forwarded_us,
        fixed_us,
    };
    Ok(bound::report_with_bounds(format, &report, &bounds, || {}))
}

/// Returns the CPU time to add one member to a ring of `members`, in milliseconds.
fn cpu_ms_per_join(members: u32) -> Result<f64> {
    let ids: Vec<PeerId> =
        (0..members + JOINS_PER_SAMPLE).map(|i| PeerId::named(&format!("node-{i}"))).collect();
    let ring_of = |n: u32| ids[..n as usize].iter().map(|id| (*id, ""));
    let mut ring = Ring::new(ring_of(members))?;
    let start = cpu_of_thread();
    for i in 1..=JOINS_PER_SAMPLE {
        ring = ring.next(ring_of(members + i))?;
    }
    Ok((cpu_of_thread() - start).as_secs_f64() * 1e3 / f64::from(JOINS_PER_SAMPLE))
}
