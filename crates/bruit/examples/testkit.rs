//! Tests an application in the simulator. The application treats the live member with the smallest
//! name as the leader. Its logic performs no I/O, so it can take its events from `Node::events` in
//! production and from `Cluster::events` here.
//!
//! `cargo run -p bruit --features testkit --example testkit`

use bruit::Event;
use bruit::testkit::{Cluster, converged};
use std::collections::BTreeSet;
use std::time::Duration;

/// The application under test.
struct Follower {
    alive: BTreeSet<String>,
}

impl Follower {
    fn new(me: &str) -> Follower {
        Follower { alive: [me.to_owned()].into() }
    }

    fn apply(&mut self, event: &Event) {
        match event {
            Event::Up(member) => {
                self.alive.insert(member.record.name().into());
            }
            Event::Down(member) | Event::Left(member) => {
                self.alive.remove(member.record.name());
            }
            _ => {}
        }
    }

    fn leader(&self) -> &str {
        self.alive.first().expect("the local node is always in the set")
    }
}

/// Passes the new events to each follower, and returns the leader that each has chosen.
fn leaders(cluster: &mut Cluster, program: &mut [Follower]) -> Vec<String> {
    for (i, follower) in program.iter_mut().enumerate() {
        for event in cluster.events(i as u32).iter() {
            follower.apply(event);
        }
    }
    program.iter().map(|follower| follower.leader().to_owned()).collect()
}

fn main() {
    let mut cluster = Cluster::new(5).seed(7);
    let mut program: Vec<Follower> =
        (0..5).map(|i| Follower::new(&format!("node-{i:03}"))).collect();

    let took = cluster.run_until(converged).expect("the cluster converges");
    println!("converged after {took:?}");
    assert_eq!(leaders(&mut cluster, &mut program), ["node-000"; 5]);

    cluster.partition(&[0, 1]);
    cluster.run(Duration::from_secs(60));
    let split = leaders(&mut cluster, &mut program);
    println!("leaders during the partition: {split:?}");
    assert_eq!(split, ["node-000", "node-000", "node-002", "node-002", "node-002"]);

    cluster.heal();
    let took = cluster.run_until(converged).expect("the cluster converges again");
    println!("healed and converged after {took:?}");
    assert_eq!(leaders(&mut cluster, &mut program), ["node-000"; 5]);
}
