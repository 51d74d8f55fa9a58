//! Published results, reproduced at small sizes.

mod averaging {
    use crate::{assert_holds, runner};
    use bruit_lab::paper::averaging::*;
    use bruit_proto::Rng;

    #[test]
    fn variance_factors_match_and_only_flow_updating_tolerates_loss() {
        assert_holds(&paper(Size::QUICK, &runner(1)));
    }

    #[test]
    fn matching_gives_each_node_one_partner() {
        let (mut matching, mut rng) = (Matching::new(10), Rng::seeded(1));
        for _ in 0..20 {
            let first = matching.draw(&mut rng);
            let partner = |i: u32| matching.0[i as usize].0 as u32 - 1;
            assert!(
                first.len() == 5 && (0..10).all(|i| partner(i) != i && partner(partner(i)) == i),
                "{:?}",
                matching.0
            );
        }
    }
}

mod beat_lifeguard {
    use crate::{assert_holds, runner};
    use bruit_lab::paper::beat_lifeguard::*;
    use bruit_lab::paper::lifeguard::Size;

    #[test]
    fn detects_faster_than_lifeguard_with_no_more_false_positives() {
        assert_holds(&paper(&Size::QUICK, &runner(2)));
    }
}

mod cassandra_round {
    use bruit_lab::paper::Seeds;
    use bruit_lab::paper::Verdict;
    use bruit_lab::paper::cassandra_round::*;

    #[test]
    fn pick_frequencies_match_cassandra() {
        let paper = paper(ROUNDS, Seeds::default());
        let missed: Vec<_> = paper.verdicts.iter().filter(|verdict| !verdict.ok).collect();
        assert!(missed.is_empty(), "{missed:#?}");
        assert_eq!(paper.verdicts.len(), 3 * 5 + 3);
    }

    /// The bounds are tight enough to reject a probability that is off by 10 %.
    #[test]
    fn wrong_probability_is_detected() {
        let [_, third, ..] = &SCENARIOS;
        let measured = third.run(ROUNDS, 1).seed;
        assert!(Verdict::share("", measured, ROUNDS, third.seed()).ok);
        assert!(!Verdict::share("", measured, ROUNDS, third.seed() * 1.1).ok);
    }
}

mod worked_examples {
    use bruit_lab::paper::{Seeds, aggregates, key_owners};

    #[test]
    fn estimates_converge_to_the_true_values() {
        let paper = aggregates::paper(Seeds::default());
        assert!(paper.holds(), "{paper:?}");
    }

    #[test]
    fn only_the_keys_of_the_crashed_node_move() {
        let paper = key_owners::paper(Seeds::default());
        assert!(paper.holds(), "{paper:?}");
        assert!(paper.drawing.iter().any(|line| line.ends_with("moved")), "{paper:?}");
    }
}

mod cassandra_wiki {
    use bruit_lab::paper::cassandra_wiki::*;

    #[test]
    fn exchange_matches_the_wiki() {
        let paper = paper();
        assert!(paper.holds() && paper.verdicts.len() == 3, "{paper:?}");
    }
}

mod demers_antientropy {
    use crate::{assert_holds, runner};
    use bruit_antientropy::Exchange;
    use bruit_lab::paper::demers_antientropy::*;

    #[test]
    fn residue_follows_the_recurrences() {
        let paper = paper(6, &runner(2));
        assert_holds(&paper);
        // The paper's point: when few sites lack the item, pull is far better than push.
        assert!(
            expected_residue(Exchange::Pull, 0.03) < expected_residue(Exchange::Push, 0.03) / 10.0
        );
    }
}

mod demers_spatial {
    use crate::{assert_holds, runner};
    use bruit_lab::paper::demers_spatial::*;
    use bruit_sim::cycles::{Complete, Subnets};

    #[test]
    fn link_traffic_grows_as_published_and_router_load_is_constant() {
        assert_holds(&paper(1 << 12, &runner(2)));
    }

    #[test]
    fn uniform_selection_loads_routers_in_proportion_to_subnet_size() {
        let load = |size| {
            let nets = Subnets { n: 256, size };
            run_subnets(Complete(256), nets, 1).load
        };
        assert!(load(4) > 6.0 && load(32) > 50.0);
    }
}

mod gupta_2001 {
    use crate::{assert_holds, runner};
    use bruit_lab::paper::gupta_2001::*;
    use bruit_lab::paper::swim_false_positives::failure_probability;

    #[test]
    fn load_is_a_constant_multiple_of_the_lower_bound() {
        assert_holds(&paper(&SIZES[..crate::effort::sample_or(1, 2)], 60_000, &runner(2)));
    }

    #[test]
    fn helper_count_is_the_minimum_that_meets_the_target() {
        let row = &ROWS[0];
        assert_eq!(row.helpers(), 3);
        assert!(
            failure_probability(0.95, 2) > row.mistakes
                && failure_probability(0.95, 3) <= row.mistakes
        );
    }
}

