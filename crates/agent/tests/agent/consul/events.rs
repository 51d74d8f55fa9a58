//! Firing and listing events.

use super::blocking::{until_waiting, wait_on};
use super::{Api, Response, start_api};
use crate::handle::{ECHO, Process};
use crate::machine::{Machine, assert_exit};
use crate::wait::until;

/// Returns the names in the list once it ends with `last`.
fn names_up_to(api: &Api, last: &str) -> Vec<String> {
    let names = || {
        let list = api.ok("GET /v1/event/list").json();
        let events = list.as_array().unwrap().iter();
        Vec::from_iter(events.map(|event| event["Name"].as_str().unwrap().to_owned()))
    };
    until(last, || names().last().is_some_and(|name| name == last));
    names()
}

#[test]
fn each_agent_lists_the_events_whose_filters_select_it() {
    let machine = Machine::new();
    let [a, b] = [Api::new(), Api::new()];
    let (_a, seed) = a.start(&machine, "a", &[]);
    let _b = b.start(&machine, "b", &["--join", &seed]);
    assert_exit(&machine.run("wait --members 2 --ready --agent b"), 0);
    a.ok(r#"PUT /v1/agent/service/register {"ID":"one","Name":"web","Port":1,"Tags":["v1"]}"#);
    for event in [
        "node?node=b$",
        "id?service=o.e",
        "name?service=web",
        "tag?service=one&tag=v.",
        "other-tag?service=one&tag=v2",
        "both?node=b&service=one",
    ] {
        b.ok(&format!("PUT /v1/event/fire/{event}"));
    }
    assert_exit(&machine.run("event native --agent b"), 0);
    assert_eq!(names_up_to(&a, "native"), ["id", "tag", "native"]);
    assert_eq!(names_up_to(&b, "native"), ["node", "native"]);
}

#[test]
fn the_list_is_bounded_and_has_the_rising_index_of_its_last_id() {
    let (machine, api, _agent) = start_api();
    let waiting = wait_on(&api, "/v1/event/list?name=deploy");
    until_waiting(&machine, 1);
    let mut last = 1;
    for name in ["other"; 260].into_iter().chain(["deploy"]) {
        let fired = api.ok(&format!("PUT /v1/event/fire/{name} v2")).json();
        let id = u128::from_str_radix(&fired["ID"].as_str().unwrap().replace('-', ""), 16).unwrap();
        let index = (id >> 64 ^ id) as u64;
        assert!(index > last);
        last = index;
    }
    let list = Response::read(waiting).unwrap();
    assert_eq!((list.index(), list.json()[0]["Payload"].as_str()), (last, Some("djI=")));
    assert_eq!(names_up_to(&api, "deploy").len(), 256);
}

#[test]
fn invalid_events_are_refused_and_anonymous_ones_run_no_handler_by_default() {
    let (machine, api, _agent) = start_api();
    let strict = Process::handle(&machine, &["user"], &ECHO);
    let arguments = [&["handle", "user", "--allow-unauthenticated"][..], &ECHO].concat();
    let open = Process::spawn(&machine, "open", &mut machine.command(&arguments));
    open.wait_for_log("ready on agent a");
    for (event, reason) in [
        ("", "Missing name"),
        ("_rexec", "consul exec"),
        ("e?tag=a", "without service filter"),
        ("e?node=(", "Invalid node filter"),
        ("e?service=a%7B9999%7D", "size limit"),
        (&format!("e {}", "v".repeat(513)), "512"),
    ] {
        let response = api.send(&format!("PUT /v1/event/fire/{event}"));
        assert!(response.status >= 400 && response.body.contains(reason), "{response:?}");
    }
    api.ok("PUT /v1/event/fire/deploy v2");
    api.ok("PUT /v1/event/fire/elsewhere?node=b");
    assert_exit(&machine.run("event last"), 0);
    assert_eq!(names_up_to(&api, "last"), ["deploy", "last"]);
    for (handler, output) in
        [(strict, "user last\n"), (open, "user _consul:deploy v2\nuser last\n")]
    {
        handler.wait_for_output("last");
        assert_eq!(handler.output(), output);
    }
}
