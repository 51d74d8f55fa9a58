//! Presents the measurements of all schemes as a table and as plots.

use super::scheme::{Jump, Scheme};
use super::{BATCHES, Batch, Row, SCHEMES, Size, TRACK_ONE_IN};
use crate::plot::{Axis, Curve, Plot, Style};
use std::time::Duration;

/// The measurements of one scheme at one cluster size. Key counts are multiples of a node's fair
/// share.
pub(super) struct Measured {
    /// The keys on the most loaded node.
    pub(super) max_load: f64,
    /// The keys moved by a join.
    pub(super) moved_on_join: f64,
    /// The keys moved by a leave.
    pub(super) moved_on_leave: f64,
    /// The time per lookup, in nanoseconds.
    lookup_time: f64,
}

impl Measured {
    fn of(batches: &[Batch], n: u32, keys: u32) -> Measured {
        let max_load = (0..n as usize)
            .map(|node| batches.iter().map(|batch| batch.loads[node]).sum::<u32>())
            .max()
            .unwrap_or(0);
        let moved = |i: usize| {
            batches.iter().map(|batch| f64::from(batch.moved[i])).sum::<f64>()
                / f64::from(keys / TRACK_ONE_IN)
        };
        let lookup_time: Duration = batches.iter().map(|batch| batch.lookup_time).sum();
        Measured {
            max_load: f64::from(max_load) / f64::from(keys) * f64::from(n),
            moved_on_join: moved(0) * f64::from(n + 1),
            moved_on_leave: moved(1) * f64::from(n),
            lookup_time: lookup_time.as_secs_f64() * 1e9 / f64::from(keys),
        }
    }
}

/// The measurements of all schemes at all cluster sizes.
pub(super) struct Table {
    nodes: &'static [u32],
    /// The measurements, ordered by scheme and then by size.
    measured: Vec<Measured>,
}

impl Table {
    /// Builds the table from `batches`, which are ordered by scheme and then by size.
    pub(super) fn of(size: Size, batches: &[Batch]) -> Table {
        let clusters = batches.chunks(BATCHES as usize).zip(size.nodes.iter().cycle());
        Table {
            nodes: size.nodes,
            measured: clusters.map(|(batches, n)| Measured::of(batches, *n, size.keys)).collect(),
        }
    }

    /// Returns each scheme with its measurements, one per size.
    pub(super) fn rows(&self) -> impl Iterator<Item = (&'static Row, &[Measured])> {
        SCHEMES.iter().zip(self.measured.chunks(self.nodes.len()))
    }

    /// Formats the table with one column group per metric and one column per size.
    pub(super) fn lines(&self) -> Vec<String> {
        let width = 7 * self.nodes.len();
        let metrics = ["max load", "moved, join", "moved, leave", "ns/lookup"]
            .map(|metric| format!("{metric:>width$}"))
            .concat();
        let sizes: String = self.nodes.iter().map(|n| format!("{n:>7}")).collect();
        let head = [format!("{:15}{metrics}", ""), format!("{:15}{}", "nodes", sizes.repeat(4))];
        let line = |(scheme, measured): (&Row, &[Measured])| {
            let group = |metric: fn(&Measured) -> f64| {
                measured
                    .iter()
                    .map(|measured| format!("{:>7.2}", metric(measured)))
                    .collect::<String>()
            };
            let lookup_time: String =
                measured.iter().map(|measured| format!("{:>7.0}", measured.lookup_time)).collect();
            let [max_load, moved_on_join, moved_on_leave] = [
                group(|measured| measured.max_load),
                group(|measured| measured.moved_on_join),
                group(|measured| measured.moved_on_leave),
            ];
            format!("{:15}{max_load}{moved_on_join}{moved_on_leave}{lookup_time}", scheme.name)
        };
        head.into_iter().chain(self.rows().map(line)).collect()
    }

    pub(super) fn plots(&self) -> Vec<Plot> {
        vec![
            self.plot(
                "Keys on the most loaded node",
                Axis::linear("multiples of the fair share"),
                |measured| measured.max_load,
            ),
            self.plot(
                "Keys moved by a join",
                Axis::log10("multiples of the fair share"),
                |measured| measured.moved_on_join,
            ),
        ]
    }

    /// Plots one metric. There are only five marker styles, so jump hash is omitted: its curve
    /// coincides with that of rendezvous.
    fn plot(&self, title: &str, y: Axis, metric: fn(&Measured) -> f64) -> Plot {
        let points = |measured: &[Measured]| {
            self.nodes
                .iter()
                .zip(measured)
                .map(|(n, measured)| (f64::from(*n), metric(measured)))
                .collect::<Vec<_>>()
        };
        let drawn = self.rows().filter(|(scheme, _)| scheme.name != Jump::NAME).enumerate();
        let curves = drawn
            .map(|(hue, (scheme, measured))| {
                Curve::new(scheme.name, Style::Measured, hue, points(measured))
            })
            .collect();
        Plot { title: title.into(), x: Axis::log10("nodes"), y, curves }
    }
}
