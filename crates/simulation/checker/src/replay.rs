//! Replays a case and prints its trace: `bruit lab replay`.

use crate::case::Case;
use crate::check::{Run, Violation, with_mutant};
use bruit_sim::sort_by_key;
use std::io::{self, Write};
use std::time::Duration;

/// Selects the parts of the trace to print.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// Whether to print every received packet as well.
    pub packets: bool,
    /// The virtual time at which the output starts.
    pub from: Duration,
    /// The virtual time at which the output ends.
    pub until: Option<Duration>,
}

/// Runs a case and writes one line per action or event to `out`. Returns its safety failure, or
/// else its largest timing miss.
///
/// # Errors
/// Returns any error from writing to `out`.
pub fn run(case: &Case, options: Options, out: &mut dyn Write) -> io::Result<Option<Violation>> {
    with_mutant(case, || write_trace(case, options, out))
}

fn write_trace(
    case: &Case,
    options: Options,
    out: &mut dyn Write,
) -> io::Result<Option<Violation>> {
    let mut run = Run::new(case);
    run.log = Some(Vec::new());
    run.cluster.record(options.packets);
    loop {
        let has_more = run.step();
        let mut lines = run.log.as_mut().map(std::mem::take).unwrap_or_default();
        lines.extend(run.cluster.take_log());
        sort_by_key(&mut lines, |line| line.0);
        for (at, line) in lines
            .iter()
            .filter(|l| l.0 >= options.from && options.until.is_none_or(|until| l.0 <= until))
        {
            writeln!(out, "{:>11.6} {line}", at.as_secs_f64())?;
        }
        let failure = match has_more {
            Ok(true) if options.until.is_some_and(|until| run.cluster.now() > until) => {
                return Ok(run.misses.conclude(None).0);
            }
            Ok(true) => continue,
            Ok(false) => run.check_final().err(),
            Err(violation) => Some(violation),
        };
        let (violation, other_misses) = run.misses.conclude(failure);
        for miss in other_misses {
            writeln!(out, "{miss}")?;
        }
        match &violation {
            Some(violation) => writeln!(out, "{violation}")?,
            None => {
                writeln!(out, "{:.3} s: every invariant held", run.cluster.now().as_secs_f64())?
            }
        }
        return Ok(violation);
    }
}
