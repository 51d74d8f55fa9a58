//! Mirrors through outages, restarts and losses of data.

use super::{Direction, Sites, Uplink};
use crate::effort::sample_or;
use crate::machine::{assert_contains, assert_exit, assert_stderr, copy_dir, text};
use crate::wait;
use serde_json::json;
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};

/// The size of the values in the tests that count bytes.
const VALUE_BYTES: usize = 200;

#[test]
fn resuming_transfers_only_the_changes() {
    for direction in [Direction::Pull, Direction::Push] {
        let mut sites = Sites::new();
        sites.fill("a", "p/", 3000, &"x".repeat(VALUE_BYTES));
        sites.put("a", "p/01500?ttl=1h", "1");
        let mirror = sites.mirror(direction);
        sites.until_logged("compared the sides", 1);
        mirror.terminate();
        let uplink = sites.uplink(direction).clone();
        let before = uplink.bytes();
        sites.put("a", "p/00001", "new");
        sites.delete("a", "p/00002");
        let (_mirror, metrics) = sites.mirror_with_metrics(direction);
        sites.until_equal();
        metrics.until(&[("due", 0)]);
        assert_eq!(sites.machine.read("log").matches("compared the sides").count(), 1);

        // After a restart, equal pages cost one digest each, and one for each key with a TTL.
        for (restarts, name) in [(1, "a"), (2, "b")] {
            sites.start(name, &[]);
            sites.until_logged("compared the sides: copied 0 keys, and deleted 0", restarts);
        }
        let bytes = uplink.bytes() - before;
        assert!(bytes < 100 * VALUE_BYTES, "{bytes}");
    }
}

#[test]
fn a_comparison_finds_keys_that_differ_only_in_their_ttl() {
    for direction in [Direction::Pull, Direction::Push] {
        let sites = Sites::new();
        for (name, ttl) in [("a", "2h"), ("b", "1h")] {
            sites.put(name, "p/lasting", "1");
            sites.put(name, &format!("p/session?ttl={ttl}"), "1");
        }
        let force =
            || text(&sites.machine.run(&(sites.line(direction, "cursor") + " --force")).stdout);
        assert_eq!(force(), "copied 2 keys, and deleted 0\n");
        assert!(sites.entry("b", "p/session")["left_ms"].as_u64().unwrap() > 3_600_000);
        sites.put("a", "p/session?ttl=3h", "1");
        assert_eq!(force(), "copied 1 key, and deleted 0\n");
        sites.put("b", "p/lasting?ttl=1h", "1");
        force();
        assert_eq!(sites.keys("b"), sites.keys("a"));
    }
}

#[test]
fn an_interrupted_comparison_continues_after_a_kill() {
    let mut sites = Sites::new();
    sites.fill("a", "p/", 6000, &"x".repeat(VALUE_BYTES));
    let uplink = sites.uplink(Direction::Pull).clone();
    uplink.fail_after(Some(5000 * VALUE_BYTES));
    let mirror = sites.mirror(Direction::Pull);
    wait::until("the link is down", || uplink.is_down());
    sites.until_logged("retrying", 1);
    drop(mirror);
    // The restart ends any write that the mirror had begun.
    sites.start("b", &[]);
    let copied = sites.keys("b").len();
    assert!((1000..6000).contains(&copied), "{copied}");
    sites.put("a", "p/00000", "new");
    uplink.fail_after(None);
    let _mirror = sites.mirror(Direction::Pull);
    sites.until_logged(&format!("compared the sides: copied {} keys", 6001 - copied), 1);
    sites.until_equal();
}

#[test]
fn a_backlog_shrinks_although_the_link_never_lasts_for_all_of_it() {
    let sites = Sites::new();
    let _mirror = sites.mirror(Direction::Pull);
    sites.until_logged("compared the sides", 1);
    let uplink = sites.uplink(Direction::Pull);
    uplink.fail_after(Some(0));
    for key in 0..8 {
        sites.put("a", &format!("p/{key}"), &"x".repeat(200_000));
    }
    wait::until("all keys have arrived", || {
        if uplink.is_down() {
            uplink.fail_after(Some(700_000));
        }
        sites.keys("b").len() == 8
    });
}

#[test]
fn a_silent_connection_is_replaced() {
    let sites = Sites::new();
    let _mirror = sites.mirror(Direction::Push);
    sites.until_logged("compared the sides", 1);
    sites.put("a", "p/key", "1");
    sites.until_equal();
    sites.uplink(Direction::Push).forget_connections();
    // This write starts in the silence, and ends with the stream instead of by its own timeout.
    sites.put("a", "p/key", "2");
    sites.until_equal();
    assert_contains(&sites.machine.read("log"), "the connection was lost");
}

