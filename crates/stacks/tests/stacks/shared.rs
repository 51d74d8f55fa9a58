//! Shared keys of endpoint state live in the database, and whoever has none sees the same.
#![cfg(feature = "state")]

use bruit_kit::Schema;
use bruit_proto::harness::{Harness, Links};
use bruit_proto::{Duration, PeerId, Record, Restored, Rng, Tags};
use bruit_stacks::beside::Event;
use bruit_stacks::kv::{self, Kv};
use bruit_stacks::state::{self, Key, NotRemoved, Refused};
use bruit_stacks::{CoreConfig, Full, FullEvent, history};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const N: u32 = 4;

type Disk = BTreeMap<Vec<u8>, Vec<u8>>;

fn id(site: u32) -> PeerId {
    record(site, 1).id()
}

fn record(site: u32, session: u64) -> Arc<Record> {
    let at = format!("10.0.0.{site}:7946").parse().unwrap();
    Arc::new(Record::new(&format!("n{site}"), session, vec![at], Tags::default()).unwrap())
}

/// As agents of 0.1.0: endpoint state and no database.
fn old(site: u32, session: u64, disk: &Disk) -> Full {
    with(state::Config::default(), site, session, disk)
}

fn with(config: state::Config, site: u32, session: u64, disk: &Disk) -> Full {
    let restored = Restored::new(disk.clone());
    let full = Full::full(session, CoreConfig::default(), history::Config::default(), record(site, session), &restored);
    full.with_state(Arc::new(config), &restored)
}

fn new(site: u32, session: u64, disk: &Disk) -> Full {
    and_kv(old(site, session, disk), disk)
}

fn and_kv(full: Full, disk: &Disk) -> Full {
    let kv = Kv::new(full.swim().me().id(), Arc::default(), Full::take_kv(&mut Restored::new(disk.clone()))).unwrap();
    full.with_kv(kv, Box::new(|_| {}))
}

struct Cluster(Harness<Full>);

impl Cluster {
    /// Nodes that have joined, and taken the time to see that all have the database.
    fn of(make: impl Fn(u32) -> Full) -> Cluster {
        let mut site = 0;
        let mut net = Harness::with_ids((1..=N).map(id).collect(), 1, Links::default(), |_| {
            site += 1;
            make(site)
        });
        for i in 2..=N {
            net.turn(i, |full, cx| full.join(cx, &[PeerId::contact(1)]));
        }
        net.run(Duration::from_secs(15));
        Cluster(net)
    }

    fn run(&mut self, secs: u64) {
        self.0.run(Duration::from_secs(secs));
    }

    fn set(&mut self, i: u32, key: &str, value: &str) -> Result<u64, Refused> {
        self.0.turn(i, |full, cx| full.in_also(cx, |state, cx| state.set_in(cx, "bucket", key, value))).unwrap()
    }

    fn put(&mut self, i: u32, key: &str, value: &str) -> Result<kv::Accepted, kv::Refused> {
        let order = kv::Order { key: key.into(), value: Some(value.into()), ttl: None, only_if: None };
        self.0.turn(i, |full, cx| full.write(cx, &[order], None)).unwrap()
    }

    fn remove(&mut self, i: u32, key: &str) -> Result<(), NotRemoved> {
        self.0.turn(i, |full, cx| full.in_also(cx, |state, cx| state.remove_in(cx, "bucket", key))).unwrap()
    }

    fn shown(&self, i: u32, key: &str) -> Option<String> {
        let shown = self.0.site(i).state().unwrap().get_in("bucket", key)?;
        Some(shown.value.value.to_string())
    }

    /// What the nodes that run show of a key: one thing, if they agree.
    fn all(&self, key: &str) -> BTreeSet<Option<String>> {
        (1..=N).filter(|i| self.0.is_up(*i)).map(|i| self.shown(i, key)).collect()
    }

    /// Who says something of the whole cluster in its endpoint state.
    fn says(&self, i: u32) -> usize {
        let state = self.0.site(i).state().unwrap();
        state.endpoint(id(i)).unwrap().values().filter(|value| value.0.is_shared()).count()
    }

