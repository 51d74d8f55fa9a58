mod watching;

use super::*;
use bruit_disk_log::{LogFile, Memory};
use std::future::poll_fn;
use std::sync::Mutex;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;
use tokio::time::timeout;

/// The header and position tag of a record.
const FRAMING: usize = 18;
/// A timeout that only turns a hang into a failure.
const TIMEOUT: Duration = Duration::from_secs(120);

/// An in-memory medium that the test can also access, with a hook that runs before each durable
/// append and after any other.
struct Shared(Arc<Mutex<Memory>>, Box<dyn FnMut(usize) + Send>);

impl Medium for Shared {
    fn length(&mut self, which: LogFile) -> io::Result<Option<usize>> {
        self.0.lock().unwrap().length(which)
    }
    fn read(&mut self, which: LogFile, at: usize, into: &mut [u8]) -> io::Result<usize> {
        self.0.lock().unwrap().read(which, at, into)
    }
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        (self.1)(bytes.len());
        self.0.lock().unwrap().append(bytes)
    }
    fn append_unsynced(&mut self, bytes: &[u8]) -> io::Result<()> {
        let result = self.0.lock().unwrap().append_unsynced(bytes);
        (self.1)(bytes.len());
        result
    }
    fn truncate(&mut self, length: usize) -> io::Result<()> {
        self.0.lock().unwrap().truncate(length)
    }
    fn write_next(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.lock().unwrap().write_next(bytes)
    }
    fn sync_next(&mut self) -> io::Result<()> {
        self.0.lock().unwrap().sync_next()
    }
    fn replace(&mut self) -> io::Result<()> {
        self.0.lock().unwrap().replace()
    }
    fn discard(&mut self) {
        self.0.lock().unwrap().discard();
    }
    fn set_aside(&mut self) -> io::Result<String> {
        self.0.lock().unwrap().set_aside()
    }
}

fn batch(n: u64) -> Batch {
    vec![(n.to_be_bytes().to_vec(), Some(vec![1; 10]))]
}

fn log(memory: &Arc<Mutex<Memory>>, before: impl FnMut(usize) + Send + 'static) -> Log<Shared> {
    Log::new(Table::open(Shared(Arc::clone(memory), Box::new(before))).unwrap().0, None)
}

/// Returns a log on which each append reports its length and then blocks until the test releases
/// it.
fn slow() -> (Log<Shared>, Receiver<usize>, SyncSender<()>) {
    let ((begun, begins), (resume, resumed)) = (sync_channel(1), sync_channel(1));
    let slow = move |bytes| {
        let _ = begun.send(bytes);
        let _ = resumed.recv();
    };
    (log(&Arc::default(), slow), begins, resume)
}

/// Waits for the next outcome from a writer thread.
async fn outcome(disk: &mut Disk) -> Outcome {
    timeout(TIMEOUT, poll_fn(|cx| disk.poll_outcome(cx))).await.expect("timed out")
}

#[tokio::test]
async fn full_disk_and_its_recovery_are_reported() {
    let memory = Arc::default();
    let mut disk =
        Opened { table: log(&memory, |_| {}), separate: None }.run(mpsc::channel(1).1).unwrap();
    let watch = disk.watch();
    assert_eq!(watch.now(), Storage::default());
    memory.lock().unwrap().free_space = Some(10);
    for n in 0..2 {
        assert_eq!(disk.persist(Receipt(n), batch(n), Flush::Now), None);
        assert_eq!(outcome(&mut disk).await, (Receipt(n), Err(PersistError)));
    }
    let failing = watch.wait_for_failing(true).await.unwrap();
    assert_eq!((failing.lost, failing.failing.is_some()), (2, true));
    memory.lock().unwrap().free_space = None;
    // Recovery is detected even without further writes.
    let works = timeout(TIMEOUT, watch.wait_for_failing(false)).await.expect("timed out").unwrap();
    assert_eq!(works, Storage { lost: 2, failing: None });
    assert_eq!(disk.persist(Receipt(2), batch(2), Flush::Now), None);
    assert_eq!(outcome(&mut disk).await, (Receipt(2), Ok(())));
}

#[tokio::test]
async fn an_unflushed_batch_ends_with_the_next_flush() {
    let memory = Arc::default();
    let (appended, appends) = sync_channel(16);
    let table = log(&memory, move |_| _ = appended.send(()));
    let (ended, end) = mpsc::channel(1);
    let mut disk = Opened { table, separate: None }.run(end).unwrap();
    let append = |disk: &Disk, n| {
        while appends.try_recv().is_ok() {}
        assert_eq!(disk.persist(Receipt(n), batch(n), Flush::Later), None);
        appends.recv().unwrap();
    };
    let unsynced = || memory.lock().unwrap().unsynced;

    append(&disk, 0);
    assert_eq!((outcome(&mut disk).await, unsynced()), ((Receipt(0), Ok(())), 0));

    append(&disk, 1);
    disk.persist(Receipt(2), batch(2), Flush::Now);
    for n in [1, 2] {
        assert_eq!((outcome(&mut disk).await, unsynced()), ((Receipt(n), Ok(())), 0));
    }

    append(&disk, 3);
    drop(disk);
    ended.closed().await;
    assert_eq!(unsynced(), 0);
}

