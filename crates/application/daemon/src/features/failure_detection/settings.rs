//! The setting `pause_tolerance`.

use crate::settings::Shape::Text;
use crate::settings::value::parse_duration;
use crate::settings::{Invalid, Setting, invalid};
use bruit::MAX_PAUSE_TOLERANCE;
use std::time::Duration;

pub(super) const SETTINGS: &[Setting] = &[Setting::new("pause_tolerance", Text, |s, v| {
    tolerance(v).map(|x| s.edit::<PauseTolerance>().0 = x)
})
.flag("--pause-tolerance", "TIME")
.default("10s")
.takes("a duration of up to 1 hour")
.help(
    "How long a member stays suspect if its process is paused, which its host shows by accepting \
     TCP connections. Must be the same on all nodes",
)];

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct PauseTolerance(pub(super) Duration);

fn tolerance(texts: &mut [String]) -> Result<Duration, Invalid> {
    let time = parse_duration(texts)?;
    if time > MAX_PAUSE_TOLERANCE {
        Err(invalid(format!("`{}` exceeds the limit of 1 hour", texts[0])))
    } else {
        Ok(time)
    }
}
