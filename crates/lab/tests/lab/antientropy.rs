//! Anti-entropy studies at small sizes.

mod growth {
    use bruit_antientropy::Compare;
    use bruit_lab::antientropy::growth::*;

    /// A version takes 17 bytes; a checksum ten.
    #[test]
    fn full_exchange_grows_with_the_data_and_checksums_do_not() {
        let sizes = [100, 1_000, 4_000];
        let full = idle(Compare::Full, 8, &sizes, 1).expect("in bounds");
        for Point { items, bytes } in &full {
            assert!((1.0..1.2).contains(&(bytes / (17.0 * (*items + 1) as f64))), "{full:?}");
        }
        let merkle = idle(Compare::Merkle, 8, &sizes, 1).expect("in bounds");
        assert!(merkle.iter().all(|point| point.bytes == 10.0), "{merkle:?}");
    }
}

mod pair {
    use bruit_antientropy::Compare;
    use bruit_antientropy::Config;

    use bruit_lab::antientropy::pair::*;

    #[test]
    fn every_method_finds_what_differs_and_pays_for_its_way() {
        let common = common::<0>(4_000);
        let cost = |compare, differ, age| {
            let setup = Setup { items: 4_000, differ, age, seed: 3, given: true };
            let cost = reconcile(&Config { compare, ..Config::default() }, &common, setup);
            assert!(cost.equal, "{compare:?}, {setup:?}: {cost:?}");
            cost
        };
        let recent = Compare::Recent { within: WITHIN };
        for compare in [Compare::Full, recent, Compare::PeelBack, Compare::Merkle, Compare::Sketch] {
            for age in [Age::Any, Age::Young] {
                let (few, many) = (cost(compare, 2, age), cost(compare, 200, age));
                assert!(few.bytes < many.bytes, "{compare:?}: {few:?} {many:?}");
            }
        }
        let full = cost(Compare::Full, 2, Age::Any).bytes;
        assert!(cost(recent, 2, Age::Young).bytes < full / 100 && cost(recent, 2, Age::Any).bytes > full);
        assert!(cost(Compare::PeelBack, 2, Age::Young).bytes < full / 20);
        assert!(cost(Compare::Merkle, 2, Age::Any).bytes < full / 50);
        // More than a burst lists.
        let many = 10_000;
        let bytes = cost(recent, many, Age::Young).bytes;
        assert!(bytes > 64 << 10 && bytes < 60 * many, "what is old is not listed: {bytes}");
        let none = cost(Compare::Merkle, 0, Age::Any);
        assert_eq!((none.bytes, none.round_trips), (10, 0.5), "a checksum");
    }
}

mod spread {
    use bruit_antientropy::Config;
    use bruit_antientropy::{Compare, Exchange};

    use bruit_lab::antientropy::spread::*;

    use bruit_proto::Duration;

    const SETUP: Setup = Setup { nodes: 64, items: 20, loss_ppm: 0, after: 5, seed: 3 };

    #[test]
    fn the_residue_is_zero_whatever_the_rules_and_the_loss() {
        let recent = Compare::Recent { within: Duration::from_secs(60) };
        for compare in [Compare::Full, recent, Compare::PeelBack, Compare::Merkle] {
            for exchange in [Exchange::Push, Exchange::Pull, Exchange::PushPull] {
                let config = Config { compare, exchange, ..Config::default() };
                for loss_ppm in [0, 200_000] {
                    let course = run(&config, Setup { loss_ppm, ..SETUP }).expect("settings in their bounds");
                    assert_eq!(course.residue, 0.0, "{compare:?} {exchange:?}: {course:?}");
                    assert!((3..60).contains(&course.last), "{compare:?} {exchange:?}: {course:?}");
                }
            }
        }
    }

    #[test]
    fn it_never_ends() {
        let course = run(&Config::default(), SETUP).expect("settings in their bounds");
        // Each node sends its checksum of ten bytes, and nobody has anything to say to it.
        assert_eq!((course.idle_messages, course.idle_bytes), (1.0, 10.0));
    }
}

mod stale {
    use bruit_antientropy::Compare;
    use bruit_antientropy::Config;

    use bruit_lab::antientropy::stale::*;

    use bruit_rumor::{self as rumor};

    const SETUP: Setup = Setup { nodes: 100, items: 200, gone_ppm: 200_000, churn_ppm: 10_000, cycles: 60, seed: 5 };

    #[test]
    fn stale_knowledge_costs_anti_entropy_more_than_a_rumor() {
        let push = rumor(&rumor::Config::default(), SETUP);
        for compare in [Compare::Full, Compare::Merkle] {
            let seen = antientropy(&Config { compare, ..Config::default() }, SETUP);
            assert!(seen.bytes > 2.0 * push.bytes, "{compare:?}: {seen:?} {push:?}");
            assert!((0.08..0.4).contains(&seen.share), "a fifth are gone: {seen:?}");
        }
        // For ten times as long: the rumor's is what it was, anti-entropy's goes on.
        let long = Setup { cycles: 600, ..SETUP };
        let (push_long, seen) = (rumor(&rumor::Config::default(), long), antientropy(&Config::default(), long));
        assert!(push_long.bytes < 0.2 * push.bytes, "{push_long:?} {push:?}");
        assert!(seen.messages > 0.1, "{seen:?}");
        assert!(seen.residue < 0.05 && push_long.residue > seen.residue, "who came back is served by anti-entropy alone");
    }

    #[test]
    fn nothing_is_wasted_if_all_are_there() {
        let all = Setup { gone_ppm: 0, churn_ppm: 0, ..SETUP };
        let (seen, push) = (antientropy(&Config::default(), all), rumor(&rumor::Config::default(), all));
        assert_eq!((seen.messages, seen.share, seen.residue, push.messages), (0.0, 0.0, 0.0, 0.0));
    }
}