mod hyparview {
    use bruit_lab::overlay::{Protocol, Setup, run};

    /// Uses the smallest overlays in which the two protocols differ.
    #[test]
    fn hyparview_survives_a_mass_failure_that_cyclon_does_not() {
        let run_with =
            |protocol, fail_ppm| run(&Setup { fail_ppm, settle: 5, ..Setup::new(protocol, 300) });
        let (hyparview, cyclon) = (
            run_with(Protocol::HyParView { passive: 100 }, 800_000),
            run_with(Protocol::Cyclon, 800_000),
        );
        assert!(
            hyparview.reached() > 0.9
                && hyparview.largest == 60
                && hyparview.settled().iter().all(|item| item.reached == 1.0),
            "{hyparview:?}"
        );
        assert!(cyclon.reached() < 0.3, "{cyclon:?}");
    }
}

mod lifeguard {
    use crate::{assert_holds, runner};
    use bruit_lab::paper::Status;
    use bruit_lab::paper::lifeguard::*;

    #[test]
    #[ignore = "a long campaign"]
    fn false_positives_of_each_variant_match_the_paper() {
        let paper = paper(&Size::QUICK, &runner(2));
        assert_holds(&paper);
        // LHA-Probe's effect is smaller than the noise of one cell, so its ratio can exceed 1. The
        // other known deviations are within the widened bounds.
        let mut others = paper.verdicts.iter().filter(|it| !it.claim.starts_with("LHA-Probe"));
        assert!(others.all(|verdict| verdict.ok), "{paper:#?}");
        let deviations =
            paper.verdicts.iter().filter(|verdict| verdict.status() == Status::NotReproduced);
        assert_eq!(deviations.count(), 3);
    }

    #[test]
    fn result_is_independent_of_thread_count() {
        let size = Size { members: &[2, 3], blocks: &[12_288], opens: &[1], ..Size::QUICK };
        let run = |threads| sweep(&[lifeguard()], &size, &runner(threads));
        assert_eq!(run(1), run(2));
    }
}

mod mean {
    use bruit_lab::paper::Mean;

    #[test]
    fn mean_and_standard_error_of_five_samples() {
        let mut mean = Mean::default();
        [1.0, 2.0, 3.0, 4.0, 5.0].into_iter().for_each(|x| mean.add(x));
        assert!((mean.mean() - 3.0).abs() < 1e-12 && (mean.error() - 0.5_f64.sqrt()).abs() < 1e-12);
        assert!((mean.error_for_runs(9.0) - 0.5).abs() < 1e-12);
    }
}

mod mp1 {
    use crate::{assert_holds, runner};
    use bruit_lab::paper::mp1::*;

    #[test]
    fn only_the_five_failed_nodes_are_removed() {
        let paper = paper(4, &runner(2));
        assert_holds(&paper);
        let picture = &paper.drawing;
        assert!(
            picture.len() == 7
                && picture[1..6].iter().all(|line| line.contains('?') && line.ends_with('5')),
            "{picture:#?}"
        );
    }

    #[test]
    fn empty_log_draws_no_removals() {
        let log =
            Log { suspected: Default::default(), removed: Default::default(), false_removals: 0 };
        assert_eq!(log.removals(), 0);
        assert!(log.draw()[1].ends_with(&".".repeat(80)));
    }
}

mod phi {
    use bruit_data_structures::ArrivalWindow;
    use bruit_lab::paper::phi::*;
    use std::time::Duration;

    #[test]
    fn phi_8_convicts_within_one_round_of_18_42_mean_intervals() {
        let silence = Silence::measure(Duration::from_secs(200), 1);
        assert!(silence.verdicts().iter().all(|verdict| verdict.ok), "{:?}", silence.verdicts());
    }

    /// The synthetic week also matches the published mistake rates at the thresholds that it was
    /// not fitted to.
    #[test]
    fn trace_has_published_moments_and_predicts_mistakes_at_8_and_12() {
        let stats =
            Stats::of(&Trace::published(1), ArrivalWindow::WINDOW, &MISTAKES.map(|row| row.0));
        let all =
            stats.trace_verdicts().into_iter().chain(mistakes(&stats)).chain(detection(&stats));
        let missed: Vec<String> =
            all.filter(|verdict| !verdict.ok).map(|verdict| verdict.claim).collect();
        assert!(missed.is_empty(), "{missed:#?} {stats:?}");
        assert!(
            stats.points.windows(2).all(|pair| pair[0].0 > pair[1].0 && pair[0].1 < pair[1].1),
            "{stats:?}"
        );
    }

