//! Anti-entropy studies at small sizes.

mod backed {
    use bruit_antientropy::{self as antientropy, Config, Retention};
    use bruit_lab::antientropy::backed::{Backed, Item, Message};
    use bruit_lab::antientropy::{Items, item};
    use bruit_proto::PeerId;
    use bruit_proto::conformance::ConformanceTest;
    use bruit_rumor::{self as rumor, Rumor, Stop};
    use bruit_sim::cycles::{CYCLE, Complete, Cycles};
    use std::sync::Arc;

    /// Creates a node that pushes rumors with a counter of `k` and runs anti-entropy every
    /// `sync_every` cycles.
    fn node(me: PeerId, k: u32, sync_every: u32, redistributes: bool) -> Backed<Rumor<Items>> {
        let config = rumor::Config {
            every: CYCLE,
            stop: Stop::Counter { feedback: true, k },
            ..rumor::Config::default()
        };
        let rumor = Rumor::new(Arc::new(config), Items::new(me, Retention::default()))
            .expect("valid config");
        let backup = Config { every: CYCLE * sync_every, ..Config::default() };
        Backed::new(me, 1, rumor, Arc::new(backup), redistributes)
    }

    /// Section 1.5: with redistribution, an item that anti-entropy finds spreads at the speed of a
    /// rumor.
    #[test]
    fn redistribution_speeds_up_an_item_found_by_anti_entropy() {
        const NODES: u32 = 300;
        let run = |seed: u64, redistributes| {
            let mut cycles = Cycles::new(seed, Complete(NODES), |i| {
                node(PeerId(u64::from(i) + 1), 3, 30, redistributes)
            });
            let new: Item = item(1, 1);
            cycles.command(seed as u32, |node, _| node.store(new.clone()));
            while !cycles.protocols().all(|node| node.has(new.version)) {
                cycles.step();
            }
            (cycles.cycle(), cycles.protocols().map(Backed::found).sum::<u64>())
        };
        for seed in 0..10 {
            let (plain, redistributed) = (run(seed, false), run(seed, true));
            assert_eq!(
                plain.1,
                u64::from(NODES) - 1,
                "without redistribution, only anti-entropy delivers the item"
            );
            assert!(
                redistributed.0 < plain.0 && redistributed.1 < plain.1 / 2,
                "{plain:?} {redistributed:?}"
            );
        }
    }

    #[test]
    fn passes_composition_conformance_tests() {
        let subject = ConformanceTest {
            ids: (1..=4).map(PeerId).collect(),
            make: &|site| node(PeerId(site.into()), 1, 1, true),
            greet: &|site, node: &mut Backed<Rumor<Items>>, cx| {
                node.write(cx, item(site.into(), site.into()))
            },
            arbitrary: &|rng| match rng.below(3) {
                0 => Message::Fast(rumor::Message::Rumor {
                    item: item(u64::from(rng.below(50)), 9),
                    hop: 1,
                }),
                1 => Message::Backup(antientropy::Message::Item(item(u64::from(rng.below(50)), 8))),
                _ => Message::Fast(rumor::Message::Pull),
            },
            timers: 2,
            holds: &|node| node.fast.hot(),
            most: 1024,
        };
        subject.check();
        subject.check_composition();
    }
}

mod growth {
    use bruit_antientropy::Compare;
    use bruit_lab::antientropy::spread::idle_bytes;

    /// A version takes 17 bytes and a checksum message takes 10.
    #[test]
    fn full_exchange_grows_with_the_data_and_checksums_do_not() {
        for items in [100, 1_000, 4_000] {
            let full = idle_bytes(Compare::Full, 8, items, 1);
            assert!(
                (1.0..1.2).contains(&(full / (17.0 * (items + 1) as f64))),
                "{items} items: {full}"
            );
            assert_eq!(idle_bytes(Compare::Merkle, 8, items, 1), 10.0, "{items} items");
        }
    }
}

mod pair {
    use bruit_antientropy::{Compare, Config};
    use bruit_lab::antientropy::pair::*;

