//! Experiments with one protocol under faults.

mod averaging;
mod catalog;
mod full_stack;

use bruit_lab::antientropy::spread;
use bruit_lab::epidemic::simulate;
use bruit_lab::experiment::*;
use bruit_rumor::{Config, Exchange, Stop};
use std::collections::BTreeMap;

pub(super) const FAULT_FREE: Experiment = Experiment::new(300, 7);

pub(super) fn rounds(setup: &str, experiment: &Experiment) -> (Vec<Round>, Outcome) {
    let mut rounds = Vec::new();
    let outcome =
        run(&setup.parse().expect("well formed"), experiment, |round| rounds.push(*round));
    (rounds, outcome.expect("valid setup"))
}

pub(super) fn outcome(setup: &str, experiment: &Experiment) -> Outcome {
    rounds(setup, experiment).1
}

#[test]
fn fault_free_rumor_matches_the_paper_model() {
    for (setup, exchange) in
        [("rumor:k=2", Exchange::Push), ("rumor:exchange=pull,k=2", Exchange::Pull)]
    {
        let stop = Stop::Counter { feedback: true, k: 2 };
        let reference = simulate(
            &Config { exchange, stop, ..Config::default() },
            FAULT_FREE.nodes,
            FAULT_FREE.seed,
        )
        .expect("valid settings");
        let (rounds, actual) = rounds(setup, &FAULT_FREE);
        assert_eq!(
            (actual.traffic, actual.messages, actual.last),
            (reference.traffic, reference.messages, reference.last)
        );
        assert!(
            (actual.residue - reference.residue).abs() < 1e-12,
            "{} {}",
            actual.residue,
            reference.residue
        );
        assert!(
            actual.over
                && rounds.len() as u64 == actual.cycles
                && rounds.iter().all(|round| round.live() == 300)
        );
        assert_eq!(
            rounds.iter().map(|round| round.messages).sum::<u64>() as f64 / 300.0,
            actual.messages
        );
    }
}

#[test]
fn loss_slows_dissemination() {
    let slow =
        |loss_ppm| rounds("rumor:exchange=pull,k=5", &Experiment { loss_ppm, ..FAULT_FREE }).1.t99;
    let (quiet, lossy) =
        (slow(0).expect("the item spreads"), slow(300_000).expect("the item spreads"));
    assert!(quiet < lossy, "{quiet} {lossy}");
}

#[test]
fn miss_setting_determines_the_other_rules() {
    let outcome = |miss: &str, loss_ppm| rounds(miss, &Experiment { loss_ppm, ..FAULT_FREE }).1;
    let (few, lossy) = (outcome("rumor:miss=1e-6", 0), outcome("rumor:miss=1e-6", 200_000));
    assert_eq!((few.residue, lossy.residue), (0.0, 0.0));
    assert!(
        lossy.traffic > few.traffic && outcome("rumor:miss=0.1", 0).residue > 0.0,
        "{few:?} {lossy:?}"
    );
}

#[test]
fn crashed_nodes_are_not_counted() {
    let crash = Some("50%@3".parse().expect("valid crash"));
    let (rounds, outcome) = rounds("rumor:k=5", &Experiment { crash, ..FAULT_FREE });
    assert_eq!((rounds[1].live(), rounds[2].live()), (300, 150));
    assert!(
        outcome.over
            && outcome.residue <= 1.0
            && rounds.last().is_some_and(|last| last.live() == 150)
    );
}

#[test]
fn partition_blocks_the_item_until_it_heals() {
    let cut = |to| Some(Partition { from: 1, to });
    let (rounds_cut, _) =
        rounds("rumor:exchange=pull,k=5", &Experiment { cut: cut(1001), ..FAULT_FREE });
    assert_eq!(rounds_cut.iter().map(Round::informed).max(), Some(150));
    let (healed, outcome) = rounds(
        "rumor:exchange=pull,stop=counter,k=1000,feedback=true",
        &Experiment { cut: cut(21), ..FAULT_FREE },
    );
    assert!(healed[19].informed() <= 150 && outcome.t99 > Some(20.0), "{outcome:?}");
}

