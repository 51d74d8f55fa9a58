//! Durability of a table under torn writes, bit flips, a full medium and long sequences of changes.

use crate::effort;
use bruit_disk_log::{Damage, MAGIC, MIN_COMPACTION_SIZE, Memory, Rows, Table};
use bruit_proto::{Batch, Rng};

fn batch(rng: &mut Rng, keys: u32) -> Batch {
    let change = |rng: &mut Rng| {
        let key = format!("key-{}", rng.below(keys)).into_bytes();
        (key, (rng.below(3) > 0).then(|| vec![rng.below(256) as u8; rng.below(40) as usize]))
    };
    (0..1 + rng.below(4)).map(|_| change(rng)).collect()
}

pub(crate) fn apply(rows: &mut Rows, batch: &Batch) {
    for (key, value) in batch {
        match value {
            Some(value) => drop(rows.insert(key.clone(), value.clone())),
            None => drop(rows.remove(key)),
        }
    }
}

fn fresh() -> Table<Memory> {
    Table::open(Memory::default()).unwrap().0
}

/// Returns a table with this many random batches, and a snapshot of its rows before the first batch
/// and after each one.
fn populated(batches: u32) -> (Table<Memory>, Vec<Rows>) {
    let (mut table, mut rng, mut snapshots) = (fresh(), Rng::seeded(3), vec![Rows::new()]);
    for _ in 0..batches {
        let batch = batch(&mut rng, 9);
        let mut rows = snapshots.last().unwrap().clone();
        apply(&mut rows, &batch);
        table.commit(&[batch]).unwrap();
        snapshots.push(rows);
    }
    (table, snapshots)
}

fn open(log: &[u8]) -> (Table<Memory>, Option<Damage>) {
    reopened(Memory { log: Some(log.to_vec()), ..Memory::default() })
}

/// Reopens a table, and checks that the returned rows match its log.
fn reopened(medium: Memory) -> (Table<Memory>, Option<Damage>) {
    let (table, rows, damage) = Table::open(medium).unwrap();
    assert!(
        table.medium().log.is_none() || table.medium().free_space.is_some() || table.rows() == rows
    );
    (table, damage)
}

#[test]
fn committed_rows_survive_reopening() {
    let (table, snapshots) = populated(30);
    let (restored, rows, damage) = Table::open(table.medium().clone()).unwrap();
    assert_eq!((&rows, damage), (snapshots.last().unwrap(), None));
    assert_eq!(restored.rows(), rows, "the returned rows must match the log");
}

#[test]
fn truncation_at_any_byte_restores_an_earlier_state_and_reports_the_loss() {
    let (table, snapshots) = populated(12);
    let log = table.medium().log.clone().unwrap();
    let mut states = 0;
    for cut in 0..log.len() {
        let (mut torn, damage) = open(&log[..cut]);
        let state = snapshots
            .iter()
            .rposition(|rows| *rows == torn.rows())
            .expect("the rows match an earlier state");
        assert!(state >= states, "cut at {cut}: a longer log restored an older state");
        states = if cut < MAGIC.len() {
            0
        } else {
            snapshots.iter().position(|rows| *rows == torn.rows()).unwrap()
        };
        if let Some(damage) = damage {
            assert_eq!(damage.good + damage.lost, cut);
            assert_eq!(
                torn.medium().aside.as_deref(),
                Some(&log[..cut]),
                "the damaged log must be set aside unchanged"
            );
        }
        torn.commit(&[vec![(b"more".to_vec(), Some(b"1".to_vec()))]]).unwrap();
        let (restored, damage) = reopened(torn.medium().clone());
        assert_eq!(
            (restored.rows(), damage),
            (torn.rows(), None),
            "cut at {cut}: the repaired log must be writable"
        );
    }
    assert!(states > 8, "only {states} states were restored");
}

