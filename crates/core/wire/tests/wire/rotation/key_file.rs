//! How the key file and the stored keys combine.

use super::{id, restarted, ring, steps};
use bruit_wire::rotation::{Change, Keys, MAX_REPLACED, Proposal};

const OLD: u32 = 1;
const ROTATED: u32 = 2;
const FRESH: u32 = 3;

/// Returns a member with the key file `[OLD]`, after this many steps of a rotation.
fn after(count: usize) -> Keys {
    let mut keys = Keys::new(&ring(&[OLD]));
    steps(1, ROTATED)[..count].iter().for_each(|step| assert!(keys.apply(step)));
    keys
}

/// Restarts the member with each key file in turn, and compares the keys that result.
#[track_caller]
fn assert_merges(mut keys: Keys, cases: &[(&[u32], &[u32])]) {
    for (file, expected) in cases {
        keys = restarted(&keys, &ring(file));
        assert_eq!(keys.status().keys, ring(expected).ids().collect::<Vec<_>>(), "{file:?}");
    }
}

#[test]
fn an_unchanged_file_undoes_no_step() {
    assert_merges(after(1), &[(&[OLD], &[OLD, ROTATED])]);
    assert_merges(after(2), &[(&[OLD], &[ROTATED, OLD])]);
    assert_merges(after(3), &[(&[OLD], &[ROTATED])]);
    assert_eq!((after(2).retired_in_file(), after(3).retired_in_file()), (vec![], vec![id(OLD)]));
}

#[test]
fn an_updated_file_applies_and_its_rollback_revives_nothing() {
    let cases: [(&[u32], &[u32]); 3] =
        [(&[ROTATED], &[ROTATED]), (&[OLD], &[ROTATED]), (&[OLD, ROTATED], &[ROTATED])];
    assert_merges(after(2), &cases);
    assert_merges(after(3), &cases);
}

#[test]
fn the_procedure_by_files_removes_a_key_that_is_only_stored() {
    assert_merges(
        after(3),
        &[
            (&[OLD, FRESH], &[ROTATED, FRESH]),
            (&[FRESH, OLD], &[FRESH, ROTATED]),
            (&[FRESH], &[FRESH]),
        ],
    );
    assert_merges(
        after(2),
        &[
            (&[OLD, FRESH], &[ROTATED, OLD, FRESH]),
            (&[FRESH, OLD], &[FRESH, ROTATED, OLD]),
            (&[FRESH], &[FRESH]),
        ],
    );
    assert_eq!(restarted(&after(2), &ring(&[FRESH])).status().proposal, None);
}

#[test]
fn without_a_rotation_the_file_alone_counts() {
    assert_merges(
        after(0),
        &[(&[FRESH, OLD], &[FRESH, OLD]), (&[FRESH], &[FRESH]), (&[OLD], &[OLD])],
    );
    assert!(!after(0).has_rotated() && after(1).has_rotated());
}

#[test]
fn a_key_from_the_file_is_never_exported() {
    let mut keys = restarted(&after(3), &ring(&[OLD, FRESH]));
    assert!(keys.export(id(ROTATED)).is_some());
    keys.apply(&Change::Use { proposal: Proposal { epoch: 2, key: id(FRESH) }, is_decided: true });
    steps(3, FRESH).iter().for_each(|step| _ = keys.apply(step));
    assert_eq!(keys.status().keys, [id(FRESH)]);
    assert!(keys.export(id(FRESH)).is_none());
}

#[test]
fn the_retired_ids_are_bounded_and_always_cover_the_file() {
    let mut keys = after(3);
    for epoch in 2..2 * MAX_REPLACED as u32 {
        steps(epoch, 100 + epoch).iter().for_each(|step| assert!(keys.apply(step)));
    }
    assert!(keys.encode().len() < 3000);
    assert_merges(keys, &[(&[OLD, FRESH], &[99 + 2 * MAX_REPLACED as u32, FRESH])]);
}

#[test]
fn ids_that_others_have_retired_count_as_retired_within_the_bound() {
    let mut keys = Keys::new(&ring(&[ROTATED]));
    steps(2, FRESH).iter().for_each(|step| assert!(keys.apply(step)));
    keys.learn_retired(&[OLD, OLD, ROTATED, FRESH].map(id));
    assert_eq!(keys.retired(), [OLD, ROTATED].map(id));
    assert_merges(keys.clone(), &[(&[OLD], &[FRESH])]);
    keys.learn_retired(&(100..100 + MAX_REPLACED as u32).map(id).collect::<Vec<_>>());
    assert!(
        keys.retired().len() == MAX_REPLACED && keys.retired().ends_with(&[OLD, ROTATED].map(id))
    );
}
