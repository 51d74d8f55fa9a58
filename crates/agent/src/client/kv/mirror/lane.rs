//! Takes due keys, looks them up at the source, and offers them to the destination.

use super::batch_size::BatchSize;
use super::channel::Channel;
use super::due::{Attempt, Key, LaneKind};
use super::fault::{Cause, Fault};
use super::{Endless, Mirror, legacy};
use bruit::kv::Version;
use bruit_api::kv::Change;
use bruit_api::mirror::{Copied, KeyState, Offer, Outcome};
use tokio::time::Instant;

/// A larger value travels alone, so that it does not delay small ones on a slow link.
pub(super) const MAX_BATCHED_VALUE: usize = 16 << 10;
/// The number of keys in the first batch, which takes 2 s at 512 kbit/s if they are that large.
const FIRST_BATCH: usize = 8;

/// What an attempt has found or done at the destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    None,
    /// The key has changed. `was_own` means that it had been written there.
    Stored {
        is_delete: bool,
        was_own: bool,
    },
    /// It keeps a newer value.
    Ahead,
    /// It keeps a value of which the source has neither a version nor a tombstone.
    Extra,
}

/// One key of a request.
struct Job {
    key: Key,
    attempt: Attempt,
    effect: Effect,
}

pub(super) struct Lane<'a> {
    mirror: &'a Mirror<'a>,
    kind: LaneKind,
    source: Channel<'a>,
    destination: Channel<'a>,
    size: BatchSize,
}

