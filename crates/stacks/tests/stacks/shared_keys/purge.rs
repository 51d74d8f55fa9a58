//! Purges in the full stack: lost members prevent them, and shared keys obey the horizon.

use super::*;
use bruit_stacks::kv::{PurgeError, PurgeOptions, PurgeStage};
use bruit_stacks::swim;

fn options() -> PurgeOptions {
    PurgeOptions::default().without_min_age().older_than(SECOND)
}

impl Network {
    fn purge(&mut self, i: u32, options: PurgeOptions) -> Result<(), PurgeError> {
        self.turn(i, |stack, cx| stack.purge_kv(cx, options)).unwrap()?;
        self.await_purge(i);
        Ok(())
    }

    fn await_purge(&mut self, i: u32) {
        let status = |stack: &Stack| stack.kv().unwrap().lineage().purge_status().unwrap().clone();
        self.run_until(60 * SECOND, |net| status(net.site(i)).is_finished());
        assert_eq!(status(self.site(i)).stage, PurgeStage::Done);
    }

    /// Removes the key `gone` at node 1, and purges its tombstone as if the node had not seen that
    /// another publishes the key.
    fn remove_and_purge(&mut self) {
        self.remove(1, "gone").unwrap();
        self.run(30 * SECOND);
        let started = self.turn(1, |stack, cx| {
            stack.in_kv(cx, |kv, cx| kv.purge(cx, options().force(true), &[]))
        });
        started.unwrap().unwrap();
        self.await_purge(1);
        assert_eq!(self.site(1).kv().unwrap().table().tombstones(), 0);
    }

    /// Runs for a minute, in which `nodes` must never show the key `gone`.
    fn assert_stays_gone(&mut self, nodes: &[u32]) {
        let shows_key = |stack: &Stack| {
            stack.state().unwrap().get_in("bucket", "gone").is_some()
                || matches!(stack.kv().unwrap().get("state/bucket/gone"), Ok(Some(_)))
        };
        let returned =
            self.run_until(60 * SECOND, |net| nodes.iter().any(|i| shows_key(net.site(*i))));
        assert_eq!(returned, None);
    }

    fn lost_keys(&self, i: u32) -> BTreeSet<String> {
        self.site(i).kv().unwrap().table().lost().map(|write| write.key).collect()
    }
}

#[test]
fn lost_member_prevents_a_purge_until_it_is_force_left() {
    fn forgetful(mut process: Process) -> Stack {
        let config =
            swim::Config { tombstone: 300 * SECOND, ..swim::Config::of(swim::Profile::Lan) };
        process.config.swim = config.into();
        kv_node(process)
    }
    let mut cluster = joined(forgetful);
    cluster.kill(4);
    cluster.run(700 * SECOND);
    assert!(cluster.site(1).swim().member(id(4)).is_none(), "the member is no longer listed");
    let refused = Err(PurgeError::LostMembers(vec![id(4)]));
    assert_eq!(cluster.purge(1, options()), refused);

    // Two nodes remember the member from their disks, and the third learns of it from them.
    cluster.kill_all();
    cluster.rejoin(1, forgetful);
    cluster.rejoin(2, forgetful);
    cluster.run(30 * SECOND);
    cluster.restart(3, forgetful(process(3, 9)));
    cluster.join(3, &[1]);
    assert_eq!(cluster.purge(3, options()), Err(PurgeError::NotSynced));
    cluster.run(30 * SECOND);
    for i in 1..=3 {
        assert_eq!(cluster.purge(i, options()), refused, "node {i}");
        assert_eq!(cluster.site(i).lost_members(), ["n4"]);
    }
    assert_eq!(cluster.purge(1, options().force(true)), Ok(()));
    cluster.turn(1, |stack, cx| stack.force_leave(cx, "n4", false)).unwrap();
    cluster.run(5 * SECOND);
    assert_eq!(cluster.purge(2, options()), Ok(()));
}

/// Returns a cluster that has purged the key `gone` while its writer, node 3, was down. Node 4
/// lacks the store, so the writer also has the key in its endpoint state.
fn purged_without_the_writer(make: fn(Process) -> Stack) -> Network {
    let mut cluster =
        joined(|process| if process.host == 4 { stateful(process) } else { make(process) });
    cluster.set(3, "gone", "old").unwrap();
    cluster.set(3, "kept", "old").unwrap();
    cluster.run(5 * SECOND);
    assert_eq!(cluster.published_count(3), 2);
    cluster.kill(3);
    cluster.remove_and_purge();
    // A restart drops the tombstone that endpoint state has cached.
    for i in [1, 2] {
        cluster.rejoin(i, make);
        cluster.assert_stays_gone(&[1, 2]);
    }
    cluster
}

