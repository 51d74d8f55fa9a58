use bruit_sim::{Delay, Links};
use std::fmt;
use std::str::FromStr;

/// The standard deviation of the logarithm of a log-normal latency, in thousandths.
const SIGMA_PERMILLE: u32 = 500;
/// The largest accepted latency parameter, in microseconds.
const MAX_US: u32 = 10_000_000;

/// A distribution of packet latency. Its text forms are:
///
/// * `50ms`: constant.
/// * `20ms..80ms`: uniform.
/// * `pairs:20ms..80ms`: uniform, but fixed for each pair of nodes.
/// * `exponential:1ms+20ms`: a minimum plus an exponential delay with the given mean.
/// * `log-normal:1ms+20ms`: a minimum plus a log-normal delay with the given median.
/// * `regions`: the latencies between eight geographic regions.
///
/// The minimum must be at least one millisecond, and no parameter may exceed ten seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Latency {
    floor_us: u32,
    spread_us: u32,
    delay: Delay,
}

impl Latency {
    /// Returns links with this latency and a packet loss of `loss_ppm` parts per million.
    pub(super) fn links(self, loss_ppm: u32) -> Links {
        let Latency { floor_us, spread_us, delay } = self;
        Links { floor_us, spread_us, delay, loss_ppm, ..Links::default() }
    }
}

impl Default for Latency {
    /// Returns a uniform latency of 20 to 80 ms.
    fn default() -> Self {
        Latency { floor_us: 20_000, spread_us: 60_000, delay: Delay::Uniform }
    }
}

impl FromStr for Latency {
    type Err = String;

    fn from_str(text: &str) -> Result<Latency, String> {
        let latency = match text.split_once(':') {
            Some(("pairs", bounds)) => parse_range(bounds).map(|bounds| (bounds, Delay::Pairs)),
            Some(("exponential", bounds)) => {
                parse_sum(bounds).map(|bounds| (bounds, Delay::Exponential))
            }
            Some(("log-normal", bounds)) => parse_sum(bounds)
                .map(|bounds| (bounds, Delay::LogNormal { sigma_permille: SIGMA_PERMILLE })),
            Some(_) => None,
            None if text == "regions" => Some(((1_000, 1_000), Delay::Regions)),
            None => parse_range(text).map(|bounds| (bounds, Delay::Uniform)),
        };
        match latency {
            Some(((floor_us, spread_us), delay)) if floor_us >= 1_000 => {
                Ok(Latency { floor_us, spread_us, delay })
            }
            _ => Err("expected a latency between 1 ms and 10 s, such as 50ms, 20ms..80ms, \
                      pairs:20ms..80ms, exponential:1ms+20ms, log-normal:1ms+20ms or regions"
                .into()),
        }
    }
}

/// Parses `20ms..80ms` or `50ms` into the minimum and the width of the range, in microseconds.
fn parse_range(text: &str) -> Option<(u32, u32)> {
    let (from, to) = text.split_once("..").unwrap_or((text, text));
    let from = parse_micros(from)?;
    Some((from, parse_micros(to)?.checked_sub(from)?))
}

/// Parses `1ms+20ms` into the minimum and the additional delay, in microseconds.
fn parse_sum(text: &str) -> Option<(u32, u32)> {
    let (floor, above) = text.split_once('+')?;
    Some((parse_micros(floor)?, parse_micros(above)?))
}

fn parse_micros(text: &str) -> Option<u32> {
    let (number, unit) = match text.strip_suffix("ms") {
        Some(number) => (number, 1_000),
        None => (text.strip_suffix('s')?, 1_000_000),
    };
    number.parse::<u32>().ok()?.checked_mul(unit).filter(|us| *us <= MAX_US)
}

impl fmt::Display for Latency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let floor = self.floor_us / 1_000;
        let spread = self.spread_us / 1_000;
        match self.delay {
            Delay::Uniform if spread == 0 => write!(f, "{floor}ms"),
            Delay::Uniform => write!(f, "{floor}ms..{}ms", floor + spread),
            Delay::Pairs => write!(f, "pairs:{floor}ms..{}ms", floor + spread),
            Delay::Exponential => write!(f, "exponential:{floor}ms+{spread}ms"),
            Delay::LogNormal { .. } => write!(f, "log-normal:{floor}ms+{spread}ms"),
            Delay::Regions => f.write_str("regions"),
        }
    }
}
