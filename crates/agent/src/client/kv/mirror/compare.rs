//! Finds the keys that differ, page by page, from the digests of their values.

use super::super::progress::Progress;
use super::batch_size::BatchSize;
use super::channel::Channel;
use super::fault::{Cause, Fault};
use super::report::KeySample;
use super::state::State;
use super::{Endless, Mirror, legacy};
use crate::client::Failure;
use crate::client::http::escape;
use crate::client::print::sanitize;
use crate::exit;
use bruit::kv::{PAGE, Version};
use bruit::stacks::kv::is_same_ttl;
use bruit_api::mirror::{Digests, KeyDigest};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// The digests of one key on the two sides.
#[derive(Default)]
pub(super) struct Pair {
    source: Option<KeyDigest>,
    destination: Option<KeyDigest>,
}

/// The result of comparing one range of keys.
#[derive(Default)]
pub(super) struct Page {
    pub(super) differences: BTreeMap<String, Pair>,
    /// The last key of the range, or `None` if it reaches to the end.
    pub(super) next: Option<String>,
    /// The number of keys in the range.
    keys: u64,
    /// Whether the destination may have keys after the range.
    has_more_at_destination: bool,
}

impl Page {
    fn of(source: Digests, destination: Digests) -> Page {
        let next = source.next.iter().chain(&destination.next).min().cloned();
        let is_in_range = |one: &KeyDigest| next.as_ref().is_none_or(|end| one.key <= *end);
        let has_more_at_destination =
            destination.next.is_some() || !destination.keys.iter().all(is_in_range);
        let mut pairs = BTreeMap::<String, Pair>::new();
        for one in source.keys.into_iter().filter(is_in_range) {
            let pair = pairs.entry(one.key.clone()).or_default();
            pair.source = Some(one);
        }
        for one in destination.keys.into_iter().filter(is_in_range) {
            let pair = pairs.entry(one.key.clone()).or_default();
            pair.destination = Some(one);
        }
        let keys = pairs.len() as u64;
        pairs.retain(|_, pair| !pair.is_equal());
        Page { differences: pairs, next, keys, has_more_at_destination }
    }
}

impl Pair {
    pub(super) fn is_at_source(&self) -> bool {
        self.source.is_some()
    }

    fn is_equal(&self) -> bool {
        let ttl = |one: &KeyDigest| one.left_ms.map(Duration::from_millis);
        self.source.as_ref().zip(self.destination.as_ref()).is_some_and(|(source, destination)| {
            (&source.digest, &source.origin) == (&destination.digest, &destination.origin)
                && is_same_ttl(ttl(source), ttl(destination))
        })
    }
}

/// The keys of the destination that a first run must not touch.
#[derive(Default)]
struct Conflicts {
    /// Those that the mirror would replace or delete.
    overwritten: Vec<String>,
    /// Those that only `--force` would delete.
    extra: Vec<String>,
}

pub(super) struct Comparer<'a> {
    mirror: &'a Mirror<'a>,
    source: Channel<'a>,
    destination: Channel<'a>,
    size: BatchSize,
}