    fn restart(&mut self, i: u32, make: fn(u32, u64, &Disk) -> Full) {
        let disk = self.0.disk(i).clone();
        self.0.restart(i, make(i, 100 + u64::from(i) + self.0.now().0, &disk));
        let to = if i == 1 { 2 } else { 1 };
        self.0.turn(i, |full, cx| full.join(cx, &[PeerId::contact(to)]));
    }
}

fn one(value: &str) -> BTreeSet<Option<String>> {
    BTreeSet::from([Some(value.to_owned())])
}

fn none() -> BTreeSet<Option<String>> {
    BTreeSet::from([None])
}

#[test]
fn what_is_shared_is_in_the_database_alone_and_outlives_its_writer() {
    // Whoever is silent for a minute is forgotten.
    let minute = Duration::from_secs(60);
    let config = state::Config { expire: minute, quarantine: minute, ..state::Config::default() };
    let mut all = Cluster::of(|i| and_kv(with(config.clone(), i, i.into(), &Disk::new()), &Disk::new()));
    all.set(2, "n_val", "3").unwrap();
    all.run(1);
    all.0.events(1);
    all.set(3, "n_val", "5").unwrap();
    all.set(3, "owner", "ops").unwrap();
    all.run(1);
    assert_eq!((all.all("n_val"), all.all("owner")), (one("5"), one("ops")));
    let told = |event: &FullEvent| matches!(event, Event::Also(state::Event::Changed { key, .. }) if key.is_shared());
    assert_eq!(all.0.events(1).iter().filter(|event| told(event)).count(), 2, "each is told once");
    all.set(3, "owner", "ops").unwrap();
    all.run(1);
    assert!(!all.0.events(1).iter().any(told), "the same is no change");
    assert_eq!((1..=N).map(|i| all.says(i)).sum::<usize>(), 0);
    let row = all.0.site(1).kv().unwrap().get("state/bucket/n_val").unwrap().cloned();
    assert_eq!(row.map(|row| (row.value().to_vec(), row.stamp().by)), Some((b"5".to_vec(), id(3))));
    all.0.turn(3, Full::leave);
    all.run(2);
    all.0.kill(3);
    all.run(200);
    assert!(all.0.site(1).state().unwrap().endpoint(id(3)).is_none(), "it is forgotten");
    assert_eq!((all.all("n_val"), all.all("owner")), (one("5"), one("ops")));
}

#[test]
fn anybody_removes_a_key_and_it_stays_removed() {
    let mut all = Cluster::of(|i| new(i, i.into(), &Disk::new()));
    all.set(2, "n_val", "3").unwrap();
    all.run(1);
    all.0.kill(2);
    assert_eq!(all.remove(4, "n_val"), Ok(()));
    assert_eq!(all.remove(4, "n_val"), Err(NotRemoved::Unknown(Key::shared("bucket", "n_val"))));
    all.run(1);
    assert_eq!(all.all("n_val"), none());
    all.restart(2, new);
    all.run(20);
    assert_eq!(all.all("n_val"), none(), "its writer brings nothing back");
    all.set(1, "n_val", "4").unwrap();
    all.run(1);
    assert_eq!(all.all("n_val"), one("4"));
}

#[test]
fn a_member_without_the_database_sees_and_says_the_same() {
    let mut all = Cluster::of(|i| if i == 4 { old(4, 4, &Disk::new()) } else { new(i, i.into(), &Disk::new()) });
    all.set(1, "n_val", "3").unwrap();
    all.set(4, "owner", "ops").unwrap();
    all.run(5);
    assert_eq!((all.all("n_val"), all.all("owner")), (one("3"), one("ops")));
    let row = |all: &Cluster, i| all.0.site(i).kv().unwrap().get("state/bucket/owner").unwrap().is_some();
    assert!((1..4).all(|i| row(&all, i)), "what it says is in the database");
    assert_eq!(all.remove(2, "owner"), Err(NotRemoved::Elsewhere { key: Key::shared("bucket", "owner"), writer: id(4) }));
    assert_eq!(all.remove(2, "n_val"), Ok(()), "whoever says it takes it back");
    all.run(5);
    assert_eq!(all.all("n_val"), none());
    all.set(2, "n_val", "4").unwrap();
    all.restart(4, new);
    all.run(40);
    assert_eq!((all.all("n_val"), all.all("owner")), (one("4"), one("ops")));
    assert_eq!((1..=N).map(|i| all.says(i)).sum::<usize>(), 0, "all have it now");
}

