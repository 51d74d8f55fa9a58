//! Playing a scene on request, from any state of the cluster.

use super::{Demo, all_alive, run_state};
use serde_json::{Value, json};

/// Plays a scene until it has reached its goal, and returns what it observed.
#[track_caller]
fn play(demo: &Demo, step: &str) -> String {
    demo.execute("play", json!({ "step": step }));
    demo.wait_for_scene(step)
}

/// Leaves each of four nodes with a different fault, and drops all datagrams.
fn inject_every_fault(demo: &Demo) {
    demo.request("POST", "/v1/leave?at=n4", "/v1/leave", Value::Null);
    demo.execute("kill", json!({ "node": "n1" }));
    demo.execute("pause", json!({ "node": "n2" }));
    demo.execute("cut", json!({ "nodes": ["n3"] }));
    demo.execute("loss", json!({ "percent": 100 }));
}

/// Plays every scene that the demo offers with these options, each on a damaged cluster of its own.
fn assert_every_scene_plays_after_faults(options: &[&str], count: usize) {
    let start = || Demo::with_options(&[&["--nodes", "4", "--play"], options].concat());
    let steps: Vec<String> =
        serde_json::from_value(start().picture()["steps"].clone()).expect("names");
    assert_eq!(steps.len(), count, "{steps:?}");
    std::thread::scope(|scope| {
        for step in &steps {
            scope.spawn(move || {
                let demo = start();
                inject_every_fault(&demo);
                play(&demo, step);
                assert_eq!(demo.picture()["loss"], 0);
            });
        }
    });
}

#[test]
fn every_scene_plays_after_faults() {
    assert_every_scene_plays_after_faults(&[], 13);
}

#[test]
fn every_scene_plays_after_faults_with_partial_membership() {
    assert_every_scene_plays_after_faults(&["--membership", "partial"], 6);
}

#[test]
fn scene_changes_the_cluster_and_its_caption_stays_until_the_next_fault() {
    let demo = Demo::start(3);
    play(&demo, "cut");
    let picture =
        demo.until("partitioned", |picture| picture["views"]["n1"]["n3"]["status"] == "dead");
    assert_eq!(run_state(&picture, "n3"), "cut");
    assert_eq!(picture["caption"]["step"], "cut");
    demo.execute("heal", Value::Null);
    assert_eq!(demo.picture().get("caption"), None);
}

#[test]
fn prerequisite_is_played_unless_it_has_just_finished() {
    let demo = Demo::start(3);
    play(&demo, "cut");
    // Each partition writes two new values.
    assert!(play(&demo, "heal").ends_with("n_val=3 everywhere"));
    assert!(play(&demo, "heal").ends_with("n_val=5 everywhere"));
    let picture = demo.picture();
    let steps: Vec<&Value> =
        picture["scenes"].as_array().expect("a list").iter().map(|scene| &scene["step"]).collect();
    assert_eq!(steps, ["start", "cut", "heal"]);
}

#[test]
fn scene_interrupts_another_and_removes_its_fault() {
    let demo = Demo::start(3);
    demo.execute("play", json!({ "step": "pause" }));
    demo.until("paused", |picture| run_state(picture, "n3") == "paused");
    assert!(play(&demo, "event").starts_with("3 of 3 nodes received it"));
}

#[test]
fn tour_continues_from_the_chosen_scene() {
    let demo = Demo::with_options(&["--nodes", "3"]);
    let captions = demo.stream("").filter(|item| item["kind"] == "caption");
    demo.execute("play", json!({ "step": "write" }));
    let steps =
        captions.skip_while(|item| item["preparation"].is_null()).map(|item| item["step"].clone());
    assert_eq!(steps.take(3).collect::<Vec<_>>(), ["write", "write", "leave"]);
}

#[test]
fn start_is_followed_by_join() {
    let demo = Demo::start(3);
    play(&demo, "start");
    demo.wait_for_scene("join");
    demo.until("joined", |picture| all_alive(picture, 3));
}

#[test]
fn scene_that_the_demo_does_not_offer_is_refused() {
    let demo = Demo::start(3);
    for step in ["halve", "stop", ""] {
        assert_eq!(demo.post("play", json!({ "step": step })), 400);
    }
}

#[test]
fn event_scene_describes_the_protocol_that_runs() {
    for (option, value, term) in [
        ("--spread", "rumor", "rumor"),
        ("--spread", "mail", "direct mail"),
        ("--spread", "tree", "tree"),
        ("--membership", "partial", "Plumtree"),
    ] {
        let demo = Demo::with_options(&["--nodes", "3", "--play", option, value]);
        play(&demo, "event");
        let claim = demo.picture()["caption"]["claim"].to_string();
        let (_, story) = demo.raw("GET", "/story.json", "");
        for text in [claim, story] {
            assert!(text.contains(term), "{text}");
            assert_eq!(text.contains("rumor") || text.contains("infective"), value == "rumor");
        }
    }
}
