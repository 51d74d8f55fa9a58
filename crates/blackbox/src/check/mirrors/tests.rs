use crate::check::Rule::{self, *};
use crate::check::builder::{Builder, N1, N2, N3, OK, history};
use crate::faults::Fault;
use crate::history::kv::{ValueId, Version, WriteOutcome};
use crate::history::mirrors::{Change, Event, Reported, Sides, State, Write};
use crate::history::{self, purge};
use crate::node::Node;
use crate::sites::{Mirror, Route};
use std::time::Duration;

/// The builder's three nodes are the office, which is the source of [`KEY`].
const SHOP: Node = Node(4);
const KEY: &str = "prices/tea";
const MIRROR: Mirror = Mirror { host: SHOP, route: Route::Prices };
/// The harness's clock during all writes. Times in these tests are seconds after it.
const NOW_MS: u64 = 1_000_000_000;
const HOUR: u64 = 3600;
const DELETE: Option<ValueId> = None;

fn state(value: Option<ValueId>, seconds: u64, writer: u64) -> State {
    State { value, version: Version((NOW_MS + seconds * 1000) << 16, writer) }
}

fn own(value: Option<ValueId>, seconds: u64) -> State {
    state(value, seconds, 7)
}

fn exact(value: Option<ValueId>, seconds: u64) -> State {
    state(value, seconds, 0x8000_0000_0000_0006)
}

fn lifted(value: Option<ValueId>, seconds: u64) -> State {
    state(value, seconds, 0x8000_0000_0000_0007)
}

impl Builder {
    fn mirrors(self, event: Event) -> Self {
        self.push(history::Event::Mirrors(event))
    }

    fn attempts(self, node: Node, value: Option<ValueId>, outcome: WriteOutcome) -> Self {
        self.mirrors(Event::Write(Write { node, key: KEY.into(), value, outcome, unix_ms: NOW_MS }))
    }

    fn writes(self, node: Node, value: Option<ValueId>, seconds: u64) -> Self {
        let version = own(value, seconds).version;
        self.attempts(node, value, WriteOutcome::Acknowledged { version, copies: 1 })
    }

    fn streams(self, node: Node, state: State) -> Self {
        self.mirrors(Event::Change(Change { node, key: KEY.into(), state, is_listed: false }))
    }

    /// The rules that are violated if the shop's stream continues with these states.
    fn then_shows(&self, states: &[State]) -> Vec<Rule> {
        states
            .iter()
            .fold(self.clone(), |history, state| history.streams(SHOP, *state))
            .violations()
    }

    fn purges(self, node: Node, seconds: u64) -> Self {
        let cutoff_ms = NOW_MS + seconds * 1000;
        let purge = purge::Purge { node, horizon_ms: Some(cutoff_ms), cutoff_ms };
        self.fault(Fault::AdvanceClocks).push(history::Event::Purge(purge::Event::Completed(purge)))
    }

    /// The rules that these sides violate: after a pass if there is a report, and otherwise before.
    fn then_has(&self, sides: [Option<State>; 2], report: Option<Reported>) -> Vec<Rule> {
        let [source, destination] =
            sides.map(|side| Ok(side.into_iter().map(|state| (KEY.into(), state)).collect()));
        let reports = report.map(|report| [(MIRROR, Some(report))].into());
        let sides = Sides { route: Route::Prices, source, destination, reports };
        self.clone().mirrors(Event::Sides(sides)).violations()
    }
}

/// The office puts #1 at 10 s and #2 at 20 s.
fn two_puts() -> Builder {
    history().writes(N1, Some(1), 10).writes(N2, Some(2), 20)
}

#[test]
fn an_exact_copy_is_not_replaced_by_an_older_one() {
    assert_eq!(two_puts().then_shows(&[exact(Some(1), 10), exact(Some(2), 20)]), OK);
    assert_eq!(two_puts().then_shows(&[exact(Some(2), 20), exact(Some(1), 10)]), [MirrorOrder]);
}

#[test]
fn a_copy_that_is_an_ordinary_write_is_as_old_as_its_value() {
    assert_eq!(two_puts().then_shows(&[own(Some(1), 30), own(Some(2), 31)]), OK);
    assert_eq!(two_puts().then_shows(&[own(Some(2), 30), own(Some(1), 31)]), [MirrorOrder]);
}

