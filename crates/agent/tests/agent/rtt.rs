//! `bruit members --rtt`.

use crate::machine::{assert_exit, start_three, text};
use serde_json::{Value, json};

#[test]
fn members_have_round_trips_with_their_age() {
    let (machine, [_a, _b, c]) = start_three(&[]);
    let has_sample = |member: &Value| {
        member["rtt"]["us"].as_u64().is_some_and(|us| us > 0) && member["rtt"]["age_ms"].is_u64()
    };
    let all = machine.until(&["members", "--rtt", "--agent", "a"], |all| {
        has_sample(&all[1]) && has_sample(&all[2])
    });
    assert_eq!(all[0]["rtt"], json!({ "us": null, "age_ms": null }), "the agent itself");
    assert_eq!(machine.json(&["members", "--agent", "a"])[1].get("rtt"), None);

    let out = machine.bruit(&["members", "--rtt", "--agent", "a"]);
    let table = text(&out.stdout);
    let rows: Vec<Vec<&str>> =
        table.lines().map(|line| line.split_whitespace().collect()).collect();
    assert_eq!(
        (&rows[0][3..], &rows[1][3..]),
        (&["RTT", "MEASURED", "TAGS"][..], &["-", "never"][..]),
        "{table}"
    );
    assert!(rows[2][3].ends_with("ms") && rows[2].ends_with(&["ago", "role=web"]), "{table}");

    // The sample of a failed member stays, and ages.
    drop(c);
    machine.wait_for_status("a", "c", "dead");
    machine.until(&["members", "c", "--rtt", "--agent", "a"], |c| {
        c["rtt"]["age_ms"].as_u64() > Some(1000)
    });
    let dead =
        machine.json(&["members", "--status", "dead", "--node", "c", "--rtt", "--agent", "a"]);
    assert!(has_sample(&dead[0]), "{dead}");
    assert_exit(&machine.bruit(&["members", "nobody", "--rtt", "--agent", "a"]), 6);
}
