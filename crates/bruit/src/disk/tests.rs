mod watching;

use super::*;
use bruit_store::{Memory, Which};
use std::future::poll_fn;
use std::sync::Mutex;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;
use tokio::time::timeout;

/// The header and position tag of a record.
const FRAMING: usize = 18;

/// Memory that others see as well, and what comes before each write to it.
struct Shared(Arc<Mutex<Memory>>, Box<dyn FnMut(usize) + Send>);

impl Medium for Shared {
    fn length(&mut self, which: Which) -> io::Result<Option<usize>> {
        self.0.lock().unwrap().length(which)
    }
    fn read(&mut self, which: Which, at: usize, into: &mut [u8]) -> io::Result<usize> {
        self.0.lock().unwrap().read(which, at, into)
    }
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        (self.1)(bytes.len());
        self.0.lock().unwrap().append(bytes)
    }
    fn cut(&mut self, length: usize) -> io::Result<()> {
        self.0.lock().unwrap().cut(length)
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
    Log(Table::open(Shared(Arc::clone(memory), Box::new(before))).unwrap().0, None)
}

/// A log that stands still: each write says how long it is, and waits for leave to go on.
fn slow() -> (Log<Shared>, Receiver<usize>, SyncSender<()>) {
    let ((begun, begins), (go, go_on)) = (sync_channel(1), sync_channel(1));
    let slow = move |bytes| {
        let _ = begun.send(bytes);
        let _ = go_on.recv();
    };
    (log(&Arc::default(), slow), begins, go)
}

/// What the thread has done next.
async fn outcome(disk: &mut Disk) -> Outcome {
    timeout(Duration::from_secs(30), poll_fn(|cx| disk.poll_outcome(cx))).await.expect("in time")
}

#[tokio::test]
async fn a_full_disk_is_told_and_so_is_that_it_has_room_again() {
    let memory = Arc::default();
    let mut disk = Opened { table: log(&memory, |_| {}), apart: None }.run(mpsc::channel(1).1).unwrap();
    let watch = disk.watch();
    assert_eq!(watch.now(), Storage::default());
    memory.lock().unwrap().room = Some(10);
    for n in 0..2 {
        assert_eq!(disk.keep(Receipt(n), batch(n)), None);
        assert_eq!(outcome(&mut disk).await, (Receipt(n), Err(Lost)));
    }
    let failing = watch.turns(true).await.unwrap();
    assert_eq!((failing.lost, failing.failing.is_some()), (2, true));
    memory.lock().unwrap().room = None;
    // Nobody writes, and it is told all the same.
    let works = timeout(Duration::from_secs(30), watch.turns(false)).await.expect("in time").unwrap();
    assert_eq!(works, Storage { lost: 2, failing: None });
    assert_eq!(disk.keep(Receipt(2), batch(2)), None);
    assert_eq!(outcome(&mut disk).await, (Receipt(2), Ok(())));
}

#[tokio::test]
async fn a_disk_that_stands_still_keeps_nobody_waiting_and_is_told_all_that_came_meanwhile_at_once() {
    let (slow, begins, go) = slow();
    let (ended, end) = mpsc::channel(1);
    let mut disk = Opened { table: slow, apart: None }.run(end).unwrap();
    assert_eq!(disk.keep(Receipt(0), batch(0)), None);
    let one = begins.recv().unwrap();
    let waiting = WAITING as u64;
    assert!((1..=waiting).all(|n| disk.keep(Receipt(n), batch(n)).is_none()), "they wait, and nobody for them");
    assert_eq!(disk.keep(Receipt(999), batch(999)), Some(Err(Lost)), "what does not fit is lost at once");
    go.send(()).unwrap();
    assert_eq!(begins.recv().unwrap(), FRAMING + WAITING * (one - FRAMING), "one record for all of them");
    go.send(()).unwrap();
    for n in 0..=waiting {
        assert_eq!(outcome(&mut disk).await, (Receipt(n), Ok(())));
    }
    drop(disk);
    timeout(Duration::from_secs(30), ended.closed()).await.expect("the directory is free");
}

#[tokio::test]
async fn a_log_that_stands_still_delays_no_other() {
    let ((slow, begins, go), memory) = (slow(), Arc::default());
    let (ended, end) = mpsc::channel(1);
    let mut disk = Opened { table: log(&memory, |_| {}), apart: Some((8, slow)) }.run(end).unwrap();
    let apart = |n: u8| vec![(vec![8, n], Some(vec![1; 10])), (vec![8], None)];
    assert_eq!(disk.keep(Receipt(0), apart(0)), None);
    begins.recv().unwrap();
    for n in 1..10 {
        assert_eq!(disk.keep(Receipt(n), batch(n)), None);
        assert_eq!(outcome(&mut disk).await, (Receipt(n), Ok(())));
    }
    go.send(()).unwrap();
    assert_eq!(outcome(&mut disk).await, (Receipt(0), Ok(())));
    assert_eq!(Table::open(memory.lock().unwrap().clone()).unwrap().1.len(), 9, "none of them is in the table");
    drop(disk);
    timeout(Duration::from_secs(30), ended.closed()).await.expect("the directory is free");
}