#[test]
fn another_agent_stands_in_but_only_a_ready_one() {
    let mut sites = Sites::new();
    let seed = sites.hosts["a"].bind.clone();
    sites.start("c", &["--join", &seed]);
    sites.put("a", "p/key?ack=2&wait=50s", "old");
    let second = &sites.hosts["c"].uplink.url;
    let _mirror = sites.spawn(&format!("{},{second}", sites.line(Direction::Pull, "cursor")));
    sites.until_equal();
    sites.kill("a");
    sites.put("c", "p/key", "new");
    wait::until("the new value", || sites.keys("b")["p/key"].0 == "new");

    // The first agent returns alone, with the old value.
    sites.kill("c");
    sites.launch("a", &[]);
    sites.until_logged("the agent is not ready", 1);
    assert_eq!((&*sites.keys("a")["p/key"].0, &*sites.keys("b")["p/key"].0), ("old", "new"));
}

#[test]
fn a_mirror_stays_with_the_agent_that_replaces_one_behind_a_broken_path() {
    for (direction, name) in [(Direction::Pull, "a"), (Direction::Push, "b")] {
        let mut sites = Sites::new();
        let seed = sites.hosts[name].bind.clone();
        sites.start("c", &["--join", &seed]);
        let [broken, sound] = [name, "c"].map(|name| &sites.hosts[name].uplink);
        let _mirror = sites.spawn(&format!("{},{}", sites.line(direction, "cursor"), sound.url));
        sites.until_logged("compared the sides", 1);
        broken.break_connections_after(50_000);
        sites.put("a", "p/large", &"x".repeat(200_000));
        let log = sites.until_logged("compared the sides", 2);
        let (_, later) = log.split_once(&sound.url).unwrap();
        assert!(!later.contains(&broken.url), "{log}");
        sites.until_equal();
    }
}

#[test]
fn a_first_run_passes_several_agents_behind_broken_paths() {
    let sites = Sites::new();
    sites.fill("a", "p/", 1000, "1");
    let uplinks = [0, 1, 2].map(|_| Uplink::to(&sites.hosts["a"].http));
    for broken in &uplinks[..2] {
        broken.break_connections_after(20_000);
    }
    let urls = uplinks.map(|uplink| uplink.url).join(",");
    let line = sites.line(Direction::Pull, "cursor");
    let _mirror = sites.spawn(&line.replace(&sites.uplink(Direction::Pull).url, &urls));
    sites.until_equal();
}

#[test]
fn a_remote_destination_must_be_ready_but_a_local_one_need_not() {
    let mut sites = Sites::new();
    let seed = sites.hosts["b"].bind.clone();
    sites.start("c", &["--join", &seed]);
    sites.put("b", "other?ack=2&wait=50s", "1");
    for (direction, cursor) in [(Direction::Push, "push"), (Direction::Pull, "pull")] {
        assert_exit(&sites.machine.run(&(sites.line(direction, cursor) + " --force")), 0);
    }
    for name in ["b", "c"] {
        sites.hosts[name].agent.as_ref().unwrap().signal("-STOP");
    }
    sites.kill("c");
    sites.launch("b", &[]);
    sites.put("a", "p/key", "1");
    let _push = sites.spawn(&sites.line(Direction::Push, "push"));
    sites.until_logged("the agent is not ready", 1);
    assert!(sites.keys("b").is_empty());
    let _pull = sites.spawn(&sites.line(Direction::Pull, "pull"));
    sites.until_equal();
}

#[test]
fn a_copy_that_a_load_balancer_gives_to_a_cut_off_agent_is_sent_again() {
    let mut sites = Sites::new();
    let seed = sites.hosts["b"].bind.clone();
    sites.start("c", &["--join", &seed]);
    sites.put("b", "other?ack=2&wait=50s", "1");
    let (_mirror, metrics) = sites.mirror_with_metrics(Direction::Push);
    sites.until_logged("compared the sides", 1);
    // The agent `c` restarts, and cannot reach the stopped `b`.
    sites.hosts["b"].agent.as_ref().unwrap().signal("-STOP");
    sites.launch("c", &[]);
    sites.uplink(Direction::Push).redirect(&sites.hosts["c"].http);
    sites.put("a", "p/key", "1");
    sites.until_logged("the agent is not ready", 1);
    let page = metrics.until(&[]);
    assert!(page.contains("\"due\"} 1") || page.contains("\"failed\"} 1"), "{page}");
    sites.hosts["b"].agent.as_ref().unwrap().signal("-CONT");
    sites.until_equal();
}

