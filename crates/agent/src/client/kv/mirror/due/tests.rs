use super::LaneKind::*;
use super::*;

/// A set, and the second that it is.
struct Story {
    due: DueKeys,
    start: Instant,
    second: u64,
}

impl Story {
    fn new() -> Story {
        Story { due: DueKeys::default(), start: Instant::now(), second: 0 }
    }

    fn now(&self) -> Instant {
        self.start + Duration::from_secs(self.second)
    }

    fn change(&mut self, key: &str, queue: Queue) {
        self.due.on_change(key, queue, None, self.now());
    }

    fn take(&mut self, lane: LaneKind) -> String {
        self.due.take(lane, 10, self.now()).unwrap_or_default().join(" ")
    }

    fn settle(&mut self, key: &str, attempt: Attempt) -> Settled {
        self.due.settle(key, attempt, self.now())
    }

    /// Waits until the lane has a key, and returns how many seconds that took.
    fn wait(&mut self, lane: LaneKind) -> u64 {
        let since = self.second;
        while self.take(lane).is_empty() {
            self.second += 1;
        }
        self.second - since
    }
}

#[test]
fn deletes_go_first_and_large_values_apart() {
    let mut story = Story::new();
    for (key, queue) in [("a", Queue::Values), ("b", Queue::Large), ("c", Queue::Deletes)] {
        story.change(key, queue);
    }
    assert_eq!([story.take(Batches), story.take(Large)], ["c a", "b"]);
}

#[test]
fn a_key_that_changes_during_an_attempt_is_due_after_it() {
    let mut story = Story::new();
    story.change("a", Queue::Large);
    story.take(Large);
    story.change("a", Queue::Deletes);
    assert_eq!(story.take(Batches), "");
    story.settle("a", Attempt::Failed(true));
    assert_eq!(story.take(Batches), "a");
    assert!(story.settle("a", Attempt::Done(None)).has_recovered);
    assert_eq!(story.due.len(), 0);
}

#[test]
fn a_failed_key_is_named_once_and_backs_off_alone() {
    let mut story = Story::new();
    story.change("a", Queue::Values);
    story.take(Batches);
    for pause in [5, 10, 20, 40, 80, 160, 320, 600, 600] {
        assert_eq!(story.settle("a", Attempt::Failed(true)).has_begun_to_fail, pause == 5);
        story.due.on_difference("a", Queue::Values, story.now(), story.now());
        assert!(story.due.are_all_refused() && !story.due.has_untried());
        assert_eq!(story.wait(Retries), pause);
    }
    assert_eq!((story.due.oldest(), story.due.failed().count()), (Some(story.start), 1));
}

#[test]
fn a_delete_makes_rejected_keys_due_until_one_is_rejected_again() {
    let mut story = Story::new();
    story.change("a", Queue::Values);
    story.take(Batches);
    story.settle("a", Attempt::Rejected);
    story.due.on_room();
    assert_eq!(story.wait(Batches), 0);
    story.settle("a", Attempt::Rejected);
    assert_eq!(story.wait(Batches), 10);
}

#[test]
fn a_lookup_that_is_older_than_its_event_is_repeated_for_a_while() {
    let [old, new] = ["1-1", "2-1"].map(|text| text.parse().ok());
    for (answers_from, expected) in [(3, 4), (u64::MAX, 128)] {
        let mut story = Story::new();
        story.due.on_change("a", Queue::Values, new, story.now());
        while story.due.len() > 0 {
            story.wait(Batches);
            story.settle("a", Attempt::Done(if story.second < answers_from { old } else { new }));
        }
        assert_eq!(story.second, expected);
    }
}

#[test]
fn a_full_set_can_forget_only_failed_keys() {
    let mut story = Story::new();
    for key in 0..MAX_KEYS {
        story.change(&key.to_string(), Queue::Values);
    }
    assert!(story.due.is_full_for("a") && !story.due.is_full_for("0"));
    assert_eq!(story.due.forget_failed(), None);
    story.take(Batches);
    story.settle("0", Attempt::Rejected);
    assert_eq!(story.due.forget_failed(), Some(story.start));
    assert!(!story.due.is_full_for("a"));
}
