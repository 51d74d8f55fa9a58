//! Topologies: generated graphs, and experiments on them.

mod edge_list;

use crate::experiment::FAULT_FREE;
use bruit_lab::experiment::{CATALOG, Experiment, Horizon, Latency, Outcome, Runnable, Setup};
use bruit_lab::topology::{EdgeList, Graph, LinkTraffic, Model, Topology};
use std::sync::Arc;

/// Runs `setup` with its default horizon.
fn run(setup: &Setup, experiment: Experiment) -> (Outcome, LinkTraffic) {
    let runnable = Runnable::new(setup, &experiment).expect("valid setup");
    let (outcome, traffic) = Horizon::Adaptive.run_links(&runnable, setup, &experiment, |_, _| {});
    (outcome, traffic.expect("the setup has a topology"))
}

fn setup(text: &str) -> Setup {
    text.parse().expect("valid setup")
}

fn on_file(protocol: &str, path: &str, text: &str) -> Setup {
    let mut setup = setup(protocol);
    setup.set_topology(Topology::File(Arc::new(
        EdgeList::parse(path, text).expect("valid edge list"),
    )));
    setup
}

fn degrees(graph: &Graph) -> Vec<usize> {
    (0..graph.nodes()).map(|node| graph.neighbours(node).len()).collect()
}

#[test]
fn models_are_connected_simple_and_deterministic_at_any_size() {
    for (model, nodes) in Model::ALL
        .into_iter()
        .flat_map(|model| (1..40).chain([997]).map(move |nodes| (model, nodes)))
    {
        let graph = model.generate(nodes, 3);
        assert_eq!(graph.components().sizes, [nodes], "{model:?}");
        assert_eq!(graph, model.generate(nodes, 3));
        let edges: Vec<_> = graph.edges().collect();
        assert!(edges.is_sorted_by(|a, b| a < b), "{model:?} {nodes}");
        assert_eq!(2 * edges.len(), degrees(&graph).iter().sum::<usize>(), "{model:?} {nodes}");
    }
}

#[test]
fn models_have_their_published_shapes() {
    assert_eq!(degrees(&Model::Ring.generate(5, 1)), [2; 5]);
    assert_eq!(degrees(&Model::Grid.generate(9, 1)), [2, 3, 2, 3, 4, 3, 2, 3, 2]);
    assert_eq!(degrees(&Model::Grid.generate(7, 1)), [2, 3, 2, 3, 3, 2, 1]);
    assert!((2150..2250).contains(&Model::SmallWorld.generate(1000, 1).links()));
    // Barabási and Albert: the fraction of nodes with degree k is 2m(m + 1) / k(k + 1)(k + 2), a
    // half for k = m = 2.
    let scale_free = degrees(&Model::ScaleFree.generate(10_000, 1));
    assert!(scale_free.iter().filter(|degree| **degree == 2).count().abs_diff(5_000) < 200);
    assert!(scale_free.iter().any(|degree| *degree > 100));
    for model in [Model::SmallWorld, Model::ScaleFree] {
        assert_ne!(model.generate(100, 1), model.generate(100, 2));
    }
}

#[test]
fn the_memory_estimate_follows_the_size_of_the_graph() {
    for model in Model::ALL {
        let actual = 4 * 10_000 + 16 * model.generate(10_000, 1).links() as u64;
        assert!(
            Topology::Model(model).bytes_per_run(10_000).abs_diff(actual) < actual / 50,
            "{model:?}"
        );
    }
}

#[test]
fn spreading_time_is_linear_on_a_ring_and_a_square_root_on_a_grid() {
    let time = |topology: &str, nodes: u32| {
        let setup = setup(&format!("push:stop=linked,topology={topology}"));
        let outcomes = (0..3).map(|run_number| {
            run(&setup, Experiment { nodes, seed: run_number * u64::from(nodes), ..FAULT_FREE }).0
        });
        outcomes
            .inspect(|outcome| assert_eq!(outcome.residue, 0.0))
            .map(|outcome| outcome.last)
            .sum::<f64>()
    };
    let exponent = |topology, nodes| {
        libm::log(time(topology, 16 * nodes) / time(topology, nodes)) / libm::log(16.0)
    };
    let (ring, grid) = (exponent("ring", 32), exponent("grid", 144));
    assert!((ring - 1.0).abs() < 0.1 && (grid - 0.5).abs() < 0.1, "ring: n^{ring}, grid: n^{grid}");
}

#[test]
fn default_horizon_covers_long_paths_hubs_loss_and_diffusion() {
    let star: String = (1..300).map(|leaf| format!("0 {leaf}\n")).collect();
    for (setup, nodes, loss_ppm) in [
        (setup("push:k=100,topology=ring"), 1000, 0),
        (setup("anti-entropy:topology=ring"), 100, 600_000),
        (setup("push:k=1,sync-every=50,topology=ring"), 100, 0),
        (setup("push-sum:topology=ring"), 100, 0),
        (on_file("anti-entropy:exchange=push", "star", &star), 300, 0),
    ] {
        let (outcome, _) = run(&setup, Experiment { nodes, loss_ppm, ..FAULT_FREE });
        assert!(
            outcome.over && outcome.residue == 0.0 && outcome.cycles > 500,
            "{setup}: {outcome:?}"
        );
    }
}