#[test]
fn a_deleted_key_does_not_return() {
    let deleted = two_puts().writes(N1, DELETE, 15);
    let copied = deleted.streams(SHOP, own(Some(1), 30)).streams(SHOP, own(DELETE, 31));
    assert_eq!(copied.then_shows(&[own(Some(2), 32)]), OK);
    assert_eq!(copied.then_shows(&[own(Some(1), 32)]), [MirrorOrder]);
    assert_eq!(copied.then_shows(&[own(Some(2), 32), own(DELETE, 33)]), [MirrorOrder]);
}

#[test]
fn a_node_may_be_older_after_a_gap() {
    let restarted = two_puts().streams(SHOP, exact(Some(2), 20)).mirrors(Event::Gap(SHOP));
    assert_eq!(restarted.then_shows(&[exact(Some(1), 10)]), OK);
}

#[test]
fn a_snapshot_may_be_followed_by_the_deletes_that_happened_during_it() {
    let state = exact(Some(2), 20);
    let change = Change { node: SHOP, key: KEY.into(), state, is_listed: true };
    let listed = two_puts().writes(N1, DELETE, 15).mirrors(Event::Change(change));
    assert_eq!(listed.then_shows(&[exact(DELETE, 15), state]), OK);
    assert_eq!(listed.then_shows(&[state, exact(DELETE, 15)]), [MirrorOrder]);
    assert_eq!(listed.then_shows(&[own(DELETE, 21)]), [MirrorOrder]);
    assert_eq!(listed.then_shows(&[exact(Some(1), 10)]), [MirrorOrder]);
}

#[test]
fn an_older_copy_is_lifted_over_an_exact_one_only_below_an_edit() {
    let states = [exact(Some(2), 20), lifted(Some(1), 26)];
    assert_eq!(two_puts().writes(SHOP, Some(9), 25).then_shows(&states), OK);
    assert_eq!(two_puts().writes(SHOP, Some(9), 15).then_shows(&states), [MirrorOrder]);
}

#[test]
fn the_source_keeps_its_own_write() {
    let written = two_puts().streams(N1, own(Some(1), 10)).streams(N1, own(Some(2), 20));
    assert_eq!(written.clone().violations(), OK);
    for echo in [own(Some(1), 21), lifted(Some(1), 21), exact(Some(2), 20)] {
        assert_eq!(written.clone().streams(N1, echo).violations(), [MirrorLoop]);
    }
}

#[test]
fn an_exact_copy_has_the_value_and_the_timestamp_of_a_write() {
    assert_eq!(two_puts().then_shows(&[exact(Some(1), 11)]), [UnwrittenValue]);
    assert_eq!(two_puts().then_shows(&[exact(Some(3), 10)]), [UnwrittenValue]);
}

#[test]
fn an_edit_excuses_only_the_lift_of_an_earlier_write() {
    assert_eq!(two_puts().then_shows(&[lifted(Some(1), 16)]), [MirrorLift]);
    let edited = two_puts().writes(SHOP, Some(9), 15).streams(SHOP, own(Some(9), 15));
    assert_eq!(edited.then_shows(&[lifted(Some(1), 16)]), OK);
    assert_eq!(edited.then_shows(&[lifted(Some(1), 16), lifted(Some(2), 21)]), [MirrorLift]);
}

#[test]
fn a_purge_of_the_destination_excuses_only_lifts_below_its_horizon() {
    assert_eq!(two_puts().purges(SHOP, 15).then_shows(&[lifted(Some(1), 16)]), OK);
    assert_eq!(two_puts().purges(SHOP, 15).then_shows(&[lifted(Some(2), 21)]), [MirrorLift]);
    assert_eq!(two_puts().purges(N1, 15).then_shows(&[lifted(Some(1), 16)]), [MirrorLift]);
    let too_early = two_puts().streams(SHOP, lifted(Some(1), 16)).purges(SHOP, 15);
    assert_eq!(too_early.violations(), [MirrorLift]);
}