/// Cross-checks against `spread`, which `lab paper demers-antientropy` and `lab article` use for
/// their measurements.
#[test]
fn anti_entropy_reaches_all_and_matches_the_paper_model() {
    for exchange in ["push", "pull", "push-pull"] {
        for compare in ["full", "recent,within=60", "peel-back", "merkle", "sketch"] {
            let setup = format!("antientropy:exchange={exchange},compare={compare}");
            let (rounds, outcome) = rounds(&setup, &FAULT_FREE);
            assert!(
                outcome.over && outcome.residue == 0.0 && outcome.last == outcome.cycles as f64,
                "{setup}: {outcome:?}"
            );
            assert!(
                rounds.iter().all(|round| round.removed == 0 && round.messages >= 300),
                "{setup}: one exchange per node per cycle"
            );
        }
    }
    let config = bruit_antientropy::Config {
        exchange: bruit_antientropy::Exchange::Pull,
        ..Default::default()
    };
    let reference = spread::Setup { nodes: 300, items: 0, loss_ppm: 0, after: 0, seed: 7 };
    let reference = spread::run(&config, reference).expect("valid settings");
    assert_eq!(rounds("antientropy:exchange=pull", &FAULT_FREE).1.last, reference.last as f64);
}

/// The origin sends to 299 peers at 8 per cycle, and each message takes one hop.
#[test]
fn direct_mail_reaches_known_peers_at_the_burst_rate() {
    let (_, all) = rounds("mail", &FAULT_FREE);
    assert_eq!((all.residue, all.traffic, all.last, all.over), (0.0, 299.0 / 300.0, 38.0, true));
    assert_eq!(rounds("mail:burst=299", &FAULT_FREE).1.last, 1.0);
    let (_, few) = rounds("mail:known=60%", &FAULT_FREE);
    assert!(
        (few.residue + few.traffic - 299.0 / 300.0).abs() < 1e-12
            && (0.3..0.5).contains(&few.residue),
        "{few:?}"
    );
    let crash = Some("99%@10".parse().expect("valid crash"));
    let (_, cut) = rounds("mail", &Experiment { crash, ..FAULT_FREE });
    assert_eq!(
        (cut.traffic, cut.messages, cut.over),
        (88.0 / 300.0, 80.0 / 300.0, true),
        "the sender is among the crashed"
    );
}

/// Demers et al. 1987, sections 1.2 and 1.5.
#[test]
fn anti_entropy_reaches_nodes_that_rumor_or_mail_missed() {
    for seed in 0..10 {
        let outcome = |setup: &str| rounds(setup, &Experiment { seed, ..FAULT_FREE }).1;
        let (alone, backed) = (outcome("rumor:k=1"), outcome("rumor:k=1,sync-every=10"));
        assert!((0.05..0.5).contains(&alone.residue) && alone.found == 0.0, "{alone:?}");
        assert!(
            backed.residue == 0.0 && backed.over && backed.found > 0.0 && backed.last > alone.last,
            "{backed:?}"
        );
        let no_redistribution = outcome("rumor:k=1,sync-every=10,redistribute=false");
        assert!(
            no_redistribution.residue == 0.0 && no_redistribution.found > backed.found,
            "anti-entropy must deliver more: {no_redistribution:?}"
        );
        let (mail, backed) = (outcome("mail:known=60%"), outcome("mail:known=60%,sync-every=10"));
        assert!(
            mail.residue > 0.3 && backed.residue == 0.0 && backed.found > mail.residue - 0.01,
            "{mail:?} {backed:?}"
        );
        assert_eq!(outcome("rumor:k=1,sync-every=none"), alone);
    }
    let experiment = Experiment { latency: Some(Latency::default()), ..FAULT_FREE };
    let timed = rounds("rumor:k=1,sync-every=10", &experiment).1;
    assert!(timed.residue == 0.0 && timed.found > 0.0, "{timed:?}");
}

