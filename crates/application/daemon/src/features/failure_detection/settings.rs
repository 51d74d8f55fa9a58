//! The settings `pause_tolerance` and `outage_tolerance`.

use crate::settings::Shape::Text;
use crate::settings::value::parse_duration;
use crate::settings::{Invalid, Setting, invalid};
use bruit::{MAX_OUTAGE_TOLERANCE, MAX_PAUSE_TOLERANCE};
use std::time::Duration;

pub(super) const SETTINGS: &[Setting] = &[
    Setting::new("pause_tolerance", Text, |s, v| {
        tolerance(v, MAX_PAUSE_TOLERANCE).map(|x| s.edit::<Tolerances>().pause = x)
    })
    .flag("--pause-tolerance", "TIME")
    .default("10s")
    .takes("a duration of up to 1 hour")
    .help(
        "How long a member stays suspect if its process is paused, which its host shows by \
         accepting TCP connections. Must be the same on all nodes",
    ),
    Setting::new("outage_tolerance", Text, |s, v| {
        tolerance(v, MAX_OUTAGE_TOLERANCE).map(|x| s.edit::<Tolerances>().outage = Some(x))
    })
    .flag("--outage-tolerance", "TIME")
    .takes("a duration of up to 1 hour")
    .help(
        "The shortest time for which a silent member stays suspect; by default 4s with the profile \
         `lan`. Must be the same on all nodes",
    ),
];

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Tolerances {
    pub(super) pause: Duration,
    pub(super) outage: Option<Duration>,
}

fn tolerance(texts: &[String], max: Duration) -> Result<Duration, Invalid> {
    let time = parse_duration(texts)?;
    if time > max {
        Err(invalid(format!("`{}` exceeds the limit of 1 hour", texts[0])))
    } else {
        Ok(time)
    }
}
