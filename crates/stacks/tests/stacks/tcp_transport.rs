//! Clusters whose packets travel on links. The campaigns check all invariants in that mode.

use bruit_cluster::{Cluster, MS, Process, SECOND};
use bruit_proto::{Peers, Tags};
use bruit_sim::{Direction, Links};
use bruit_stacks::{Stack, Transport};

fn agents(transport: Transport) -> impl Fn(Process) -> Stack {
    move |mut process| {
        process.tags = transport.announce(&process.tags);
        process.agent(|_| {})
    }
}

fn without_udp(n: u32, links: Links) -> Cluster {
    let mut cluster = Cluster::builder(n).links(links).nodes(agents(Transport::Tcp)).build();
    for i in 0..n {
        cluster.block_udp(i, Direction::Both);
    }
    cluster.start_all(0..n, 0);
    cluster.run(30 * SECOND);
    cluster
}

fn assert_event_reaches_all(cluster: &mut Cluster) {
    let name = format!("at {:?}", cluster.now());
    cluster.send(1, &name);
    cluster.run(300 * MS);
    assert_eq!(cluster.take_receivers(&name).len() as u32, cluster.len());
}

fn assert_healthy(cluster: &Cluster) {
    for i in 0..cluster.len() {
        let swim = cluster.protocol(i).swim();
        assert!(cluster.is_ready(i) && swim.len() == cluster.len() - 1, "{i}");
        assert_eq!(swim.diagnostics().unreachable(), None, "{i}");
    }
}

#[test]
fn idle_agents_stay_healthy_on_few_links() {
    let mut cluster = without_udp(64, Links::default());
    let mut most = [0; 64];
    for _ in 0..70 {
        assert!(cluster.traffic_in(SECOND).bytes() < 64 * 1_600);
        for (i, most) in (0..).zip(&mut most) {
            *most = cluster.node(i).links().max(*most);
        }
    }
    // Once a minute, all members ping the seed.
    assert!(most[1..].iter().all(|links| *links <= 40), "{most:?}");
    assert_healthy(&cluster);
    assert_event_reaches_all(&mut cluster);
    cluster.kill(5);
    let survivors = (0..64).filter(|i| *i != 5);
    cluster.until(survivors, 3 * SECOND, |cluster, i| cluster.protocol(i).swim().len() == 62);
}

#[test]
#[ignore = "takes half a minute"]
fn cold_links_cause_no_false_death() {
    let lossy = Links { loss_ppm: 50_000, ..Links::default() };
    let far = Links { floor_us: 140_000, spread_us: 20_000, ..Links::default() };
    for links in [lossy, far] {
        let mut cluster = without_udp(64, links);
        cluster.run(200 * SECOND);
        assert_eq!(cluster.take_deaths(), 0);
        assert_healthy(&cluster);
    }
}

#[test]
fn transport_changes_one_agent_at_a_time() {
    let mut cluster = Cluster::builder(5).settled();
    for transport in [Transport::Tcp, Transport::Udp] {
        cluster.set_nodes(agents(transport));
        for i in 0..5 {
            cluster.restart(i);
            cluster.run(3 * SECOND);
            assert_healthy(&cluster);
            assert_event_reaches_all(&mut cluster);
        }
        cluster.run(15 * SECOND);
        let packets = cluster.traffic_in(10 * SECOND).packets;
        let links: usize = (0..5).map(|i| cluster.node(i).links()).sum();
        assert_eq!((packets == 0, links > 0), (transport == Transport::Tcp, packets == 0));
    }
}

#[test]
fn new_tags_keep_the_transport() {
    let mut cluster = without_udp(3, Links::default());
    cluster.command(1, |stack, cx| stack.set_tags(cx, Tags::from_iter([("a", "b")]))).unwrap();
    cluster.run(20 * SECOND);
    let tags = cluster.protocol(0).swim().member(bruit_cluster::id(1)).unwrap().record.tags();
    assert_eq!((tags.get("a"), Transport::of(tags)), (Some("b"), Transport::Tcp));
}