#[test]
fn rumor_delay_scales_with_its_interval() {
    let (each, third) =
        (rounds("rumor:k=2", &FAULT_FREE).1, rounds("rumor:k=2,rumor-every=3", &FAULT_FREE).1);
    assert_eq!(
        (third.last, third.residue, third.traffic),
        (3.0 * each.last, each.residue, each.traffic)
    );
    let rare = rounds("rumor:k=1,rumor-every=4,sync-every=2,redistribute=false", &FAULT_FREE).1;
    assert!(rare.found > 0.5, "anti-entropy is faster than the rumor: {rare:?}");
}

/// The origin sends the item to 149 of its 299 peers, whether in bursts of eight or in a single
/// burst.
#[test]
fn root_crash_mid_send_causes_partial_delivery() {
    let crash = |text: &str| Some(text.parse().expect("valid crash"));
    let half = Experiment { crash: crash("root@50%"), ..FAULT_FREE };
    for latency in [None, Some(Latency::default())] {
        let half = Experiment { latency, ..half };
        for setup in ["mail", "mail:burst=299"] {
            let (rounds, outcome) = rounds(setup, &half);
            assert_eq!(
                (outcome.residue, outcome.traffic),
                (150.0 / 299.0, 149.0 / 300.0),
                "{setup} {latency:?}"
            );
            assert!(
                outcome.over
                    && rounds.last().is_some_and(|last| last.live() == 299 && last.infective == 0)
            );
        }
        // Seed 300 makes node 0 the origin, whose subtrees are large.
        let (_, tree) = rounds("tree:fan-out=4", &Experiment { seed: 300, ..half });
        assert!((0.1..0.7).contains(&tree.residue) && tree.over, "two of four children: {tree:?}");
        let (_, backed) = rounds("mail:sync-every=10", &half);
        assert!(backed.residue == 0.0 && backed.found > 0.4, "{backed:?}");
    }
    // A node that later joins in the slot of the root must not crash as well.
    let (lasting, outcome) =
        rounds("mail:sync-every=10", &Experiment { churn_ppm: 50_000, horizon: 200, ..half });
    assert!(
        lasting[150..].iter().all(|round| round.live() == 300) && lacking(&outcome) < 0.6,
        "{outcome:?}"
    );
    for (crash, residue) in [(crash("root@100%"), 0.0), (crash("root@0%"), 1.0)] {
        for setup in ["mail", "tree"] {
            assert_eq!(
                rounds(setup, &Experiment { crash, ..FAULT_FREE }).1.residue,
                residue,
                "{setup} {crash:?}"
            );
        }
    }
    for setup in ["aggregate", "push-sum", "flow-updating:topology=ring"] {
        let refused = run(&setup.parse().expect("well formed"), &half, |_| {
            panic!("an invalid setup must not run")
        });
        assert!(refused.is_err_and(
            |error| error.contains("crash root@50%") && error.contains("computes an average")
        ));
    }
}

/// Returns the fraction of nodes that lack the item at the end of a run with churn.
fn lacking(outcome: &Outcome) -> f64 {
    outcome.final_residue.expect("the run has churn")
}

#[test]
fn under_churn_only_nodes_that_could_have_received_the_item_count() {
    for latency in [None, Some(Latency::default())] {
        // By the horizon, nearly every node has been replaced.
        let churn = Experiment { churn_ppm: 10_000, horizon: 500, latency, ..FAULT_FREE };
        let results = |outcome: Outcome| (outcome.residue, outcome.t50, outcome.t99, outcome.last);
        let rumor = outcome("rumor", &churn);
        assert!(rumor.residue < 0.1 && lacking(&rumor) > 0.9, "{rumor:?}");
        let short = outcome("rumor", &Experiment { horizon: 60, ..churn });
        assert_eq!(results(rumor), results(short), "the horizon has no effect");
        let pull = outcome("antientropy:exchange=pull", &churn);
        assert!(pull.residue == 0.0 && pull.t99.is_some() && pull.last < 30.0, "{pull:?}");
        // Nodes that were missed still count after they have left.
        let cut = Some("1..1000".parse().expect("valid partition"));
        let split = outcome("antientropy", &Experiment { cut, ..churn });
        assert!((0.3..0.6).contains(&split.residue) && split.t99.is_none(), "{split:?}");
        assert_eq!(outcome("push-sum", &Experiment { horizon: 20, ..churn }).final_residue, None);
    }
    assert_eq!(outcome("rumor", &FAULT_FREE).final_residue, None);
}

