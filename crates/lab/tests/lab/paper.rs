//! Published results, reproduced at small sizes.

mod averaging {

    use bruit_lab::paper::averaging::*;

    #[test]
    fn cycles_leave_the_published_shares_and_only_flows_survive_loss() {
        let paper = paper(Size::QUICK, &mut || ());
        assert!(paper.holds(), "{paper:#?}");
    }
}

mod beat_lifeguard {
    use bruit_lab::paper::beat_lifeguard::*;
    use bruit_lab::paper::lifeguard::Size;

    #[test]
    fn sooner_and_no_more_often_in_vain() {
        let paper = paper(&Size::QUICK, 2, &mut || ());
        assert!(paper.holds(), "{paper:#?}");
    }
}

mod cassandra_wiki {
    use bruit_lab::paper::cassandra_wiki::*;

    #[test]
    fn the_exchange_of_the_wiki_is_as_published() {
        let paper = paper();
        assert!(paper.holds() && paper.verdicts.len() == 3, "{paper:?}");
    }
}

mod demers_spatial {

    use bruit_lab::paper::demers_spatial::*;

    #[test]
    fn traffic_grows_in_the_stated_orders_and_routers_carry_the_same() {
        let paper = paper(1 << 12, 2, &mut || ());
        assert!(paper.holds(), "{paper:#?}");
    }
}

mod gupta_2001 {
    use bruit_lab::paper::gupta_2001::*;

    #[test]
    fn the_load_is_a_constant_over_the_least() {
        let paper = paper(&SIZES[..2], 60_000, 2, &mut || ());
        assert!(paper.holds(), "{paper:#?}");
    }
}

mod hyparview {
    use bruit_lab::overlay::{Protocol, Setup, run};

    /// The smallest overlays that tell the two apart.
    #[test]
    fn what_hyparview_survives_cyclon_does_not() {
        let of = |protocol, fail_ppm| run(&Setup { fail_ppm, settle: 5, ..Setup::new(protocol, 300) });
        let (ours, theirs) = (of(Protocol::HyParView { passive: 100 }, 800_000), of(Protocol::Cyclon, 800_000));
        assert!(ours.reached() > 0.9 && ours.largest == 60 && ours.settled().iter().all(|item| item.reached == 1.0), "{ours:?}");
        assert!(theirs.reached() < 0.3, "{theirs:?}");
    }
}

mod lifeguard {
    use bruit_lab::paper::lifeguard::*;

    #[test]
    fn who_errs_how_often_by_variant() {
        let one = paper(&Size::QUICK, 2, &mut || ());
        assert!(one.holds(), "{one:#?}");
    }
}

mod mp1 {

    use bruit_lab::paper::mp1::*;

    #[test]
    fn five_of_ten_fail_and_nobody_else_is_removed() {
        let paper = paper(4, 2, &mut || ());
        assert!(paper.holds(), "{paper:#?}");
        let picture = &paper.drawing;
        assert!(picture.len() == 7 && picture[1..6].iter().all(|line| line.contains('?') && line.ends_with('5')), "{picture:#?}");
    }
}

mod plumtree {
    use bruit_lab::overlay::{Protocol, Setup, run};

    #[test]
    fn a_settled_tree_sends_each_item_once() {
        let one = run(&Setup { one_sender: true, items: 20, settle: 5, ..Setup::new(Protocol::Plumtree { passive: 100 }, 300) });
        assert_eq!((one.copies, one.reached(), one.largest), (299.0, 1.0, 300));
        assert!(one.settled().iter().all(|item| item.hops <= 8), "{one:?}");
    }
}

mod pushes_uiuc {

    use bruit_lab::paper::pushes_uiuc::*;

    #[test]
    fn pushes_go_as_the_lecture_says_and_loss_halves_them() {
        let paper = paper(25, 2, &mut || ());
        assert!(paper.holds(), "{paper:#?}");
    }
}

mod reconcile {

    use bruit_lab::paper::reconcile::*;

    #[test]
    fn each_method_costs_what_it_must() {
        let paper = paper(Size::QUICK, 2, &mut || ());
        assert!(paper.holds(), "{paper:#?}");
        assert_eq!(paper.verdicts.len(), 2 * 3 * 6 + 3 + 2 * 3);
    }
}

mod ring {
    use bruit_lab::paper::ring::*;

    use std::time::Duration;

    #[test]
    fn each_ring_spreads_and_moves_keys_as_it_must() {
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
    fn false_positives_are_the_formulas_and_not_the_printed_ones() {
        let paper = paper(0.2, 2, &mut || ());
        assert!(paper.holds(), "{paper:#?}");
    }
}

mod swim_infection {

    use bruit_lab::paper::swim_infection::*;

    #[test]
    fn news_reaches_all_in_the_periods_of_the_paper() {
        let paper = paper(25, 2, &mut || ());
        assert!(paper.holds(), "{paper:#?}");
    }
}
