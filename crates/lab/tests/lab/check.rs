//! Cases are deterministic, replayable and satisfy the invariants.

use bruit_lab::case::Case;
use bruit_lab::case::{Act, Entry};
use bruit_lab::check::*;
use bruit_lab::replay;
use bruit_lab::swarm;

#[test]
fn a_case_lives_the_same_life_each_time() {
    for seed in 0..4 {
        let case = swarm::draw(seed);
        let lives = [verify(&case), verify(&Case::parse(&case.text()).unwrap())];
        assert_eq!(lives[0].violation, None, "seed {seed}");
        assert_eq!(lives[0].trace, lives[1].trace, "seed {seed}");
    }
}

/// Returns a case of twelve nodes in which the last, which is not a seed, takes `service_us` per event for a minute.
fn with_a_slow_processor(service_us: u64) -> Case {
    let start = (0..12).map(|node| Entry { at_ms: u64::from(node), act: Act::Start { node, wipe: false, moved: false } });
    let slow = Entry { at_ms: 20_000, act: Act::Slow { node: 11, service_us, queue: 64, ms: 60_000 } };
    let events = (0..400).map(|i| Entry { at_ms: 20_000 + 50 * i, act: Act::Event { node: (i % 11) as u32, bytes: 64 } });
    let script = start.chain([slow]).chain(events).collect();
    let (links, carry) = (bruit_sim::Links::default(), bruit_lab::case::Carry::Backlog);
    let drawn = swarm::draw(1);
    Case { nodes: 12, seeds: vec![0], links, carry, segments: 0, calm_ms: 90_000, end_ms: 200_000, script, ..drawn }
}

#[test]
fn a_case_with_a_slow_processor_is_replayed_from_its_file_alike() {
    let case = with_a_slow_processor(100_000);
    let lives = [verify(&case), verify(&Case::parse(&case.text()).unwrap())];
    assert_eq!(lives[0].violation, None);
    assert_eq!(lives[0].trace, lives[1].trace);
    assert_ne!(lives[0].trace, verify(&with_a_slow_processor(90_000)).trace);
    let mut story = Vec::new();
    assert_eq!(replay::run(&case, replay::Options::default(), &mut story).unwrap(), None);
    let told = String::from_utf8(story).unwrap();
    assert!(told.contains("20.000000 11 takes 100ms for each event, for 60s"), "{told}");
}

#[test]
fn the_mark_of_a_slow_processor_is_hit_by_one_that_falls_behind_alone() {
    let mark = |service| verify(&with_a_slow_processor(service)).marks.contains("host: too slow for what it was sent");
    assert_eq!([100_000, 5_000].map(mark), [true, false]);
}

/// The socket buffer of the paused node still holds packets that show the dead node as alive, long after its tombstone expired.
#[test]
fn who_wakes_slowly_brings_nobody_back() {
    let start = (0..6).map(|node| Entry { at_ms: u64::from(node), act: Act::Start { node, wipe: false, moved: false } });
    let faults = [
        Entry { at_ms: 20_000, act: Act::Pause { node: 3, ms: 100_000 } },
        Entry { at_ms: 40_000, act: Act::Kill { node: 5, unplug: false } },
        Entry { at_ms: 110_000, act: Act::Slow { node: 3, service_us: 215_000, queue: 256, ms: 50_000 } },
    ];
    let script: Vec<Entry> = start.chain(faults).collect();
    let case = |seed| {
        let (drawn, links, carry) = (swarm::draw(1), bruit_sim::Links::default(), bruit_lab::case::Carry::Backlog);
        let (seeds, script) = (vec![0, 1, 2], script.clone());
        Case { seed, nodes: 6, seeds, links, carry, tombstone_s: 60, calm_ms: 170_000, end_ms: 300_000, script, ..drawn }
    };
    let violations: Vec<_> = (0..20).filter_map(|seed| verify(&case(seed)).violation).collect();
    assert_eq!(violations, []);
}

#[test]
fn a_replay_ends_as_the_case_does() {
    let mut story = Vec::new();
    let violation = replay::run(&swarm::draw(3), replay::Options::default(), &mut story).unwrap();
    let story = String::from_utf8(story).unwrap();
    assert_eq!(violation, None);
    assert!(story.ends_with("every invariant held\n") && story.contains("change: Up"), "{story}");
}
