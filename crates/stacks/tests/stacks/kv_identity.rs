//! The database outlives the machines of its cluster: joiners that bring a database along, and the
//! leave of the last copy.

use crate::cluster::world::{self, Hosts};
use crate::cluster::{MS, SECOND};
use bruit_proto::{Duration, Reader, Restored, Wire};
use bruit_sim::{World, name};
use bruit_stacks::Stack;
use bruit_stacks::kv::{self, Ack, Awaiting, Kv, Mutation, Refused, SyncState};
use bruit_stacks::lifecycle::{
    self, DEFAULT_HANDOVER_TIMEOUT, Departure, Phase, Seed, SeedAddress,
};
use bruit_stacks::parts::KvPart;
use std::cell::Cell;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

/// The host on which images are built.
const BUILDER: u32 = 30;
/// The time after which a database no longer merges automatically.
const AGEING: Duration = Duration::from_secs(70);
const TOMBSTONE_TIME: Duration = Duration::from_secs(600);

/// What the smoke test of an image has left in its database.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Image {
    Empty,
    Tombstone,
    Value,
}

struct Fleet {
    world: World<Stack>,
    has_seeds: Rc<Cell<bool>>,
    /// Whether the next processes find their log as an earlier release has written it.
    has_old_log: Rc<Cell<bool>>,
}

fn as_old_log(restored: Restored) -> Restored {
    let rows = restored.into_rows().map(|(key, mut value)| {
        if key == b"o" {
            value.truncate(kv::Origin::decode(&mut Reader::new(&value)).unwrap().size());
        }
        (key, value)
    });
    Restored::new(rows.collect())
}

impl Fleet {
    /// Returns a fleet whose first `size` hosts form a cluster with an empty database.
    fn empty(size: u32, seed: u64) -> Fleet {
        let has_seeds = Rc::new(Cell::new(false));
        let has_old_log = Rc::new(Cell::new(false));
        let next_has_seeds = Rc::clone(&has_seeds);
        let next_has_old_log = Rc::clone(&has_old_log);
        let world = Hosts::plaintext(BUILDER + 1, seed).build(move |mut process| {
            Arc::make_mut(&mut process.config.swim).tombstone = TOMBSTONE_TIME;
            let mut config = lifecycle::Config::default();
            config.has_seeds = next_has_seeds.get();
            config.may_be_seed = true;
            let log = Stack::take_kv(&mut process.restored);
            let log = if next_has_old_log.get() { as_old_log(log) } else { log };
            let me = bruit_sim::id(process.index);
            let kv = KvPart::restore(me, Default::default(), config.has_seeds, log);
            process.agent(config, |parts| parts.kv = Some(kv))
        });
        let mut fleet = Fleet { world, has_seeds, has_old_log };
        fleet.form(0..size);
        fleet
    }

    /// Returns a fleet whose cluster has an established database with the key `k`.
    fn new(size: u32, seed: u64) -> Fleet {
        let mut fleet = Fleet::empty(size, seed);
        fleet.write(0, "k", Some("precious"));
        fleet.world.run(AGEING);
        fleet
    }

    fn form(&mut self, nodes: Range<u32>) {
        for node in nodes.clone() {
            self.start(node, nodes.start..nodes.start + 1);
        }
        self.wait(nodes);
    }

    fn start(&mut self, node: u32, seeds: Range<u32>) {
        let hosts: Vec<u32> = seeds.filter(|host| *host != node).collect();
        self.has_seeds.set(!hosts.is_empty());
        self.world.start(node);
        let mut seed = Seed { is_complete: true, ..Seed::default() };
        for host in hosts {
            seed.others.push(SeedAddress {
                contact: self.world.contact(node, host),
                address: self.world.address(host),
            });
        }
        if !seed.others.is_empty() {
            self.world.command(node, |stack, cx| stack.report_seeds(cx, &[seed]));
        }
    }

    fn start_copy(&mut self, node: u32, source: u32, seeds: Range<u32>) {
        *self.world.disk(node) = self.world.disk(source).clone();
        self.start(node, seeds);
    }

    /// Builds an image whose smoke test uses the same key as the cluster.
    fn build(&mut self, image: Image) {
        self.form(BUILDER..BUILDER + 1);
        if image != Image::Empty {
            self.write(BUILDER, "k", Some("smoke"));
        }
        if image == Image::Tombstone {
            self.write(BUILDER, "k", None);
        }
        assert!(self.leave(BUILDER..BUILDER + 1));
        self.world.run(AGEING);
    }

    fn kv(&self, node: u32) -> &Kv {
        self.world.protocol(node).kv().unwrap()
    }

    fn get(&self, node: u32, key: &str) -> Option<&str> {
        self.kv(node).get(key).unwrap().map(|row| std::str::from_utf8(row.value()).unwrap())
    }

