//! Published results, reproduced at small sizes.

mod averaging {

    use bruit_lab::paper::averaging::*;

    #[test]
    fn variance_factors_match_and_only_flow_updating_tolerates_loss() {
        let paper = paper(Size::QUICK, &mut || ());
        assert!(paper.holds(), "{paper:#?}");
    }
}

mod beat_lifeguard {
    use bruit_lab::paper::beat_lifeguard::*;
    use bruit_lab::paper::lifeguard::Size;

    #[test]
    fn detects_faster_than_lifeguard_with_no_more_false_positives() {
        let paper = paper(&Size::QUICK, 2, &mut || ());
        assert!(paper.holds(), "{paper:#?}");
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

mod demers_spatial {

    use bruit_lab::paper::demers_spatial::*;

    #[test]
    fn link_traffic_grows_as_published_and_router_load_is_constant() {
        let paper = paper(1 << 12, 2, &mut || ());
        assert!(paper.holds(), "{paper:#?}");
    }
}

mod gupta_2001 {
    use bruit_lab::paper::gupta_2001::*;

    #[test]
    fn load_is_a_constant_multiple_of_the_lower_bound() {
        let paper = paper(&SIZES[..2], 60_000, 2, &mut || ());
        assert!(paper.holds(), "{paper:#?}");
    }
}

mod hyparview {
    use bruit_lab::overlay::{Protocol, Setup, run};

    /// Uses the smallest overlays in which the two protocols differ.
    #[test]
    fn hyparview_survives_a_mass_failure_that_cyclon_does_not() {
        let run_with = |protocol, fail_ppm| run(&Setup { fail_ppm, settle: 5, ..Setup::new(protocol, 300) });
        let (hyparview, cyclon) = (run_with(Protocol::HyParView { passive: 100 }, 800_000), run_with(Protocol::Cyclon, 800_000));
        assert!(
            hyparview.reached() > 0.9 && hyparview.largest == 60 && hyparview.settled().iter().all(|item| item.reached == 1.0),
            "{hyparview:?}"
        );
        assert!(cyclon.reached() < 0.3, "{cyclon:?}");
    }
}

mod lifeguard {
    use bruit_lab::paper::lifeguard::*;

    #[test]
    fn false_positives_of_each_variant_match_the_paper() {
        let one = paper(&Size::QUICK, 2, &mut || ());
        assert!(one.holds(), "{one:#?}");
    }
}

mod mp1 {

    use bruit_lab::paper::mp1::*;

    #[test]
    fn only_the_five_failed_nodes_are_removed() {
        let paper = paper(4, 2, &mut || ());
        assert!(paper.holds(), "{paper:#?}");
        let picture = &paper.drawing;
        assert!(picture.len() == 7 && picture[1..6].iter().all(|line| line.contains('?') && line.ends_with('5')), "{picture:#?}");
    }
}

mod plumtree {
    use bruit_lab::overlay::{Protocol, Setup, run};

    #[test]
    fn stable_tree_delivers_each_item_once() {
        let one = run(&Setup { one_sender: true, items: 20, settle: 5, ..Setup::new(Protocol::Plumtree { passive: 100 }, 300) });
        assert_eq!((one.copies, one.reached(), one.largest), (299.0, 1.0, 300));
        assert!(one.settled().iter().all(|item| item.hops <= 8), "{one:?}");
    }
}

mod pushes_uiuc {

    use bruit_lab::paper::pushes_uiuc::*;

    #[test]
    fn push_matches_the_formula_and_loss_halves_the_fanout() {
        let paper = paper(25, 2, &mut || ());
        assert!(paper.holds(), "{paper:#?}");
    }
}

mod reconcile {

    use bruit_lab::paper::reconcile::*;

    #[test]
    fn each_method_has_its_expected_cost() {
        let paper = paper(Size::QUICK, 2, &mut || ());
        assert!(paper.holds(), "{paper:#?}");
        assert_eq!(paper.verdicts.len(), 2 * 3 * 6 + 3 + 2 * 3);
    }
}

mod ring {
    use bruit_lab::paper::ring::*;

    use std::time::Duration;

    #[test]
    fn each_scheme_meets_its_balance_and_movement_bounds() {
        let paper = paper(Size::QUICK, 2, &|| Duration::ZERO, &mut || ());
        assert!(paper.holds(), "{paper:#?}");
    }
}

mod serf_convergence {
    use bruit_lab::paper::serf_convergence::*;

    #[test]
    fn serfs_formula_is_pessimistic() {
        let one = paper(&SIZES[..3], 5, 1, &mut || ());
        assert!(one.holds(), "{one:#?}");
        assert_eq!(one, paper(&SIZES[..3], 5, 2, &mut || ()));
    }
}

mod swim_false_positives {
    use bruit_lab::paper::swim_false_positives::*;

    #[test]
    fn false_positives_match_the_formula_not_the_published_table() {
        let paper = paper(0.2, 2, &mut || ());
        assert!(paper.holds(), "{paper:#?}");
    }
}

mod swim_infection {

    use bruit_lab::paper::swim_infection::*;

    #[test]
    fn update_reaches_all_members_in_the_published_periods() {
        let paper = paper(25, 2, &mut || ());
        assert!(paper.holds(), "{paper:#?}");
    }
}
