//! Decides which bulk streams make progress, and which are worth waiting for.
//!
//! Only moving bytes are progress, as the node [counts](Moved) them. The age of a stream shows
//! nothing, because one on a broken path stays open until it times out, and the next follows.
//!
//! * A new stream *counts*: other transfers wait for it, because its data may be on its way.
//! * A peer is *stuck* once a stream with it has failed without progress, in either direction. Its
//!   streams then do not count until one makes progress. At worst, some data arrives twice.
//! * A path may also break at the same point of an item each time. After a stream has broken off
//!   within an item, the next makes progress only once it completes one, or has moved for long.

use bruit_proto::{CloseReason, Duration, Moved, PeerId, StreamId, Time, mutant};
use std::collections::BTreeMap;

/// The time for which bytes must move to be progress although they may repeat earlier ones. It is
/// less than half of [`STALL_AFTER`](crate::STALL_AFTER).
const REPEAT_TIME: Duration = Duration::from_secs(20);
/// The maximum number of peers whose failure is remembered, in about 20 kB. A further one replaces
/// another, whose next stream then counts again.
const MAX_SETBACKS: usize = 1_024;

/// The bulk streams of a protocol, and the peers with which they have failed.
#[derive(Debug, Default)]
pub struct Transfers {
    streams: BTreeMap<StreamId, Transfer>,
    setbacks: BTreeMap<PeerId, Setback>,
}

#[derive(Debug, Default)]
struct Transfer {
    peer: PeerId,
    moved: Moved,
    /// When bytes first moved.
    moving_since: Option<Time>,
    /// Whether bytes have moved since an item was last complete.
    is_within_item: bool,
    /// Whether an item was completed since the last update.
    has_new_item: bool,
    has_progress: bool,
    /// The time from `moving_since` to the last progress of the input.
    received_for: Option<Duration>,
    /// Whether that progress is yet to be taken.
    has_new_input: bool,
}

/// How the last stream with a peer has failed.
#[derive(Clone, Copy, Debug)]
struct Setback {
    is_stuck: bool,
    is_within_item: bool,
}

impl Transfers {
    /// Starts to watch a stream, unless it is watched already.
    pub fn watch(&mut self, stream: StreamId, peer: PeerId) {
        self.streams.entry(stream).or_insert_with(|| Transfer { peer, ..Transfer::default() });
    }

    /// Records that a stream has delivered a complete item. It takes effect in the next update.
    pub fn on_item(&mut self, stream: StreamId) {
        if let Some(transfer) = self.streams.get_mut(&stream) {
            transfer.has_new_item = true;
        }
    }

    /// Reads what each stream has `moved`. Call this after each message, and periodically, because
    /// a part of a frame causes no turn.
    pub fn update(&mut self, now: Time, moved: impl Fn(StreamId) -> Option<Moved>) {
        for (stream, transfer) in &mut self.streams {
            let Some(moved) = moved(*stream) else { continue };
            let may_repeat = self.setbacks.get(&transfer.peer).is_some_and(|it| it.is_within_item);
            if transfer.advance(now, moved, may_repeat) {
                self.setbacks.remove(&transfer.peer);
            }
        }
    }

    /// Handles the end of a stream.
    pub fn on_closed(&mut self, stream: StreamId, reason: CloseReason) {
        let Some(Transfer { peer, moving_since, is_within_item, has_progress, .. }) =
            self.streams.remove(&stream)
        else {
            return;
        };
        if reason == CloseReason::Done {
            // A stream with small messages only also succeeds on a broken path.
            if moving_since.is_some() {
                self.setbacks.remove(&peer);
            }
        } else if is_within_item || !has_progress {
            if self.setbacks.len() == MAX_SETBACKS && !self.setbacks.contains_key(&peer) {
                self.setbacks.pop_first();
            }
            self.setbacks.insert(peer, Setback { is_stuck: !has_progress, is_within_item });
        }
    }

    /// Returns the peer of a stream that is watched.
    pub fn peer(&self, stream: StreamId) -> Option<PeerId> {
        Some(self.streams.get(&stream)?.peer)
    }

    /// Returns `true` if a stream with `peer` has failed without progress, and none has made any
    /// since.
    pub fn is_stuck(&self, peer: PeerId) -> bool {
        self.setbacks.get(&peer).is_some_and(|setback| setback.is_stuck)
    }

