//! Cases are deterministic, replayable and satisfy the invariants.

use crate::effort;
use bruit_checker::case::Case;
use bruit_checker::case::{Act, Entry};
use bruit_checker::check::*;
use bruit_checker::replay;
use bruit_checker::swarm;

#[test]
fn cases_are_deterministic() {
    for seed in effort::sample_or(8..9, 0..4) {
        let case = swarm::generate(seed);
        let verdicts = [verify(&case), verify(&Case::parse(&case.text()).unwrap())];
        assert_eq!(verdicts[0].violation, None, "seed {seed}");
        assert_eq!(verdicts[0].trace, verdicts[1].trace, "seed {seed}");
    }
}

/// Returns a case of twelve nodes in which the last, which is not a seed, takes `service_us` per
/// event for a minute.
fn with_a_slow_processor(service_us: u64) -> Case {
    let start = (0..12).map(|node| Entry {
        at_ms: u64::from(node),
        act: Act::Start { node, wipe: false, moved: false },
    });
    let slow =
        Entry { at_ms: 20_000, act: Act::Slow { node: 11, service_us, queue: 64, ms: 60_000 } };
    let events = (0..400).map(|i| Entry {
        at_ms: 20_000 + 50 * i,
        act: Act::Event { node: (i % 11) as u32, bytes: 64 },
    });
    let script = start.chain([slow]).chain(events).collect();
    let (links, carry) = (bruit_sim::Links::default(), bruit_checker::case::Dissemination::Backlog);
    let generated = swarm::generate(1);
    Case {
        nodes: 12,
        seeds: vec![0],
        links,
        carry,
        segments: 0,
        zones: 0,
        calm_ms: 90_000,
        end_ms: 200_000,
        script,
        transports: Default::default(),
        ..generated
    }
}

#[test]
fn case_with_a_slow_processor_replays_identically_from_json() {
    let case = with_a_slow_processor(100_000);
    let verdicts = [verify(&case), verify(&Case::parse(&case.text()).unwrap())];
    assert_eq!(verdicts[0].violation, None);
    assert_eq!(verdicts[0].trace, verdicts[1].trace);
    assert_ne!(verdicts[0].trace, verify(&with_a_slow_processor(90_000)).trace);
    let mut output = Vec::new();
    assert_eq!(replay::run(&case, replay::Options::default(), &mut output).unwrap(), None);
    let text = String::from_utf8(output).unwrap();
    assert!(text.contains("20.000000 11 takes 100ms for each event, for 60s"), "{text}");
}

#[test]
fn slow_host_mark_is_hit_only_when_the_host_falls_behind() {
    let mark = |service| {
        verify(&with_a_slow_processor(service))
            .marks
            .contains("host: too slow for what it was sent")
    };
    assert_eq!([100_000, 5_000].map(mark), [true, false]);
}

/// The socket buffer of the paused node still holds packets that show the dead node as alive, long
/// after its tombstone expired.
#[test]
fn slowly_resuming_node_does_not_resurrect_a_dead_member() {
    let start = (0..6).map(|node| Entry {
        at_ms: u64::from(node),
        act: Act::Start { node, wipe: false, moved: false },
    });
    let faults = [
        Entry { at_ms: 20_000, act: Act::Pause { node: 3, ms: 100_000 } },
        Entry { at_ms: 40_000, act: Act::Kill { node: 5, unplug: false } },
        Entry {
            at_ms: 110_000,
            act: Act::Slow { node: 3, service_us: 215_000, queue: 256, ms: 50_000 },
        },
    ];
    let script: Vec<Entry> = start.chain(faults).collect();
    let case = |seed| {
        let (generated, links, carry) = (
            swarm::generate(1),
            bruit_sim::Links::default(),
            bruit_checker::case::Dissemination::Backlog,
        );
        let (seeds, script) = (vec![0, 1, 2], script.clone());
        Case {
            seed,
            nodes: 6,
            seeds,
            links,
            carry,
            tombstone_s: 60,
            calm_ms: 170_000,
            end_ms: 300_000,
            script,
            transports: Default::default(),
            ..generated
        }
    };
    let violations: Vec<_> = (0..20).filter_map(|seed| verify(&case(seed)).violation).collect();
    assert_eq!(violations, []);
}

#[test]
fn replay_reports_the_verdict_of_the_case() {
    let mut output = Vec::new();
    let violation = replay::run(
        &swarm::generate(effort::sample_or(5, 3)),
        replay::Options::default(),
        &mut output,
    )
    .unwrap();
    let output = String::from_utf8(output).unwrap();
    assert_eq!(violation, None);
    assert!(
        output.ends_with("every invariant held\n") && output.contains("change: Up"),
        "{output}"
    );
}

mod violation {
    use bruit_checker::check::{DESCRIPTIONS, Invariant, Overrun, Violation};
    use std::time::Duration;

    #[test]
    fn every_invariant_is_described_in_output_and_manual() {
        let manual = include_str!("../../INVARIANTS.md");
        for &(invariant, description) in DESCRIPTIONS {
            assert!(
                Violation {
                    at: Duration::ZERO,
                    invariant,
                    node: None,
                    message: String::new(),
                    overrun: None
                }
                .to_string()
                .contains(description)
            );
            assert!(
                manual.contains(&format!("| {invariant:?} | {description} |")),
                "{invariant:?}"
            );
        }
    }

    #[test]
    fn similarity_ignores_ids_but_not_wording_invariant_or_kind() {
        let violation = |invariant, message: &str| Violation {
            at: Duration::ZERO,
            invariant,
            node: None,
            message: message.into(),
            overrun: None,
        };
        let stop = violation(Invariant::M7, "both processes with the same name had to stop");
        assert!(
            !stop.is_similar(&violation(
                Invariant::M7,
                "two processes have the id 24115845fe5ac2fb"
            ))
        );
        let dead = violation(Invariant::M4, "24115845fe5ac2fb is alive but was declared dead");
        assert!(dead.is_similar(&violation(
            Invariant::M4,
            "7fdde2311b350f20 is alive but was declared dead"
        )));
        assert!(!dead.is_similar(&violation(Invariant::M5, &dead.message)));
        let overrun = Some(Overrun { measured: 3, bound: 2, unit: "ms" });
        assert!(!dead.is_similar(&Violation { overrun, ..dead.clone() }));
    }
}