#[tokio::test]
async fn both_logs_are_watched() {
    let memories: [Arc<Mutex<Memory>>; 2] = Default::default();
    let [table, apart] = memories.each_ref().map(|memory| log(memory, |_| {}));
    let mut disk = Opened { table, apart: Some((8, apart)) }.run(mpsc::channel(1).1).unwrap();
    let watch = disk.watch();
    for (i, key) in [0, 8].into_iter().enumerate() {
        memories[i].lock().unwrap().room = Some(0);
        assert_eq!(disk.keep(Receipt(0), vec![(vec![key], None)]), None);
        assert_eq!(outcome(&mut disk).await, (Receipt(0), Err(Lost)));
        assert_eq!(watch.turns(true).await.unwrap().lost, i as u64 + 1);
        memories[i].lock().unwrap().room = None;
        timeout(Duration::from_secs(30), watch.turns(false)).await.expect("in time").unwrap();
    }
}

#[tokio::test]
#[should_panic = "a batch is one part's"]
async fn a_batch_of_two_logs_is_a_mistake_of_ours() {
    let [table, apart] = [(); 2].map(|()| log(&Arc::default(), |_| {}));
    let disk = Opened { table, apart: Some((8, apart)) }.run(mpsc::channel(1).1).unwrap();
    disk.keep(Receipt(0), vec![(vec![8], None), (vec![0], None)]);
}

#[tokio::test]
async fn what_is_kept_apart_has_a_log_from_its_first_row_on_and_both_are_found() {
    let dir = std::env::temp_dir().join(format!("bruit-apart-{}", std::process::id()));
    let _ = std::fs::remove_dir_all(&dir);
    let is_there = || dir.join(APART).exists();
    // The first process has nothing to keep apart; the second has, and does not end well; the third finds what is good.
    for life in 0..3 {
        let (opened, found) = {
            let apart = Apart { lane: 8, options: Options::default() };
            Opened::open(&Arc::new(Directory::lock(dir.clone()).unwrap()), Some(apart)).unwrap()
        };
        let rows: Vec<_> = found.restored.iter().map(|(key, _)| key.to_vec()).collect();
        assert_eq!(rows, [vec![], vec![vec![7], vec![9]], vec![vec![7], vec![8, 0], vec![9]]][life]);
        assert_eq!(found.damage.map(|damage| damage.aside.ends_with("kv.damaged")), (life == 2).then_some(true));
        assert_eq!(is_there(), life == 2);
        let (ended, end) = mpsc::channel(1);
        let mut disk = opened.run(end).unwrap();
        for key in [vec![7], vec![9], vec![8, 0], vec![8, 1]].into_iter().take([2, 4, 0][life]) {
            assert_eq!(disk.keep(Receipt(0), vec![(key, Some(vec![1]))]), None);
            assert_eq!(outcome(&mut disk).await, (Receipt(0), Ok(())));
        }
        drop(disk);
        ended.closed().await;
        if life == 1 {
            let log = std::fs::read(dir.join(APART)).unwrap();
            std::fs::write(dir.join(APART), &log[..log.len() - 1]).unwrap();
        }
    }
    std::fs::remove_dir_all(&dir).unwrap();
}

#[tokio::test]
async fn a_marker_is_deleted_only_by_a_batch_made_after_its_damage_was_reported() {
    let (memory, marker) = (Arc::<Mutex<Memory>>::default(), vec![8, b'd']);
    let options = Options { damage_marker: Some(marker.clone()), ..Options::default() };
    let apart = Table::open_with(Shared(Arc::clone(&memory), Box::new(|_| {})), options).unwrap().0;
    let opened = Opened { table: log(&Arc::default(), |_| {}), apart: Some((8, Log(apart, None))) };
    let mut disk = opened.run(mpsc::channel(1).1).unwrap();
    let write = async |disk: &mut Disk, key: &[u8], value| {
        assert_eq!(disk.keep(Receipt(0), vec![(key.to_vec(), value)]), None);
        assert_eq!(outcome(disk).await, (Receipt(0), Ok(())));
    };
    let is_marked = || Table::open(memory.lock().unwrap().clone()).unwrap().1.contains_key(&marker);
    write(&mut disk, &[8, 0], Some(vec![1; 100])).await;
    memory.lock().unwrap().log.as_mut().unwrap()[50] ^= 1;
    write(&mut disk, &[8, 1], Some(vec![1; bruit_store::SHORT])).await;
    let mut work = disk.watch().0;
    timeout(Duration::from_secs(30), work.wait_for(|work| work.damage.is_some())).await.expect("in time").map(drop).unwrap();
    write(&mut disk, &marker, None).await;
    assert!(is_marked());
    timeout(Duration::from_secs(30), poll_fn(|cx| disk.poll_marked(cx))).await.expect("in time");
    write(&mut disk, &marker, None).await;
    assert!(!is_marked());
}
