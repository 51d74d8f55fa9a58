//! The state machine that turns check results into a verdict. It has no clock and does no I/O.

use super::check::Thresholds;
use std::time::Duration;
use tokio::time::Instant;

/// How far the saved expiry of a TTL check is ahead of its deadline when it is written. It is
/// written again when half of this margin is used up, so `pass` writes at most every 30 s, and a
/// restart can take 30 s, during which nobody can call `pass`.
const EXPIRY_MARGIN: Duration = Duration::from_secs(60);

const NOT_CHECKED: &str = "not checked yet";
const TTL_EXPIRED: &str = "TTL expired";

/// Success, or a short cause of the failure whose text does not vary between attempts.
pub(super) type Verdict = Result<(), String>;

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
    /// Whether a probe has had a result.
    pub(super) has_result: bool,
    /// Whether its last result is a failure that the agent's own start may have caused.
    pub(super) is_provisional: bool,
    has_passed: bool,
    /// The number of consecutive results that contradict the verdict.
    streak: u32,
    /// When a passing TTL check expires.
    pub(super) deadline: Option<Instant>,
    /// The Unix time after which a restarted agent must consider a TTL check expired.
    pub(super) expiry_ms: Option<u64>,
}

impl Default for CheckState {
    fn default() -> CheckState {
        CheckState::with_verdict(Err(NOT_CHECKED.into()))
    }
}

impl CheckState {
    /// Returns a state whose verdict holds until the first result.
    pub(super) fn with_verdict(verdict: Verdict) -> CheckState {
        CheckState {
            verdict,
            has_result: false,
            is_provisional: false,
            has_passed: false,
            streak: 0,
            deadline: None,
            expiry_ms: None,
        }
    }

    /// Restores a TTL check from its saved expiry. It passes for at most one TTL, even if the wall
    /// clock has been set back.
    pub(super) fn restored(expiry_ms: u64, ttl: Duration, now: Now) -> CheckState {
        match Duration::from_millis(expiry_ms.saturating_sub(now.unix_ms)).min(ttl) {
            Duration::ZERO => CheckState::with_verdict(Err(TTL_EXPIRED.into())),
            left => CheckState {
                deadline: Some(now.instant + left),
                expiry_ms: Some(expiry_ms),
                ..CheckState::with_verdict(Ok(()))
            },
        }
    }

    /// Records the result of a probe. The first result and the first pass decide at once,
    /// regardless of the thresholds.
    pub(super) fn record(&mut self, result: Verdict, thresholds: Thresholds) {
        let needed = match (&self.verdict, &result) {
            (Ok(()), Err(_)) if self.has_result => thresholds.failure,
            (Err(_), Ok(())) if self.has_passed => thresholds.success,
            _ => 1,
        };
        self.has_result = true;
        self.has_passed |= result.is_ok();
        self.streak += 1;
        if self.streak >= needed {
            self.verdict = result;
            self.streak = 0;
        }
    }

    /// Returns whether a probe has had a result on which the agent's readiness can rest.
    pub(super) fn is_settled(&self) -> bool {
        self.has_result && !self.is_provisional
    }

    /// Renews a TTL check.
    pub(super) fn pass(&mut self, ttl: Duration, now: Now) {
        self.verdict = Ok(());
        self.deadline = Some(now.instant + ttl);
        let ahead = |margin: Duration| now.unix_ms + (ttl + margin).as_millis() as u64;
        let sufficient = ahead(EXPIRY_MARGIN / 2)..=ahead(EXPIRY_MARGIN);
        self.expiry_ms =
            self.expiry_ms.filter(|ms| sufficient.contains(ms)).or(Some(*sufficient.end()));
    }

    /// Fails a TTL check.
    pub(super) fn fail(&mut self, reason: &str) {
        self.verdict = Err(reason.into());
        self.deadline = None;
        self.expiry_ms = None;
    }

    /// Fails a TTL check if its deadline has passed.
    pub(super) fn expire(&mut self, now: Instant) {
        if self.deadline.is_some_and(|deadline| deadline <= now) {
            self.fail(TTL_EXPIRED);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TTL: Duration = Duration::from_secs(10);

    /// Returns the verdict after each result. `+` is a pass, and `-` a failure.
    fn verdicts(mut state: CheckState, results: &str) -> String {
        let record = |result| {
            state.record(
                if result == '+' { Ok(()) } else { Err("down".into()) },
                Thresholds { success: 2, failure: 3 },
            );
            if state.verdict.is_ok() { '+' } else { '-' }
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
        assert_eq!(CheckState::default().verdict, Err(NOT_CHECKED.into()));
        assert_eq!(verdicts(CheckState::default(), "+"), "+");
        assert_eq!(verdicts(CheckState::default(), "--+"), "--+");
        assert_eq!(verdicts(CheckState::with_verdict(Ok(())), "-"), "-");
    }

    #[test]
    fn only_consecutive_results_change_the_verdict() {
        assert_eq!(verdicts(CheckState::default(), "+--+--+---+-+-++"), "+++++++++------+");
    }

    #[test]
    fn a_ttl_expires_unless_it_is_renewed() {
        let (at, mut state) = (clock(), CheckState::default());
        state.pass(TTL, at(0));
        state.pass(TTL, at(9));
        state.expire(at(18).instant);
        assert_eq!(state.verdict, Ok(()));
        state.expire(at(19).instant);
        assert_eq!((&state.verdict, state.expiry_ms), (&Err(TTL_EXPIRED.into()), None));
        state.pass(TTL, at(20));
        state.fail("broken");
        state.expire(at(40).instant);
        assert_eq!((state.verdict, state.expiry_ms), (Err("broken".into()), None));
    }

    #[test]
    fn a_pass_every_second_changes_the_saved_expiry_twice_a_minute() {
        let (at, mut state) = (clock(), CheckState::default());
        let expiry_after_pass = |second| {
            state.pass(TTL, at(second));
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
        let deadline = |restart| CheckState::restored(70_000, TTL, at(restart)).deadline;
        assert_eq!([5, 65, 70].map(deadline), [Some(at(15).instant), Some(at(70).instant), None]);
        assert_eq!(CheckState::restored(70_000, TTL, at(99)).verdict, Err(TTL_EXPIRED.into()));
    }
}