    #[test]
    fn published_knee_does_not_follow_from_the_formula() {
        assert!(
            (rise_ratio(Z) - 1.33).abs() < 0.005
                && (rise_ratio(DETECTION_TIMES) - 8.5).abs() < 0.01
        );
    }
}

mod plumtree {
    use bruit_lab::overlay::{Protocol, Setup, run};

    #[test]
    fn stable_tree_delivers_each_item_once() {
        let one = run(&Setup {
            one_sender: true,
            items: 20,
            settle: 5,
            ..Setup::new(Protocol::Plumtree { passive: 100 }, 300)
        });
        assert_eq!((one.copies, one.reached(), one.largest), (299.0, 1.0, 300));
        assert!(one.settled().iter().all(|item| item.hops <= 8), "{one:?}");
    }
}

mod pushes_uiuc {
    use crate::{assert_holds, runner};
    use bruit_lab::paper::pushes_uiuc::*;

    #[test]
    fn push_matches_the_formula_and_loss_halves_the_fanout() {
        assert_holds(&paper(25, &runner(2)));
    }

    #[test]
    fn loss_increases_rounds() {
        let last = |loss| Measured::of(20, 2, loss, &runner(2)).last.mean();
        assert!(last(LOSS_PPM) > last(0) + 3.0);
    }
}

mod reconcile {
    use crate::{assert_holds, runner};
    use bruit_lab::paper::reconcile::*;

    #[test]
    fn each_method_has_its_expected_cost() {
        let paper = paper(Size::QUICK, &runner(2));
        assert_holds(&paper);
        assert_eq!(paper.verdicts.len(), 2 * 3 * 6 + 3 + 2 * 3);
    }

    /// An independent computation gives 16, 1,535 and 145,194 bytes.
    #[test]
    fn lower_bound_matches_reference_values() {
        assert!(
            (lower_bound(1) - 16.0).abs() < 1e-9
                && (lower_bound(100) - 1_535.0).abs() < 2.0
                && (lower_bound(10_000) - 145_194.0).abs() < 2.0
        );
    }
}

mod ring {
    use crate::{assert_holds, runner};
    use bruit_lab::paper::ring::*;

    use std::time::Duration;

    #[test]
    fn each_scheme_meets_its_balance_and_movement_bounds() {
        let size =
            Size { keys: crate::effort::sample_or(100_000, Size::QUICK.keys), ..Size::QUICK };
        assert_holds(&paper(size, &|| Duration::ZERO, &runner(2)));
    }
}

mod scuttlebutt {
    use bruit_lab::paper::scuttlebutt::*;
    use bruit_state::Order;

    /// A small cluster with the same degree of overload as the paper's, which only the command
    /// runs.
    const SMALL: Setup =
        Setup { participants: 24, keys: 16, values: 19, overload: (10, 40), end: 60 };

    #[test]
    fn under_overload_depth_keeps_staleness_low_and_all_orders_catch_up() {
        let [depth, oldest, breadth] = [Order::Depth, Order::Oldest, Order::Breadth]
            .map(|order| Peaks::of(&run(SMALL, Strategy::Scuttle(order), 1), SMALL.end));
        let newest = Peaks::of(&run(SMALL, Strategy::Newest, 1), SMALL.end);
        for peaks in [depth, oldest, breadth, newest] {
            assert!((1.0..=MAX_CONVERGENCE_SECS).contains(&peaks.convergence), "{peaks:?}");
        }
        assert!(
            depth.staleness < oldest.staleness && oldest.staleness < breadth.staleness,
            "{depth:?} {oldest:?} {breadth:?}"
        );
        assert!(
            newest.staleness > depth.staleness && newest.stale < oldest.stale,
            "newest first should have fewer stale values that stay stale longer: {newest:?} \
             {oldest:?}"
        );
        let unbounded = Peaks::of(
            &run(Setup { values: usize::MAX, ..SMALL }, Strategy::Scuttle(Order::Breadth), 1),
            SMALL.end,
        );
        assert!(
            unbounded.staleness < breadth.staleness / 2.0,
            "unbounded messages should avoid overload: {unbounded:?} {breadth:?}"
        );
    }
}

mod serf_convergence {
    use crate::{assert_holds, runner};
    use bruit_lab::paper::serf_convergence::*;

    #[test]
    fn serfs_formula_is_pessimistic() {
        let one = paper(&SIZES[..3], 5, &runner(1));
        assert_holds(&one);
        assert_eq!(one, paper(&SIZES[..3], 5, &runner(2)));
    }

    /// The reference values are those shown on the page and those of an independent simulation.
    #[test]
    fn formulas_match_the_page_and_an_independent_simulation() {
        let groups = [(30, 0.0, 9, 4), (10_000, 0.0, 13, 11), (10_000, 0.25, 17, 13)];
        for (n, loss, shown, simulated) in groups {
            assert_eq!(serf_rounds(n, loss), shown, "{n} {loss}");
            assert!(
                expected_rounds(n, loss).abs_diff(simulated) <= 1,
                "{n} {loss}: {}",
                expected_rounds(n, loss)
            );
        }
    }
}

