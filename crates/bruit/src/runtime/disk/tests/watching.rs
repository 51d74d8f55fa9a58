//! Stalls, and files that are deleted or replaced while they are in use.

use super::*;
use crate::runtime::disk::storage::STALL_TIMEOUT;
use std::fs;
use std::path::{Path, PathBuf};

/// Memory on which the sync of a new log blocks until it is allowed to continue.
struct SlowSync(Memory, SyncSender<()>, Receiver<()>);

impl Medium for SlowSync {
    fn length(&mut self, which: LogFile) -> io::Result<Option<usize>> {
        self.0.length(which)
    }
    fn read(&mut self, which: LogFile, at: usize, into: &mut [u8]) -> io::Result<usize> {
        self.0.read(which, at, into)
    }
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.append(bytes)
    }
    fn truncate(&mut self, length: usize) -> io::Result<()> {
        self.0.truncate(length)
    }
    fn write_next(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.write_next(bytes)
    }
    fn sync_next(&mut self) -> io::Result<()> {
        let _ = self.1.send(());
        let _ = self.2.recv();
        self.0.sync_next()
    }
    fn replace(&mut self) -> io::Result<()> {
        self.0.replace()
    }
    fn discard(&mut self) {
        self.0.discard();
    }
    fn set_aside(&mut self) -> io::Result<String> {
        self.0.set_aside()
    }
}

#[tokio::test]
async fn a_stalled_write_or_compaction_is_a_failure() {
    let ((entered, enters), (resume, resumes)) = (sync_channel(1), sync_channel(1));
    let table = Table::open(SlowSync(Memory::default(), entered, resumes)).unwrap().0;
    let disk =
        Opened { table: Log::new(table, None), separate: None }.run(mpsc::channel(1).1).unwrap();
    // The first write creates the log, and is large enough to start a compaction.
    assert_eq!(
        disk.persist(
            Receipt(0),
            vec![(vec![1], Some(vec![1; bruit_disk_log::MIN_COMPACTION_SIZE]))],
            Flush::Now
        ),
        None
    );
    for operation in ["a write", "compaction"] {
        enters.recv().unwrap();
        let failing = disk.watch().0.borrow().storage(Instant::now() + STALL_TIMEOUT).failing;
        assert!(failing.as_ref().is_some_and(|error| error.contains(operation)), "{failing:?}");
        resume.send(()).unwrap();
    }
}

/// A data directory in use, inside a temporary directory.
struct Running {
    root: PathBuf,
    disk: Disk,
}

impl Running {
    async fn start(name: &str) -> Running {
        let root = std::env::temp_dir().join(format!("bruit-{name}-{}", std::process::id()));
        let opened =
            Opened::open(&Arc::new(Directory::lock(root.join("data")).unwrap()), None).unwrap().0;
        let mut running = Running { root, disk: opened.run(mpsc::channel(1).1).unwrap() };
        assert_eq!(running.write().await, Ok(()));
        running
    }

    async fn write(&mut self) -> Result<(), PersistError> {
        assert_eq!(self.disk.persist(Receipt(0), batch(0), Flush::Now), None);
        outcome(&mut self.disk).await.1
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.root);
    }
}

fn contents(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let paths = fs::read_dir(dir).into_iter().flatten().map(|entry| entry.unwrap().path());
    let mut all: Vec<_> = paths.map(|path| (path.clone(), fs::read(path).unwrap())).collect();
    all.sort();
    all
}

#[cfg(unix)]
#[tokio::test]
async fn no_write_is_acknowledged_after_the_files_were_deleted_or_replaced() {
    let changes = [
        ("rm -r data", "lock was deleted"),
        ("rm data/table", "table was deleted"),
        ("mv data old && cp -r old data", "lock was replaced"),
        ("cp data/table copy && mv copy data/table", "table was replaced"),
        ("head -c 8 data/table >copy && cp copy data/table", "table was overwritten"),
    ];
    for (i, (change, reason)) in changes.into_iter().enumerate() {
        let mut running = Running::start(&format!("replaced-{i}")).await;
        assert!(
            std::process::Command::new("sh")
                .args(["-c", change])
                .current_dir(&running.root)
                .status()
                .unwrap()
                .success()
        );
        let before = contents(&running.root.join("data"));
        assert_eq!(running.write().await, Err(PersistError), "{change}");
        let failing = running.disk.watch().now().failing;
        assert!(
            failing.as_ref().is_some_and(|error| error.contains(reason)),
            "{change}: {failing:?}"
        );
        assert_eq!(contents(&running.root.join("data")), before, "{change}");
    }
}

#[cfg(unix)]
#[tokio::test]
async fn an_idle_node_notices_that_its_directory_was_moved_and_that_it_is_back() {
    let mut running = Running::start("moved").await;
    let (data, away, watch) =
        (running.root.join("data"), running.root.join("away"), running.disk.watch());
    fs::rename(&data, &away).unwrap();
    timeout(TIMEOUT, watch.wait_for_failing(true)).await.unwrap().unwrap();
    assert_eq!(running.write().await, Err(PersistError));
    fs::rename(&away, &data).unwrap();
    timeout(TIMEOUT, watch.wait_for_failing(false)).await.unwrap().unwrap();
    assert_eq!(running.write().await, Ok(()));
}
