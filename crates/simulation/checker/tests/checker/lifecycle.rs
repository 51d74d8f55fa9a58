//! The lifecycle campaign covers what it claims to, passes, and catches injected bugs.

use crate::effort;
use bruit_checker::lifecycle::{
    self, Block, Fault, Founder, Return, Scenario, SeedList, Selection, Stop, Storage,
    all_with_two_founders, covering, fleet,
};
use std::collections::BTreeSet;

/// Returns everything that can happen to a founder, listed independently of the campaign's own
/// enumeration.
fn founders(waves: usize) -> Vec<Founder> {
    let mut all = vec![Founder::RUNNING];
    for stop in [Stop::Leave, Stop::Kill, Stop::PowerCut] {
        all.push(Founder { stop, storage: Storage::Kept, returns: Return::Never });
        for &storage in Storage::ALL {
            all.extend(Return::ALL[..waves].iter().map(|&returns| Founder {
                stop,
                storage,
                returns,
            }));
        }
    }
    all
}

/// Returns all scenarios with these founders.
fn with_founders(founders: &[Founder]) -> Vec<Scenario> {
    let faults = Block::ALL
        .iter()
        .flat_map(|&block| (0..founders.len() as u32).map(move |node| Some(Fault { block, node })));
    let is_any_lost = founders.iter().any(|founder| founder.returns == Return::Never);
    let mut all = Vec::new();
    for fault in faults.chain([None]) {
        for &seeds in SeedList::ALL {
            for flags in 0..if is_any_lost { 16 } else { 8 } {
                let [has_joiner, expects_founders, applies_remedy, removes_lost] =
                    [1, 2, 4, 8].map(|bit| flags & bit != 0);
                let founders = founders.to_vec();
                all.push(Scenario {
                    seeds,
                    founders,
                    fault,
                    has_joiner,
                    expects_founders,
                    applies_remedy,
                    removes_lost,
                });
            }
        }
    }
    all
}

fn every_scenario_of_two() -> Vec<Scenario> {
    let founders = founders(2);
    founders.iter().flat_map(|a| founders.iter().flat_map(|b| with_founders(&[*a, *b]))).collect()
}

fn values(scenario: &Scenario) -> Vec<u8> {
    let fault = scenario.fault.map_or(0, |fault| 1 + 3 * fault.node as u8 + fault.block as u8);
    let flags = [
        scenario.has_joiner,
        scenario.expects_founders,
        scenario.applies_remedy,
        scenario.removes_lost,
    ]
    .map(u8::from);
    let founders =
        scenario.founders.iter().flat_map(|it| [it.stop as u8, it.storage as u8, it.returns as u8]);
    [scenario.seeds as u8, fault].into_iter().chain(flags).chain(founders).collect()
}

/// Asserts that `array` has each choice of `strength` values that occurs in `scenarios`.
fn assert_covers(array: &[Scenario], strength: u32, scenarios: &[Scenario]) {
    let rows: Vec<Vec<u8>> = array.iter().map(values).collect();
    let wanted: Vec<Vec<u8>> = scenarios.iter().map(values).collect();
    let count = rows[0].len();
    for set in (0..1_u32 << count).filter(|set| set.count_ones() == strength) {
        let factors: Vec<usize> = (0..count).filter(|factor| set & (1 << factor) != 0).collect();
        let choice = |row: &[u8]| {
            factors.iter().fold(0, |choice, factor| choice * 16 + usize::from(row[*factor]))
        };
        let mut is_covered = vec![false; 16_usize.pow(strength)];
        for row in &rows {
            is_covered[choice(row)] = true;
        }
        let missing = wanted.iter().position(|row| !is_covered[choice(row)]);
        assert_eq!(missing.map(|index| scenarios[index].to_string()), None, "factors {factors:?}");
    }
}

#[test]
fn two_founders_are_enumerated_up_to_symmetry() {
    let listed = all_with_two_founders();
    let distinct: BTreeSet<&Scenario> = listed.iter().collect();
    assert_eq!(distinct.len(), listed.len());
    for mut scenario in every_scenario_of_two() {
        if !scenario
            .founders
            .iter()
            .any(|founder| founder.restarts() && founder.returns == Return::First)
        {
            for founder in scenario.founders.iter_mut().filter(|founder| founder.restarts()) {
                founder.returns = Return::First;
            }
        }
        let mut equivalent = BTreeSet::from([scenario.clone()]);
        if matches!(scenario.seeds, SeedList::All | SeedList::Name) {
            scenario.founders.reverse();
            scenario.fault = scenario.fault.map(|fault| Fault { node: 1 - fault.node, ..fault });
            equivalent.insert(scenario.clone());
        }
        let opposites = equivalent
            .iter()
            .map(|it| Scenario { expects_founders: !it.expects_founders, ..it.clone() });
        assert_eq!(
            equivalent.iter().cloned().chain(opposites).filter(|it| distinct.contains(it)).count(),
            1,
            "{scenario}"
        );
    }
    let with_both_remedies = |it: &Scenario| Scenario { applies_remedy: false, ..it.clone() };
    assert_eq!(
        listed.iter().map(with_both_remedies).collect::<BTreeSet<_>>().len(),
        listed.len(),
        "`expect` alternates"
    );
}