mod swim_detection {
    use bruit_lab::members::published;
    use bruit_lab::paper::swim_detection::*;
    use bruit_swim::{Config, Profile};

    #[test]
    fn independent_orders_ping_a_crashed_member_after_e_over_e_minus_1_periods() {
        let waits = record_pings(200, published(), 3).waits();
        assert!(
            (waits.whole.mean() - 1.58).abs() < 0.05 && waits.longest > 4.0,
            "{}",
            waits.whole.mean()
        );
        let shared = record_pings(200, Config::of(Profile::Lan), 3).waits();
        assert!(
            (shared.time.mean() - 0.58).abs() < 0.05 && shared.longest <= 2.0,
            "{}",
            shared.time.mean()
        );
    }

    #[test]
    fn target_is_pinged_again_within_two_passes() {
        let gap = longest_gap(published(), 2, 5 * SMALL_GROUP);
        assert!((SMALL_GROUP..=2 * (SMALL_GROUP - 1) - 1).contains(&gap), "{gap}");
    }

    #[test]
    fn crashed_member_is_suspected() {
        let [independent, shared] =
            [published(), Config::of(Profile::Lan)].map(|config| suspected_after(&config, 5));
        assert!(independent > 1.0 && shared < 2.5, "{independent} {shared}");
    }
}

mod swim_false_positives {
    use crate::{assert_holds, runner};
    use bruit_lab::paper::swim_false_positives::*;

    #[test]
    #[ignore = "a long campaign"]
    fn false_positives_match_the_formula_not_the_published_table() {
        assert_holds(&paper(0.2, &runner(2)));
    }

    #[test]
    fn failure_probability_matches_published_values() {
        for ((q, k), b) in PAIRS.into_iter().skip(1).zip([0.0653, 7.73e-3, 1.81e-2, 7.84e-4]) {
            assert!((failure_probability(q, k) / b - 1.0).abs() < 0.002, "{q} {k}");
        }
    }
}

mod swim_infection {
    use crate::{assert_holds, runner};
    use bruit_lab::paper::swim_infection::*;

    #[test]
    fn update_reaches_all_members_in_the_published_periods() {
        assert_holds(&paper(25, &runner(2)));
    }

    #[test]
    fn too_few_retransmissions_miss_members() {
        let missed: f64 = (0..10).map(|seed| track_update(128, 1, true, seed).missed).sum();
        assert!(missed > 10.0, "{missed}");
    }
}

mod verdict {
    use bruit_lab::paper::{Paper, Status, Verdict};

    #[test]
    fn verdict_holds_only_within_its_bounds() {
        assert!(Verdict::range("a", 2.0, 1.0, 2.0).ok && !Verdict::range("a", 2.1, 1.0, 2.0).ok);
        assert!(!Verdict::range("a", f64::NAN, 1.0, 2.0).ok);
        assert!(
            Verdict::near("a", 0.77, 1.0, 0.3 - 1e-9).ok && !Verdict::near("a", 0.69, 1.0, 0.3).ok
        );
        // For p = 0.25 and 10,000 trials, the standard error is 0.00433.
        assert!(
            Verdict::share("a", 2_673, 10_000, 0.25).ok
                && !Verdict::share("a", 2_674, 10_000, 0.25).ok
        );
        // For p = 1, the standard error is zero.
        assert!(Verdict::share("a", 9, 9, 1.0).ok && !Verdict::share("a", 8, 9, 1.0).ok);
        assert!(Verdict::text("a", "b", "b").ok && !Verdict::text("a", "b", "B").ok);
    }

    #[test]
    fn known_deviation_is_never_ok_and_fails_only_without_a_measurement() {
        for (seen, status) in
            [(1.5, Status::NotReproduced), (9.0, Status::NotReproduced), (f64::NAN, Status::Missed)]
        {
            let verdict = Verdict::range("a", seen, 1.0, 2.0).with_known_deviation();
            assert_eq!(verdict.status(), status, "{seen}");
            let paper = Paper { verdicts: vec![verdict], ..Paper::default() };
            assert_eq!(paper.holds(), status != Status::Missed, "{seen}");
        }
        assert_eq!(Verdict::range("a", 9.0, 1.0, 2.0).not_reproduced().status(), Status::Missed);
    }

    #[test]
    fn paper_holds_only_if_it_has_claims_and_all_hold() {
        let mut paper = Paper::default();
        assert!(!paper.holds());
        paper.verdicts.push(Verdict::text("a", "b", "b"));
        assert!(paper.holds());
        paper.verdicts.push(Verdict::text("a", "b", "c"));
        assert!(!paper.holds());
    }
}
