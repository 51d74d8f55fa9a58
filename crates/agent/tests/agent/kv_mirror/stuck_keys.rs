//! A key that cannot pass delays no other, and an operator can find it.

use super::{Direction, Sites};
use crate::machine::{assert_contains, assert_stderr};
use crate::wait;

#[test]
fn a_value_that_breaks_its_connection_is_named_and_delays_no_other() {
    for direction in [Direction::Pull, Direction::Push] {
        let sites = Sites::new();
        sites.put("a", "p/large", &"x".repeat(200_000));
        sites.fill("a", "p/", 100, "1");
        sites.uplink(direction).break_connections_after(100_000);
        let (_mirror, metrics) = sites.mirror_with_metrics(direction);
        sites.until_logged(r#"cannot copy 1 key: "p/large""#, 1);
        sites.put("a", "p/later", "1");
        sites.delete("a", "p/00000");
        wait::until("the other keys", || {
            let keys = sites.keys("b");
            keys.len() == 100 && keys.contains_key("p/later")
        });
        assert_contains(
            &metrics.until(&[("failed", 1), ("due", 0)]),
            "\nbruit_mirror_lag_seconds ",
        );

        sites.put("a", "p/large", "small");
        sites.until_equal();
        metrics.until(&[("failed", 0)]);
        assert_eq!(sites.until_logged("caught up on 1 key", 1).matches("cannot copy").count(), 1);
    }
}

#[test]
fn a_failed_key_is_copied_after_a_restart_of_the_mirror() {
    let sites = Sites::new();
    let mirror = sites.mirror(Direction::Pull);
    sites.until_logged("compared the sides", 1);
    sites.uplink(Direction::Pull).break_connections_after(100_000);
    sites.put("a", "p/large", &"x".repeat(200_000));
    sites.until_logged("cannot copy", 1);
    mirror.terminate();
    sites.uplink(Direction::Pull).break_connections_after(usize::MAX);
    let _mirror = sites.mirror(Direction::Pull);
    sites.until_equal();
}

#[test]
fn a_full_destination_gets_the_deletes_that_make_room() {
    let mut sites = Sites::new();
    sites.start("b", &["--kv-max", "1MiB"]);
    let value = "x".repeat(1000);
    sites.fill("a", "p/old/", 700, &value);
    let mirror = sites.mirror(Direction::Pull);
    sites.until_equal();
    sites.fill("a", "p/new/", 700, &value);
    sites.until_logged("the key-value store is full", 1);
    mirror.terminate();
    let forced = sites.machine.run(&(sites.line(Direction::Pull, "cursor") + " --force"));
    assert_stderr(&forced, 1, &["the destination has refused", "p/new/"]);

    let _mirror = sites.mirror(Direction::Pull);
    sites.send("a", "DELETE", "/v1/kv?prefix=p/old/", "");
    sites.until_equal();
}

#[test]
fn connections_that_a_proxy_closes_are_opened_again_without_a_failure() {
    let sites = Sites::new();
    let (_mirror, metrics) = sites.mirror_with_metrics(Direction::Push);
    sites.until_logged("compared the sides", 1);
    for round in 0..2 {
        // An edit is undone after ten seconds, so the stream does not end right after it opened.
        sites.put("a", "p/key", &round.to_string());
        sites.until_equal();
        sites.put("b", "p/key", "edit");
        sites.until_equal();
        metrics.until(&[("due", 0)]);
        sites.uplink(Direction::Push).close_connections();
    }
    sites.put("a", "p/key", "last");
    sites.until_equal();
    let log = sites.machine.read("log");
    assert!(!log.contains("retrying") && log.matches("compared the sides").count() == 1, "{log}");
}
