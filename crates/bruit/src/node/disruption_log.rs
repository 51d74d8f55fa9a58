//! Logs that the node was stalled, suspected or declared dead, or has refused a joiner's name.

use crate::runtime::task::LOG_TARGET;
use bruit_proto::Time;
use bruit_stacks::swim::{Member, Series, Swim};
use std::time::Duration;
use tokio::time::Instant;
use tracing::warn;

/// The minimum time between two lines of one kind.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct DisruptionLog {
    stalls: Limiter,
    suspicions: Limiter,
    deaths: Limiter,
    name_claims: Limiter,
}

impl DisruptionLog {
    /// Logs what has happened since the previous lines. It runs after each turn.
    pub(crate) fn update(&mut self, swim: &Swim) {
        let Some(disruptions) = swim.diagnostics().disruptions() else { return };
        let name = |peer| swim.last_known(peer).map(Member::name);
        if let Some(stalls) = self.stalls.admit(disruptions.stalls) {
            warn!(
                target: LOG_TARGET,
                duration = format_args!("{:.1?}", stalls.detail.last),
                longest = format_args!("{:.1?}", stalls.detail.longest),
                times = stalls.count,
                "this node was stalled; look for a stopped process, a suspended machine, swapping \
                 or a lack of CPU"
            );
        }
        if let Some(suspicions) = self.suspicions.admit(disruptions.suspicions) {
            warn!(
                target: LOG_TARGET,
                by = name(suspicions.detail),
                times = suspicions.count,
                "this node was suspected; unless it was stalled or has just restarted, check the \
                 network"
            );
        }
        if let Some(deaths) = self.deaths.admit(disruptions.deaths) {
            warn!(
                target: LOG_TARGET,
                by = name(deaths.detail),
                times = deaths.count,
                "this node was declared dead, and was out of service until it refuted that"
            );
        }
        if let Some(claims) = self.name_claims.admit(disruptions.name_claims) {
            warn!(
                target: LOG_TARGET,
                name = name(claims.detail.holder),
                address = %claims.detail.address,
                "a joining node was refused because a running member has its name; rename it"
            );
        }
    }
}

/// Limits the lines about one problem. An occurrence that comes too soon is logged later.
#[derive(Default)]
struct Limiter {
    /// The start and the count of the series in the previous line.
    logged: Option<(Time, u64)>,
    logged_at: Option<Instant>,
}

impl Limiter {
    /// Returns the series if a line about it is due.
    fn admit<T>(&mut self, series: Option<Series<T>>) -> Option<Series<T>> {
        let position = series.as_ref().map(|series| (series.first, series.count));
        if position == self.logged || self.logged_at.is_some_and(|at| at.elapsed() < LOG_INTERVAL) {
            return None;
        }
        self.logged = position;
        self.logged_at = Some(Instant::now());
        series
    }
}