#[test]
fn a_fast_source_excuses_a_lift_only_beyond_twenty_hours() {
    let ahead =
        |hours| history().writes(N1, Some(1), hours * HOUR).then_shows(&[lifted(Some(1), 1)]);
    assert_eq!(ahead(21), OK);
    assert_eq!(ahead(19), [MirrorLift]);
}

#[test]
fn a_slow_destination_excuses_a_lift_only_while_it_is_slow() {
    let step = |hours: i64| Fault::StepClock { node: SHOP, seconds: hours * HOUR as i64 };
    let lift = |history: Builder| history.writes(N1, Some(1), 10).then_shows(&[lifted(Some(1), 1)]);
    assert_eq!(lift(history().fault(step(-21))), OK);
    assert_eq!(lift(history().fault(step(-3))), [MirrorLift]);
    let corrected = history().fault(step(-21)).fault(step(0)).wait(Duration::from_secs(5));
    assert_eq!(lift(corrected), [MirrorLift]);
}

#[test]
fn a_delete_needs_a_tombstone_at_the_source() {
    for tombstone in [exact(DELETE, 30), lifted(DELETE, 30), own(DELETE, 30)] {
        assert_eq!(two_puts().then_shows(&[tombstone]), [MirrorDelete]);
    }
    let deleted = two_puts().writes(N1, DELETE, 30);
    assert_eq!(deleted.then_shows(&[exact(DELETE, 30)]), OK);
    assert_eq!(deleted.then_shows(&[exact(DELETE, 31)]), [MirrorDelete]);
    assert_eq!(two_puts().writes(SHOP, DELETE, 30).then_shows(&[own(DELETE, 30)]), OK);
}

#[test]
fn a_delete_may_have_left_a_tombstone_unless_it_was_refused() {
    let after = |outcome| two_puts().attempts(N1, DELETE, outcome).then_shows(&[exact(DELETE, 30)]);
    assert_eq!(after(WriteOutcome::Unknown("timeout".into())), OK);
    assert_eq!(after(WriteOutcome::Refused("404".into())), [MirrorDelete]);
}

#[test]
fn the_sides_become_equal_without_a_pass() {
    let source = Some(own(Some(2), 20));
    assert_eq!(history().then_has([source, Some(exact(Some(2), 20))], None), OK);
    assert_eq!(history().then_has([Some(own(DELETE, 20)), None], None), OK);
    for destination in [None, Some(exact(Some(1), 10)), Some(own(Some(9), 30))] {
        assert_eq!(history().then_has([source, destination], None), [MirrorConvergence]);
    }
}

#[test]
fn only_a_delete_that_some_agent_has_not_streamed_waits_for_a_pass() {
    let tombstone = own(DELETE, 30);
    let sides = [Some(tombstone), Some(exact(Some(2), 20))];
    let partly = two_puts().writes(N1, DELETE, 30).streams(N1, tombstone).streams(N2, tombstone);
    assert_eq!(partly.then_has(sides, None), OK);
    assert_eq!(partly.then_has(sides, Some(Reported::default())), [MirrorConvergence]);
    assert_eq!(partly.streams(N3, tombstone).then_has(sides, None), [MirrorConvergence]);
}

#[test]
fn a_pass_corrects_a_lifted_key() {
    let sides = [Some(own(Some(1), 10)), Some(lifted(Some(2), 20))];
    assert_eq!(history().then_has(sides, None), OK);
    let report = Reported { ahead: 1, extra: 0 };
    assert_eq!(history().then_has(sides, Some(report)), [MirrorConvergence]);
}

#[test]
fn keys_that_are_ahead_or_extra_are_reported_as_such() {
    let copy = Some(exact(Some(2), 20));
    let ahead = Reported { ahead: 1, extra: 0 };
    let extra = Reported { ahead: 0, extra: 1 };
    for (source, right, wrong) in [(Some(own(Some(1), 10)), ahead, extra), (None, extra, ahead)] {
        assert_eq!(history().then_has([source, copy], Some(right)), OK);
        for report in [wrong, Reported::default()] {
            assert_eq!(history().then_has([source, copy], Some(report)), [MirrorConvergence]);
        }
    }
}

#[test]
fn a_mirror_does_not_exit() {
    let exit = Event::Exit(MIRROR, "exit status: 7".into());
    assert_eq!(history().mirrors(exit).violations(), [MirrorExit]);
}