    fn write(&mut self, node: u32, key: &str, value: Option<&str>) {
        let mutation =
            Mutation { key: key.into(), value: value.map(Into::into), ttl: None, only_if: None };
        self.world
            .command(node, |stack, cx| {
                stack.write(cx, &[mutation], Some(Ack { nodes: 2, within: SECOND }))
            })
            .unwrap()
            .unwrap();
        self.world.run(SECOND);
    }

    fn is_ready(&self, node: u32) -> bool {
        self.world.protocol(node).readiness(self.world.monotonic(node)).is_ok()
    }

    fn awaiting(&self, node: u32) -> Option<Awaiting> {
        self.kv(node).sync_status(self.world.monotonic(node)).awaiting
    }

    #[track_caller]
    fn wait(&mut self, nodes: Range<u32>) {
        let deadline = self.world.now() + 30 * SECOND;
        while let Some(node) = nodes.clone().find(|node| !self.is_ready(*node)) {
            assert!(
                self.world.now() < deadline,
                "n{node} is {} and waits for {:?}",
                self.kv(node).state(),
                self.awaiting(node)
            );
            self.world.run(MS);
        }
    }

    /// Checks throughout twenty seconds that some nodes are ready, and others are not.
    #[track_caller]
    fn watch(&mut self, ready: Range<u32>, unready: Range<u32>) {
        for _ in 0..4000 {
            assert_eq!(
                ready.clone().find(|node| !self.is_ready(*node)),
                None,
                "a member is not ready"
            );
            assert_eq!(
                unready.clone().find(|node| self.is_ready(*node)),
                None,
                "a stray node is ready"
            );
            self.world.run(5 * MS);
        }
    }

    /// Makes the nodes leave together, and stops those that succeed. Returns whether all have.
    fn leave(&mut self, nodes: Range<u32>) -> bool {
        for node in nodes.clone() {
            let request = Departure {
                handover: Some(DEFAULT_HANDOVER_TIMEOUT),
                stays_on_failure: true,
                requester: "test".into(),
            };
            self.world.command(node, |stack, cx| stack.depart(cx, request));
        }
        let has_ended = |world: &mut World<Stack>| {
            for node in nodes.clone() {
                if world.is_up(node)
                    && world.protocol(node).lifecycle().status().phase == Phase::Left
                {
                    world.stop(node);
                }
            }
            nodes.clone().all(|node| {
                !world.is_up(node)
                    || !world.protocol(node).lifecycle().status().phase.is_departing()
            })
        };
        world::until(&mut self.world, 10 * MS, 30 * SECOND, has_ended).expect("a leave ends");
        nodes.into_iter().all(|node| !self.world.is_up(node))
    }

    fn force_leave(&mut self, node: u32, members: Range<u32>) {
        for member in members {
            self.world
                .command(node, |stack, cx| stack.force_leave(cx, &name(member), false))
                .unwrap();
        }
    }

    fn merge(&mut self, node: u32) {
        self.world.command(node, |stack, cx| stack.merge_kv(cx));
        self.world.run(20 * SECOND);
    }
}

#[test]
fn a_rolling_replacement_from_an_image_without_values_keeps_the_database() {
    for image in [Image::Empty, Image::Tombstone] {
        for has_old_log in [false, true] {
            let mut fleet = Fleet::new(3, 1);
            fleet.build(image);
            fleet.has_old_log.set(has_old_log);
            for old in 0..3 {
                let new = old + 3;
                fleet.start_copy(new, BUILDER, old..new);
                assert_eq!(fleet.kv(new).get("k"), Err(Refused::ReplicaUnavailable));
                fleet.wait(new..new + 1);
                assert_eq!(fleet.get(new, "k"), Some("precious"));
                assert!(fleet.leave(old..old + 1));
            }
            fleet.world.run(10 * SECOND);
            assert!(
                (3..6).all(|node| fleet.get(node, "k") == Some("precious")
                    && fleet.kv(node).lost().len() == 0)
            );
        }
    }
}

#[test]
fn a_crash_while_an_image_gives_way_neither_serves_nor_spreads_its_tombstones() {
    let mut fleet = Fleet::new(2, 2);
    fleet.build(Image::Tombstone);
    for node in 2..14 {
        fleet.start_copy(node, BUILDER, 0..2);
        world::until(&mut fleet.world, MS / 4, 10 * SECOND, |world| {
            world.protocol(node).kv().unwrap().id() != 0
        })
        .unwrap();
        fleet.world.run(MS / 2 * (node - 2));
        fleet.world.kill(node);
        fleet.start(node, 0..2);
        assert_ne!(fleet.kv(node).get("k"), Ok(None));
        fleet.wait(node..node + 1);
        assert!(fleet.leave(node..node + 1));
        assert_eq!(fleet.get(0, "k"), Some("precious"));
    }
}