#[test]
#[ignore = "a long campaign"]
fn covering_arrays_have_their_strength() {
    assert_covers(&covering(2, 2), 2, &every_scenario_of_two());
    // There are 30 million scenarios with three founders. These have every three founders, and the
    // other factors in turn.
    let founders = founders(3);
    let mut scenarios = Vec::new();
    let others = with_founders(&[Founder { returns: Return::Never, ..Founder::RUNNING }; 3]);
    for index in 0..founders.len().pow(3) {
        let founders = (0..3)
            .map(|node| founders[index / founders.len().pow(node) % founders.len()])
            .collect();
        let other = &others[bruit_proto::mix(index as u64) as usize % others.len()];
        scenarios.push(Scenario { founders, ..other.clone() }.normalized());
    }
    for strength in [2, 4] {
        assert_covers(&covering(3, strength), strength, &scenarios);
    }
}

#[test]
fn identifiers_round_trip() {
    for scenario in Selection::Pairs.scenarios() {
        assert_eq!(scenario.to_string().parse(), Ok(scenario));
    }
    let invalid = [
        "",
        "some",
        "n0=runs",
        "n1=runs,n0=runs",
        "n0=kill,n1=runs",
        "n0=runs:kept:1,n1=runs",
        "n0=kill:new:1,n1=runs",
    ];
    let invalid_ends = ["cut=n2", "cut=n0,udp=n1", "seeds=some", "n2=runs,n3=runs", ""]
        .map(|end| format!("n0=runs,n1=runs,{end}"));
    for text in invalid.into_iter().chain(invalid_ends.iter().map(String::as_str)) {
        assert!(text.parse::<Selection>().is_err(), "{text}");
    }
}

#[test]
fn recording_a_timeline_does_not_change_the_run() {
    let scenario: Scenario = "seeds=first,n0=kill:wiped:1,n1=leave:kept:2,joiner".parse().unwrap();
    let replayed = lifecycle::replay(&scenario, 7);
    assert!(replayed.timeline.is_sorted_by_key(|(at, _)| *at) && replayed.timeline.len() > 10);
    assert_eq!(
        lifecycle::Verdict { timeline: Vec::new(), ..replayed },
        lifecycle::verify(&scenario, 7)
    );
}

fn assert_pass(scenarios: &[Scenario], seed: u64) {
    let failures = lifecycle::run(scenarios, seed, 2, || {}).failures;
    let lines: Vec<String> = failures
        .iter()
        .map(|it| {
            format!("{}\n  bruit lab check --lifecycle {} --seed {seed}", it.violation, it.scenario)
        })
        .collect();
    assert!(lines.is_empty(), "{}", lines.join("\n"));
}

#[test]
fn every_pair_of_factors_passes() {
    assert_pass(effort::sample(Selection::Pairs.scenarios()).as_slice(), 1);
}

#[test]
fn scenarios_that_need_more_than_two_factors_pass() {
    let scenarios = [
        // A leave is on disk before the node that heard of it stops.
        "seeds=first,n0=leave:kept:2,n1=leave:kept:1",
        "seeds=all,n0=leave:wiped:2,n1=power:kept:1,tcp=n0,expect",
        // New nodes that meet as the network returns listen for their cluster again.
        "seeds=none,n0=kill:none:1,n1=runs,cut=n0,joiner,expect",
        // A member without UDP finds a rebuilt seed that a joiner has reached first.
        "seeds=none,n0=power:none:1,n1=runs,udp=n1,joiner,remedy",
        // A joiner waits for the members of a rebuilt seed when the network returns.
        "seeds=first,n0=kill:wiped:1,n1=runs,cut=n0,joiner",
        // Nodes that leave together hear of each other's leave, over either transport.
        "seeds=all,n0=leave:kept:1,n1=leave:none:2,joiner,remedy",
        "seeds=first,n0=leave:kept:1,n1=leave:wiped:2,udp=n1,joiner,expect,remedy",
        // A rebuilt node is found although the operator has removed its earlier process.
        "seeds=none,n0=power:old:3,n1=power:wiped:1,n2=runs,udp=n1,remedy",
        "seeds=none,n0=kill:kept:3,n1=runs,n2=power:wiped:2,cut=n2,joiner,remedy",
        "seeds=first,n0=leave:kept:3,n1=power:old:1,n2=kill:none:2,tcp=n0,remedy",
        // Each of several missing members is pinged within seconds.
        "seeds=none,n0=kill:never,n1=kill:none:2,n2=runs,cut=n2,joiner,remedy,remove",
        // A node that is cut off takes a rebuilt member as a witness.
        "seeds=first,n0=power:none:1,n1=runs,n2=kill:none:2,expect,remedy",
        "seeds=name,n0=runs,n1=kill:never,n2=power:none:1,tcp=n1,remove",
        // A node without UDP looks for missing members over TCP.
        "seeds=name,n0=power:old:2,n1=power:old:3,n2=leave:wiped:3,udp=n0,joiner,remedy",
    ];
    for seed in effort::sample(1..=5) {
        assert_pass(&scenarios.map(|text| text.parse().unwrap()), seed);
    }
}