#[test]
fn tombstone_stays_while_a_dead_member_publishes_the_key() {
    let mut cluster =
        joined(|process| if process.host == 4 { stateful(process) } else { kv_node(process) });
    cluster.set(3, "gone", "old").unwrap();
    cluster.set(1, "other", "old").unwrap();
    cluster.run(5 * SECOND);
    cluster.kill(3);
    cluster.remove(1, "gone").unwrap();
    cluster.remove(1, "other").unwrap();
    cluster.run(30 * SECOND);
    cluster.purge(1, options().force(true)).unwrap();
    for i in [1, 2, 4] {
        cluster.rejoin(i, kv_node);
        cluster.assert_stays_gone(&[1, 2]);
        assert_eq!(cluster.site(i).kv().unwrap().table().tombstones(), 1);
        assert_eq!(cluster.lost_keys(i), BTreeSet::new());
    }
}

#[test]
fn returning_writer_withdraws_its_persisted_key() {
    let mut cluster = purged_without_the_writer(kv_node);
    for _ in 0..2 {
        cluster.rejoin(3, kv_node);
        cluster.assert_stays_gone(&[1, 2]);
        assert_eq!((cluster.values("gone"), cluster.values("kept")), (none(), one("old")));
        assert_eq!(cluster.lost_keys(3), ["state/bucket/gone".to_owned()].into());
    }
    cluster.set(3, "gone", "new").unwrap();
    cluster.run(5 * SECOND);
    assert_eq!(cluster.values("gone"), one("new"));
}

#[test]
fn writer_that_returns_without_the_store_does_not_restore_the_key() {
    let mut cluster = purged_without_the_writer(kv_node);
    cluster.rejoin(3, stateful);
    cluster.assert_stays_gone(&[1, 2]);
    assert_eq!(cluster.published_count(3), 2);

    // A new replica gets the published value before it knows of the purge.
    cluster.rejoin(4, kv_node);
    cluster.assert_stays_gone(&[1, 2]);
    cluster.assert_stays_gone(&[4]);
    assert_eq!(cluster.values("kept"), one("old"));
}

#[test]
fn takeover_by_a_member_without_the_store_does_not_restore_the_key() {
    let mut cluster = purged_without_the_writer(kv_node);
    cluster.rejoin(4, |process| {
        let expire = 400 * SECOND;
        let config = state::Config { expire, quarantine: expire, ..state::Config::default() };
        process.library(|parts| parts.state = Some(Arc::new(config)))
    });
    for _ in 0..7 {
        cluster.assert_stays_gone(&[1, 2]);
    }
    let heir = cluster.site(1).state().unwrap().endpoint(id(4)).unwrap();
    assert!(heir.get(&Key::shared("bucket", "gone")).is_some(), "the key was taken over");
}

#[test]
fn stale_replica_stops_mirroring_the_key() {
    let mut cluster = joined(kv_node);
    cluster.set(3, "gone", "old").unwrap();
    cluster.run(SECOND);
    for (a, b) in [(1, 3), (1, 4), (2, 3), (2, 4)] {
        cluster.cut(a, b);
        cluster.cut(b, a);
    }
    cluster.restart(4, stateful(process(4, 9)));
    cluster.join(4, &[3]);
    cluster.remove_and_purge();
    assert_eq!(cluster.value(4, "gone").as_deref(), Some("old"), "the key is mirrored");
    cluster.heal();
    cluster.assert_stays_gone(&[1, 2]);
    assert_eq!(cluster.values("gone"), none());
    assert_eq!(cluster.published_count(3), 0);
}

#[test]
fn write_with_a_clock_behind_the_horizon_is_kept() {
    let mut cluster = joined(kv_node);
    for i in 1..=N {
        cluster.set_clock(i, 86_400 * SECOND);
    }
    cluster.set(1, "gone", "old").unwrap();
    cluster.remove_and_purge();
    cluster.set_clock(2, Duration::ZERO);
    cluster.rejoin(2, kv_node);
    cluster.set(2, "gone", "new").unwrap();
    cluster.run(20 * SECOND);
    assert_eq!(cluster.values("gone"), one("new"));
    assert_eq!(cluster.lost_keys(2), BTreeSet::new());
}
