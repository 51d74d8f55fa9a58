//! What a table survives: torn at every byte, changed at every byte, a full medium, years of changes.

use bruit_proto::{Batch, Rng};
use bruit_store::{Damage, MAGIC, Memory, Rows, SHORT, Table};

fn batch(rng: &mut Rng, keys: u32) -> Batch {
    let change = |rng: &mut Rng| {
        let key = format!("key-{}", rng.below(keys)).into_bytes();
        (key, (rng.below(3) > 0).then(|| vec![rng.below(256) as u8; rng.below(40) as usize]))
    };
    (0..1 + rng.below(4)).map(|_| change(rng)).collect()
}

fn apply(rows: &mut Rows, batch: &Batch) {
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

/// A table after some batches, and its rows after each of them, the empty one first.
fn lived(batches: u32) -> (Table<Memory>, Vec<Rows>) {
    let (mut table, mut rng, mut past) = (fresh(), Rng::seeded(3), vec![Rows::new()]);
    for _ in 0..batches {
        let batch = batch(&mut rng, 9);
        let mut rows = past.last().unwrap().clone();
        apply(&mut rows, &batch);
        table.keep(&[batch]).unwrap();
        past.push(rows);
    }
    (table, past)
}

fn open(log: &[u8]) -> (Table<Memory>, Option<Damage>) {
    reopened(Memory { log: Some(log.to_vec()), ..Memory::default() })
}

/// The next process's table, whose rows are those that it was given.
fn reopened(medium: Memory) -> (Table<Memory>, Option<Damage>) {
    let (table, rows, damage) = Table::open(medium).unwrap();
    assert!(table.medium().log.is_none() || table.medium().room.is_some() || table.rows() == rows);
    (table, damage)
}

#[test]
fn what_was_kept_is_there_again() {
    let (table, past) = lived(30);
    let (again, rows, damage) = Table::open(table.medium().clone()).unwrap();
    assert_eq!((&rows, damage), (past.last().unwrap(), None));
    assert_eq!(again.rows(), rows, "what it says is what it has");
}

#[test]
fn torn_at_every_byte_it_is_what_it_was_at_some_moment_and_says_what_is_lost() {
    let (table, past) = lived(12);
    let log = table.medium().log.clone().unwrap();
    let mut moments = 0;
    for cut in 0..log.len() {
        let (mut torn, damage) = open(&log[..cut]);
        let moment = past.iter().rposition(|rows| *rows == torn.rows()).expect("the rows of some moment");
        assert!(moment >= moments, "cut at {cut}: more is there, and less of it is read");
        moments = if cut < MAGIC.len() { 0 } else { past.iter().position(|rows| *rows == torn.rows()).unwrap() };
        if let Some(damage) = damage {
            assert_eq!(damage.good + damage.lost, cut);
            assert_eq!(torn.medium().aside.as_deref(), Some(&log[..cut]), "set aside as it was");
        }
        torn.keep(&[vec![(b"more".to_vec(), Some(b"1".to_vec()))]]).unwrap();
        let (again, damage) = reopened(torn.medium().clone());
        assert_eq!((again.rows(), damage), (torn.rows(), None), "cut at {cut}: it goes on");
    }
    assert!(moments > 8, "only {moments} moments were seen");
}

#[test]
fn a_changed_bit_at_every_byte_is_reported() {
    let (table, _) = lived(12);
    let log = table.medium().log.clone().unwrap();
    for at in 0..log.len() {
        let mut changed = log.clone();
        changed[at] ^= 1 << (at % 8);
        let damage = open(&changed).1.unwrap_or_else(|| panic!("byte {at} was changed unseen"));
        assert!((damage.good..damage.good + damage.lost).contains(&at), "byte {at}");
        assert!(damage.to_string().contains(&format!("at byte {}", damage.good)));
    }
    let mut zeros = log.clone();
    zeros.extend_from_slice(&[0; 4_096]);
    let (found, damage) = open(&zeros);
    assert_eq!((found.rows(), damage.map(|d| d.lost)), (table.rows(), Some(4_096)), "a file grown and never written");
}

#[test]
fn a_full_medium_loses_the_batch_and_nothing_else_whatever_was_written_of_it() {
    for room in 0..60 {
        let (mut table, _) = lived(6);
        let before = table.rows();
        table.medium_mut().room = Some(room);
        assert!(table.keep(&[vec![(b"k".to_vec(), Some(vec![7; 60]))]]).is_err(), "room {room}");
        assert!(table.keep(&[vec![(b"k".to_vec(), Some(vec![7; 60]))]]).is_err(), "still full");
        assert_eq!(table.rows(), before);
        table.medium_mut().room = None;
        table.keep(&[vec![(b"k".to_vec(), Some(vec![8]))]]).unwrap();
        let (again, damage) = reopened(table.medium().clone());
        assert_eq!((again.rows(), damage), (table.rows(), None), "room {room}");
        assert_eq!(again.rows().get(&b"k"[..]), Some(&vec![8]));
    }
}

#[test]
fn batches_that_wait_are_kept_together_or_not_at_all() {
    let mut table = fresh();
    let one = |key: &[u8]| vec![(key.to_vec(), Some(vec![1; 100]))];
    table.keep(&[one(b"a"), one(b"b")]).unwrap();
    table.medium_mut().room = Some(150);
    assert!(table.keep(&[one(b"c"), one(b"d")]).is_err());
    let known: Vec<_> = table.rows().keys().cloned().collect();
    assert_eq!(known, [b"a".to_vec(), b"b".to_vec()]);
}

#[test]
fn the_log_is_bounded_by_what_is_kept() {
    let (mut table, mut rng) = (fresh(), Rng::seeded(1));
    let mut longest = 0;
    for _ in 0..40_000 {
        table.keep(&[batch(&mut rng, 50)]).unwrap();
        table.step();
        longest = longest.max(table.length());
    }
    assert_eq!(table.length(), table.medium().log.as_ref().unwrap().len());
    assert!(longest < SHORT + 1_000, "{longest} bytes for fifty rows");
}

#[test]
fn a_batch_that_is_too_large_is_refused_and_harms_nothing() {
    let mut table = fresh();
    assert!(table.keep(&[vec![(b"k".to_vec(), Some(vec![0; 17 << 20]))]]).is_err());
    table.keep(&[vec![(b"k".to_vec(), Some(vec![1]))]]).unwrap();
    assert_eq!(table.rows().len(), 1);
}

/// A process ends amid a write, again and again: what was acknowledged is there at the next start.
#[test]
fn whatever_a_crash_tears_what_was_acknowledged_stays() {
    let mut rng = Rng::seeded(11);
    let (mut table, mut safe, mut torn) = (fresh(), Rows::new(), 0);
    for _ in 0..2_000 {
        for _ in 0..rng.below(4) {
            let batch = batch(&mut rng, 20);
            apply(&mut safe, &batch);
            table.keep(&[batch]).unwrap();
        }
        let last = batch(&mut rng, 20);
        table.tear(&last, &mut rng);
        let (next, rows, damage) = Table::open(table.medium().clone()).unwrap();
        torn += u32::from(damage.is_some());
        let mut whole = safe.clone();
        apply(&mut whole, &last);
        assert!(rows == safe || rows == whole);
        (table, safe) = (next, rows);
    }
    assert!((1_000..2_000).contains(&torn), "{torn} of 2,000 were torn");
}

/// The layout of the crate's page, byte by byte: what one version wrote, the next must read.
#[test]
fn the_layout_is_pinned() {
    let mut table = fresh();
    table.keep(&[vec![(b"k".to_vec(), Some(b"value".to_vec())), (b"gone".to_vec(), None)]]).unwrap();
    let hex = |log: &[u8]| log.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let written = hex(table.medium().log.as_ref().unwrap());
    assert_eq!(written, "627275697420310a19000000fc1349a308ffb708000000000000016b010576616c756504676f6e6500");
    let untagged = b"bruit 1\n\x0f\0\0\0\xd4\xb9\xb7\xc9\x01k\x01\x05value\x04gone\0";
    let (earlier, damage) = open(untagged);
    assert_eq!((earlier.rows(), damage), (table.rows(), None));
}

#[test]
fn a_torn_tail_on_a_full_medium_is_cut_off() {
    let (table, _) = lived(6);
    let (log, rows) = (table.medium().log.clone().unwrap(), table.rows());
    let medium = Memory { log: Some([&log[..], &[9, 0, 0]].concat()), room: Some(0), ..Memory::default() };
    let (mut table, found, damage) = Table::open(medium).unwrap();
    assert_eq!((found, damage.map(|damage| (damage.lost, damage.aside))), (rows, Some((3, String::new()))));
    assert!(table.settle().is_ok() && table.medium().log == Some(log));
}

#[test]
fn a_corrupt_log_on_a_full_medium_stays_until_it_can_be_repaired() {
    let (table, _) = lived(6);
    let mut corrupt = table.medium().log.clone().unwrap();
    corrupt[30] ^= 1;
    let rows = open(&corrupt).0.rows();
    let mut medium = Memory { log: Some(corrupt.clone()), room: Some(0), ..Memory::default() };
    for _ in 0..2 {
        let (mut table, found, damage) = Table::open(medium).expect("what is there can be read");
        assert_eq!((&found, damage.map(|d| d.good)), (&rows, Some(MAGIC.len())));
        assert!(table.settle().is_err() && table.keep(&[vec![(b"k".to_vec(), Some(vec![1]))]]).is_err(), "it is full");
        medium = table.medium().clone();
        assert_eq!(medium.log.as_ref(), Some(&corrupt), "it is where it was");
    }
    medium.room = None;
    let (mut table, _) = reopened(medium);
    table.keep(&[vec![(b"k".to_vec(), Some(vec![1]))]]).unwrap();
    assert_eq!(table.medium().aside.as_ref(), Some(&corrupt));
    let (again, damage) = reopened(table.medium().clone());
    assert_eq!((again.rows().len(), damage), (rows.len() + 1, None));
}

/// Earlier versions moved a damaged log aside before they had another: where that failed, it is all that there is.
#[test]
fn a_log_that_is_only_aside_is_still_the_log() {
    let (table, _) = lived(6);
    let log = table.medium().log.clone().unwrap();
    let torn = [&log[..], &[9, 0, 0]].concat();
    for aside in [log, torn] {
        let (found, _) = reopened(Memory { aside: Some(aside.clone()), ..Memory::default() });
        assert_eq!(found.rows(), table.rows());
        assert_eq!(found.medium().aside, Some(aside), "it stays there");
        let (again, damage) = reopened(found.medium().clone());
        assert_eq!((again.rows(), damage), (table.rows(), None));
    }
}

#[test]
fn what_a_later_version_wrote_is_refused_and_not_taken_for_damage() {
    let record = |body: &[u8]| {
        let length = (body.len() as u32).to_le_bytes();
        let sum = crc32c::crc32c_append(crc32c::crc32c(&length), body).to_le_bytes();
        [&length[..], &sum, body].concat()
    };
    let (table, _) = lived(6);
    let known = table.medium().log.clone().unwrap();
    let later = [
        (b"bruit 2\nwhatever follows".to_vec(), "format 2"),
        (b"bruit 10 and more\n".to_vec(), "format 10"),
        // A change of a kind that is not known, in a record that is whole.
        ([&known[..], &record(&[1, b'k', 2, 7])].concat(), &*format!("at byte {}", known.len())),
    ];
    for (log, why) in later {
        let refused = Table::open(Memory { log: Some(log.clone()), ..Memory::default() });
        let told = refused.expect_err("it cannot be read").to_string();
        assert!(told.contains(why), "{told}");
        assert!(Table::open(Memory { aside: Some(log), ..Memory::default() }).is_err(), "{why}, aside");
    }
}

/// A later version keeps more than this one: its rows are there when it is started again.
#[test]
fn rows_that_nobody_here_knows_outlive_every_log() {
    let (mut table, mut rng) = (fresh(), Rng::seeded(1));
    let unknown = (vec![200, 1, 2], Some(b"of a part that this version does not have".to_vec()));
    table.keep(&[vec![unknown.clone()]]).unwrap();
    let (mut anew, mut before) = (0, 0);
    for _ in 0..20_000 {
        table.keep(&[batch(&mut rng, 50)]).unwrap();
        table.step();
        anew += u32::from(table.length() < before);
        before = table.length();
    }
    assert!(anew > 0, "the log was never written anew");
    let (again, _) = reopened(table.medium().clone());
    assert_eq!(again.rows().get(&unknown.0), unknown.1.as_ref());
}

/// More changes than are sorted at once, the shortest keys among them.
#[test]
fn the_last_change_of_each_key_is_what_is_read() {
    let (mut table, mut rng, mut rows) = (fresh(), Rng::seeded(5), Rows::new());
    for _ in 0..300 {
        let change = |rng: &mut Rng| {
            let key = rng.below(60_000).to_be_bytes()[rng.below(5) as usize..].to_vec();
            (key, (rng.below(3) > 0).then(|| vec![rng.below(256) as u8; [0, 1, 256, 257][rng.below(4) as usize]]))
        };
        let batch: Batch = (0..1_000).map(|_| change(&mut rng)).collect();
        apply(&mut rows, &batch);
        table.keep(&[batch]).unwrap();
    }
    assert!(Table::open(table.medium().clone()).unwrap().1 == rows);
}