#[test]
fn sole_survivor_without_udp_keeps_its_cluster() {
    let scenario = "seeds=none,n0=kill:none:1,n1=runs,n2=kill:never,udp=n1,joiner,remove";
    let seeds = [
        1,   // The rebuilt seed refutes a suspicion, which ends the probe before its ack.
        15,  // The survivor declares a death before the others, and is cut off until they do.
        94,  // Five probes in a row go to dead members.
        293, // The survivor is cut off, and only the rebuilt seed can confirm it.
        377, // The seed is rebuilt before the survivor suspects it.
        443, // The joiner offers its services before the survivor knows it.
    ];
    for seed in seeds {
        assert_pass(&[scenario.parse().unwrap()], seed);
    }
}

fn assert_fleets_pass(first_seed: u64, count: u64) {
    let failures = fleet::run(first_seed, count, 2, |_, _| {}).failures;
    let line = |it: &fleet::Failure| {
        format!(
            "{}\n  bruit lab check --lifecycle fleet --seed {} --seeds 1",
            it.violation, it.seed
        )
    };
    assert!(failures.is_empty(), "{}", failures.iter().map(line).collect::<Vec<_>>().join("\n"));
}

#[test]
fn a_sample_of_fleets_passes() {
    assert_fleets_pass(1, 2);
}

#[test]
#[ignore = "a long campaign"]
fn hundreds_of_fleets_pass() {
    assert_fleets_pass(1, 240);
}

#[test]
fn a_fleet_is_replayed_exactly() {
    assert_eq!(lifecycle::Verdict { timeline: Vec::new(), ..fleet::replay(2) }, fleet::verify(2));
}

#[test]
fn a_saved_plan_reproduces_its_fleet() {
    for seed in effort::sample([2, 1, 3]) {
        let (verdict, plan) = fleet::record(seed);
        assert!(fleet::Plan::is_plan(&plan.text()));
        assert_eq!(fleet::Plan::parse(&plan.text()).unwrap().replay(), verdict);
    }
}

#[test]
fn fleets_go_through_every_operation_and_outlive_their_first_machines() {
    let mut unseen = vec![
        "disk: Image",
        "disk: Stray",
        "disk: Clone",
        "disk: OldCopy",
        "most machines fail",
        "all machines restart",
        "is drained",
        "handover failed",
        "a job sends",
        "becomes stale",
        "is suspended",
        "a partition",
        "more time passes",
        "the operator removes",
        "commits a purge",
        "commits a forked purge",
        "crashes during a purge",
        "drops and reports",
        "datagrams are delayed",
        "merges the databases",
        "LostMembers",
        "Clocks",
    ];
    for seed in effort::sample_or(2..=2, 1..=40) {
        let lines: Vec<String> =
            fleet::replay(seed).timeline.into_iter().map(|(_, line)| line).collect();
        let size: u32 = lines[0].split(' ').find_map(|word| word.parse().ok()).unwrap();
        assert!(
            (0..size).all(|node| lines.contains(&format!("n{node} is destroyed"))),
            "seed {seed}"
        );
        unseen.retain(|text| !lines.iter().any(|line| line.contains(text)));
        if unseen.is_empty() {
            break;
        }
    }
    if effort::is_exhaustive() {
        assert_eq!(unseen, [""; 0]);
    }
}

#[test]
#[cfg(feature = "mutants")]
fn each_invariant_catches_a_mutant_in_a_scenario() {
    let mut invariants = BTreeSet::new();
    for mutant in lifecycle::mutants::ALL.iter().filter(|it| it.scenario != fleet::NAME) {
        assert!(lifecycle::mutants::test(*mutant, 1).caught.is_some(), "{}", mutant.name);
        invariants.insert(mutant.invariant);
    }
    assert_eq!(invariants.len(), 6);
}

#[test]
#[cfg(feature = "mutants")]
#[ignore = "a long campaign"]
fn all_invariants_catch_their_mutants() {
    let outcomes = lifecycle::mutants::run(1, 2, || {});
    let survivors: Vec<&str> =
        outcomes.iter().filter(|it| it.caught.is_none()).map(|it| it.mutant.name).collect();
    assert_eq!(survivors, [""; 0]);
    assert_eq!(outcomes.iter().map(|it| it.mutant.invariant).collect::<BTreeSet<_>>().len(), 6);
}