impl<'a> Comparer<'a> {
    pub(super) fn new(mirror: &'a Mirror<'a>) -> Comparer<'a> {
        let [source, destination] = [&mirror.source, &mirror.destination].map(Channel::new);
        Comparer { mirror, source, destination, size: BatchSize::new(PAGE) }
    }

    /// Makes the keys that differ due, whenever it is time for a pass.
    pub(super) async fn run_passes(&mut self) -> Endless {
        let shared = self.mirror.shared;
        let mut progress = None;
        loop {
            let after = shared.until(State::next_page).await;
            let (line, compared) =
                progress.get_or_insert_with(|| (Progress::new("keys compared", None), 0));
            match self.page(after.as_deref()).await {
                Ok((page, took)) => {
                    *compared += page.keys;
                    line.set(*compared);
                    progress.take_if(|_| page.next.is_none());
                    shared.update(|state, now| state.on_page(page, took, now));
                }
                Err(fault) => self.recover(fault).await?,
            }
        }
    }

    /// Fails if the mirror would overwrite or delete values that are not copies of the source's.
    pub(super) async fn refuse_overwrites(&mut self) -> Result<(), Failure> {
        let progress = Progress::new("keys checked", None);
        let mut overwritten = KeySample::default();
        let mut extra = KeySample::default();
        let mut checked = 0;
        let mut after = None;
        loop {
            let (page, conflicts) = match self.conflicts(after.as_deref()).await {
                Ok(found) => found,
                Err(fault) => {
                    self.recover(fault).await?;
                    continue;
                }
            };
            overwritten.extend(conflicts.overwritten);
            extra.extend(conflicts.extra);
            checked += page.keys;
            progress.set(checked);
            after = page.next;
            if after.is_none() || !page.has_more_at_destination {
                break;
            }
        }
        if overwritten.count() == 0 {
            return Ok(());
        }
        let mut text = format!(
            "a first run would overwrite or delete {}. Nothing was written. Check the prefix and \
             the direction. One run with --force replaces them",
            overwritten.describe(" at the destination"),
        );
        if extra.count() > 0 {
            text += &format!(", and also deletes {}", extra.describe(" that the source lacks"));
        }
        Err(Failure::new(exit::CONFLICT, sanitize(&text)))
    }

    /// Returns the conflicts in the page after `after`. An earlier copy is none, and neither is a
    /// value of which the source has only an echo. So a lost cursor needs no operator.
    async fn conflicts(&mut self, after: Option<&str>) -> Result<(Page, Conflicts), Fault> {
        let (page, _) = self.page(after).await?;
        let there = self.source.ready().await.origin();
        let here = self.destination.ready().await.origin().to_string();
        let stored = page.differences.iter().filter_map(|(key, pair)| {
            let old = pair.destination.as_ref()?;
            pair.source.as_ref().is_none_or(|new| new.digest != old.digest).then_some((key, old))
        });
        let (keys, stored): (Vec<_>, Vec<_>) = stored.unzip();
        let mut conflicts = Conflicts::default();
        for (old, new) in stored.into_iter().zip(self.source.lookup_all(&keys, Some(0)).await?) {
            let version = new.version.as_ref().and_then(|text| text.parse::<Version>().ok());
            let origin = version.map(|version| there.of_entry(version).to_string());
            let is_harmless =
                old.origin.is_some() && (origin == old.origin || origin.as_ref() == Some(&here));
            if !new.has_value() && !new.deleted {
                conflicts.extra.push(old.key.clone());
            } else if !is_harmless {
                conflicts.overwritten.push(old.key.clone());
            }
        }
        Ok((page, conflicts))
    }

    /// Compares the keys after `after`, as far as one page of each side reaches, and returns the
    /// time that this took. If the pages are equal, only one digest crosses the network, and the
    /// keys whose remaining TTLs may still differ.
    async fn page(&mut self, after: Option<&str>) -> Result<(Page, Duration), Fault> {
        let selection = self.mirror.selection;
        let links = [self.source.ready().await, self.destination.ready().await];
        let mut query = if links.iter().all(|link| link.has_copies) {
            format!("{}&origins=true&limit={}", selection.query(), self.size.get())
        } else {
            legacy::query(selection)
        };
        query.extend(after.map(|after| format!("&after={}", escape(after))));
        let mut sides = [&mut self.source, &mut self.destination];
        let is_source_local = self.mirror.source.is_local();
        if !is_source_local {
            sides.reverse();
        }
        let start = Instant::now();
        let here = sides[0].digests(&query).await?;
        let mut there =
            sides[1].digests(&format!("{query}&unless={}", escape(&here.digest))).await?;
        if here.digest == there.digest {
            there.keys.extend(here.keys.iter().filter(|one| one.left_ms.is_none()).cloned());
        }
        self.size.on_success(self.size.get(), start.elapsed());
        let mut page = if is_source_local { Page::of(here, there) } else { Page::of(there, here) };
        page.differences.retain(|key, _| selection.covers(key));
        Ok((page, start.elapsed()))
    }

    /// Prepares the next attempt, unless the fault is fatal.
    async fn recover(&mut self, fault: Fault) -> Result<(), Failure> {
        if fault.is_fatal(self.mirror.shared.read(State::has_cursor)) {
            return Err(fault.failure);
        }
        if fault.cause != Cause::Unavailable {
            self.size.on_failure(self.size.get());
        }
        for channel in [&mut self.source, &mut self.destination] {
            channel.log_fault(&fault);
            channel.recover().await;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds a page from entries such as `a=1`.
    fn digests(entries: &str, next: Option<&str>) -> Digests {
        let entry = |entry: &str| {
            let (key, digest) = entry.split_once('=').unwrap();
            KeyDigest { key: key.into(), digest: digest.into(), ..KeyDigest::default() }
        };
        let keys = entries.split_whitespace().map(entry).collect();
        Digests { keys, next: next.map(str::to_owned), ..Digests::default() }
    }

    #[test]
    fn a_range_ends_where_the_shorter_page_does() {
        let page = Page::of(digests("a=1 b=1 d=1", Some("d")), digests("a=1 b=2 c=1 e=1", None));
        assert_eq!(Vec::from_iter(page.differences.keys()), ["b", "c", "d"]);
        assert_eq!((page.next.as_deref(), page.has_more_at_destination), (Some("d"), true));

        let page = Page::of(digests("a=1 z=1", None), digests("", None));
        assert_eq!(Vec::from_iter(page.differences.keys()), ["a", "z"]);
        assert_eq!((page.next, page.has_more_at_destination), (None, false));
    }
}