#[test]
fn flipped_bit_in_any_byte_is_reported() {
    let (table, _) = populated(12);
    let log = table.medium().log.clone().unwrap();
    for at in 0..log.len() {
        let mut changed = log.clone();
        changed[at] ^= 1 << (at % 8);
        let damage =
            open(&changed).1.unwrap_or_else(|| panic!("corruption of byte {at} was not detected"));
        assert!((damage.good..damage.good + damage.lost).contains(&at), "byte {at}");
        assert!(damage.to_string().contains(&format!("at byte {}", damage.good)));
    }
    let mut zeros = log.clone();
    zeros.extend_from_slice(&[0; 4_096]);
    let (found, damage) = open(&zeros);
    assert_eq!(
        (found.rows(), damage.map(|d| d.lost)),
        (table.rows(), Some(4_096)),
        "a file that was extended but not written"
    );
}

#[test]
fn partial_write_to_a_full_medium_loses_only_that_batch() {
    for free_space in 0..60 {
        let (mut table, _) = populated(6);
        let before = table.rows();
        table.medium_mut().free_space = Some(free_space);
        assert!(
            table.commit(&[vec![(b"k".to_vec(), Some(vec![7; 60]))]]).is_err(),
            "room {free_space}"
        );
        assert!(table.commit(&[vec![(b"k".to_vec(), Some(vec![7; 60]))]]).is_err(), "still full");
        assert_eq!(table.rows(), before);
        table.medium_mut().free_space = None;
        table.commit(&[vec![(b"k".to_vec(), Some(vec![8]))]]).unwrap();
        let (restored, damage) = reopened(table.medium().clone());
        assert_eq!((restored.rows(), damage), (table.rows(), None), "room {free_space}");
        assert_eq!(restored.rows().get(&b"k"[..]), Some(&vec![8]));
    }
}

#[test]
fn batches_are_committed_atomically() {
    let mut table = fresh();
    let one = |key: &[u8]| vec![(key.to_vec(), Some(vec![1; 100]))];
    table.commit(&[one(b"a"), one(b"b")]).unwrap();
    table.medium_mut().free_space = Some(150);
    assert!(table.commit(&[one(b"c"), one(b"d")]).is_err());
    let known: Vec<_> = table.rows().keys().cloned().collect();
    assert_eq!(known, [b"a".to_vec(), b"b".to_vec()]);
}

#[test]
fn log_size_is_bounded_by_the_live_rows() {
    let (mut table, mut rng) = (fresh(), Rng::seeded(1));
    let mut longest = 0;
    for _ in 0..40_000 {
        table.commit(&[batch(&mut rng, 50)]).unwrap();
        table.step();
        longest = longest.max(table.length());
    }
    assert_eq!(table.length(), table.medium().log.as_ref().unwrap().len());
    assert!(longest < MIN_COMPACTION_SIZE + 1_000, "{longest} bytes for fifty rows");
}

#[test]
fn oversized_batch_is_refused_without_side_effects() {
    let mut table = fresh();
    assert!(table.commit(&[vec![(b"k".to_vec(), Some(vec![0; 17 << 20]))]]).is_err());
    table.commit(&[vec![(b"k".to_vec(), Some(vec![1]))]]).unwrap();
    assert_eq!(table.rows().len(), 1);
}

#[test]
fn acknowledged_writes_survive_repeated_torn_appends() {
    let mut rng = Rng::seeded(11);
    let (mut table, mut acknowledged, mut torn) = (fresh(), Rows::new(), 0);
    let appends = effort::sample_or(400, 2_000);
    for _ in 0..appends {
        for _ in 0..rng.below(4) {
            let batch = batch(&mut rng, 20);
            apply(&mut acknowledged, &batch);
            table.commit(&[batch]).unwrap();
        }
        let last = batch(&mut rng, 20);
        table.tear(&last, &mut rng);
        let (next, rows, damage) = Table::open(table.medium().clone()).unwrap();
        torn += u32::from(damage.is_some());
        let mut with_last = acknowledged.clone();
        apply(&mut with_last, &last);
        assert!(rows == acknowledged || rows == with_last);
        (table, acknowledged) = (next, rows);
    }
    assert!((appends / 2..appends).contains(&torn), "{torn} of {appends} were torn");
}