impl<'a> Lane<'a> {
    pub(super) fn new(mirror: &'a Mirror<'a>, kind: LaneKind) -> Lane<'a> {
        let [source, destination] = [&mirror.source, &mirror.destination].map(Channel::new);
        Lane { mirror, kind, source, destination, size: BatchSize::new(FIRST_BATCH) }
    }

    pub(super) async fn run(mut self) -> Endless {
        let shared = self.mirror.shared;
        loop {
            let limit = if self.kind == LaneKind::Batches { self.size.get() } else { 1 };
            let keys = shared.until(|state, now| state.take(self.kind, limit, now)).await;
            let mut jobs = Vec::new();
            let reason = match self.copy(&keys, &mut jobs).await {
                Ok(reason) => reason,
                Err(fault) if fault.is_fatal(true) => return Err(fault.failure),
                Err(fault) => self.on_fault(&keys, &mut jobs, fault),
            };
            let tried = jobs.len();
            let results = jobs.into_iter().map(|job| (job.key, job.attempt, job.effect));
            let rest =
                keys.into_iter().skip(tried).map(|it| (it, Attempt::Postponed, Effect::None));
            shared.update(|state, now| state.settle(results.chain(rest), now)).log(&reason);
            self.source.recover().await;
            self.destination.recover().await;
        }
    }

    /// A key that has failed alone takes the blame. A batch is halved instead, until one is found.
    /// Returns the reason for the log.
    fn on_fault(&mut self, keys: &[Key], jobs: &mut Vec<Job>, fault: Fault) -> String {
        let count = if jobs.is_empty() { keys.len() } else { jobs.len() };
        jobs.clear();
        if fault.cause != Cause::Unavailable {
            self.size.on_failure(count);
            if count == 1 {
                let attempt = Attempt::Failed(fault.cause == Cause::Refused);
                jobs.push(Job { key: keys[0].clone(), attempt, effect: Effect::None });
                return fault.failure.text;
            }
        }
        self.source.log_fault(&fault);
        self.destination.log_fault(&fault);
        fault.failure.text
    }

    /// Copies as many of the first `keys` as one lookup answers, and adds a job for each. Returns
    /// why the destination has rejected some.
    async fn copy(&mut self, keys: &[Key], jobs: &mut Vec<Job>) -> Result<String, Fault> {
        let source = self.source.ready().await;
        let destination = self.destination.ready().await;
        let start = Instant::now();
        let cut =
            (self.kind == LaneKind::Batches && source.has_copies).then_some(MAX_BATCHED_VALUE);
        let states = self.source.lookup(keys, cut).await?;
        let mut has_copies = destination.has_copies;
        let mut offers = Vec::new();
        let mut offered = Vec::new();
        let mut unknown = Vec::new();
        for (index, (key, state)) in keys.iter().zip(states).enumerate() {
            let version = state.version.as_ref().and_then(|text| text.parse::<Version>().ok());
            let mut attempt = Attempt::Done(version);
            if cut.is_some_and(|cut| state.size > Some(cut)) {
                attempt = Attempt::Large;
            } else if state.has_value() || state.deleted {
                has_copies &= version.is_some();
                let version = source.origin().offered(version.unwrap_or_default());
                offers.push(offer(key, version, state, start));
                offered.push(index);
            } else {
                unknown.push(index);
            }
            jobs.push(Job { key: key.clone(), attempt, effect: Effect::None });
        }
        self.find_extra(jobs, &unknown).await?;
        let is_delete = Vec::from_iter(offers.iter().map(|offer| offer.deleted));
        let Copied { keys: outcomes, detail, .. } = self.offer(offers, has_copies).await?;
        for ((index, outcome), is_delete) in offered.into_iter().zip(outcomes).zip(is_delete) {
            let job = &mut jobs[index];
            match outcome {
                Outcome::Stored => job.effect = Effect::Stored { is_delete, was_own: false },
                Outcome::Overwritten => job.effect = Effect::Stored { is_delete, was_own: true },
                Outcome::Ahead => job.effect = Effect::Ahead,
                Outcome::Skipped => {}
                _ => job.attempt = Attempt::Rejected,
            }
        }
        self.size.on_success(jobs.len(), start.elapsed());
        let name = self.mirror.destination.name(&destination);
        Ok(detail.map(|detail| format!("the destination, {name}: {detail}")).unwrap_or_default())
    }

    async fn offer(&mut self, offers: Vec<Offer>, has_copies: bool) -> Result<Copied, Fault> {
        if offers.is_empty() {
            return Ok(Copied::default());
        }
        if let Some(backup) = &self.mirror.backup {
            backup.save(&mut self.destination, &offers).await?;
        }
        if has_copies {
            self.destination.copy(offers, self.mirror.backup.is_some()).await
        } else {
            legacy::copy(&mut self.destination, offers).await
        }
    }

    /// Finds which of the keys that the source does not know have a value at the destination. Only
    /// `--force` deletes them, because a source that was restored from a backup lacks newer keys.
    async fn find_extra(&mut self, jobs: &mut [Job], unknown: &[usize]) -> Result<(), Fault> {
        let keys = Vec::from_iter(unknown.iter().map(|index| jobs[*index].key.clone()));
        let states = self.destination.lookup_all(&keys, Some(0)).await?;
        let mut deletes = Vec::new();
        for (index, _) in unknown.iter().zip(states).filter(|(_, state)| state.has_value()) {
            let job = &mut jobs[*index];
            job.effect = Effect::Extra;
            if self.mirror.backup.is_some() {
                job.effect = Effect::Stored { is_delete: true, was_own: false };
                deletes.push(Offer { key: job.key.to_string(), deleted: true, ..Offer::default() });
            }
        }
        let Some(backup) = &self.mirror.backup else { return Ok(()) };
        backup.save(&mut self.destination, &deletes).await?;
        let deletes = deletes.iter().map(|offer| Change::delete(&offer.key).repeatable());
        self.destination.write(deletes.collect()).await
    }
}

/// Converts the answer to a lookup that was sent at the time `asked`. The TTL may have run since.
fn offer(key: &str, version: Version, state: KeyState, asked: Instant) -> Offer {
    let KeyState { value, value_base64, deleted, left_ms, keep_ms, .. } = state;
    let elapsed = asked.elapsed().as_millis() as u64;
    let left_ms = left_ms.map(|left| left.saturating_sub(elapsed).max(1));
    let version = version.to_string();
    Offer { key: key.into(), version, value, value_base64, deleted, left_ms, keep_ms }
}
