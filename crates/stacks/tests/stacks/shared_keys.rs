//! Tests of shared keys: they are held in the key-value store, and nodes without the store see the
//! same values.

mod purge;

use crate::effort;
use crate::harness::{Network, id, process, stateful};
use bruit_cluster::{Process, SECOND};
use bruit_data_structures::Schema;
use bruit_proto::{Duration, Rng};
use bruit_stacks::state::{self, Key, NotRemoved, Refused};
use bruit_stacks::{Event, Stack, kv};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const N: u32 = 4;

fn kv_node(process: Process) -> Stack {
    replica(&process, Some(state::Config::default()))
}

fn replica(process: &Process, state: Option<state::Config>) -> Stack {
    process.library(|parts| {
        parts.state = state.map(Arc::new);
        parts.kv = Some(process.replica());
    })
}

/// Returns a cluster that has run long enough to detect which members have the store.
fn joined(make: impl Fn(Process) -> Stack) -> Network {
    Network::joined(N, 15 * SECOND, make)
}

impl Network {
    fn set(&mut self, i: u32, key: &str, value: &str) -> Result<u64, Refused> {
        self.turn(i, |stack, cx| {
            stack.in_state(cx, |state, cx| state.set_in(cx, "bucket", key, value))
        })
        .unwrap()
    }

    fn put(&mut self, i: u32, key: &str, value: &str) -> Result<kv::Accepted, kv::Refused> {
        let mutation =
            kv::Mutation { key: key.into(), value: Some(value.into()), ttl: None, only_if: None };
        self.turn(i, |stack, cx| stack.write(cx, &[mutation], None)).unwrap()
    }

    fn remove(&mut self, i: u32, key: &str) -> Result<(), NotRemoved> {
        self.turn(i, |stack, cx| stack.in_state(cx, |state, cx| state.remove_in(cx, "bucket", key)))
            .unwrap()
    }

    fn value(&self, i: u32, key: &str) -> Option<String> {
        let shared = self.site(i).state().unwrap().get_in("bucket", key)?;
        Some(shared.value.value.to_string())
    }

    /// Returns the distinct values of a key at the running nodes. The set has one element if they
    /// agree.
    fn values(&self, key: &str) -> BTreeSet<Option<String>> {
        (1..=N).filter(|i| self.is_up(*i)).map(|i| self.value(i, key)).collect()
    }

    /// Returns the number of shared keys that node `i` publishes in its endpoint state.
    fn published_count(&self, i: u32) -> usize {
        let state = self.site(i).state().unwrap();
        state.endpoint(id(i)).unwrap().values().filter(|value| value.0.is_shared()).count()
    }

    /// Restarts node `i` from its disk, and joins it through another node.
    fn rejoin(&mut self, i: u32, make: fn(Process) -> Stack) {
        let session = 100 + u64::from(i) + self.now().0;
        self.restore(i, session, make);
        self.join(i, &[if i == 1 { 2 } else { 1 }]);
    }
}

fn one(value: &str) -> BTreeSet<Option<String>> {
    BTreeSet::from([Some(value.to_owned())])
}

fn none() -> BTreeSet<Option<String>> {
    BTreeSet::from([None])
}