#[test]
fn a_database_without_values_resumes_only_under_its_own_name() {
    let mut fleet = Fleet::new(1, 3);
    fleet.write(0, "k", None);
    let id = fleet.kv(0).id();
    for _ in 0..2 {
        fleet.world.kill(0);
        fleet.start(0, 0..0);
        fleet.world.run(SECOND);
        assert_eq!(fleet.kv(0).state(), SyncState::Discovering);
    }
    fleet.start_copy(1, 0, 0..0);
    fleet.wait(0..2);
    assert_eq!((fleet.kv(0).id(), fleet.kv(0).table().tombstones()), (id, 1));
    assert_ne!(fleet.kv(1).id(), id);
}

#[test]
fn databases_without_values_give_way_after_they_have_served() {
    for is_called in [false, true] {
        let mut fleet = Fleet::new(2, 4);
        fleet.build(Image::Tombstone);
        fleet.start_copy(2, BUILDER, 2..4);
        fleet.start_copy(3, BUILDER, 2..4);
        fleet.start(BUILDER, 0..0);
        fleet.world.run(AGEING);
        for node in [2, BUILDER] {
            assert!(fleet.is_ready(node));
            if is_called {
                world::join(&mut fleet.world, 0, node)
            } else {
                world::join(&mut fleet.world, node, 0)
            }
            fleet.watch(0..2, 0..0);
        }
        assert!([0, 1, 2, 3, BUILDER].iter().all(|node| fleet.get(*node, "k") == Some("precious")));
    }
}

#[test]
fn machines_from_an_image_with_values_are_not_ready_until_a_merge() {
    for (seed, (size, end)) in (0..).zip([(1, 2), (1, 4), (3, 4), (3, 6), (2, 14), (2, 5)]) {
        let mut fleet = Fleet::new(size, seed);
        fleet.build(Image::Value);
        fleet.has_old_log.set(seed == 5);
        for node in size..end {
            fleet.start_copy(node, BUILDER, 0..end);
        }
        fleet.has_old_log.set(false);
        fleet.watch(0..size, size..end);
        assert!((size..end).all(|node| fleet.awaiting(node) == Some(Awaiting::Merge)));

        // Restarts change neither side, and nodes that join through a stray one get the cluster's
        // database.
        for node in [0, size] {
            fleet.world.kill(node);
            fleet.start(node, 0..end);
            fleet.watch(0..0, size..end);
        }
        fleet.start(end, size..end);
        fleet.start_copy(end + 1, 0, size..end);
        fleet.watch(0..size, size..end);
        fleet.wait(end..end + 2);
        assert_eq!(fleet.get(end, "k"), Some("precious"));

        fleet.merge(if seed % 2 == 0 { 0 } else { size });
        fleet.wait(0..end + 2);
        assert!((0..end + 2).all(|node| fleet.kv(node).id() == fleet.kv(0).id()));
    }
}

#[test]
fn an_older_image_displaces_neither_a_young_nor_an_empty_database() {
    for has_value in [false, true] {
        let mut fleet = Fleet::empty(0, 5);
        fleet.build(Image::Value);
        fleet.form(0..3);
        if has_value {
            fleet.write(0, "k", Some("precious"));
        }
        let id = fleet.kv(0).id();
        fleet.start_copy(3, BUILDER, 0..3);
        fleet.watch(0..3, 0..0);
        assert_eq!(fleet.kv(0).id(), id);
        assert_eq!(fleet.get(0, "k"), Some(if has_value { "precious" } else { "smoke" }));
        assert_eq!(fleet.is_ready(3), !has_value);
    }
}

#[test]
fn a_cluster_forms_from_an_image_with_values() {
    let mut fleet = Fleet::empty(0, 6);
    fleet.build(Image::Value);
    fleet.start_copy(0, BUILDER, 0..3);
    fleet.start_copy(1, BUILDER, 0..3);
    fleet.start(2, 0..3);
    fleet.wait(0..3);
    assert_eq!(fleet.get(2, "k"), Some("smoke"));
    fleet.write(2, "k", Some("precious"));
    fleet.world.kill(1);
    fleet.world.run(AGEING);
    fleet.start_copy(3, BUILDER, 0..3);
    fleet.wait(3..4);
    assert_eq!(fleet.get(3, "k"), Some("precious"));
}

#[test]
fn a_single_node_that_joins_with_its_own_values_is_not_ready() {
    for size in [1, 3] {
        for restarts in [false, true] {
            let mut fleet = Fleet::new(size, 7);
            fleet.form(3..4);
            fleet.write(3, "own", Some("1"));
            fleet.world.run(AGEING);
            if restarts {
                fleet.world.kill(3);
                fleet.start(3, 0..1);
            } else {
                world::join(&mut fleet.world, 3, 0);
                fleet.world.run(50 * MS);
            }
            fleet.watch(0..size, 3..4);
            fleet.merge(3);
            assert!(fleet.is_ready(3) && fleet.get(0, "own").is_some());
        }
    }
}