    #[test]
    fn every_method_reconciles_at_its_expected_cost() {
        let common = common::<0>(4_000);
        let cost = |compare, differ, age| {
            let setup = Setup { items: 4_000, differ, age, seed: 3, count_items: true };
            let cost = reconcile(&Config { compare, ..Config::default() }, &common, setup);
            assert!(cost.equal, "{compare:?}, {setup:?}: {cost:?}");
            cost
        };
        let recent = Compare::Recent { within: RECENT_WINDOW };
        for compare in [Compare::Full, recent, Compare::PeelBack, Compare::Merkle, Compare::Sketch]
        {
            for age in [Age::Any, Age::Recent] {
                let (few, many) = (cost(compare, 2, age), cost(compare, 200, age));
                assert!(few.bytes < many.bytes, "{compare:?}: {few:?} {many:?}");
            }
        }
        let full = cost(Compare::Full, 2, Age::Any).bytes;
        assert!(
            cost(recent, 2, Age::Recent).bytes < full / 100
                && cost(recent, 2, Age::Any).bytes > full
        );
        assert!(cost(Compare::PeelBack, 2, Age::Recent).bytes < full / 20);
        assert!(cost(Compare::Merkle, 2, Age::Any).bytes < full / 50);
        // More differences than fit into one burst.
        let many = 10_000;
        let bytes = cost(recent, many, Age::Recent).bytes;
        assert!(bytes > 64 << 10 && bytes < 60 * many, "old items should not be listed: {bytes}");
        let none = cost(Compare::Merkle, 0, Age::Any);
        assert_eq!(
            (none.bytes, none.round_trips),
            (10, 0.5),
            "equal replicas should exchange only one checksum"
        );
    }
}

mod spread {
    use bruit_antientropy::{Compare, Config, Exchange};
    use bruit_lab::antientropy::spread::*;
    use bruit_proto::Duration;

    const SETUP: Setup = Setup { nodes: 64, items: 20, loss_ppm: 0, after: 5, seed: 3 };

    #[test]
    fn residue_is_zero_for_every_method_with_and_without_loss() {
        let recent = Compare::Recent { within: Duration::from_secs(60) };
        for compare in [Compare::Full, recent, Compare::PeelBack, Compare::Merkle] {
            for exchange in [Exchange::Push, Exchange::Pull, Exchange::PushPull] {
                let config = Config { compare, exchange, ..Config::default() };
                for loss_ppm in [0, 200_000] {
                    let metrics = run(&config, Setup { loss_ppm, ..SETUP }).expect("valid config");
                    assert_eq!(metrics.residue, 0.0, "{compare:?} {exchange:?}: {metrics:?}");
                    assert!(
                        (3..60).contains(&metrics.last),
                        "{compare:?} {exchange:?}: {metrics:?}"
                    );
                }
            }
        }
    }

    #[test]
    fn exchanges_continue_after_convergence() {
        let metrics = run(&Config::default(), SETUP).expect("valid config");
        // Each node sends its checksum of ten bytes, which needs no reply.
        assert_eq!((metrics.idle_messages, metrics.idle_bytes), (1.0, 10.0));
    }
}

mod stale {
    use bruit_antientropy::{Compare, Config};
    use bruit_lab::antientropy::stale::*;
    use bruit_rumor::{self as rumor};

    const SETUP: Setup =
        Setup { nodes: 100, items: 200, gone_ppm: 200_000, churn_ppm: 10_000, cycles: 60, seed: 5 };

    #[test]
    fn stale_membership_costs_anti_entropy_more_than_a_rumor() {
        let push = rumor(&rumor::Config::default(), SETUP);
        for compare in [Compare::Full, Compare::Merkle] {
            let measured = antientropy(&Config { compare, ..Config::default() }, SETUP);
            assert!(measured.bytes > 2.0 * push.bytes, "{compare:?}: {measured:?} {push:?}");
            assert!(
                (0.08..0.4).contains(&measured.share),
                "waste should reflect that 20 % of the nodes have departed: {measured:?}"
            );
        }
        // In a run ten times as long, the rumor's total waste stays the same while anti-entropy's
        // keeps growing.
        let long = Setup { cycles: 600, ..SETUP };
        let (push_long, measured) =
            (rumor(&rumor::Config::default(), long), antientropy(&Config::default(), long));
        assert!(push_long.bytes < 0.2 * push.bytes, "{push_long:?} {push:?}");
        assert!(measured.messages > 0.1, "{measured:?}");
        assert!(
            measured.residue < 0.05 && push_long.residue > measured.residue,
            "only anti-entropy should reach returning nodes"
        );
    }

    #[test]
    fn nothing_is_wasted_without_departures() {
        let all = Setup { gone_ppm: 0, churn_ppm: 0, ..SETUP };
        let (measured, push) =
            (antientropy(&Config::default(), all), rumor(&rumor::Config::default(), all));
        assert_eq!(
            (measured.messages, measured.share, measured.residue, push.messages),
            (0.0, 0.0, 0.0, 0.0)
        );
    }
}
