use super::host::BATCH;

/// A slow or contended CPU, which processes inputs and timers one at a time, each with a fixed
/// service time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Slow {
    /// The service time of one job, in microseconds.
    service: u64,
    /// The maximum number of waiting datagrams.
    pub(super) queue: usize,
    /// The end of the slowdown, in microseconds.
    pub(super) until: u64,
    /// The completion time of the last job, in microseconds.
    free_at: u64,
    /// The number of inputs processed since the timers last ran.
    consecutive_inputs: usize,
}

/// A unit of work on a slow CPU.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Job {
    /// The completion time in microseconds, at which the job takes effect in the process.
    pub(super) done: u64,
    /// `true` if the job is the oldest waiting input, `false` if it is all due timers.
    pub(super) input: bool,
}

impl Slow {
    /// Starts a slowdown, or updates and possibly extends the previous one. `service` is raised to
    /// at least a microsecond.
    pub(super) fn new(
        before: Option<Slow>,
        now: u64,
        service: u64,
        queue: usize,
        until: u64,
    ) -> Slow {
        let before =
            before.unwrap_or(Slow { service, queue, until, free_at: now, consecutive_inputs: 0 });
        Slow { service: service.max(1), queue, until: until.max(before.until), ..before }
    }

    /// Returns the next job, given the arrival time of the oldest waiting input and the deadline of
    /// the earliest timer.
    ///
    /// As in the real driver, inputs take priority over timers, but timers run after each batch of
    /// inputs.
    pub(super) fn next(&self, arrived: Option<u64>, due: Option<u64>) -> Option<Job> {
        let begins = self.free_at.max(arrived.into_iter().chain(due).min()?);
        let is_ready = |at: Option<u64>| at.is_some_and(|at| at <= begins);
        let input = is_ready(arrived) && (self.consecutive_inputs < BATCH || !is_ready(due));
        Some(Job { done: begins + self.service, input })
    }

    /// Records that a job completed at `at`.
    pub(super) fn finish(&mut self, job: Job, at: u64) {
        self.free_at = at;
        self.consecutive_inputs = if job.input { self.consecutive_inputs + 1 } else { 0 };
    }

    /// Restarts the current job at `at`, the end of a pause.
    pub(super) fn resume_at(&mut self, at: u64) {
        self.free_at = at;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jobs_run_serially_with_inputs_before_timers() {
        let mut slow = Slow::new(None, 100, 10, 9, 1_000);
        assert_eq!(slow.next(None, None), None);
        assert_eq!(slow.next(Some(200), Some(200)), Some(Job { done: 210, input: true }));
        assert_eq!(slow.next(Some(200), Some(150)), Some(Job { done: 160, input: false }));
        let job = slow.next(Some(50), Some(60)).unwrap();
        assert_eq!(job, Job { done: 110, input: true });
        slow.finish(job, 110);
        assert_eq!(slow.next(Some(70), Some(60)), Some(Job { done: 120, input: true }));
    }

    #[test]
    fn timers_run_after_each_batch() {
        let mut slow = Slow::new(None, 0, 10, 9, 1_000_000);
        let mut order = Vec::new();
        for _ in 0..2 * BATCH + 2 {
            let job = slow.next(Some(0), Some(0)).unwrap();
            slow.finish(job, job.done);
            order.push(job.input);
        }
        let timers: Vec<usize> = (0..order.len()).filter(|i| !order[*i]).collect();
        assert_eq!(timers, [BATCH, 2 * BATCH + 1]);
    }

    #[test]
    fn second_slowdown_keeps_the_later_end_and_the_current_job() {
        let first = Slow::new(None, 100, 10, 9, 1_000);
        let second = Slow::new(Some(first), 500, 20, 9, 700);
        assert_eq!(
            (second.until, second.next(Some(90), None)),
            (1_000, Some(Job { done: 120, input: true }))
        );
    }
}