/// Pins the documented format byte by byte, because later versions must be able to read it.
#[test]
fn on_disk_format_is_stable() {
    let mut table = fresh();
    table
        .commit(&[vec![(b"k".to_vec(), Some(b"value".to_vec())), (b"gone".to_vec(), None)]])
        .unwrap();
    let hex = |log: &[u8]| log.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let written = hex(table.medium().log.as_ref().unwrap());
    assert_eq!(
        written,
        "627275697420310a19000000fc1349a308ffb708000000000000016b010576616c756504676f6e6500"
    );
    let untagged = b"bruit 1\n\x0f\0\0\0\xd4\xb9\xb7\xc9\x01k\x01\x05value\x04gone\0";
    let (earlier, damage) = open(untagged);
    assert_eq!((earlier.rows(), damage), (table.rows(), None));
}

#[test]
fn torn_tail_on_a_full_medium_is_truncated() {
    let (table, _) = populated(6);
    let (log, rows) = (table.medium().log.clone().unwrap(), table.rows());
    let medium = Memory {
        log: Some([&log[..], &[9, 0, 0]].concat()),
        free_space: Some(0),
        ..Memory::default()
    };
    let (mut table, found, damage) = Table::open(medium).unwrap();
    assert_eq!(
        (found, damage.map(|damage| (damage.lost, damage.aside))),
        (rows, Some((3, String::new())))
    );
    assert!(table.ensure_writable().is_ok() && table.medium().log == Some(log));
}

#[test]
fn corrupt_log_on_a_full_medium_stays_until_it_can_be_repaired() {
    let (table, _) = populated(6);
    let mut corrupt = table.medium().log.clone().unwrap();
    corrupt[30] ^= 1;
    let rows = open(&corrupt).0.rows();
    let mut medium =
        Memory { log: Some(corrupt.clone()), free_space: Some(0), ..Memory::default() };
    for _ in 0..2 {
        let (mut table, found, damage) =
            Table::open(medium).expect("the intact records are readable");
        assert_eq!((&found, damage.map(|d| d.good)), (&rows, Some(MAGIC.len())));
        assert!(
            table.ensure_writable().is_err()
                && table.commit(&[vec![(b"k".to_vec(), Some(vec![1]))]]).is_err(),
            "the medium is full"
        );
        medium = table.medium().clone();
        assert_eq!(medium.log.as_ref(), Some(&corrupt), "the log must be unchanged");
    }
    medium.free_space = None;
    let (mut table, _) = reopened(medium);
    table.commit(&[vec![(b"k".to_vec(), Some(vec![1]))]]).unwrap();
    assert_eq!(table.medium().aside.as_ref(), Some(&corrupt));
    let (restored, damage) = reopened(table.medium().clone());
    assert_eq!((restored.rows().len(), damage), (rows.len() + 1, None));
}

/// Earlier versions moved a damaged log aside before writing its replacement. If that write failed,
/// no other log exists.
#[test]
fn set_aside_log_is_used_if_the_log_is_missing() {
    let (table, _) = populated(6);
    let log = table.medium().log.clone().unwrap();
    let torn = [&log[..], &[9, 0, 0]].concat();
    for aside in [log, torn] {
        let (found, _) = reopened(Memory { aside: Some(aside.clone()), ..Memory::default() });
        assert_eq!(found.rows(), table.rows());
        assert_eq!(found.medium().aside, Some(aside), "the set-aside log must be preserved");
        let (restored, damage) = reopened(found.medium().clone());
        assert_eq!((restored.rows(), damage), (table.rows(), None));
    }
}