#[tokio::test]
async fn an_unflushed_batch_is_lost_with_a_failed_flush() {
    let memory: Arc<Mutex<Memory>> = Arc::default();
    let shared = Arc::clone(&memory);
    let table = log(&memory, move |_| shared.lock().unwrap().free_space = Some(0));
    let mut disk = Opened { table, separate: None }.run(mpsc::channel(1).1).unwrap();
    disk.persist(Receipt(0), batch(0), Flush::Later);
    assert_eq!(outcome(&mut disk).await, (Receipt(0), Err(PersistError)));
    assert!(disk.watch().now().failing.is_some());
}

#[tokio::test]
async fn stalled_disk_does_not_block_and_queued_batches_share_one_record() {
    let (slow, begins, resume) = slow();
    let (ended, end) = mpsc::channel(1);
    let mut disk = Opened { table: slow, separate: None }.run(end).unwrap();
    assert_eq!(disk.persist(Receipt(0), batch(0), Flush::Now), None);
    let one = begins.recv().unwrap();
    let queue = QUEUE_CAPACITY as u64;
    assert!(
        (1..=queue).all(|n| disk.persist(Receipt(n), batch(n), Flush::Now).is_none()),
        "batches are queued without blocking"
    );
    assert_eq!(
        disk.persist(Receipt(999), batch(999), Flush::Now),
        Some(Err(PersistError)),
        "a batch that overflows the queue is lost immediately"
    );
    resume.send(()).unwrap();
    assert_eq!(
        begins.recv().unwrap(),
        FRAMING + QUEUE_CAPACITY * (one - FRAMING),
        "the queued batches share one record"
    );
    resume.send(()).unwrap();
    for n in 0..=queue {
        assert_eq!(outcome(&mut disk).await, (Receipt(n), Ok(())));
    }
    drop(disk);
    timeout(TIMEOUT, ended.closed()).await.expect("the directory is unlocked");
}

#[tokio::test]
async fn stalled_log_does_not_delay_the_other() {
    let ((slow, begins, resume), memory) = (slow(), Arc::default());
    let (ended, end) = mpsc::channel(1);
    let mut disk =
        Opened { table: log(&memory, |_| {}), separate: Some((8, slow)) }.run(end).unwrap();
    let separate = |n: u8| vec![(vec![8, n], Some(vec![1; 10])), (vec![8], None)];
    assert_eq!(disk.persist(Receipt(0), separate(0), Flush::Now), None);
    begins.recv().unwrap();
    for n in 1..10 {
        assert_eq!(disk.persist(Receipt(n), batch(n), Flush::Now), None);
        assert_eq!(outcome(&mut disk).await, (Receipt(n), Ok(())));
    }
    resume.send(()).unwrap();
    assert_eq!(outcome(&mut disk).await, (Receipt(0), Ok(())));
    assert_eq!(
        Table::open(memory.lock().unwrap().clone()).unwrap().1.len(),
        9,
        "the main log has no rows of the separate log"
    );
    drop(disk);
    timeout(TIMEOUT, ended.closed()).await.expect("the directory is unlocked");
}

#[tokio::test]
async fn both_logs_are_watched() {
    let memories: [Arc<Mutex<Memory>>; 2] = Default::default();
    let [table, separate] = memories.each_ref().map(|memory| log(memory, |_| {}));
    let mut disk = Opened { table, separate: Some((8, separate)) }.run(mpsc::channel(1).1).unwrap();
    let watch = disk.watch();
    for (i, key) in [0, 8].into_iter().enumerate() {
        memories[i].lock().unwrap().free_space = Some(0);
        assert_eq!(disk.persist(Receipt(0), vec![(vec![key], None)], Flush::Now), None);
        assert_eq!(outcome(&mut disk).await, (Receipt(0), Err(PersistError)));
        assert_eq!(watch.wait_for_failing(true).await.unwrap().lost, i as u64 + 1);
        memories[i].lock().unwrap().free_space = None;
        timeout(TIMEOUT, watch.wait_for_failing(false)).await.expect("timed out").unwrap();
    }
}

