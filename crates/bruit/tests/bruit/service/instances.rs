//! Several instances on a node, and their selection.

use super::simulated::{current, lossy, observe, secs, settle, web_cluster};
use super::web;
use crate::effort;
use crate::network::start;
use bruit::Node;
use bruit::service::{Address, Selector, Service, Status};
use bruit::testkit::{Cluster, simulate};

fn instance(id: &str, port: u16) -> Service {
    Service::new("web", port).unwrap().with_id(id).unwrap()
}

/// Returns the service and id of the instances of node 0, as node `i` lists them.
fn listed(cluster: &mut Cluster, i: u32) -> Vec<String> {
    let catalog = cluster.node(i).services().catalog().unwrap();
    let own = catalog.iter().filter(|instance| instance.node()["node-".len()..].parse() == Ok(0));
    let mut all: Vec<String> =
        own.map(|instance| format!("{} {}", instance.service(), instance.id())).collect();
    all.sort();
    all
}

#[test]
fn changes_and_restarts_show_neither_a_gap_nor_a_duplicate() {
    for seed in effort::sample(0..4) {
        let mut cluster = Cluster::new(3).seed(seed).links(lossy(10)).services();
        cluster.set_initial_services(0, [web()]);
        settle(&mut cluster, 0..3, &current([0]));
        let assert_steady = |cluster: &mut Cluster| {
            observe(cluster, secs(4), 2, |cluster| {
                assert_eq!(
                    listed(cluster, 1).iter().filter(|one| *one == "web web").count(),
                    1,
                    "seed {seed}"
                );
            });
        };
        cluster.node(0).services().register(instance("web-2", 2)).unwrap();
        assert_steady(&mut cluster);
        assert_eq!(listed(&mut cluster, 1), ["web web", "web web-2"], "seed {seed}");
        assert_eq!(cluster.node(0).services().deregister("web-2"), Ok(true));
        assert_steady(&mut cluster);
        for service in
            [web().with_weight(5).unwrap(), web(), web().with_address("10.1.0.7").unwrap()]
        {
            cluster.set_initial_services(0, [service]);
            cluster.restart(0);
            assert_steady(&mut cluster);
        }
        assert_eq!(listed(&mut cluster, 1), ["web web"], "seed {seed}");
    }
}

#[test]
fn an_id_can_move_to_another_service() {
    let mut cluster = web_cluster(2, 1);
    cluster
        .node(0)
        .services()
        .register(Service::new("api", 1).unwrap().with_id("web").unwrap())
        .unwrap();
    cluster.wait_for(|cluster| listed(cluster, 1) == ["api web"]).expect("the instance moves");
    assert_eq!(cluster.node(0).services().deregister("web"), Ok(true));
    cluster.wait_for(|cluster| listed(cluster, 1).is_empty()).expect("the instance goes");
}

#[test]
fn large_instances_fit_before_and_after_a_restart() {
    const COUNT: usize = 64;
    let large = |i: usize| {
        let service = Service::new(&format!("s{i:02}"), 80)
            .unwrap()
            .with_tag("padding", "x".repeat(377))
            .unwrap();
        service
            .with_meta("padding", "x".repeat(203))
            .unwrap()
            .with_status(Status::Failing)
            .with_reason(&"r".repeat(63))
    };
    let mut cluster = Cluster::new(2).services();
    settle(&mut cluster, 0..2, &current([]));
    for i in 0..COUNT {
        cluster.node(0).services().register(large(i)).unwrap();
    }
    cluster.wait_for(|cluster| listed(cluster, 1).len() == COUNT).expect("all instances spread");
    cluster.set_initial_services(0, (0..COUNT).map(large));
    cluster.restart(0);
    observe(&mut cluster, secs(15), 10, |cluster| assert_eq!(listed(cluster, 1).len(), COUNT));
}

#[test]
fn selection_prefers_the_own_zone_and_falls_back() {
    simulate(1, async |network| {
        let canary = instance("canary", 2)
            .with_tag("canary", "")
            .unwrap()
            .with_address("Canary.example.org")
            .unwrap();
        let stable = web().with_tag("version", "1").unwrap();
        let a = start(&network, "a", |node| node.tag("zone", "east").service(stable.clone())).await;
        let _b = start(&network, "b", |node| {
            node.tag("zone", "west").service(stable.clone()).service(canary)
        })
        .await;
        let mut watch = a.services().watch_selected(Selector::new("web"));
        while !watch.next().await.unwrap().is_ok_and(|all| all.instances().len() == 3) {}

        let ids = |node: &Node, selector: Selector| -> Vec<String> {
            let selected = node.services().select(selector).unwrap();
            selected
                .instances()
                .iter()
                .map(|instance| format!("{}/{}", instance.node(), instance.id()))
                .collect()
        };
        let near = || Selector::new("web").prefer_zone(true);
        assert_eq!(ids(&a, Selector::new("web").tag("VERSION=1")), ["a/web", "b/web"]);
        assert!(ids(&a, Selector::new("web").tag("version")).is_empty());
        assert!(ids(&a, Selector::new("web").tag("version=1").tag("canary")).is_empty());
        assert_eq!(ids(&a, near()), ["a/web"]);
        assert_eq!(ids(&a, near().tag("canary")), ["b/canary"]);
        a.services().register(stable.with_status(Status::Failing)).await.unwrap();
        assert_eq!(ids(&a, near()), ["b/canary", "b/web"]);

        let selected = a.services().select(near()).unwrap();
        assert_eq!(selected.instances()[0].host(), Address::Name("canary.example.org".into()));
        assert_eq!(a.services().resolve("web").unwrap().instances(), &selected.instances()[1..]);
    });
}