#[test]
fn later_format_is_refused_and_not_treated_as_damage() {
    let record = |body: &[u8]| {
        let length = (body.len() as u32).to_le_bytes();
        let sum = crc32c::crc32c_append(crc32c::crc32c(&length), body).to_le_bytes();
        [&length[..], &sum, body].concat()
    };
    let (table, _) = populated(6);
    let known = table.medium().log.clone().unwrap();
    let later = [
        (b"bruit 3\nwhatever follows".to_vec(), "format 3"),
        (b"bruit 10 and more\n".to_vec(), "format 10"),
        // An intact record with an unknown kind of change.
        ([&known[..], &record(&[1, b'k', 2, 7])].concat(), &*format!("at byte {}", known.len())),
    ];
    for (log, expected) in later {
        let refused = Table::open(Memory { log: Some(log.clone()), ..Memory::default() });
        let message = refused.expect_err("a later format must be refused").to_string();
        assert!(message.contains(expected), "{message}");
        assert!(
            Table::open(Memory { aside: Some(log), ..Memory::default() }).is_err(),
            "{expected}, aside"
        );
    }
}

/// Rows written by a later version must survive a downgrade, so that they are available after the
/// next upgrade.
#[test]
fn unknown_rows_survive_compaction() {
    let (mut table, mut rng) = (fresh(), Rng::seeded(1));
    let unknown = (vec![200, 1, 2], Some(b"of a part that this version does not have".to_vec()));
    table.commit(&[vec![unknown.clone()]]).unwrap();
    let (mut compactions, mut before) = (0, 0);
    for _ in 0..20_000 {
        table.commit(&[batch(&mut rng, 50)]).unwrap();
        table.step();
        compactions += u32::from(table.length() < before);
        before = table.length();
    }
    assert!(compactions > 0, "the log was never compacted");
    let (restored, _) = reopened(table.medium().clone());
    assert_eq!(restored.rows().get(&unknown.0), unknown.1.as_ref());
}

/// Uses more changes than the loader sorts at once, and includes very short keys.
#[test]
fn last_change_of_each_key_wins() {
    let (mut table, mut rng, mut rows) = (fresh(), Rng::seeded(5), Rows::new());
    for _ in 0..300 {
        let change = |rng: &mut Rng| {
            let key = rng.below(60_000).to_be_bytes()[rng.below(5) as usize..].to_vec();
            (
                key,
                (rng.below(3) > 0)
                    .then(|| vec![rng.below(256) as u8; [0, 1, 256, 257][rng.below(4) as usize]]),
            )
        };
        let batch: Batch = (0..1_000).map(|_| change(&mut rng)).collect();
        apply(&mut rows, &batch);
        table.commit(&[batch]).unwrap();
    }
    assert!(Table::open(table.medium().clone()).unwrap().1 == rows);
}

#[test]
fn raised_format_survives_compaction_and_repair() {
    let log = |table: &Table<Memory>| table.medium().log.clone().unwrap();
    let (mut table, snapshots) = populated(2000);
    let before = log(&table);
    table.request_compaction();
    assert!(table.step(), "a compaction is running");
    table.raise_format().unwrap();
    assert_eq!(log(&table), [b"bruit 2\n", &before[MAGIC.len()..]].concat());
    while table.step() {}
    assert!(table.length() < before.len() / 10);
    assert_eq!(open(&log(&table)).1, None);

    let (repaired, damage) = open(&[&log(&table)[..], &[9]].concat());
    assert!(damage.is_some() && log(&repaired).starts_with(b"bruit 2\n"));
    assert_eq!(Some(&repaired.rows()), snapshots.last());
}

#[test]
fn requested_compaction_drops_rows_that_were_deleted_during_a_running_one() {
    let (mut table, _) = populated(2000);
    table.request_compaction();
    assert!(table.step(), "a compaction is running");
    table.commit(&[table.rows().into_keys().map(|key| (key, None)).collect()]).unwrap();
    table.request_compaction();
    while table.step() {}
    assert_eq!(table.medium().log.as_deref(), Some(MAGIC));
}