#[test]
fn every_delivered_message_is_counted_on_one_link() {
    let comparisons = ["full", "recent", "peel-back", "merkle", "sketch"]
        .map(|method| format!("anti-entropy:compare={method},"));
    let others = [
        "push:",
        "pull:connections=1,",
        "push:sync-every=3,",
        "push-sum:",
        "push-pull-averaging:",
        "flow-updating:",
    ];
    for protocol in comparisons.iter().map(String::as_str).chain(others) {
        for latency in [None, Some(Latency::default())] {
            let experiment = Experiment { nodes: 20, latency, ..FAULT_FREE };
            let (outcome, traffic) =
                run(&setup(&format!("{protocol}topology=scale-free")), experiment);
            let total: u64 = traffic.links().map(|link| link.messages).sum();
            assert!(outcome.over && total > 0, "{protocol}");
            assert_eq!(total, (outcome.messages * 20.0).round() as u64, "{protocol}");
            assert_eq!(
                Some(traffic.summary().max),
                traffic.links().map(|link| link.messages).max()
            );
        }
    }
}

#[test]
fn a_run_ends_when_the_item_cannot_leave_its_component() {
    for protocol in ["anti-entropy", "push:stop=linked", "pull:k=20", "push:sync-every=2"] {
        for latency in [None, Some(Latency::default())] {
            let split = on_file(protocol, "split", "a b\nb c\nd e\nf f\n");
            for (seed, reached) in [(0, 3.0), (3, 2.0), (5, 1.0)] {
                let (outcome, _) =
                    run(&split, Experiment { nodes: 6, seed, latency, ..FAULT_FREE });
                assert!(outcome.over && outcome.cycles < 100, "{protocol}: {outcome:?}");
                assert_eq!(outcome.residue, (6.0 - reached) / 6.0, "{protocol}");
            }
        }
    }
    let crash = Some("20%@3".parse().expect("valid crash"));
    let (outcome, _) =
        run(&setup("anti-entropy:topology=ring"), Experiment { crash, ..FAULT_FREE });
    assert!(outcome.over && outcome.residue > 0.5 && outcome.cycles < 100, "{outcome:?}");
}

#[test]
fn a_complete_edge_list_gives_the_results_of_no_topology() {
    let complete: String =
        (0..30).flat_map(|a| (0..a).map(move |b| format!("{a},{b}\n"))).collect();
    let experiment = Experiment { nodes: 30, loss_ppm: 50_000, ..FAULT_FREE };
    for protocol in ["push", "push-pull", "anti-entropy"] {
        let unrestricted = bruit_lab::experiment::run(
            &setup(&format!("{protocol}:topology=complete")),
            &experiment,
            |_| {},
        );
        let (outcome, _) = run(&on_file(protocol, "complete.csv", &complete), experiment);
        assert_eq!(Ok(Outcome { links: None, ..outcome }), unrestricted);
    }
}

#[test]
fn incompatible_protocols_and_options_are_refused_with_the_reason() {
    let refusal = |setup: &Setup, experiment: &Experiment| Runnable::new(setup, experiment).err();
    let on_ring = |name: &str| refusal(&setup(&format!("{name}:topology=ring")), &FAULT_FREE);
    let refused: Vec<&str> =
        CATALOG.iter().map(|entry| entry.name).filter(|name| on_ring(name).is_some()).collect();
    assert_eq!(
        refused,
        ["direct-mail", "tree", "flood", "aggregate", "membership", "events", "endpoint-state"]
    );
    for (message, expected) in [
        (
            on_ring("mail"),
            "direct-mail cannot run on a topology, because its origin sends to every node itself",
        ),
        (
            refusal(&setup("gossip:miss=0.01,topology=grid"), &FAULT_FREE),
            "miss cannot be used with a topology, because",
        ),
        (
            refusal(&setup("push:topology=grid"), &Experiment { churn_ppm: 1, ..FAULT_FREE }),
            "--churn cannot be used",
        ),
        (
            refusal(&on_file("push", "pair.csv", "a,b"), &FAULT_FREE),
            "pair.csv has 2 nodes, but --nodes is 300",
        ),
        (
            refusal(&setup("push:topology=pair.csv"), &FAULT_FREE),
            "unknown topology \"pair.csv\": expected ring, grid",
        ),
    ] {
        assert!(
            message.as_ref().is_some_and(|message| message.starts_with(expected)),
            "{message:?}"
        );
    }
}

#[test]
fn the_command_quotes_the_path_and_identifies_the_graph() {
    let pair = on_file("push", "Jo's net, 100%.csv", "a,b");
    let argument = pair.topology_argument().expect("a topology");
    let checksum = argument.strip_prefix("Jo's net, 100%.csv@").expect("the path is unchanged");
    assert!(FAULT_FREE.command(&pair).starts_with(&format!(
        r"bruit lab run push --topology 'Jo'\''s net, 100%.csv@{checksum}' "
    )));
    assert_eq!(setup(&pair.to_string()).topology_argument(), Some(argument));
    assert_ne!(
        on_file("push", "net", "a,b\nb,c").to_string(),
        on_file("push", "net", "a,b\na,c").to_string()
    );
}
