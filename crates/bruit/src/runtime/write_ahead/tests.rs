use super::*;

const CAPACITY: usize = 8_192;

fn slots(numbers: std::ops::Range<usize>) -> Vec<Slot> {
    numbers.map(|number| encode(&number.to_be_bytes()).unwrap()).collect()
}

fn data_dir(test: &str) -> PathBuf {
    let dir = std::env::temp_dir().join(format!("bruit-write-ahead-{test}-{}", std::process::id()));
    std::fs::create_dir_all(&dir).unwrap();
    File::create(dir.join(LOCK_FILE)).unwrap();
    dir
}

#[test]
#[cfg(unix)]
fn a_deleted_or_replaced_file_is_created_again_or_fails() {
    let dir = data_dir("displaced");
    let (mut ring, path) = (RingFile::open(&dir, CAPACITY).unwrap(), dir.join(FILE_NAME));
    ring.store(&slots(0..2)).unwrap();
    std::fs::remove_file(&path).unwrap();
    ring.store(&slots(2..3)).unwrap();
    assert_eq!(recover(&dir).len(), 3);

    std::fs::remove_file(&path).unwrap();
    std::fs::write(&path, slots(10..20).concat()).unwrap();
    ring.store(&[]).unwrap();
    assert_eq!(recover(&dir).len(), 3, "an idle writer restores the file as well");

    std::fs::remove_file(&path).unwrap();
    std::fs::create_dir(&path).unwrap();
    assert!(
        ring.store(&slots(3..4)).is_err() && ring.store(&[]).is_err() && ring.last_logged.is_some()
    );
    std::fs::remove_dir(&path).unwrap();
    ring.store(&[]).unwrap();
    assert_eq!(recover(&dir).len(), 4);

    std::fs::remove_dir_all(&dir).unwrap();
    assert_eq!(data_dir("displaced"), dir);
    assert!(ring.store(&slots(4..5)).is_err() && !path.exists(), "another directory is left alone");
    std::fs::remove_dir_all(dir).unwrap();
}

#[test]
fn the_ring_keeps_the_latest_keys_across_restarts() {
    let dir = data_dir("restarts");
    let mut written = 0;
    for count in [3, CAPACITY - 3, 1, 5, CAPACITY, 7] {
        let mut ring = RingFile::open(&dir, CAPACITY).unwrap();
        ring.find_end();
        ring.store(&slots(written..written + count)).unwrap();
        written += count;
        let keys = recover(&dir);
        let mut numbers: Vec<usize> =
            keys.iter().map(|key| usize::from_be_bytes(key[..].try_into().unwrap())).collect();
        numbers.sort_unstable();
        assert!(numbers.len() <= CAPACITY + 1);
        assert!(
            numbers.ends_with(&(written.saturating_sub(CAPACITY)..written).collect::<Vec<_>>()),
            "after {written} keys"
        );
    }
    std::fs::remove_dir_all(dir).unwrap();
}

#[test]
fn the_keys_of_the_previous_process_survive_a_change_of_capacity() {
    let dir = data_dir("resized");
    let mut written = 0;
    for (capacity, count) in
        [(100, 250), (1_000, 20), (1_000, 700), (100, 20), (100, 150), (1_000, 20)]
    {
        let mut ring = RingFile::open(&dir, capacity).unwrap();
        ring.find_end();
        ring.store(&slots(written..written + count)).unwrap();
        written += count;
        let keys = recover(&dir);
        assert!(
            (written - 40..written).all(|number| keys.contains(&number.to_be_bytes().to_vec())),
            "after {written} keys"
        );
    }
    std::fs::remove_dir_all(dir).unwrap();
}

#[test]
fn the_file_has_its_full_size_before_the_first_key() {
    let dir = data_dir("allocated");
    let path = dir.join(FILE_NAME);
    let mut expected = slots(0..3).concat();
    std::fs::write(&path, &expected).unwrap();
    RingFile::open(&dir, CAPACITY).unwrap().store(&[]).unwrap();
    expected.resize((CAPACITY + 1) * SLOT_SIZE, 0);
    assert!(std::fs::read(&path).unwrap() == expected);
    std::fs::remove_dir_all(dir).unwrap();
}

#[test]
fn the_writer_begins_with_an_empty_write() {
    let (sender, batches) = std::sync::mpsc::sync_channel(1);
    // The writer is dropped at once, so this is not the periodic check.
    Writer::spawn(CAPACITY, move || move |slots: &[Slot]| _ = sender.send(slots.len())).unwrap();
    assert_eq!(Vec::from_iter(batches), [0]);
}

#[test]
fn damaged_slots_and_oversized_keys_are_skipped() {
    let mut slot = encode(&[7; MAX_KEY]).unwrap();
    assert_eq!(decode(&slot), Some(&[7; MAX_KEY][..]));
    slot[9] ^= 1;
    assert_eq!(
        (decode(&slot), decode(&[0; SLOT_SIZE]), encode(&[7; MAX_KEY + 1])),
        (None, None, None)
    );
}

/// Writes block until the returned sender is dropped.
fn with_blocking_disk() -> (WriteAhead<u32>, mpsc::Sender<()>) {
    let (permit, mut permits) = mpsc::channel(8);
    let writer =
        Writer::spawn(CAPACITY, move || move |_: &[Slot]| _ = permits.blocking_recv()).unwrap();
    (WriteAhead::with(Some(writer)), permit)
}

#[tokio::test]
async fn notifications_wait_for_earlier_keys_and_stay_in_order() {
    let (mut log, permit) = with_blocking_disk();
    assert_eq!(log.admit(1), Some(1));
    log.write(b"key");
    assert_eq!((log.admit(2), log.admit(3)), (None, None));
    log.held[0].1 += 600 * STALL_TIMEOUT;
    assert_eq!(log.release(), None);
    drop(permit);
    poll_fn(|cx| log.poll_progress(cx)).await;
    // The periodic check of the file may have come first.
    while log.completed() == 0 {
        poll_fn(|cx| log.poll_progress(cx)).await;
    }
    assert_eq!((log.release(), log.release(), log.release()), (Some(2), Some(3), None));
}

#[tokio::test]
async fn a_stalled_disk_delays_notifications_only_once() {
    let (mut log, _permit) = with_blocking_disk();
    log.write(b"first");
    assert_eq!(log.admit(1), None);
    log.held[0].1 = Instant::now();
    assert_eq!(log.release(), Some(1));
    assert!(log.stall_logged.is_some());
    log.write(b"second");
    assert_eq!(log.admit(2), Some(2));
}
