//! Members that have left or died block a rotation until they are removed.

use super::{Cluster, obstacles};
use crate::kv_faults::start_with_clock_offset;
use crate::machine::{assert_contains_all, assert_exit};
use serde_json::json;

#[test]
fn a_dead_member_blocks_an_agent_that_joined_later_until_that_removes_it() {
    let cluster = Cluster::encrypted();
    let machine = &cluster.machine;
    let _a = cluster.join("a");
    let b = cluster.join("b");
    cluster.await_members(&["a", "b"], 2);
    b.stop("-KILL");
    machine.wait_for_status("a", "b", "dead");
    let _c = cluster.join("c");
    machine.wait_for_status("c", "b", "dead");
    let stopped = machine.bruit(&["keys", "rotate", "--agent", "c"]);
    assert_exit(&stopped, 5);
    assert!(String::from_utf8_lossy(&stopped.stderr).contains("b is dead"), "{stopped:?}");
    assert_exit(&machine.bruit(&["force-leave", "--dead", "--agent", "c"]), 0);
    machine.wait_for_status("a", "b", "left");
}

#[test]
#[ignore = "needs faketime"]
fn a_member_that_died_too_long_ago_to_be_listed_blocks_the_rotation() {
    let cluster = Cluster::encrypted();
    let machine = &cluster.machine;
    let a = cluster.join("a");
    let b = cluster.join("b");
    let c = cluster.join_with("c", &[]);
    cluster.await_members(&["a", "b", "c"], 3);
    b.stop("-KILL");
    machine.wait_for_status("a", "b", "dead");
    a.stop("-TERM");
    c.stop("-KILL");

    let start_later = |name: &str, args: &[&str]| {
        let common = ["--key-file", &cluster.key_file(), "--data-dir", &machine.path(name)];
        start_with_clock_offset(machine, name, "+3d", &[&common, args].concat())
    };
    let _a = start_later("a", &[]);
    machine.wait_for_status("a", "b", "dead");
    let _c = start_later("c", &["--join", &machine.address_of("a")]);
    cluster.await_members(&["a", "c"], 2);
    assert_exit(&machine.run("members b --agent a"), 6);
    assert_eq!(obstacles(&cluster.rotate_despite("b", &["--agent", "a"]).1), ["b dead"]);
    assert_exit(&machine.run("force-leave --prune --dead --agent a"), 0);
    assert_eq!(cluster.rotate(&["--agent", "a"])["members"], 2);
}

#[test]
fn the_advised_command_removes_all_members_that_have_left() {
    let cluster = Cluster::encrypted();
    let machine = &cluster.machine;
    let _a = cluster.join("a");
    for name in ["b", "c"] {
        let job = cluster.join(name);
        cluster.await_members(&["a", name], 2);
        job.stop("-TERM");
        machine.wait_for_status("a", name, "left");
    }
    let stopped = machine.bruit(&["keys", "rotate", "--agent", "a"]);
    assert_exit(&stopped, 5);
    assert_eq!(cluster.keys("a"), cluster.keys_in(&cluster.key_file()));
    let advice = String::from_utf8_lossy(&stopped.stderr);
    assert_contains_all(&advice, &["each of b, c has left", "`bruit force-leave --left`"]);

    assert_exit(&machine.bruit(&["force-leave", "b", "--left", "--agent", "a"]), 2);
    let prune = ["force-leave", "--left", "--agent", "a"];
    assert_eq!(
        machine.json(&prune),
        json!([{ "name": "b", "pruned": true }, { "name": "c", "pruned": true }])
    );
    assert_eq!(machine.bruit(&prune).stdout, b"pruned 0 members that had left\n");
    assert_eq!(cluster.rotate(&["--agent", "a"])["members"], 1);
}

#[test]
fn a_member_that_has_left_blocks_agents_that_do_not_list_it() {
    let cluster = Cluster::encrypted();
    let (machine, a, b) = (&cluster.machine, cluster.join("a"), cluster.join("b"));
    machine.until(&["history", "--agent", "a"], |all| {
        all.as_array().unwrap().iter().any(|entry| entry["node"] == "b")
    });
    b.stop("-TERM");
    // On a busy machine, `b` may have given up on recording its leave. This entry is also on disk
    // when the command returns.
    assert_exit(&machine.bruit(&["force-leave", "b", "--force", "--agent", "a"]), 0);
    let c = cluster.join("c");
    cluster.await_members(&["a", "c"], 2);
    let (stopped, report) = cluster.rotate_despite("b", &["--agent", "c"]);
    assert_exit(&stopped, 5);
    assert_eq!(obstacles(&report), ["b left"]);
    for agent in [c, a] {
        agent.stop("-TERM");
    }
    let _agents = [cluster.join("a"), cluster.join("c")];
    cluster.await_members(&["a", "c"], 2);
    assert_exit(&machine.bruit(&["keys", "rotate", "--agent", "c"]), 5);
    assert_exit(&machine.bruit(&["force-leave", "b", "--prune", "--agent", "c"]), 0);
    // `a` may have restored `b` from a member list that it saved before the leave.
    machine.bruit(&["force-leave", "b", "--prune", "--force", "--agent", "a"]);
    assert_eq!(cluster.rotate(&["--agent", "c"])["members"], 2);
}
