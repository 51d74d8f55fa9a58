//! A copy keeps its version and origin, so the order of arrival decides nothing.

use super::{Direction, Sites};
use crate::http::{http, request};
use crate::machine::{assert_contains, assert_exit, assert_stderr, copy_dir, text};
use serde_json::json;
use std::fs;

#[test]
fn a_restored_source_takes_no_key_back_until_it_is_forced() {
    let mut sites = Sites::new();
    sites.put("a", "p/key", "old");
    sites.put("a", "p/deleted", "old");
    sites.kill("a");
    let [data, backup] = ["a", "backup"].map(|name| sites.machine.path(name));
    copy_dir(&data, &backup);
    sites.start("a", &[]);
    let (mirror, metrics) = sites.mirror_with_metrics(Direction::Pull);
    sites.until_equal();
    sites.put("a", "p/key", "new");
    sites.put("a", "p/extra", "new");
    sites.delete("a", "p/deleted");
    sites.until_equal();
    let [original, copy] = ["a", "b"].map(|name| sites.entry(name, "p/key"));
    assert_eq!(copy["at_ms"], original["at_ms"]);
    assert_contains(copy["by"].as_str().unwrap(), "mirror:");
    let newest = sites.keys("b");

    sites.kill("a");
    fs::remove_dir_all(&data).unwrap();
    copy_dir(&backup, &data);
    sites.start("a", &[]);
    sites.until_logged(r#"is ahead of the source: "p/deleted", "p/key""#, 1);
    metrics.until(&[("ahead", 2), ("extra", 1), ("failed", 0)]);
    assert_eq!(sites.keys("b"), newest);

    mirror.terminate();
    let forced = sites.machine.run(&(sites.line(Direction::Pull, "cursor") + " --force"));
    assert_stderr(&forced, 0, &["saving the values that this replaces in"]);
    assert_eq!(sites.keys("b"), sites.keys("a"));
    let log = text(&forced.stderr);
    let export = log.lines().find_map(|line| line.split_once(" replaces in ")).unwrap().1;
    assert_exit(&sites.machine.run(&format!("kv import {export} --agent a")), 0);
    assert!(newest.iter().all(|(key, value)| sites.keys("a")[key] == *value));
}

#[test]
fn a_loop_keeps_the_last_write_of_the_site_that_made_it() {
    let sites = Sites::new();
    let up = sites.line(Direction::Push, "up");
    let sender = sites.spawn(&up);
    let _receiver = sites.spawn(&up.replace("--to", "--from").replace("/up ", "/down "));
    sites.until_logged("compared the sides", 2);
    for count in 0..100 {
        sites.put("a", "p/count", &count.to_string());
        assert_eq!(sites.entry("a", "p/count")["value"], count.to_string());
    }
    sites.until_equal();
    sender.terminate();
    sites.put("a", "p/count", "unsent");
    // The check of this later edit shows that the first one has been checked too.
    sites.put("a", "p/marker", "1");
    sites.until_logged("p/marker", 1);
    assert_eq!(sites.entry("a", "p/count")["value"], "unsent");
}

#[test]
fn a_lost_or_damaged_cursor_needs_no_operator() {
    let sites = Sites::new();
    sites.fill("a", "p/", 3, "first");
    for (round, cursor) in ["", "{\"prefix\":"].into_iter().enumerate() {
        let mirror = sites.mirror(Direction::Pull);
        sites.until_equal();
        mirror.terminate();
        sites.put("a", "p/00000", &format!("changed {round}"));
        sites.delete("a", &format!("p/0000{}", round + 1));
        sites.machine.write("cursor", cursor);
    }
    let _mirror = sites.mirror(Direction::Pull);
    sites.until_equal();
    assert_eq!(sites.machine.read("cursor.damaged"), "{\"prefix\":");

    sites.machine.write("token", "no cursor");
    for _ in 0..2 {
        let mistake = sites.machine.run(&sites.line(Direction::Pull, "token"));
        assert_stderr(&mistake, 78, &["not a cursor"]);
    }
}

#[test]
fn excepted_keys_and_echoes_do_not_cross_the_link() {
    for direction in [Direction::Pull, Direction::Push] {
        let sites = Sites::new();
        sites.fill("a", "p/own/", 2000, "source");
        sites.put("b", "p/own/00001", "destination");
        sites.put("a", "p/z", "1");
        let line = sites.line(direction, "cursor") + " --except p/own/";
        assert_exit(&sites.machine.run(&format!("{line} --force")), 0);
        let mirror = sites.spawn(&line);
        sites.until_logged("mirroring", 1);
        sites.fill("a", "p/own/", 2000, "changed");
        sites.put("a", "p/z", "2");
        crate::wait::until("the last write", || sites.keys("b")["p/z"].0 == "2");
        assert_eq!((sites.keys("b").len(), &*sites.keys("b")["p/own/00001"].0), (2, "destination"));
        assert!(sites.uplink(direction).bytes() < 20_000, "{}", sites.uplink(direction).bytes());

        // Without the flag, the same cursor finds the keys. Each takes 100 bytes, or 200 in a pull.
        mirror.terminate();
        let _mirror = sites.mirror(direction);
        sites.until_equal();
        assert!(
            sites.uplink(direction).bytes() < 2000 * 250,
            "{}",
            sites.uplink(direction).bytes()
        );
    }
}

#[test]
fn only_copies_for_this_cluster_are_accepted() {
    let sites = Sites::new();
    let cluster = sites.send("b", "GET", "/v1/database/digests", "")["replica"]["cluster"].take();
    for (cluster, version, expected) in [
        (&json!("0000000000000001"), "1-8000000000000000", (409, "wrong-cluster")),
        (&cluster, "1-1", (400, "not a copy's")),
        (&cluster, "1-ffffffffffffffff", (400, "not a copy's")),
        (&cluster, "ffffffffffffffff-8000000000000000", (200, "stored")),
    ] {
        let keys = json!([{ "key": "p/key", "version": version, "value": "1" }]);
        let body = json!({ "cluster": cluster, "keys": keys }).to_string();
        let (status, body) =
            http(&sites.machine, "b", &request("POST", "/v1/database/copy", "", &body));
        assert!(status == expected.0 && body.contains(expected.1), "{version}: {body}");
    }
    // The timestamp from the far future was replaced by the present.
    sites.put("b", "now", "1");
    let [copy, now] = ["p/key", "now"].map(|key| sites.entry("b", key)["at_ms"].as_u64().unwrap());
    assert!(copy.abs_diff(now) < 600_000);
}