#[test]
fn under_churn_anti_entropy_reaches_joiners_but_wastes_messages() {
    for latency in [None, Some(Latency::default())] {
        let churn = Experiment { churn_ppm: 10_000, horizon: 100, latency, ..FAULT_FREE };
        let run = |setup: &str, experiment: &Experiment| {
            let (rounds, outcome) = rounds(setup, experiment);
            assert!(
                rounds.len() == 100 && outcome.over,
                "{setup}: the run lasts until the horizon"
            );
            assert!(
                rounds.iter().all(|round| round.live() == 300),
                "{setup}: the cluster size is constant"
            );
            outcome
        };
        let (rumor, pull) = (run("rumor", &churn), run("antientropy:exchange=pull", &churn));
        assert!(
            lacking(&rumor) > 0.5 && lacking(&pull) < 0.1,
            "late joiners miss the rumor: {rumor:?} {pull:?}"
        );
        // Each node contacts one peer per cycle, and 30 of the 330 table entries are departed
        // nodes.
        assert!(
            (7.0..11.0).contains(&pull.wasted) && rumor.wasted < pull.wasted / 5.0,
            "{rumor:?} {pull:?}"
        );
        let backed = run("rumor:sync-every=10", &churn);
        assert!(
            lacking(&backed) < lacking(&rumor) / 2.0 && backed.wasted < pull.wasted,
            "{backed:?}"
        );
        let crash = Some("50%@100".parse().expect("valid crash"));
        let (half, _) = rounds("rumor", &Experiment { crash, ..churn });
        assert!(
            (150..=153).contains(&half[99].live()),
            "half of the present nodes crash: {:?}",
            half[99]
        );
    }
}

/// 1 + 4 + 16 + 64 + 256 exceeds 300 nodes, so the tree has four hops.
#[test]
fn tree_depth_follows_fan_out_and_repair_recovers_losses() {
    let (_, first) = rounds("tree:fan-out=4", &Experiment { seed: 300, ..FAULT_FREE });
    assert_eq!(
        (first.residue, first.traffic, first.last, first.over),
        (0.0, 299.0 / 300.0, 4.0, true)
    );
    let (_, quiet) = rounds("tree:fan-out=4", &FAULT_FREE);
    assert!(
        quiet.residue == 0.0 && quiet.last == 4.0,
        "origin in the middle of the id range: {quiet:?}"
    );
    let lossy = Experiment { loss_ppm: 100_000, ..FAULT_FREE };
    let (_, bare) = rounds("tree:fan-out=4", &lossy);
    assert!(bare.residue > 0.1 && bare.over, "{bare:?}");
    for repair in ["ack", "ack,every=10", "nak", "nak,session=4,sessions=7"] {
        let (_, repaired) = rounds(&format!("tree:fan-out=4,repair={repair}"), &lossy);
        assert!(
            repaired.residue == 0.0 && repaired.traffic > 299.0 / 300.0 && repaired.over,
            "{repair}: {repaired:?}"
        );
    }
}

#[test]
fn all_protocols_see_the_same_crashes() {
    let crash = Some("50%@1".parse().expect("valid crash"));
    for name in Standalone::NAMES {
        let (rounds, _) = rounds(name, &Experiment { crash, horizon: 20, ..FAULT_FREE });
        assert!(!rounds.is_empty() && rounds.iter().all(|round| round.live() == 150), "{name}");
    }
}

