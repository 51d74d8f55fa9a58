//! Finds the keys that differ, page by page, from the digests of their values.

use super::super::progress::Progress;
use super::cursor::KeySample;
use super::link::Link;
use crate::client::Failure;
use bruit_api::mirror::{Digests, KeyDigest, is_same_ttl};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;
use tokio::time::sleep;

/// How long another mirror of the same prefix may take to deliver a change.
const DELIVERY_TIME: Duration = Duration::from_secs(2);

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
    pub(super) keys: u64,
    /// Whether the destination may have keys after the range.
    has_more_at_destination: bool,
}

/// Compares the keys after `after`, as far as one page of each side reaches. If the pages are
/// equal, only one digest crosses the network, and the keys whose remaining TTLs may still differ.
pub(super) async fn page(
    source: &mut Link,
    destination: &mut Link,
    after: Option<&str>,
) -> Result<Page, Failure> {
    let is_source_local = source.is_local();
    let (local, remote) =
        if is_source_local { (source, destination) } else { (destination, source) };
    let here = local.digests(after, None).await?;
    let mut there = remote.digests(after, Some(&here.digest)).await?;
    if here.digest == there.digest {
        there.keys.extend(here.keys.iter().filter(|one| one.left_ms.is_none()).cloned());
    }
    Ok(if is_source_local { Page::of(here, there) } else { Page::of(there, here) })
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
    fn is_equal(&self) -> bool {
        let ttl = |one: &KeyDigest| one.left_ms.map(Duration::from_millis);
        self.source.as_ref().zip(self.destination.as_ref()).is_some_and(|(source, destination)| {
            source.digest == destination.digest && is_same_ttl(ttl(source), ttl(destination))
        })
    }
}

/// The keys of the destination that a first run must not touch.
pub(super) struct Conflicts {
    /// Those that the mirror would replace or delete.
    pub(super) overwritten: KeySample,
    /// Those that only `--force` would delete.
    pub(super) extra: KeySample,
}

/// Another mirror of the prefix may be about to deliver a change. A value therefore counts as
/// overwritten only if it differs in two passes.
pub(super) async fn conflicts(
    source: &mut Link,
    destination: &mut Link,
) -> Result<Conflicts, Failure> {
    let hasher = RandomState::new();
    let mut first = BTreeSet::new();
    let record = |key: &str, digest: &str| _ = first.insert(hasher.hash_one((key, digest)));
    let extra = for_each_overwritten(source, destination, record).await?;
    let mut overwritten = KeySample::default();
    if !first.is_empty() {
        sleep(DELIVERY_TIME).await;
        let confirm = |key: &str, digest: &str| {
            if first.contains(&hasher.hash_one((key, digest))) {
                overwritten.add(key);
            }
        };
        for_each_overwritten(source, destination, confirm).await?;
    }
    Ok(Conflicts { overwritten, extra })
}

/// Passes each such key to `found`, with the digest of its value at the destination. Returns the
/// extra keys.
async fn for_each_overwritten(
    source: &mut Link,
    destination: &mut Link,
    mut found: impl FnMut(&str, &str),
) -> Result<KeySample, Failure> {
    let mut extra = KeySample::default();
    let progress = Progress::new("keys checked", None);
    let mut checked = 0;
    let mut after = None;
    loop {
        let page = page(source, destination, after.as_deref()).await?;
        let mut missing = Vec::new();
        for (key, pair) in &page.differences {
            match (&pair.source, &pair.destination) {
                (Some(new), Some(old)) if new.digest != old.digest => found(key, &old.digest),
                (None, Some(old)) => missing.push(old),
                _ => {}
            }
        }
        let keys: Vec<_> = missing.iter().map(|old| old.key.clone()).collect();
        for (old, state) in missing.iter().zip(source.states(&keys).await?) {
            if state.deleted {
                found(&old.key, &old.digest);
            } else if !state.has_value() {
                extra.add(&old.key);
            }
        }
        if page.next.is_none() || !page.has_more_at_destination {
            return Ok(extra);
        }
        checked += page.keys;
        progress.set(checked);
        after = page.next;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds a page from entries such as `a=1`.
    fn digests(entries: &str, next: Option<&str>) -> Digests {
        let entry = |entry: &str| {
            let (key, digest) = entry.split_once('=').unwrap();
            KeyDigest { key: key.into(), digest: digest.into(), left_ms: None }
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