    /// Returns `true` if transfers with other peers should wait for this stream.
    pub fn counts(&self, stream: StreamId) -> bool {
        self.streams.get(&stream).is_none_or(|it| it.has_progress || !self.is_stuck(it.peer))
            || mutant("streams of a stuck peer count as busy")
            || mutant("zone waits for a stuck fetcher")
    }

    /// Returns for how long a stream's input has made progress, or `None` if it has made none.
    pub fn received_for(&self, stream: StreamId) -> Option<Duration> {
        self.streams.get(&stream)?.received_for
    }

    /// Returns the peers whose input has made progress since the last call.
    pub fn take_senders(&mut self) -> Vec<PeerId> {
        let take = |it: &mut Transfer| std::mem::take(&mut it.has_new_input).then_some(it.peer);
        self.streams.values_mut().filter_map(take).collect()
    }
}

impl Transfer {
    /// Records the stream's counters, and returns `true` if it has made progress.
    fn advance(&mut self, now: Time, moved: Moved, may_repeat: bool) -> bool {
        let earlier = std::mem::replace(&mut self.moved, moved);
        // Small items also pass a broken path.
        let has_item = std::mem::take(&mut self.has_new_item) && moved.received > 0;
        if moved == earlier && !has_item {
            return false;
        }
        self.is_within_item = !has_item;
        let span = now.since(*self.moving_since.get_or_insert(now));
        if may_repeat && !has_item && span < REPEAT_TIME {
            return false;
        }
        self.has_progress = true;
        if has_item || moved.received > earlier.received {
            self.received_for = Some(span);
            self.has_new_input = true;
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: PeerId = PeerId(1);

    /// Tells a story of steps such as `input@3`, with a time in seconds, about successive streams
    /// with one peer. Returns whether the last one counts, and for how long it has received data.
    fn after(story: &str) -> (bool, Option<u64>) {
        let mut transfers = Transfers::default();
        let mut stream = StreamId(1);
        let mut moved = Moved::default();
        transfers.watch(stream, PEER);
        for step in story.split_whitespace() {
            let (event, seconds) = step.split_once('@').unwrap_or((step, "0"));
            match event {
                "input" => moved.received += 4_000,
                "output" => moved.drained += 4_000,
                "item" => transfers.on_item(stream),
                "tick" => {}
                "fails" | "ends" => {
                    let reason =
                        if event == "ends" { CloseReason::Done } else { CloseReason::Late };
                    transfers.on_closed(stream, reason);
                    stream.0 += 1;
                    moved = Moved::default();
                    transfers.watch(stream, PEER);
                }
                _ => panic!("unknown step {step}"),
            }
            let now = Time::ZERO + Duration::from_secs(seconds.parse().unwrap());
            transfers.update(now, |_| Some(moved));
        }
        (transfers.counts(stream), transfers.received_for(stream).map(|span| span.as_secs()))
    }

    #[test]
    fn streams_of_a_stuck_peer_count_again_after_progress() {
        for (story, expected) in [
            ("", true),
            ("ends", true),
            ("fails", false),
            ("item fails", false),
            ("fails item ends", false),
            ("fails input", true),
            ("fails output", true),
            ("fails input ends", true),
            ("input item fails", true),
        ] {
            assert_eq!(after(story).0, expected, "{story}");
        }
    }

    #[test]
    fn only_input_shows_that_data_is_arriving() {
        for (story, expected) in [
            ("tick@60", None),
            ("item@1 output@2", None),
            ("input@5 tick@60", Some(0)),
            ("input@5 input@8 output@9", Some(3)),
        ] {
            assert_eq!(after(story).1, expected, "{story}");
        }
    }

    #[test]
    fn path_that_always_breaks_within_an_item_makes_no_progress() {
        for (story, expected) in [
            ("input fails input", (true, None)),
            ("input fails input fails input", (false, None)),
            ("input fails input fails input item", (true, Some(0))),
            ("input fails input fails input@1 input@21", (true, Some(20))),
            ("input item fails input", (true, Some(0))),
            ("output fails output fails output ends", (true, None)),
        ] {
            assert_eq!(after(story), expected, "{story}");
        }
    }

    #[test]
    fn failures_are_bounded_and_concern_only_their_peer() {
        let mut transfers = Transfers::default();
        for id in 1..=2_000 {
            transfers.watch(StreamId(id), PeerId(id));
            assert!(transfers.counts(StreamId(id)));
            transfers.on_closed(StreamId(id), CloseReason::Reset);
            assert!(transfers.is_stuck(PeerId(id)));
        }
        assert_eq!(transfers.setbacks.len(), MAX_SETBACKS);
    }
}