#[test]
fn setups_parse_and_invalid_ones_are_rejected_with_a_reason() {
    let setup: Setup = "rumor:k=2,exchange=pull".parse().expect("well formed");
    assert_eq!(setup.to_string(), "rumor:exchange=pull,k=2");
    assert_eq!(setup.to_string().parse(), Ok(setup));
    assert_eq!("rumor:k=2,k=3".parse::<Setup>(), Err("k is set twice".into()));
    assert_eq!("rumor:k".parse::<Setup>(), Err("invalid setting \"k\": expected key=value".into()));
    for (invalid, error) in [
        (
            "humor",
            "unknown protocol \"humor\": expected one of push, pull, push-pull, gossip, \
             anti-entropy, direct-mail, tree, flood, aggregate, push-sum, push-pull-averaging, \
             flow-updating, membership, events, endpoint-state",
        ),
        ("rumor:x=1", "rumor has no setting x"),
        ("rumor:k=x", "invalid value \"x\" for k"),
        ("rumor:k=0", "k must be from 1 to 1000"),
        ("rumor:copies=2", "rumor has no setting copies"),
        ("rumor:stop=linked,k=2", "rumor has no setting k"),
        ("rumor:miss=1e-3,k=2", "rumor has no setting k"),
        (
            "rumor:miss=2",
            "there must be at least two nodes, loss must be from 0 to 0.9, and miss from 1e-15 to \
             0.5",
        ),
        (
            "rumor:exchange=up",
            "invalid exchange \"up\": expected push, pull, push-pull or push-then-pull",
        ),
        ("antientropy:exchange=up", "invalid exchange \"up\": expected push, pull or push-pull"),
        ("antientropy:within=3", "antientropy has no setting within"),
        (
            "antientropy:compare=all",
            "invalid compare \"all\": expected full, recent, peel-back, merkle or sketch",
        ),
        ("rumor:sync-every=0", "sync-every must be between 1 and 1000000 cycles, or none"),
        ("rumor:rumor-every=x", "rumor-every must be between 1 and 1000000 cycles, or none"),
        ("rumor:redistribute=true", "rumor has no setting redistribute"),
        ("mail:sync-every=2,redistribute=true", "mail has no setting redistribute"),
        ("tree:sync-every=2", "tree has no setting sync-every"),
        ("mail:known=120%", "invalid value \"120%\" for known"),
        ("mail:burst=0", "a burst must be from 1 to 5,000 sends"),
        ("tree:fan-out=1", "the fan-out must be from 2 to 1,024 children"),
        ("tree:repair=glue", "invalid repair \"glue\": expected ack, nak or none"),
        ("tree:every=2", "tree has no setting every"),
        ("tree:repair=ack,every=0", "the acknowledgement interval must be greater than zero"),
        ("push-sum:k=2", "push-sum has no setting k"),
        ("flow-updating:sync-every=2", "flow-updating has no setting sync-every"),
        ("push-pull-averaging:accuracy=0", "accuracy must be between 0.0001% and 100%"),
        ("membership:k=2", "membership has no setting k"),
        (
            "events:spread=glue",
            "invalid spread \"glue\": expected backlog, rumor, mail, tree or plumtree",
        ),
        ("endpoint-state:live=4", "invalid number of live peers per round 4: must be 1, 2 or 3"),
    ] {
        let setup = invalid.parse().expect("well formed");
        assert_eq!(
            run(&setup, &FAULT_FREE, |_| panic!("an invalid setup must not run")),
            Err(error.into())
        );
    }
    assert_eq!("root@2.5%".parse::<Crash>().map(|crash| crash.to_string()), Ok("root@2.5%".into()));
    assert_eq!(
        FAULT_FREE.clone().set("churn", "11"),
        Err("expected the percentage of nodes that leave per cycle, between 0 and 10".into())
    );
    assert!(
        ["20%", "x@1", "101%@1", "NaN@1", "root@5@", "root@101"]
            .iter()
            .all(|invalid| invalid.parse::<Crash>().is_err())
    );
    assert!(["3", "0..4", "4..4"].iter().all(|invalid| invalid.parse::<Partition>().is_err()));
}

#[test]
fn percentages_become_parts_per_million() {
    let parsed = ["5", "0.5%", "101", "-1", "x"].map(|text| text.parse().ok());
    assert_eq!(parsed, [Some(Share(50_000)), Some(Share(5_000)), None, None, None]);
}

mod aggregation {
    use super::*;

