//! The state machine that turns check results into a verdict. It has no clock and does no I/O.

use super::check::Thresholds;
use bruit_api::check::CheckStatus;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How far the saved expiry of a TTL check is ahead of its deadline when it is written. It is
/// written again when half of this margin is used up, so reports write at most every 30 s, and a
/// restart can take 30 s, during which nobody can report.
const EXPIRY_MARGIN: Duration = Duration::from_secs(60);

pub(super) const NOT_CHECKED: &str = "not checked yet";
const TTL_EXPIRED: &str = "TTL expired";

/// A status, with a short reason whose text does not vary between attempts.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Verdict {
    Passing,
    Warning(String),
    Failing(String),
}

impl Verdict {
    pub(super) fn is_failing(&self) -> bool {
        matches!(self, Verdict::Failing(_))
    }

    pub(super) fn status(&self) -> CheckStatus {
        match self {
            Verdict::Passing => CheckStatus::Passing,
            Verdict::Warning(_) => CheckStatus::Warning,
            Verdict::Failing(_) => CheckStatus::Failing,
        }
    }

    pub(super) fn reason(&self) -> Option<&str> {
        match self {
            Verdict::Passing => None,
            Verdict::Warning(reason) | Verdict::Failing(reason) => Some(reason),
        }
    }
}

/// The result of a probe, or a report.
pub(super) struct Outcome {
    pub(super) verdict: Verdict,
    /// Text that has been [cleaned](super::output::clean).
    pub(super) output: String,
}

/// A reading of both clocks. Deadlines use the monotonic clock, and only the saved expiry uses the
/// wall clock.
#[derive(Clone, Copy, Debug)]
pub(super) struct Now {
    pub(super) instant: Instant,
    pub(super) unix_ms: u64,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct CheckState {
    pub(super) verdict: Verdict,
    /// The output of the last result. It is neither published nor saved.
    pub(super) output: Arc<str>,
    /// Whether a probe has had a result.
    pub(super) has_result: bool,
    /// Whether its last result is a failure that the agent's own start may have caused.
    pub(super) is_provisional: bool,
    has_passed: bool,
    /// The numbers of consecutive results up to the last one. A warning counts as a success.
    successes: u32,
    failures: u32,
    /// When a TTL check that is not failing expires.
    pub(super) deadline: Option<Instant>,
    /// The Unix time after which a restarted agent must consider a TTL check expired.
    pub(super) expiry_ms: Option<u64>,
}

impl Default for CheckState {
    fn default() -> CheckState {
        CheckState::with_verdict(Verdict::Failing(NOT_CHECKED.into()))
    }
}

impl CheckState {
    /// Returns a state whose verdict holds until the first result.
    pub(super) fn with_verdict(verdict: Verdict) -> CheckState {
        CheckState {
            verdict,
            output: Arc::default(),
            has_result: false,
            is_provisional: false,
            has_passed: false,
            successes: 0,
            failures: 0,
            deadline: None,
            expiry_ms: None,
        }
    }

    /// Restores a TTL check from its saved expiry. Its verdict lasts for at most one TTL, even if
    /// the wall clock has been set back.
    pub(super) fn restored(
        verdict: Verdict,
        expiry_ms: u64,
        ttl: Duration,
        now: Now,
    ) -> CheckState {
        match Duration::from_millis(expiry_ms.saturating_sub(now.unix_ms)).min(ttl) {
            Duration::ZERO => CheckState::with_verdict(Verdict::Failing(TTL_EXPIRED.into())),
            left => CheckState {
                deadline: Some(now.instant + left),
                expiry_ms: Some(expiry_ms),
                ..CheckState::with_verdict(verdict)
            },
        }
    }

    /// Records the result of a probe. The first result decides at once, regardless of the
    /// thresholds.
    pub(super) fn record(&mut self, result: Verdict, thresholds: Thresholds) {
        let is_first = !std::mem::replace(&mut self.has_result, true);
        if let Verdict::Failing(reason) = result {
            self.successes = 0;
            self.failures = self.failures.saturating_add(1);
            if is_first || self.verdict.is_failing() || self.failures >= thresholds.failure {
                self.verdict = Verdict::Failing(reason);
            } else if self.failures >= thresholds.warning {
                self.verdict = Verdict::Warning(reason);
            }
        } else {
            self.failures = 0;
            self.successes = self.successes.saturating_add(1);
            let needed =
                if self.has_passed { thresholds.success } else { thresholds.first_success };
            if is_first || self.verdict == Verdict::Passing || self.successes >= needed {
                self.verdict = result;
                self.has_passed = true;
            }
        }
    }

    /// Returns whether a probe has had a result on which the agent's readiness can rest.
    pub(super) fn is_settled(&self) -> bool {
        self.has_result && !self.is_provisional
    }

