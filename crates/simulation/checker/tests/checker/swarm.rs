//! Generation of random cases from a seed.

use bruit_checker::case::{Act, Case, Drops, Entry};
use bruit_checker::swarm::generate;
use std::time::Duration;

#[test]
fn every_seed_generates_a_valid_case() {
    for seed in 0..300 {
        let case = generate(seed);
        assert_eq!(Case::parse(&case.text()), Ok(case.clone()));
        assert!(case.end() >= Duration::from_secs(600) && (5..=41).contains(&case.nodes));
        assert_eq!(generate(seed), case);
    }
}

#[test]
fn each_class_of_fault_is_in_some_cases_and_absent_from_others() {
    let count = |f: fn(&Act) -> bool| {
        (0..200).filter(|s| generate(*s).script.iter().any(|e| f(&e.act))).count()
    };
    let classes: [fn(&Act) -> bool; 10] = [
        |a| matches!(a, Act::Cut { .. }),
        |a| matches!(a, Act::OneWay { .. }),
        |a| matches!(a, Act::Kill { unplug: true, .. }),
        |a| matches!(a, Act::Pause { .. }),
        |a| matches!(a, Act::Slow { .. }),
        |a| matches!(a, Act::Clog { .. }),
        |a| matches!(a, Act::Clock { .. }),
        |a| matches!(a, Act::Leave { .. }),
        |a| matches!(a, Act::Links { .. }),
        |a| matches!(a, Act::Claim { .. }),
    ];
    for class in classes {
        assert!((60..180).contains(&count(class)), "{}", count(class));
    }
    let benign: Vec<Case> = (0..400).map(generate).filter(Case::is_benign).collect();
    assert!((12..60).contains(&benign.len()), "{}", benign.len());
    assert!(
        benign.iter().any(|case| case.script.iter().any(|e| matches!(e.act, Act::Slow { .. })))
    );
    assert!((30..70).contains(&(0..200).filter(|s| generate(*s).sealed).count()));
}

#[test]
fn half_of_the_cases_use_the_kv_store() {
    let cases: Vec<_> = (0..200).map(generate).collect();
    let with = cases.iter().filter(|case| case.kv).count();
    assert!((70..130).contains(&with), "{with}");
    let writes = |e: &Entry| matches!(e.act, Act::Write { .. });
    assert!(cases.iter().all(|case| case.kv == case.script.iter().any(writes)));
    let full = |e: &Entry| matches!(e.act, Act::Disk { full: true, .. });
    assert!((20..90).contains(&cases.iter().filter(|case| case.script.iter().any(full)).count()));
}

#[test]
fn an_eighth_of_the_cases_have_a_wrong_mtu() {
    let has_fault = |case: &Case| case.script.iter().any(|e| matches!(e.act, Act::Mtu { .. }));
    assert!((15..40).contains(&(0..200).map(generate).filter(has_fault).count()));
}

#[test]
fn a_third_of_the_cases_have_zones_and_some_a_broken_path() {
    let zoned: Vec<Case> = (0..600).map(generate).filter(|case| case.zones > 0).collect();
    assert!((160..240).contains(&zoned.len()), "{}", zoned.len());
    for fault in [Drops::Tcp, Drops::LargePackets] {
        let breaks = |e: &Entry| matches!(e.act, Act::BreakPaths { drops, .. } if drops == fault);
        let count = zoned.iter().filter(|case| case.script.iter().any(breaks)).count();
        assert!((12..40).contains(&count), "{fault:?}: {count}");
    }
}

#[test]
fn a_case_with_an_impossible_mtu_is_refused() {
    let script = vec![Entry { at_ms: 0, act: Act::Mtu { node: 0, bytes: 67 } }];
    let text = Case { script, ..generate(1) }.text();
    assert_eq!(Case::parse(&text), Err("invalid MTU 67: must be at least 68".into()));
}

#[test]
fn only_cases_without_the_kv_store_clone_a_disk() {
    let clones = |case: &Case| case.script.iter().any(|e| matches!(e.act, Act::Clone { .. }));
    let cases: Vec<Case> = (0..600).map(generate).filter(clones).collect();
    assert!((10..45).contains(&cases.len()), "{}", cases.len());
    assert!(cases.iter().all(|case| !case.kv));
}

#[test]
fn a_quarter_of_the_cases_purge() {
    let purges = |case: &Case| case.script.iter().any(|e| matches!(e.act, Act::Purge { .. }));
    let cases: Vec<Case> = (0..200).map(generate).filter(purges).collect();
    assert!((30..70).contains(&cases.len()), "{}", cases.len());
    assert!(cases.iter().all(|case| case.kv));
}