#[test]
fn an_old_member_that_comes_later_hears_what_the_dead_wrote() {
    let mut all = Cluster::of(|i| new(i, i.into(), &Disk::new()));
    all.0.kill(4);
    all.set(2, "n_val", "3").unwrap();
    all.set(3, "owner", "ops").unwrap();
    all.run(1);
    all.0.kill(2);
    all.run(20);
    all.0.restart(4, old(4, 9, &Disk::new()));
    all.0.turn(4, |full, cx| full.join(cx, &[PeerId::contact(1)]));
    all.run(10);
    assert_eq!((all.all("n_val"), all.all("owner")), (one("3"), one("ops")));
    assert_eq!((1..=3).filter(|i| all.0.is_up(*i)).map(|i| all.says(i)).sum::<usize>(), 2, "each is said by one");
}

#[test]
fn what_a_directory_without_the_database_has_moves_there() {
    let mut all = Cluster::of(|i| old(i, i.into(), &Disk::new()));
    all.set(2, "n_val", "3").unwrap();
    all.run(5);
    (1..=N).for_each(|i| all.0.kill(i));
    all.restart(2, new);
    assert_eq!(all.shown(2, "n_val").as_deref(), Some("3"), "at once");
    [1, 3, 4].into_iter().for_each(|i| all.restart(i, new));
    all.run(60);
    assert_eq!((all.all("n_val"), all.says(2)), (one("3"), 0));
    (1..=N).for_each(|i| all.0.kill(i));
    (1..=N).for_each(|i| all.restart(i, new));
    all.run(5);
    assert_eq!(all.all("n_val"), one("3"));
}

#[test]
fn a_value_that_breaks_its_schema_is_shown_by_nobody_who_has_it() {
    let mut all = Cluster::of(|i| new(i, i.into(), &Disk::new()));
    all.set(1, "n_val", "3").unwrap();
    all.run(1);
    let schemas = BTreeMap::from([(Key::shared("bucket", "n_val"), Schema::Int { min: 1, max: 9, max_change_per_s: None })]);
    let set = |all: &mut Cluster, i| {
        let schemas = schemas.clone();
        all.0.turn(i, |full, cx| full.in_also(cx, |state, _| state.set_schemas(schemas)));
    };
    [1, 2].into_iter().for_each(|i| set(&mut all, i));
    assert!(matches!(all.set(2, "n_val", "70"), Err(Refused::Schema { .. })));
    assert!(matches!(all.put(2, "state/bucket/n_val", "70"), Err(kv::Refused::Shared(_))));
    all.put(2, "state/bucket/n_val", "4").unwrap();
    all.run(1);
    assert_eq!(all.all("n_val"), one("4"), "the database's word is the cluster's");
    all.set(1, "n_val", "3").unwrap();
    all.run(1);
    all.set(3, "n_val", "70").unwrap();
    all.run(2);
    assert_eq!([1, 2, 3, 4].map(|i| all.shown(i, "n_val").unwrap()), ["3", "3", "70", "70"]);
    set(&mut all, 4);
    let reset = all.0.turn(4, |full, cx| full.in_also(cx, |state, cx| state.reset(cx, "bucket"))).unwrap();
    assert_eq!((reset, all.shown(4, "n_val")), (Ok(1), None));
    all.set(4, "n_val", "5").unwrap();
    all.run(2);
    assert_eq!(all.all("n_val"), one("5"));
}

#[test]
fn clusters_with_shared_keys_that_join_merge_them() {
    let mut all = Cluster::of(|i| new(i, i.into(), &Disk::new()));
    let ours = |i: u32| i <= 2;
    for (a, b) in [(1, 3), (1, 4), (2, 3), (2, 4)] {
        all.0.cut(a, b);
    }
    all.set(1, "n_val", "3").unwrap();
    all.run(70);
    all.set(3, "n_val", "5").unwrap();
    all.set(3, "owner", "ops").unwrap();
    all.run(5);
    assert!((1..=N).all(|i| all.shown(i, "n_val").as_deref() == Some(if ours(i) { "3" } else { "5" })));
    all.0.heal();
    all.0.turn(1, |full, cx| full.join(cx, &[PeerId::contact(3)]));
    all.run(10);
    assert_eq!((all.all("n_val"), all.all("owner")), (one("5"), one("ops")));
}