#[test]
fn a_restored_or_rebuilt_source_deletes_nothing() {
    let mut sites = Sites::new();
    sites.put("a", "p/old", "1");
    sites.kill("a");
    let [data, backup] = ["a", "backup"].map(|name| sites.machine.path(name));
    copy_dir(&data, &backup);
    sites.start("a", &[]);
    sites.fill("a", "p/", 5, "1");
    let mirror = sites.mirror(Direction::Pull);
    sites.until_equal();
    let all = sites.keys("b");

    sites.kill("a");
    fs::remove_dir_all(&data).unwrap();
    copy_dir(&backup, &data);
    sites.start("a", &[]);
    sites.until_logged(r#"kept 5 keys that the source neither has nor has deleted: "p/00000""#, 1);
    assert_eq!(sites.keys("b"), all);

    sites.kill("a");
    fs::remove_dir_all(&data).unwrap();
    sites.start("a", &[]);
    assert_eq!(mirror.wait().0.code(), Some(7));
    let line = sites.line(Direction::Pull, "cursor");
    assert_stderr(&sites.machine.run(&line), 7, &["the source", "belongs to the cluster"]);
    assert_eq!(sites.keys("b"), all);

    // The remedy: copy the keys back, and accept the new cluster.
    let back = sites.line(Direction::Pull, "back").replace("--from", "--to");
    assert_exit(&sites.machine.run(&format!("{back} --force")), 0);
    assert_exit(&sites.machine.run(&format!("{line} --force")), 0);
    assert_eq!([sites.keys("a"), sites.keys("b")], [all.clone(), all]);

    sites.kill("b");
    fs::remove_dir_all(sites.machine.path("b")).unwrap();
    sites.start("b", &[]);
    assert_stderr(&sites.machine.run(&line), 7, &["the destination", "belongs to the cluster"]);
}

/// Two mirrors, one at each site, run through random writes, edits, kills and outages.
#[test]
fn the_sides_end_equal_after_random_faults() {
    std::thread::scope(|scope| {
        for seed in sample_or(1..=1, 1..=4_u64) {
            scope.spawn(move || run_random_faults(seed));
        }
    });
}

fn run_random_faults(seed: u64) {
    const KEYS: u64 = 40;
    let mut hasher = DefaultHasher::new();
    let mut random = |limit: u64| {
        seed.hash(&mut hasher);
        hasher.finish() % limit
    };
    let mut sites = Sites::new();
    // Every key exists at the source at first, so an edit creates none that must be kept.
    sites.fill("a", "p/", KEYS as usize, "first");
    let directions = [Direction::Pull, Direction::Push];
    let start = |sites: &Sites, index: usize| {
        sites.spawn(&sites.line(directions[index], &format!("cursor{index}")))
    };
    let mut mirrors = [0, 1].map(|index| Some(start(&sites, index)));
    sites.until_logged("compared the sides", 2);
    for step in 0..300 {
        let key = format!("p/{:05}", random(KEYS));
        let index = random(2) as usize;
        let name = if random(4) == 0 { "b" } else { "a" };
        let value = format!("{seed} {step} {}", "x".repeat(random(1500) as usize));
        match random(50) {
            0 => sites.start(["a", "b"][index], &[]),
            1 | 2 => mirrors[index] = None,
            3 | 4 => sites.uplink(directions[index]).fail_after(Some(random(5000) as usize)),
            5..=9 => sites.uplink(directions[index]).fail_after(None),
            10..=14 => _ = mirrors[index].get_or_insert_with(|| start(&sites, index)),
            15..=24 => {
                let changes =
                    json!({ "changes": [{ "key": key, "delete": true, "if_exists": true }] });
                sites.send(name, "POST", "/v1/kv", &changes.to_string());
            }
            25..=29 => sites.put(name, &format!("{key}?ttl={}", ["300ms", "1h"][index]), &value),
            _ => sites.put(name, &key, &value),
        }
        // Gives the mirrors time to be interrupted in the middle of their work.
        wait::Deadline::new().pause(step);
    }
    // Either mirror must be able to finish alone.
    let last = seed as usize % 2;
    mirrors[1 - last] = None;
    sites.uplink(directions[last]).fail_after(None);
    mirrors[last].get_or_insert_with(|| start(&sites, last));
    sites.until_equal();
}
