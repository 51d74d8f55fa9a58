//! Copies from another cluster.

use crate::common::{Cluster, del, millis};
use bruit_data_structures::Hlc;
use bruit_kv::{
    Config, CopyOrigin, CopyOutcome, KeyState, PurgeOptions, PurgeStage, Refused, Version,
};
use bruit_proto::{Duration, PeerId, Wall};

const HOUR: Duration = Duration::from_secs(3600);

pub(crate) fn offer(at: Hlc, value: Option<&str>) -> KeyState<'_> {
    let version = CopyOrigin::of_cluster(77).offered(Version { at, by: PeerId(1 << 40) });
    KeyState { version, value: value.map(str::as_bytes), ttl: None, keep: None }
}

fn now(cluster: &mut Cluster, ahead: Duration) -> Hlc {
    cluster.h.turn(1, |_, cx| Hlc::at(Wall(cx.wall.0 + ahead.as_millis() as u64)))
}

pub(crate) fn copy(
    cluster: &mut Cluster,
    i: u32,
    key: &str,
    offer: KeyState,
) -> Result<CopyOutcome, Refused> {
    cluster.h.turn(i, |kv, cx| kv.copy(cx, &[(key, offer)], false)).unwrap().outcomes.remove(0)
}

fn version(cluster: &Cluster, i: u32, key: &str) -> Version {
    cluster.h.site(i).table().key_state(key).unwrap().version
}

#[test]
fn copies_reach_all_replicas_in_any_order_and_survive_a_restart() {
    let mut cluster = Cluster::new(2, 1, 0);
    let old = offer(now(&mut cluster, millis(0)), Some("old"));
    let delete = offer(now(&mut cluster, HOUR), None);
    assert_eq!(copy(&mut cluster, 1, "k", delete), Ok(CopyOutcome::Stored));
    assert_eq!(copy(&mut cluster, 2, "k", old), Ok(CopyOutcome::Stored));
    cluster.h.run(millis(1000));
    cluster.restart(2);
    assert_eq!(copy(&mut cluster, 2, "k", old), Ok(CopyOutcome::Ahead));
    assert_eq!([1, 2].map(|i| version(&cluster, i, "k")), [delete.version; 2]);
    assert_eq!([1, 2].map(|i| cluster.h.site(i).table().fast_clock()), [None; 2]);
}

#[test]
fn two_replicas_undo_an_edit_with_different_versions() {
    let mut cluster = Cluster::new(2, 2, 0);
    let at = now(&mut cluster, millis(0));
    cluster.h.run(millis(1000));
    let edit = cluster.put(1, "k", "edit");
    cluster.h.run(millis(1000));
    for (i, value) in [(1, "a"), (2, "b")] {
        assert_eq!(
            copy(&mut cluster, i, "k", offer(at, Some(value))),
            Ok(CopyOutcome::Overwritten)
        );
    }
    let [first, second] = [1, 2].map(|i| version(&cluster, i, "k"));
    assert!(first != second && first > edit && second > edit);
}

#[test]
fn an_edit_of_a_copy_from_the_future_is_no_sign_of_a_fast_clock() {
    let mut cluster = Cluster::new(2, 6, 0);
    let future = offer(now(&mut cluster, HOUR), Some("copy"));
    copy(&mut cluster, 1, "k", future).unwrap();
    for i in [1, 2] {
        cluster.h.run(millis(1000));
        cluster.put(i, "k", "edit");
    }
    cluster.h.run(millis(1000));
    assert_eq!([1, 2].map(|i| cluster.h.site(i).table().fast_clock()), [None; 2]);
}

#[test]
fn a_tombstone_outlasts_the_values_that_it_hides_at_the_source() {
    let mut cluster = Cluster::new(1, 3, 0);
    let at = now(&mut cluster, millis(0));
    for (key, keep) in [("bounded", Some(HOUR)), ("permanent", None)] {
        let value = KeyState { ttl: Some(millis(500)), keep, ..offer(at, Some("1")) };
        copy(&mut cluster, 1, key, value).unwrap();
    }
    let kept = |cluster: &Cluster| {
        (cluster.h.site(1).table().len(), cluster.h.site(1).table().tombstones())
    };
    cluster.h.run(HOUR);
    assert_eq!(kept(&cluster), (0, 2));
    cluster.h.run(HOUR);
    assert_eq!(kept(&cluster), (0, 1));
}

#[test]
fn a_full_store_refuses_only_the_keys_that_would_grow_it() {
    let config = Config { max: 1 << 20, ..Config::default() };
    let mut cluster = Cluster::starting(1, 4, 0, config);
    cluster.until_converged(millis(20_000)).unwrap();
    cluster.put(1, "large", &"x".repeat((1 << 20) - 200));
    let at = now(&mut cluster, HOUR);
    let offers = [
        ("absent", offer(at, None)),
        ("new", offer(at, Some("1"))),
        ("state/a/b", offer(at, None)),
        ("large", offer(at, None)),
        ("later", offer(at, Some("1"))),
    ];
    let outcomes = cluster.h.turn(1, |kv, cx| kv.copy(cx, &offers, false)).unwrap().outcomes;
    use {CopyOutcome::*, Refused::*};
    assert!(
        matches!(
            outcomes[..],
            [Err(Full(_)), Err(Full(_)), Err(Shared(_)), Ok(Overwritten), Ok(Stored)]
        ),
        "{outcomes:?}"
    );
}

#[test]
fn an_old_copy_is_lifted_above_a_purge_that_is_being_checked() {
    let mut cluster = Cluster::new(2, 5, 0);
    cluster.h.run(millis(1000));
    let old = offer(now(&mut cluster, millis(0)), Some("1"));
    cluster.h.run(millis(1000));
    cluster.put(1, "gone", "1");
    let horizon = cluster.write(1, &[del("gone")]).unwrap().stamp.at;
    cluster.h.run(2 * HOUR);
    let options = PurgeOptions::default().older_than(HOUR);
    cluster.h.turn(1, |kv, cx| kv.purge(cx, options, &[])).unwrap();
    cluster.h.run(millis(200));
    assert_eq!(cluster.h.site(1).lineage().purge_status().unwrap().stage, PurgeStage::Checking);
    for (i, key) in [(1, "a"), (2, "b")] {
        assert_eq!(copy(&mut cluster, i, key, old), Ok(CopyOutcome::Stored));
        assert!(version(&cluster, i, key).at > horizon);
    }
    cluster.h.run(millis(30_000));
    assert_eq!(cluster.h.site(1).lineage().purge_status().unwrap().stage, PurgeStage::Done);
    assert!(cluster.get(2, "a").is_some() && cluster.get(1, "b").is_some());
}