/// Two databases that are kept apart have the shared keys in common.
#[test]
fn databases_written_apart_still_show_the_same_shared_keys() {
    let mut all = Cluster::of(|i| new(i, i.into(), &Disk::new()));
    all.0.kill(4);
    (1..4).for_each(|i| all.0.cut(4, i));
    all.put(1, "a", "x").unwrap();
    all.0.restart(4, new(4, 77, &Disk::new()));
    all.run(5);
    all.put(4, "a", "y").unwrap();
    all.set(4, "n_val", "9").unwrap();
    all.run(70);
    all.0.heal();
    all.0.turn(4, |full, cx| full.join(cx, &[PeerId::contact(1)]));
    all.run(15);
    assert_eq!(all.0.site(4).kv().unwrap().apart().count(), 3);
    assert_eq!(all.all("n_val"), one("9"));
    all.set(1, "n_val", "8").unwrap();
    all.run(10);
    assert_eq!(all.all("n_val"), one("8"));
}

/// What was last done to each key holds everywhere in the end, whoever had the database meanwhile and whoever was away.
fn live(seed: u64) {
    let mut dice = Rng::seeded(seed);
    let mut has_it = [true; N as usize].map(|_| dice.below(3) > 0);
    let mut all =
        Cluster::of(|i| if has_it[i as usize - 1] { new(i, i.into(), &Disk::new()) } else { old(i, i.into(), &Disk::new()) });
    let keys = ["a", "b", "c"];
    let mut last: BTreeMap<&str, Option<String>> = BTreeMap::new();
    for step in 0..40 {
        let (i, key) = (1 + dice.below(N), keys[dice.below(3) as usize]);
        match dice.below(10) {
            0 if all.0.is_up(i) => all.0.kill(i),
            0 | 1 if !all.0.is_up(i) => {
                has_it[i as usize - 1] |= dice.below(2) == 0;
                all.restart(i, if has_it[i as usize - 1] { new } else { old });
            }
            2 => all.0.cut(i, 1 + dice.below(N)),
            3 => all.0.heal(),
            4 | 5 if all.0.is_up(i) && has_it[i as usize - 1] => {
                // Who has not heard of a member without the database since its start cannot know what that one says.
                let knows_all = all.0.site(i).state().unwrap().nodes().filter(|node| !node.1.is_blank()).count() == N as usize;
                if (knows_all || has_it == [true; N as usize]) && all.remove(i, key).is_ok() {
                    last.insert(key, None);
                }
            }
            _ if all.0.is_up(i) => {
                all.set(i, key, &step.to_string()).expect("there is room");
                last.insert(key, Some(step.to_string()));
            }
            _ => {}
        }
        all.0.run(Duration::from_millis(2_000 + u64::from(dice.below(8_000))));
    }
    all.0.heal();
    for i in 1..=N {
        if !all.0.is_up(i) {
            all.restart(i, if has_it[i as usize - 1] { new } else { old });
        } else if i > 1 {
            all.0.turn(i, |full, cx| full.join(cx, &[PeerId::contact(1)]));
        }
    }
    all.run(90);
    for (key, value) in last {
        assert_eq!(all.all(key), BTreeSet::from([value]), "{key}, seed {seed}, {has_it:?}");
    }
    if has_it == [true; N as usize] {
        assert_eq!((1..=N).map(|i| all.says(i)).sum::<usize>(), 0, "seed {seed}");
    }
}

#[test]
fn in_random_lives_the_last_word_holds() {
    (0..60).for_each(live);
}

/// Programs built against earlier releases can run the store without endpoint state, and so cannot announce it.
#[test]
fn a_replica_without_endpoint_state_shares_the_database() {
    let stateless = |site| {
        let full = Full::full(1, CoreConfig::default(), history::Config::default(), record(site, 1), &Restored::default());
        and_kv(full, &Disk::new())
    };
    let mut cluster = Cluster::of(|site| if site == N { stateless(site) } else { new(site, 1, &Disk::new()) });
    cluster.put(1, "a", "1").unwrap();
    cluster.put(N, "b", "1").unwrap();
    cluster.run(1);
    assert!((1..=N).all(|i| cluster.0.site(i).kv().unwrap().base().len() == 2));
}