#[test]
fn shared_keys_are_held_only_in_the_store_and_outlive_their_writer() {
    // A node is dropped after a minute of silence.
    let minute = Duration::from_secs(60);
    let config = state::Config { expire: minute, quarantine: minute, ..state::Config::default() };
    let mut cluster = joined(|process| replica(&process, Some(config.clone())));
    cluster.set(2, "n_val", "3").unwrap();
    cluster.run(SECOND);
    cluster.events(1);
    cluster.set(3, "n_val", "5").unwrap();
    cluster.set(3, "owner", "ops").unwrap();
    cluster.run(SECOND);
    assert_eq!((cluster.values("n_val"), cluster.values("owner")), (one("5"), one("ops")));
    let is_shared_change = |event: &Event| match event {
        Event::State(state::Event::Changed { key, .. }) => key.is_shared(),
        _ => false,
    };
    assert_eq!(
        cluster.events(1).iter().filter(|event| is_shared_change(event)).count(),
        2,
        "each change is reported once"
    );
    cluster.set(3, "owner", "ops").unwrap();
    cluster.run(SECOND);
    assert!(
        !cluster.events(1).iter().any(is_shared_change),
        "rewriting the same value is not a change"
    );
    assert_eq!((1..=N).map(|i| cluster.published_count(i)).sum::<usize>(), 0);
    let row = cluster.site(1).kv().unwrap().get("state/bucket/n_val").unwrap().cloned();
    assert_eq!(
        row.map(|row| (row.value().to_vec(), row.version().by)),
        Some((b"5".to_vec(), id(3)))
    );
    cluster.turn(3, Stack::leave);
    cluster.run(2 * SECOND);
    cluster.kill(3);
    cluster.run(200 * SECOND);
    assert!(cluster.site(1).state().unwrap().endpoint(id(3)).is_none(), "the writer has expired");
    assert_eq!((cluster.values("n_val"), cluster.values("owner")), (one("5"), one("ops")));
}

#[test]
fn any_node_can_remove_a_key_permanently() {
    let mut cluster = joined(kv_node);
    cluster.set(2, "n_val", "3").unwrap();
    cluster.run(SECOND);
    cluster.kill(2);
    assert_eq!(cluster.remove(4, "n_val"), Ok(()));
    assert_eq!(
        cluster.remove(4, "n_val"),
        Err(NotRemoved::Unknown(Key::shared("bucket", "n_val")))
    );
    cluster.run(SECOND);
    assert_eq!(cluster.values("n_val"), none());
    cluster.rejoin(2, kv_node);
    cluster.run(20 * SECOND);
    assert_eq!(cluster.values("n_val"), none(), "the writer's restart does not restore the key");
    cluster.set(1, "n_val", "4").unwrap();
    cluster.run(SECOND);
    assert_eq!(cluster.values("n_val"), one("4"));
}

#[test]
fn member_without_the_store_reads_and_writes_shared_keys() {
    let mut cluster =
        joined(|process| if process.host == 4 { stateful(process) } else { kv_node(process) });
    cluster.set(1, "n_val", "3").unwrap();
    cluster.set(4, "owner", "ops").unwrap();
    cluster.run(5 * SECOND);
    assert_eq!((cluster.values("n_val"), cluster.values("owner")), (one("3"), one("ops")));
    let row = |cluster: &Network, i| {
        cluster.site(i).kv().unwrap().get("state/bucket/owner").unwrap().is_some()
    };
    assert!((1..4).all(|i| row(&cluster, i)), "the old member's write is in the store");
    assert_eq!(
        cluster.remove(2, "owner"),
        Err(NotRemoved::Elsewhere { key: Key::shared("bucket", "owner"), writer: id(4) })
    );
    assert_eq!(cluster.remove(2, "n_val"), Ok(()), "the node that publishes the key withdraws it");
    cluster.run(5 * SECOND);
    assert_eq!(cluster.values("n_val"), none());
    cluster.set(2, "n_val", "4").unwrap();
    cluster.rejoin(4, kv_node);
    cluster.run(40 * SECOND);
    assert_eq!((cluster.values("n_val"), cluster.values("owner")), (one("4"), one("ops")));
    assert_eq!(
        (1..=N).map(|i| cluster.published_count(i)).sum::<usize>(),
        0,
        "all members now have the store"
    );
}

#[test]
fn late_legacy_member_receives_keys_of_dead_writers() {
    let mut cluster = joined(kv_node);
    cluster.kill(4);
    cluster.set(2, "n_val", "3").unwrap();
    cluster.set(3, "owner", "ops").unwrap();
    cluster.run(SECOND);
    cluster.kill(2);
    cluster.run(20 * SECOND);
    cluster.restart(4, stateful(process(4, 9)));
    cluster.join(4, &[1]);
    cluster.run(10 * SECOND);
    assert_eq!((cluster.values("n_val"), cluster.values("owner")), (one("3"), one("ops")));
    assert_eq!(
        (1..=3).filter(|i| cluster.is_up(*i)).map(|i| cluster.published_count(i)).sum::<usize>(),
        2,
        "each key has one publisher"
    );
}