#[tokio::test]
#[should_panic = "a batch must not span both logs"]
async fn batch_that_spans_both_logs_panics() {
    let [table, separate] = [(); 2].map(|()| log(&Arc::default(), |_| {}));
    let disk = Opened { table, separate: Some((8, separate)) }.run(mpsc::channel(1).1).unwrap();
    disk.persist(Receipt(0), vec![(vec![8], None), (vec![0], None)], Flush::Now);
}

#[tokio::test]
async fn separate_log_is_created_by_its_first_row_and_both_logs_are_restored() {
    let dir = std::env::temp_dir().join(format!("bruit-apart-{}", std::process::id()));
    let _ = std::fs::remove_dir_all(&dir);
    let exists = || dir.join(SEPARATE_LOG).exists();
    // The first run writes only to the main log. The second writes to both, and its last record is
    // torn. The third recovers the intact rows.
    for run in 0..3 {
        let (opened, found) = {
            let separate =
                SeparateLog { prefix: 8, options: Options::default(), generation_row: None };
            Opened::open(&Arc::new(Directory::lock(dir.clone()).unwrap()), Some(separate)).unwrap()
        };
        let rows: Vec<_> = found.restored.iter().map(|(key, _)| key.to_vec()).collect();
        assert_eq!(rows, [vec![], vec![vec![7], vec![9]], vec![vec![7], vec![8, 0], vec![9]]][run]);
        assert_eq!(
            found.damage.map(|damage| damage.aside.ends_with("kv.damaged")),
            (run == 2).then_some(true)
        );
        assert_eq!(exists(), run == 2);
        let (ended, end) = mpsc::channel(1);
        let mut disk = opened.run(end).unwrap();
        for key in [vec![7], vec![9], vec![8, 0], vec![8, 1]].into_iter().take([2, 4, 0][run]) {
            assert_eq!(disk.persist(Receipt(0), vec![(key, Some(vec![1]))], Flush::Now), None);
            assert_eq!(outcome(&mut disk).await, (Receipt(0), Ok(())));
        }
        drop(disk);
        ended.closed().await;
        if run == 1 {
            let log = std::fs::read(dir.join(SEPARATE_LOG)).unwrap();
            std::fs::write(dir.join(SEPARATE_LOG), &log[..log.len() - 1]).unwrap();
        }
    }
    std::fs::remove_dir_all(&dir).unwrap();
}

#[tokio::test]
async fn a_marker_is_deleted_only_by_a_batch_made_after_its_damage_was_reported() {
    let (memory, marker) = (Arc::<Mutex<Memory>>::default(), vec![8, b'd']);
    let options = Options { damage_marker: Some(marker.clone()), ..Options::default() };
    let separate =
        Table::open_with(Shared(Arc::clone(&memory), Box::new(|_| {})), options).unwrap().0;
    let opened = Opened {
        table: log(&Arc::default(), |_| {}),
        separate: Some((8, Log::new(separate, None))),
    };
    let mut disk = opened.run(mpsc::channel(1).1).unwrap();
    let write = async |disk: &mut Disk, key: &[u8], value| {
        assert_eq!(disk.persist(Receipt(0), vec![(key.to_vec(), value)], Flush::Now), None);
        assert_eq!(outcome(disk).await, (Receipt(0), Ok(())));
    };
    let is_marked = || Table::open(memory.lock().unwrap().clone()).unwrap().1.contains_key(&marker);
    write(&mut disk, &[8, 0], Some(vec![1; 100])).await;
    memory.lock().unwrap().log.as_mut().unwrap()[50] ^= 1;
    write(&mut disk, &[8, 1], Some(vec![1; bruit_disk_log::MIN_COMPACTION_SIZE])).await;
    let mut state = disk.watch().0;
    timeout(TIMEOUT, state.wait_for(|state| state.damage.is_some()))
        .await
        .expect("timed out")
        .map(drop)
        .unwrap();
    write(&mut disk, &marker, None).await;
    assert!(is_marked());
    timeout(TIMEOUT, poll_fn(|cx| disk.poll_marked(cx))).await.expect("timed out");
    write(&mut disk, &marker, None).await;
    assert!(!is_marked());
}

#[tokio::test]
async fn generation_is_not_written_unless_the_format_was_raised() {
    // This medium cannot overwrite its magic.
    let memory = Arc::default();
    let purges = PurgeTracker::new(b"g", &SortedRows::default());
    let table = Log { purges, ..log(&memory, |_| {}) };
    let mut disk = Opened { table, separate: None }.run(mpsc::channel(1).1).unwrap();
    assert_eq!(disk.persist(Receipt(0), vec![(b"g".to_vec(), Some(vec![1]))], Flush::Now), None);
    assert_eq!(outcome(&mut disk).await, (Receipt(0), Err(PersistError)));
    assert!(Table::open(memory.lock().unwrap().clone()).unwrap().1.is_empty());
}