    #[test]
    fn all_nodes_get_the_exact_average_after_one_round() {
        let lossless = outcome("aggregate:accuracy=0.0001%", &FAULT_FREE);
        assert!(
            lossless.over && lossless.cycles <= 3 && lossless.error < Some(1e-9),
            "{lossless:?}"
        );
        let lossy = outcome("aggregate", &Experiment { loss_ppm: 200_000, ..FAULT_FREE });
        assert!(lossy.over && lossy.error < Some(0.01), "{lossy:?}");
    }

    /// There is no failure detector, but unresponsive nodes are skipped, so the result is the
    /// average of the survivors.
    #[test]
    fn crashed_nodes_are_excluded_from_the_average() {
        let crash = Some("20%@5".parse().expect("valid crash"));
        let outcome =
            outcome("aggregate:accuracy=0.0001%", &Experiment { crash, horizon: 40, ..FAULT_FREE });
        assert!(outcome.over && outcome.error < Some(1e-9), "{outcome:?}");
    }
}

mod flooding {
    use super::*;

    /// With fan-out f, the residue r satisfies r = exp(-f (1 - r)), because each copy goes to a
    /// random node (Kermarrec, Massoulié, Ganesh 2003, "Probabilistic reliable dissemination in
    /// large-scale systems").
    #[test]
    fn flood_residue_matches_the_formula() {
        let world = Experiment { nodes: 10_000, ..FAULT_FREE };
        for (fan_out, min, max) in [(2, 0.17, 0.23), (4, 0.014, 0.026), (8, 0.0, 0.001)] {
            let outcome = outcome(&format!("flood:fan-out={fan_out}"), &world);
            assert!(
                outcome.over && (min..max).contains(&outcome.residue),
                "{fan_out}: {outcome:?}"
            );
            assert!(
                (outcome.traffic - f64::from(fan_out) * (1.0 - outcome.residue)).abs() < 0.1,
                "{outcome:?}"
            );
        }
    }
}

#[test]
fn latency_round_trips_through_text() {
    for text in [
        "50ms",
        "20ms..80ms",
        "pairs:10ms..50ms",
        "exponential:1ms+20ms",
        "log-normal:5ms+300ms",
        "regions",
    ] {
        assert_eq!(text.parse::<Latency>().map(|latency| latency.to_string()), Ok(text.to_owned()));
    }
    assert_eq!(
        "1s..2s".parse::<Latency>().map(|latency| latency.to_string()),
        Ok("1000ms..2000ms".into())
    );
    for invalid_value in [
        "",
        "20",
        "0ms",
        "80ms..20ms",
        "11s",
        "exponential:20ms",
        "normal:1ms+1ms",
        "99999999999s",
        "1ms+1ms",
    ] {
        assert!(invalid_value.parse::<Latency>().is_err(), "{invalid_value}");
    }
}

#[test]
fn churn_keeps_the_size_constant_and_delays_slot_reuse() {
    // 0.5% of 300 nodes is three departures every two cycles.
    let experiment = Experiment { churn_ppm: 5_000, ..FAULT_FREE };
    assert_eq!(experiment.slots(), 315);
    let (mut population, mut left) = (Population::new(&experiment), BTreeMap::new());
    let mut all = 0;
    for cycle in 1..=200 {
        for (leaves, joins) in population.apply_churn(cycle) {
            all += 1;
            let since = left.remove(&joins).unwrap_or(0);
            assert!(
                cycle - since >= u64::from(STALE_CYCLES) || since == 0,
                "slot {joins} was vacated in {since} and reused in {cycle}"
            );
            assert_eq!(left.insert(leaves, cycle), None, "a node left twice");
        }
        let present: std::collections::BTreeSet<u32> = population.present.iter().copied().collect();
        assert_eq!((present.len(), population.departed().count()), (300, 15));
        assert!(population.departed().all(|slot| !present.contains(&slot)));
    }
    assert_eq!(all, 300);
}

#[test]
fn no_node_leaves_without_churn() {
    let mut population = Population::new(&FAULT_FREE);
    assert!(
        (0..100).all(|cycle| population.apply_churn(cycle).is_empty())
            && population.departed().next().is_none()
    );
}
