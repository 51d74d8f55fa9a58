//! Restarts, locking and corruption of a node's data directory.

use crate::nodes::{named, on_reserved_port};
use crate::programs::example;
use crate::simulation::in_simulation;
#[cfg(feature = "kv")]
use crate::wait::TIMEOUT;
use crate::wait::{next_event, until_event, until_that};
use bruit::{Event, Node, Operation, StartError, Status};
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

/// A temporary directory that is removed on drop.
struct Dir(PathBuf);

impl Dir {
    fn new() -> Dir {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let name = format!("data-{}-{}", std::process::id(), NEXT.fetch_add(1, Relaxed));
        Dir(Path::new(env!("CARGO_TARGET_TMPDIR")).join(name))
    }

    fn of(&self, node: &str) -> PathBuf {
        self.0.join(node)
    }
}

impl Drop for Dir {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

async fn start(dir: &Dir, name: &str) -> Node {
    named(name).data_dir(dir.of(name)).start().await.expect("the node starts")
}

async fn alive(node: &Node) -> usize {
    node.members()
        .await
        .expect("the node is running")
        .iter()
        .filter(|m| m.status == Status::Alive)
        .count()
}

async fn names(node: &Node) -> Vec<String> {
    node.history()
        .await
        .expect("the node is running")
        .iter()
        .map(|entry| format!("{} {} {}", entry.what, entry.node, entry.by))
        .collect()
}

/// Starts a converged cluster of three nodes, each with its own data directory.
async fn three_nodes(dir: &Dir) -> [Node; 3] {
    let start = async |name: &str| {
        on_reserved_port(name).data_dir(dir.of(name)).start().await.expect("the node starts")
    };
    form_cluster([start("a").await, start("b").await, start("c").await]).await
}

/// Joins the nodes, and waits until each has both joins on disk.
async fn form_cluster(nodes: [Node; 3]) -> [Node; 3] {
    for node in &nodes[1..] {
        node.on_behalf_of("alice")
            .join([nodes[0].local_addr().to_string()])
            .await
            .expect("the join succeeds");
    }
    for node in &nodes {
        until_that("all members are alive", || async { alive(node).await == 3 }).await;
        until_that("both joins are recorded", || async { names(node).await.len() == 2 }).await;
        // An entry from a peer is listed before it is on disk.
        let is_persisted = || async {
            node.handle()
                .inspect(|stack| stack.history().is_quiet())
                .await
                .expect("the node is running")
        };
        until_that("the history is persisted", is_persisted).await;
    }
    nodes
}

#[tokio::test]
async fn restart_restores_state_and_rejoins_without_seeds() {
    let dir = Dir::new();
    let [a, b, c] = three_nodes(&dir).await;
    let before = b.member("b").await.unwrap().unwrap().incarnation;
    let history = names(&b).await;
    let mut events = c.events();
    b.stop().await;
    let b = start(&dir, "b").await;
    assert_eq!(names(&b).await, history, "the history is restored from disk");
    assert!(b.damage().is_none());
    until_event(
        &mut events,
        |e| matches!(e, Event::Changed(m) | Event::Up(m) if m.record.name() == "b"),
    )
    .await;
    until_that("the restarted node sees all members", || async { alive(&b).await == 3 }).await;
    let is_current = || async {
        let member = a.member("b").await.unwrap().unwrap();
        member.incarnation > before && member.record.addresses() == b.advertised()
    };
    until_that("the other member has the new record too", is_current).await;
}

#[tokio::test]
async fn events_sent_while_a_node_was_down_are_delivered_once() {
    let dir = Dir::new();
    let [a, b, c] = three_nodes(&dir).await;
    let delivered_name = |event: &Event| {
        if let Event::Delivered(event) = event { Some(event.name.to_string()) } else { None }
    };
    let mut events = b.events();
    a.event("before", b"").await.unwrap();
    assert_eq!(next_event(&mut events, delivered_name).await, "before");
    until_that("the event id is persisted", || async {
        let table = std::fs::read(dir.of("b").join("table")).unwrap_or_default();
        let id = a.recent_events().await.unwrap().events[0].event.stamp.id;
        table
            .windows(12)
            .any(|w| w[..8] == id.origin.0.to_be_bytes() && w[8..] == id.serial.to_be_bytes())
    })
    .await;
    b.stop().await;
    c.event("meanwhile", b"").await.unwrap();
    let b = start(&dir, "b").await;
    let mut events = b.events();
    assert_eq!(next_event(&mut events, delivered_name).await, "meanwhile");
    c.event("after", b"").await.unwrap();
    assert_eq!(next_event(&mut events, delivered_name).await, "after");
}

#[test]
fn history_entries_outlive_the_node_that_recorded_them() {
    in_simulation(async || {
        let start =
            async |name: &str| named(name).data_dir(name).start().await.expect("the node starts");
        let [a, b, c] = form_cluster([start("a").await, start("b").await, start("c").await]).await;
        assert!(names(&a).await.iter().all(|line| line.ends_with("alice")));
        c.on_behalf_of("bob@desk").leave().await.unwrap();
        until_that("the leave entry is replicated", || async {
            names(&a).await.contains(&"leave c bob@desk".into())
        })
        .await;
        a.force_leave("c", true).await.unwrap();
        until_that("the entries replicate", || async {
            names(&b).await.contains(&"prune c a".into())
        })
        .await;
        assert_eq!(names(&a).await, names(&b).await);
        assert!(a.force_leave("unknown", false).await.is_err());
        assert_eq!(names(&a).await.len(), 4, "a refused action is not recorded");
    });
}

#[tokio::test]
async fn data_directory_is_locked_exclusively() {
    let dir = Dir::new();
    let a = start(&dir, "a").await;
    let second = named("a").data_dir(dir.of("a")).start().await;
    let error = second.expect_err("the directory is locked");
    assert!(matches!(error, StartError::DataInUse { .. }), "{error:?}");
    assert!(
        error.to_string().contains(&format!("locked by process {}", std::process::id())),
        "{error}"
    );
    a.stop().await;
    drop(start(&dir, "a").await);
}

#[tokio::test]
async fn a_damaged_table_is_reported_and_set_aside_and_the_node_runs() {
    let dir = Dir::new();
    let a = start(&dir, "a").await;
    for i in 0..20 {
        let appended = a
            .handle()
            .command(move |stack, cx| stack.append(cx, Operation::Join, &format!("n{i}"), "ops"))
            .await;
        appended.unwrap().unwrap();
        // Batches that are written together share one record.
        until_that("it is stored", || async { names(&a).await.len() == i + 1 }).await;
    }
    a.stop().await;
    let table = dir.of("a").join("table");
    let intact = std::fs::read(&table).unwrap();
    let mut changed = intact.clone();
    changed[intact.len() / 2] ^= 1;
    let cases = [intact[..intact.len() - 1].to_vec(), vec![], vec![0; intact.len()], changed];
    for (i, bytes) in cases.into_iter().enumerate() {
        std::fs::write(&table, &bytes).unwrap();
        let a = start(&dir, "a").await;
        let damage = a.damage().unwrap_or_else(|| panic!("case {i} is not reported")).clone();
        assert_eq!(
            damage.good + damage.lost == bytes.len(),
            i != 3,
            "case {i}: only the damaged record is lost"
        );
        assert!(damage.aside.ends_with("table.damaged"));
        assert_eq!(std::fs::read(dir.of("a").join("table.damaged")).unwrap(), bytes, "case {i}");
        assert_eq!(
            names(&a).await.len() >= 19,
            i == 0 || i == 3,
            "case {i}: the intact records are there"
        );
        a.stop().await;
        let a = start(&dir, "a").await;
        assert!(a.damage().is_none(), "case {i}: damage is reported only once");
        a.stop().await;
    }
}

/// Returns the names and contents of all files in a directory.
fn files(dir: &Path) -> BTreeMap<String, Vec<u8>> {
    let file = |entry: std::io::Result<std::fs::DirEntry>| {
        let entry = entry.unwrap();
        (entry.file_name().into_string().unwrap(), std::fs::read(entry.path()).unwrap())
    };
    std::fs::read_dir(dir).unwrap().map(file).collect()
}

#[tokio::test]
async fn data_from_a_later_version_is_refused_and_left_unchanged() {
    let dir = Dir::new();
    start(&dir, "a").await.stop().await;
    let table = std::fs::read(dir.of("a").join("table")).unwrap();
    // A record with a valid checksum and an unknown kind of change.
    let unknown = [&table[..], &[4, 0, 0, 0, 0x21, 0x4b, 0xa1, 0x77, 1, b'k', 2, 7]].concat();
    let cases: [&[(&str, &[u8])]; 7] = [
        &[("table", b"bruit 3\nrows")],
        &[("table", &unknown)],
        &[("table", &table), ("database", b"bruit 3 entries\n")],
        &[("table", &table), ("kv", b"bruit 3\nrows")],
        &[("table", &table), ("kv", &unknown)],
        &[("table.damaged", b"bruit 3\nrows")],
        &[("table", b"bruit 3\nrows"), ("lock", b"1\n")],
    ];
    for (i, case) in cases.into_iter().enumerate() {
        let path = dir.of(&format!("later-{i}"));
        std::fs::create_dir(&path).unwrap();
        case.iter().for_each(|(name, bytes)| std::fs::write(path.join(name), bytes).unwrap());
        let before = files(&path);
        let error =
            named("a").data_dir(&path).start().await.expect_err("the format is unsupported");
        assert!(
            matches!(error, StartError::DataLater { .. })
                && error.to_string().contains("up to format 2"),
            "case {i}: {error}"
        );
        assert_eq!(files(&path), before, "case {i}");
    }
}

/// A newer version may add protocols with their own rows and files. Those must survive a temporary
/// downgrade.
#[tokio::test]
async fn unknown_rows_and_files_are_preserved() {
    let dir = Dir::new();
    start(&dir, "a").await.stop().await;
    let path = dir.of("a");
    let row = (vec![9, b'x'], b"a row of a part that this version does not have".to_vec());
    let rows = BTreeMap::from([row.clone()]);
    let mut log = bruit_disk_log::Memory {
        log: Some(std::fs::read(path.join("table")).unwrap()),
        ..Default::default()
    };
    log = {
        let mut table = bruit_disk_log::Table::open(log).unwrap().0;
        table.commit(&[rows.into_iter().map(|(key, value)| (key, Some(value))).collect()]).unwrap();
        table.medium().clone()
    };
    // A torn record forces the log to be rewritten.
    std::fs::write(path.join("table"), [&log.log.unwrap()[..], &[1, 2, 3]].concat()).unwrap();
    std::fs::write(path.join("entries"), b"of a database").unwrap();
    let a = start(&dir, "a").await;
    assert!(a.damage().is_some());
    a.stop().await;
    let found = files(&path);
    let log = bruit_disk_log::Memory { log: Some(found["table"].clone()), ..Default::default() };
    assert_eq!(bruit_disk_log::Table::open(log).unwrap().0.rows().get(&row.0), Some(&row.1));
    assert_eq!(found["entries"], b"of a database");
}

#[tokio::test]
async fn unusable_directory_is_named_in_the_error() {
    let dir = Dir::new();
    std::fs::create_dir_all(&dir.0).unwrap();
    std::fs::write(dir.of("a"), b"a file").unwrap();
    let error = named("a").data_dir(dir.of("a")).start().await.expect_err("the path is a file");
    assert!(
        matches!(error, StartError::Data { .. })
            && error.to_string().contains(dir.of("a").to_str().unwrap()),
        "{error}"
    );
}

/// Simulates a crash in the middle of a compaction.
#[tokio::test]
async fn interrupted_compaction_loses_nothing() {
    let dir = Dir::new();
    let [a, _b, _c] = three_nodes(&dir).await;
    a.stop().await;
    std::fs::write(dir.of("a").join("table.new"), b"bruit 1\nhalf of").unwrap();
    let a = start(&dir, "a").await;
    assert!(a.damage().is_none());
    assert_eq!(names(&a).await.len(), 2);
}

/// Repeatedly sends SIGKILL during writes, and checks that every acknowledged entry is restored.
#[test]
fn acknowledged_entries_survive_repeated_kills() {
    let dir = Dir::new();
    let program = example("durable");
    let mut acknowledged: Vec<String> = Vec::new();
    for run in 0..12 {
        let mut command = Command::new(&program);
        command
            .args(["a", "127.0.0.1:0"])
            .arg(dir.of("a"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut child = command.spawn().expect("the example starts");
        let mut input = child.stdin.take().expect("piped");
        let mut lines =
            BufReader::new(child.stdout.take().expect("piped")).lines().map_while(Result::ok);
        let restored: Vec<String> = lines.by_ref().take_while(|line| line != "ready").collect();
        for name in &acknowledged {
            assert!(restored.contains(&format!("restored {name}")), "run {run} lost {name}");
        }
        (0..50).for_each(|i| writeln!(input, "{run}-{i}").expect("the example reads its input"));
        let persisted = lines
            .by_ref()
            .take(1 + 4 * run)
            .filter_map(|line| line.strip_prefix("persisted ").map(str::to_owned));
        acknowledged.extend(persisted);
        child.kill().expect("the node is running");
        // Entries that were acknowledged before the kill count as well.
        acknowledged
            .extend(lines.filter_map(|line| line.strip_prefix("persisted ").map(str::to_owned)));
        child.wait().expect("the example exits");
    }
    assert!(acknowledged.len() > 200, "{} were acknowledged", acknowledged.len());
}

#[cfg(unix)]
#[tokio::test]
async fn loading_does_not_block_the_runtime() {
    let dir = Dir::new();
    std::fs::create_dir_all(dir.of("a")).unwrap();
    // Opening a named pipe blocks until it has a writer.
    let log = dir.of("a").join("kv");
    assert!(Command::new("mkfifo").arg(&log).status().unwrap().success());
    let starting = named("a").data_dir(dir.of("a")).open().await.expect("nothing is read yet");
    let started = tokio::spawn(starting.start());
    tokio::task::yield_now().await;
    drop(std::fs::File::options().write(true).open(&log).unwrap());
    assert!(matches!(started.await.unwrap(), Err(StartError::Data { .. })), "a pipe is not a log");
}

#[cfg(all(feature = "kv", unix))]
#[tokio::test]
async fn store_refuses_writes_while_any_log_is_missing() {
    use bruit::CallError;
    use bruit::kv::{Config, Refused};
    let check = async |log: &str| {
        let dir = Dir::new();
        let node = named("a").data_dir(dir.of("a")).kv(Config::default()).start().await.unwrap();
        node.kv().ready(TIMEOUT).await.unwrap();
        node.kv().put("k", "old").await.unwrap();
        std::fs::rename(dir.of("a").join(log), dir.of("moved")).unwrap();
        tokio::time::timeout(TIMEOUT, node.handle().wait_for_storage(true))
            .await
            .expect("the loss is noticed")
            .unwrap();
        assert!(
            matches!(node.kv().put("k", "new").await, Err(CallError::Kv(Refused::Disk))),
            "{log}"
        );
        assert!(matches!(node.kv().delete("k").await, Err(CallError::Kv(Refused::Disk))), "{log}");
        std::fs::rename(dir.of("moved"), dir.of("a").join(log)).unwrap();
        until_that("writes are accepted again", async || node.kv().put("k", "new").await.is_ok())
            .await;
        node.stop().await;
    };
    tokio::join!(check("table"), check("kv"));
}

#[cfg(all(feature = "kv", unix))]
#[tokio::test]
async fn shared_key_is_acknowledged_only_once_it_is_on_disk() {
    use bruit::CallError;
    use bruit::kv::{Config, Refused};
    let dir = Dir::new();
    let builder = named("a").data_dir(dir.of("a")).state(bruit::StateConfig::default());
    let node = builder.kv(Config::default()).start().await.unwrap();
    node.kv().ready(TIMEOUT).await.unwrap();
    node.state().set_in("ns", "k", "stored-value").await.unwrap();
    let log = std::fs::read(dir.of("a").join("kv")).unwrap();
    assert!(log.windows(12).any(|bytes| bytes == b"stored-value"));
    std::fs::remove_file(dir.of("a").join("kv")).unwrap();
    let removal = node.state().remove_in("ns", "k").await;
    assert!(
        matches!(removal, Err(CallError::TooFewAcks { .. } | CallError::Kv(Refused::Disk))),
        "{removal:?}"
    );
    assert!(matches!(
        node.state().set_in("ns", "other", "1").await,
        Err(CallError::Kv(Refused::Disk))
    ));
    assert_eq!(node.state().get_in("ns", "other").await.unwrap(), None);
    node.stop().await;
}

#[cfg(feature = "kv")]
#[test]
fn shared_key_is_refused_by_a_store_that_has_handed_over() {
    in_simulation(async || {
        use bruit::CallError;
        use bruit::kv::{Config, Refused};
        let node = Node::bind("127.0.0.1:0")
            .state(bruit::StateConfig::default())
            .kv(Config::default())
            .start()
            .await
            .unwrap();
        node.kv().ready(TIMEOUT).await.unwrap();
        node.state().set_in("ns", "k", "1").await.unwrap();
        node.kv().hand_over(TIMEOUT).await.unwrap();
        assert!(matches!(
            node.state().set_in("ns", "k", "2").await,
            Err(CallError::Kv(Refused::ReplicaUnavailable))
        ));
        assert!(matches!(
            node.state().remove_in("ns", "k").await,
            Err(CallError::Kv(Refused::ReplicaUnavailable))
        ));
    });
}

#[cfg(feature = "kv")]
#[tokio::test]
async fn shared_key_is_stored_by_a_replica_that_is_not_synced() {
    let (dir, silent_seed) = (Dir::new(), std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let builder = Node::bind("127.0.0.1:0")
        .data_dir(dir.of("a"))
        .seeds([silent_seed.local_addr().unwrap().to_string()]);
    let node = builder
        .state(bruit::StateConfig::default())
        .kv(bruit::kv::Config::default())
        .start()
        .await
        .unwrap();
    node.state().set_in("ns", "k", "stored-value").await.unwrap();
    assert_eq!(
        node.kv().ready(std::time::Duration::ZERO).await,
        Err(bruit::CallError::NotReady(bruit::lifecycle::Unready::Store))
    );
    let log = std::fs::read(dir.of("a").join("kv")).unwrap();
    assert!(log.windows(12).any(|bytes| bytes == b"stored-value"));
    node.stop().await;
}
