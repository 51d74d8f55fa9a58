//! The log reader, on arbitrary bytes, on arbitrary records with valid checksums, and on real logs
//! that were mutated.
#![no_main]

use bruit_fuzz::Choices;
use bruit_proto::Batch;
use bruit_disk_log::{MAGIC, Memory, Rows, Table};
use libfuzzer_sys::fuzz_target;

/// Opens `log`, and checks that the table accepts a write and returns the same rows, undamaged,
/// when it is opened again.
fn recover(log: Vec<u8>) -> Option<Rows> {
    // Only a log of a later version is refused.
    let (mut table, rows, _) = match Table::open(Memory { log: Some(log), ..Memory::default() }) {
        Ok(opened) => opened,
        Err(error) => {
            assert_eq!(error.kind(), std::io::ErrorKind::Unsupported, "{error}");
            return None;
        }
    };
    let mut expected = rows.clone();
    expected.insert(b"after".into(), b"recovery".into());
    table
        .commit(&[vec![(b"after".into(), Some(b"recovery".into()))]])
        .expect("a recovered log accepts writes");
    while table.step() {}
    let (_, reopened, damage) = Table::open(table.medium().clone()).expect("a recovered log opens");
    assert_eq!((reopened, damage), (expected, None));
    Some(rows)
}

fn checksummed(input: &mut Choices<'_>) -> Vec<u8> {
    let mut log = MAGIC.to_vec();
    while !input.is_empty() {
        let body = input.bytes();
        let length = (body.len() as u32).to_le_bytes();
        log.extend(length);
        log.extend(crc32c::crc32c_append(crc32c::crc32c(&length), body).to_le_bytes());
        log.extend(body);
    }
    log
}

/// Writes a log, damages it, and checks that recovery invents no row.
fn mutated(input: &mut Choices<'_>) {
    let change = |input: &mut Choices<'_>| {
        let key = input.byte();
        let size = input.byte();
        // A few values are longer than the reader's buffer.
        let length = if size == u8::MAX { 70_000 } else { usize::from(size) };
        (vec![key % 16], (key < 192).then(|| vec![key; length]))
    };
    let batches: Vec<Batch> = (0..=input.byte() % 8)
        .map(|_| (0..=input.byte() % 4).map(|_| change(input)).collect())
        .collect();
    let (mut table, ..) = Table::open(Memory::default()).expect("an empty medium opens");
    table.commit(&batches).expect("the medium has room");
    let original = table.medium().log.clone().expect("a log was written");
    assert_eq!(recover(original.clone()), Some(table.rows()));
    let mut log = original;
    for _ in 0..=input.byte() % 4 {
        input.mutate(&mut log);
    }
    for (key, value) in recover(log).unwrap_or_default() {
        assert!(
            batches
                .iter()
                .flatten()
                .any(|change| change.0 == key && change.1.as_ref() == Some(&value)),
            "{key:?}"
        );
    }
}

fuzz_target!(|input: &[u8]| {
    let mut input = Choices(input);
    match input.byte() % 4 {
        0 => drop(recover(input.0.to_vec())),
        1 => drop(recover([MAGIC, input.0].concat())),
        2 => drop(recover(checksummed(&mut input))),
        _ => mutated(&mut input),
    }
});
