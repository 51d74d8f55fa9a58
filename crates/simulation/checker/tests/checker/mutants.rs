//! The invariant checks catch injected bugs.
#![cfg(feature = "mutants")]

use bruit_checker::case::Case;
use bruit_checker::case::{Act, Dissemination, Entry};
use bruit_checker::check::verify;
use bruit_checker::{replay, swarm};

/// An event is sent to a partitioned node, which never receives it.
#[test]
fn false_delivery_report_is_caught() {
    let start =
        (0..8).map(|node| Entry { at_ms: 10, act: Act::Start { node, wipe: false, moved: false } });
    let cut = Entry { at_ms: 30_000, act: Act::Cut { side: vec![3] } };
    let event = |node| Entry { at_ms: 30_100, act: Act::Event { node, bytes: 64 } };
    let script: Vec<Entry> = start.chain([cut]).chain([0, 1, 2, 4].map(event)).collect();
    let case = |mutant: &str| {
        let case = swarm::generate(1);
        let (links, carry, mutant) =
            (bruit_sim::Links::default(), Dissemination::Backlog, mutant.into());
        let (seeds, script) = (vec![0], script.clone());
        Case {
            nodes: 8,
            seeds,
            links,
            carry,
            calm_ms: 40_000,
            end_ms: 60_000,
            mutant,
            script,
            transports: Default::default(),
            ..case
        }
    };
    // The former name of `sent copy counts as delivered`.
    let violation = verify(&case("told counts as covered")).violation;
    assert_eq!(
        violation.map(|violation| violation.invariant),
        Some(bruit_checker::check::Invariant::D4)
    );
    assert_eq!(verify(&case("")).violation, None);
}

#[test]
fn replay_enables_the_mutant_of_its_case() {
    let case = Case {
        mutant: "restarted process reuses its generation".into(),
        ..bruit_checker::mutants::quick_restarts(1)
    };
    let replayed = replay::run(&case, replay::Options::default(), &mut std::io::sink()).unwrap();
    assert!(replayed.is_some() && replayed == verify(&case).violation, "{replayed:?}");
}

#[test]
fn faults_across_restarts_are_caught() {
    use bruit_checker::check::Invariant::{D5, S1};
    let violated = |mutant: &str| {
        let case = Case { mutant: mutant.into(), ..bruit_checker::mutants::quick_restarts(1) };
        verify(&case).violation.map(|violation| violation.invariant)
    };
    assert_eq!(violated(""), None);
    assert_eq!(violated("event delivered before it is recorded"), Some(D5));
    assert_eq!(violated("evicted events not counted"), Some(D5));
    assert_eq!(violated("restarted process reuses its generation"), Some(S1));
}

#[test]
fn protocols_notice_their_own_inconsistencies() {
    use bruit_checker::mutants::{purges, quick_restarts};
    for (case, mutant, expected) in [
        (purges(1), "replaced entry keeps its size", "the size of the store"),
        (purges(2), "suspicion fires although refuted", "every suspicion has a suspect"),
        (quick_restarts(1), "endpoint miscounts its size", "the size of an endpoint"),
        (quick_restarts(1), "returned member stays lost", "a lost member is not live"),
    ] {
        let violation = verify(&Case { mutant: mutant.into(), ..case }).violation.expect(mutant);
        assert!(violation.message.contains(expected), "{mutant}: {violation}");
    }
}

#[test]
fn wrong_reports_of_stalled_repair_are_caught() {
    use bruit_checker::check::Invariant::{T1, T2};
    let violated = |mutant: &str| {
        let case = Case { mutant: mutant.into(), ..bruit_checker::mutants::wrong_mtu(1) };
        verify(&case).violation.map(|violation| violation.invariant)
    };
    assert_eq!(violated(""), None);
    assert_eq!(violated("stalled repair is not reported"), Some(T1));
    assert_eq!(violated("stall outlasts its repair"), Some(T2));
}

#[test]
fn harmful_copies_are_caught() {
    use bruit_checker::check::Invariant::{K8, K10, K11};
    for (mutant, expected) in [
        ("copy below the horizon", &[K8, K11][..]),
        ("copy ignores a purge under way", &[K8, K11]),
        ("late copy makes replicas diverge", &[K11]),
        ("earlier offer replaces an exact copy", &[K10]),
        ("copy counts as a fast clock", &[K10]),
    ] {
        let case = |seed| Case { mutant: mutant.into(), ..swarm::generate_mirrored(seed) };
        let violation = (0..100).find_map(|seed| verify(&case(seed)).violation).expect(mutant);
        assert!(expected.contains(&violation.invariant), "{mutant}: {violation}");
    }
}

#[test]
fn unsafe_purges_are_caught() {
    use bruit_checker::check::Invariant::{K7, K8};
    let violated = |mutant: &str| {
        // A follower's recent write can reach the donor before the copy passes its key.
        (1..=4).find_map(|seed| {
            let case = Case { mutant: mutant.into(), ..bruit_checker::mutants::purges(seed) };
            verify(&case).violation.map(|violation| violation.invariant)
        })
    };
    assert_eq!(violated(""), None);
    assert_eq!(violated("follower keeps what a purge removed"), Some(K7));
    assert_eq!(violated("late item passes the horizon"), Some(K7));
    assert_eq!(violated("write below the horizon"), Some(K8));
    assert_eq!(violated("follower drops recent entries"), Some(K8));
    assert_eq!(violated("forked purge is forgotten"), Some(K7));
}