    /// Sets the verdict of a TTL check. Unless it is a failure, it lasts for one TTL.
    pub(super) fn report(&mut self, verdict: Verdict, ttl: Duration, now: Now) {
        if let Verdict::Failing(reason) = &verdict {
            return self.fail(reason);
        }
        self.verdict = verdict;
        self.deadline = Some(now.instant + ttl);
        let ahead = |margin: Duration| now.unix_ms + (ttl + margin).as_millis() as u64;
        let sufficient = ahead(EXPIRY_MARGIN / 2)..=ahead(EXPIRY_MARGIN);
        self.expiry_ms =
            self.expiry_ms.filter(|ms| sufficient.contains(ms)).or(Some(*sufficient.end()));
    }

    /// Fails a TTL check.
    fn fail(&mut self, reason: &str) {
        self.verdict = Verdict::Failing(reason.into());
        self.deadline = None;
        self.expiry_ms = None;
    }

    /// Fails a TTL check if its deadline has passed.
    pub(super) fn expire(&mut self, now: Instant) {
        if self.deadline.is_some_and(|deadline| deadline <= now) {
            self.fail(TTL_EXPIRED);
            self.output = TTL_EXPIRED.into();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TTL: Duration = Duration::from_secs(10);

    const THRESHOLDS: Thresholds =
        Thresholds { success: 2, first_success: 1, warning: 3, failure: 3 };

    fn verdicts(state: CheckState, results: &str) -> String {
        verdicts_with(THRESHOLDS, state, results)
    }

    /// Returns the verdict after each result. `+` is a pass, `!` a warning, and `-` a failure.
    fn verdicts_with(thresholds: Thresholds, mut state: CheckState, results: &str) -> String {
        let record = |result| {
            let result = match result {
                '+' => Verdict::Passing,
                '!' => Verdict::Warning("busy".into()),
                _ => Verdict::Failing("down".into()),
            };
            state.record(result, thresholds);
            match state.verdict {
                Verdict::Passing => '+',
                Verdict::Warning(_) => '!',
                Verdict::Failing(_) => '-',
            }
        };
        results.chars().map(record).collect()
    }

    /// Returns a function from seconds since the start to a reading of the clocks.
    fn clock() -> impl Fn(u64) -> Now {
        let start = Instant::now();
        move |seconds| Now {
            instant: start + Duration::from_secs(seconds),
            unix_ms: seconds * 1000,
        }
    }

    #[test]
    fn the_first_result_and_the_first_pass_ignore_the_thresholds() {
        assert_eq!(CheckState::default().verdict, Verdict::Failing(NOT_CHECKED.into()));
        assert_eq!(verdicts(CheckState::default(), "+"), "+");
        assert_eq!(verdicts(CheckState::default(), "--+"), "--+");
        assert_eq!(verdicts(CheckState::with_verdict(Verdict::Passing), "-"), "-");
    }

    #[test]
    fn only_consecutive_results_change_the_verdict() {
        assert_eq!(verdicts(CheckState::default(), "+--+--+---+-+-++"), "+++++++++------+");
    }

    #[test]
    fn a_warning_counts_as_a_success_and_can_precede_a_failure() {
        assert_eq!(verdicts(CheckState::default(), "+!+!---!!+"), "+!+!!!--!+");
        let thresholds = Thresholds { first_success: 2, warning: 2, ..THRESHOLDS };
        assert_eq!(verdicts_with(thresholds, CheckState::default(), "-++--++---"), "--++!!++!-");
    }

    #[test]
    fn a_ttl_expires_unless_it_is_renewed() {
        let (at, mut state) = (clock(), CheckState::default());
        state.report(Verdict::Passing, TTL, at(0));
        state.report(Verdict::Passing, TTL, at(9));
        state.expire(at(18).instant);
        assert_eq!(state.verdict, Verdict::Passing);
        state.expire(at(19).instant);
        assert_eq!(
            (&state.verdict, state.expiry_ms),
            (&Verdict::Failing(TTL_EXPIRED.into()), None)
        );
        state.report(Verdict::Passing, TTL, at(20));
        state.fail("broken");
        state.expire(at(40).instant);
        assert_eq!((state.verdict, state.expiry_ms), (Verdict::Failing("broken".into()), None));
    }

    #[test]
    fn a_pass_every_second_changes_the_saved_expiry_twice_a_minute() {
        let (at, mut state) = (clock(), CheckState::default());
        let expiry_after_pass = |second| {
            state.report(Verdict::Passing, TTL, at(second));
            assert!(state.expiry_ms >= Some(at(second + 10 + 30).unix_ms));
            state.expiry_ms
        };
        assert_eq!(
            (0..600).map(expiry_after_pass).collect::<std::collections::BTreeSet<_>>().len(),
            20
        );
    }

    #[test]
    fn a_restored_ttl_lasts_until_its_saved_expiry_and_at_most_one_ttl() {
        let at = clock();
        let deadline =
            |restart| CheckState::restored(Verdict::Passing, 70_000, TTL, at(restart)).deadline;
        assert_eq!([5, 65, 70].map(deadline), [Some(at(15).instant), Some(at(70).instant), None]);
        assert_eq!(
            CheckState::restored(Verdict::Passing, 70_000, TTL, at(99)).verdict,
            Verdict::Failing(TTL_EXPIRED.into())
        );
    }
}