#[test]
fn persisted_shared_keys_migrate_to_the_store() {
    let mut cluster = joined(stateful);
    cluster.set(2, "n_val", "3").unwrap();
    cluster.run(5 * SECOND);
    cluster.kill_all();
    cluster.rejoin(2, kv_node);
    assert_eq!(cluster.value(2, "n_val").as_deref(), Some("3"), "the value is visible immediately");
    [1, 3, 4].into_iter().for_each(|i| cluster.rejoin(i, kv_node));
    cluster.run(60 * SECOND);
    assert_eq!((cluster.values("n_val"), cluster.published_count(2)), (one("3"), 0));
    cluster.kill_all();
    (1..=N).for_each(|i| cluster.rejoin(i, kv_node));
    cluster.run(5 * SECOND);
    assert_eq!(cluster.values("n_val"), one("3"));
}

#[test]
fn nodes_with_a_schema_hide_values_that_violate_it() {
    let mut cluster = joined(kv_node);
    cluster.set(1, "n_val", "3").unwrap();
    cluster.run(SECOND);
    let schemas = BTreeMap::from([(
        Key::shared("bucket", "n_val"),
        Schema::Int { min: 1, max: 9, max_change_per_s: None },
    )]);
    let set = |cluster: &mut Network, i| {
        let schemas = schemas.clone();
        cluster.turn(i, |stack, cx| stack.in_state(cx, |state, _| state.set_schemas(schemas)));
    };
    [1, 2].into_iter().for_each(|i| set(&mut cluster, i));
    assert!(matches!(cluster.set(2, "n_val", "70"), Err(Refused::Schema { .. })));
    assert!(matches!(cluster.put(2, "state/bucket/n_val", "70"), Err(kv::Refused::Shared(_))));
    cluster.put(2, "state/bucket/n_val", "4").unwrap();
    cluster.run(SECOND);
    assert_eq!(cluster.values("n_val"), one("4"), "a write to the store changes the shared key");
    cluster.set(1, "n_val", "3").unwrap();
    cluster.run(SECOND);
    cluster.set(3, "n_val", "70").unwrap();
    cluster.run(2 * SECOND);
    assert_eq!([1, 2, 3, 4].map(|i| cluster.value(i, "n_val").unwrap()), ["3", "3", "70", "70"]);
    set(&mut cluster, 4);
    let reset = cluster
        .turn(4, |stack, cx| stack.in_state(cx, |state, cx| state.reset(cx, "bucket")))
        .unwrap();
    assert_eq!((reset, cluster.value(4, "n_val")), (Ok(1), None));
    cluster.set(4, "n_val", "5").unwrap();
    cluster.run(2 * SECOND);
    assert_eq!(cluster.values("n_val"), one("5"));
}

#[test]
fn shared_keys_merge_after_a_partition() {
    let mut cluster = joined(kv_node);
    let ours = |i: u32| i <= 2;
    for (a, b) in [(1, 3), (1, 4), (2, 3), (2, 4)] {
        cluster.cut(a, b);
    }
    cluster.set(1, "n_val", "3").unwrap();
    cluster.run(70 * SECOND);
    cluster.set(3, "n_val", "5").unwrap();
    cluster.set(3, "owner", "ops").unwrap();
    cluster.run(5 * SECOND);
    assert!(
        (1..=N)
            .all(|i| cluster.value(i, "n_val").as_deref() == Some(if ours(i) { "3" } else { "5" }))
    );
    cluster.heal();
    cluster.join(1, &[3]);
    cluster.run(10 * SECOND);
    assert_eq!((cluster.values("n_val"), cluster.values("owner")), (one("5"), one("ops")));
}