#[test]
fn the_clone_of_another_clusters_member_is_not_ready() {
    let mut fleet = Fleet::new(2, 8);
    fleet.form(10..12);
    fleet.write(10, "k", Some("staging"));
    assert!(fleet.leave(10..11) && fleet.leave(11..12));
    fleet.world.run(AGEING);
    fleet.start_copy(2, 11, 0..4);
    fleet.start_copy(3, 11, 0..4);
    fleet.watch(0..2, 2..4);
}

#[test]
fn stray_nodes_do_not_inherit_the_cluster() {
    let mut fleet = Fleet::new(2, 9);
    fleet.build(Image::Value);
    fleet.start_copy(2, BUILDER, 0..4);
    fleet.start_copy(3, BUILDER, 0..4);
    fleet.watch(0..2, 2..4);
    assert!(fleet.leave(0..1));
    assert!(!fleet.leave(1..2));
    fleet.world.kill(1);
    fleet.world.run(2 * TOMBSTONE_TIME);
    fleet.world.kill(2);
    fleet.start(2, 0..4);
    fleet.watch(0..0, 2..4);
    assert_eq!(fleet.awaiting(2), Some(Awaiting::FailedMembers));
    fleet.force_leave(2, 1..2);
    fleet.wait(2..4);
}

/// Returns a cluster of three, whose last member has failed before a write that the other two have
/// stored.
fn with_outdated_member(seed: u64) -> Fleet {
    let mut fleet = Fleet::new(3, seed);
    fleet.world.kill(2);
    fleet.write(0, "late", Some("1"));
    fleet.world.run(AGEING);
    fleet
}

#[test]
fn two_members_cannot_leave_with_a_write_that_the_dead_third_lacks() {
    for is_simultaneous in [false, true] {
        let mut fleet = with_outdated_member(10);
        if is_simultaneous {
            assert!(!fleet.leave(0..2));
        } else {
            assert!(fleet.leave(0..1) && !fleet.leave(1..2));
        }
        let last = u32::from(fleet.world.is_up(1));
        fleet.world.kill(last);
        fleet.start(last, 0..3);
        assert!(!fleet.leave(last..last + 1), "a restart changes nothing");
        fleet.start(2, 0..3);
        fleet.wait(2..3);
        assert!(fleet.leave(last..last + 1));
        assert_eq!(fleet.get(2, "late"), Some("1"));
    }
}

#[test]
fn the_last_copy_waits_for_a_dead_member_that_it_never_met_however_old() {
    for age in [Duration::ZERO, 2 * TOMBSTONE_TIME] {
        let mut fleet = with_outdated_member(11);
        fleet.world.run(age);
        fleet.start(3, 0..2);
        fleet.wait(3..4);
        assert!(fleet.leave(0..2));
        assert!(!fleet.leave(3..4));
        fleet.force_leave(3, 2..3);
        assert!(fleet.leave(3..4));
    }
}

#[test]
fn the_last_copy_waits_for_a_replica_that_is_still_copying() {
    let mut fleet = Fleet::new(1, 12);
    fleet.world.disk(1).set_full(true);
    fleet.start(1, 0..1);
    fleet.world.run(5 * MS);
    assert!(!fleet.leave(0..1));
    fleet.world.disk(1).set_full(false);
    assert!(fleet.leave(0..1));
    assert_eq!(fleet.get(1, "k"), Some("precious"));
}

#[test]
fn a_healthy_cluster_shuts_down_in_turn_or_at_once() {
    for (seed, size) in (0..).zip([1, 2, 3, 3, 5, 5, 12, 24]) {
        let mut fleet = Fleet::empty(size, seed);
        fleet.write(0, "k", Some("precious"));
        assert!(fleet.leave(0..size), "{size} nodes at once");
        fleet.form(0..size);
        fleet.world.run(10 * SECOND);
        assert!((0..size).all(|node| fleet.leave(node..node + 1)), "{size} nodes in turn");
    }
}

#[test]
fn the_mutants_switch_the_rules_off() {
    let mut fleet = with_outdated_member(13);
    fleet.build(Image::Value);
    bruit_proto::plant("joiner with a stray database is ready");
    fleet.start_copy(3, BUILDER, 0..2);
    fleet.wait(3..4);
    bruit_proto::plant("last copy leaves while a replica lacks its data");
    assert!(fleet.leave(0..1) && fleet.leave(1..2));
    bruit_proto::plant("");
}
