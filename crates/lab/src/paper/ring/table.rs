//! What was seen, side by side: as a table, and as curves.

use super::scheme::{Jump, Scheme};
use super::{FOLLOWED, LOTS, Lot, Row, SCHEMES, Size};
use crate::plot::{Axis, Curve, Look, Plot};
use std::time::Duration;

/// What was seen of a scheme in clusters of one size, in shares of a node.
pub(super) struct Measured {
    /// Keys of the fullest node.
    pub(super) fullest: f64,
    /// Keys that move when a node comes.
    pub(super) came: f64,
    /// The same when one goes.
    pub(super) went: f64,
    /// Nanoseconds a lookup.
    took: f64,
}

impl Measured {
    fn of(lots: &[Lot], n: u32, keys: u32) -> Measured {
        let fullest = (0..n as usize).map(|node| lots.iter().map(|lot| lot.loads[node]).sum::<u32>()).max().unwrap_or(0);
        let moved = |i: usize| lots.iter().map(|lot| f64::from(lot.moved[i])).sum::<f64>() / f64::from(keys / FOLLOWED);
        let took: Duration = lots.iter().map(|lot| lot.took).sum();
        Measured {
            fullest: f64::from(fullest) / f64::from(keys) * f64::from(n),
            came: moved(0) * f64::from(n + 1),
            went: moved(1) * f64::from(n),
            took: took.as_secs_f64() * 1e9 / f64::from(keys),
        }
    }
}

/// All schemes by all sizes.
pub(super) struct Table {
    nodes: &'static [u32],
    /// Scheme by scheme.
    seen: Vec<Measured>,
}

impl Table {
    /// Of lots that were run scheme by scheme, then size by size.
    pub(super) fn of(size: Size, lots: &[Lot]) -> Table {
        let clusters = lots.chunks(LOTS as usize).zip(size.nodes.iter().cycle());
        Table { nodes: size.nodes, seen: clusters.map(|(lots, n)| Measured::of(lots, *n, size.keys)).collect() }
    }

    /// Each scheme with what was seen of it, by size.
    pub(super) fn rows(&self) -> impl Iterator<Item = (&'static Row, &[Measured])> {
        SCHEMES.iter().zip(self.seen.chunks(self.nodes.len()))
    }

    /// A group of columns for each figure, with a column for each size.
    pub(super) fn lines(&self) -> Vec<String> {
        let wide = 7 * self.nodes.len();
        let figures = ["fullest node", "one comes", "one goes", "ns a lookup"].map(|figure| format!("{figure:>wide$}")).concat();
        let sizes: String = self.nodes.iter().map(|n| format!("{n:>7}")).collect();
        let head = [format!("{:15}{figures}", ""), format!("{:15}{}", "nodes", sizes.repeat(4))];
        let line = |(scheme, seen): (&Row, &[Measured])| {
            let group = |of: fn(&Measured) -> f64| seen.iter().map(|seen| format!("{:>7.2}", of(seen))).collect::<String>();
            let took: String = seen.iter().map(|seen| format!("{:>7.0}", seen.took)).collect();
            let [fullest, came, went] = [group(|seen| seen.fullest), group(|seen| seen.came), group(|seen| seen.went)];
            format!("{:15}{fullest}{came}{went}{took}", scheme.name)
        };
        head.into_iter().chain(self.rows().map(line)).collect()
    }

    pub(super) fn plots(&self) -> Vec<Plot> {
        vec![
            self.plot("Keys of the fullest node", Axis::linear("shares of a node"), |seen| seen.fullest),
            self.plot("Keys that move when a node comes", Axis::log10("shares of a node"), |seen| seen.came),
        ]
    }

    /// Without jump hash, which is where rendezvous is: there are marks for five.
    fn plot(&self, title: &str, y: Axis, of: fn(&Measured) -> f64) -> Plot {
        let points =
            |seen: &[Measured]| self.nodes.iter().zip(seen).map(|(n, seen)| (f64::from(*n), of(seen))).collect::<Vec<_>>();
        let drawn = self.rows().filter(|(scheme, _)| scheme.name != Jump::NAME).enumerate();
        let curves = drawn.map(|(hue, (scheme, seen))| Curve::new(scheme.name, Look::Seen, hue, points(seen))).collect();
        Plot { title: title.into(), x: Axis::log10("nodes"), y, curves }
    }
}