/// Databases that were created independently do not merge, but their nodes still agree on shared
/// keys.
#[test]
fn independently_created_databases_agree_on_shared_keys() {
    let mut cluster = joined(kv_node);
    cluster.kill(4);
    (1..4).for_each(|i| cluster.cut(4, i));
    cluster.put(1, "a", "x").unwrap();
    cluster.restart(4, kv_node(process(4, 77)));
    cluster.run(5 * SECOND);
    cluster.put(4, "a", "y").unwrap();
    cluster.set(4, "n_val", "9").unwrap();
    cluster.run(70 * SECOND);
    cluster.heal();
    cluster.join(4, &[1]);
    cluster.run(15 * SECOND);
    assert_eq!(cluster.site(4).kv().unwrap().links().conflicting_peers().count(), 3);
    assert_eq!(cluster.values("n_val"), one("9"));
    cluster.set(1, "n_val", "8").unwrap();
    cluster.run(10 * SECOND);
    assert_eq!(cluster.values("n_val"), one("8"));
}

/// Runs random writes, crashes, partitions and upgrades, and checks that all nodes converge on the
/// last write to each key.
fn run_random_scenario(seed: u64) {
    let mut rng = Rng::seeded(seed);
    let mut has_kv = [true; N as usize].map(|_| rng.below(3) > 0);
    let mut cluster = joined(|process| {
        if has_kv[process.host as usize - 1] { kv_node(process) } else { stateful(process) }
    });
    let keys = ["a", "b", "c"];
    let mut last: BTreeMap<&str, Option<String>> = BTreeMap::new();
    for step in 0..40 {
        let (i, key) = (1 + rng.below(N), keys[rng.below(3) as usize]);
        match rng.below(10) {
            0 if cluster.is_up(i) => cluster.kill(i),
            0 | 1 if !cluster.is_up(i) => {
                has_kv[i as usize - 1] |= rng.below(2) == 0;
                cluster.rejoin(i, if has_kv[i as usize - 1] { kv_node } else { stateful });
            }
            2 => cluster.cut(i, 1 + rng.below(N)),
            3 => cluster.heal(),
            4 | 5 if cluster.is_up(i) && has_kv[i as usize - 1] => {
                // A node that has not received the state of a member without the store cannot know
                // which keys that member publishes.
                let knows_all = cluster
                    .site(i)
                    .state()
                    .unwrap()
                    .nodes()
                    .filter(|node| !node.1.is_blank())
                    .count()
                    == N as usize;
                if (knows_all || has_kv == [true; N as usize]) && cluster.remove(i, key).is_ok() {
                    last.insert(key, None);
                }
            }
            _ if cluster.is_up(i) => {
                cluster.set(i, key, &step.to_string()).expect("the write is within the limits");
                last.insert(key, Some(step.to_string()));
            }
            _ => {}
        }
        cluster.run(Duration::from_millis(2_000 + u64::from(rng.below(8_000))));
    }
    cluster.heal();
    for i in 1..=N {
        if !cluster.is_up(i) {
            cluster.rejoin(i, if has_kv[i as usize - 1] { kv_node } else { stateful });
        } else if i > 1 {
            cluster.join(i, &[1]);
        }
    }
    cluster.run(90 * SECOND);
    for (key, value) in last {
        assert_eq!(cluster.values(key), BTreeSet::from([value]), "{key}, seed {seed}, {has_kv:?}");
    }
    if has_kv == [true; N as usize] {
        assert_eq!((1..=N).map(|i| cluster.published_count(i)).sum::<usize>(), 0, "seed {seed}");
    }
}

#[test]
fn last_write_wins_in_random_scenarios() {
    for seed in effort::sample(0..60) {
        run_random_scenario(seed);
    }
}

/// A stack can run the store without endpoint state, and so cannot announce it.
#[test]
fn a_replica_without_endpoint_state_shares_the_database() {
    let mut cluster =
        joined(
            |process| {
                if process.host == N { replica(&process, None) } else { kv_node(process) }
            },
        );
    cluster.put(1, "a", "1").unwrap();
    cluster.put(N, "b", "1").unwrap();
    cluster.run(SECOND);
    assert!((1..=N).all(|i| cluster.site(i).kv().unwrap().table().len() == 2));
}
