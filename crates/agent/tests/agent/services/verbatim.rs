//! Instances that are stored as they were given.

use super::{configure, run, start};
use crate::http::{get, post};
use crate::machine::Machine;
use serde_json::{Value, json};

#[test]
fn the_settings_the_command_and_the_api_keep_a_description_across_a_crash() {
    const SETTINGS: &str = "[services.1]\nname = 'a/b#c'\nverbatim = true\naddress = \
                            'http://Host/x'\nwarning_weight = 0\ntags = ['z=', 'h=a,b', \
                            'h=c', '', 'z=']";
    let tags = json!(["z=", "h=a,b", "h=c", "", "z="]);
    let machine = Machine::new();
    configure(&machine, SETTINGS);
    let shown = run(&machine, &format!("config show -c {}", machine.path("bruit.toml")), 0);
    let shown = &shown[shown.find("[services.").expect(&shown)..];
    let agent = start(&machine, SETTINGS);
    run(
        &machine,
        "service add a/b#c --verbatim --id 2 --address http://Host/x --tag z= --tag h=a,b --tag \
         h=c --tag= --tag z=",
        0,
    );
    let put = |field: &str, tags: &Value| {
        let mut body =
            json!({ "id": "3", "verbatim": true, "port": 0, "address": "http://Host/x" });
        body[field] = tags.clone();
        post(&machine, "PUT", "/v1/services/a%2Fb%23c", &body.to_string()).0
    };
    assert_eq!(put("tag_list", &tags), 200);
    assert_eq!(put("tag_list", &json!(["x".repeat(8192)])), 400);
    assert_eq!(put("tags", &json!(["b", "a"])), 400);
    drop(agent);

    let _agent = start(&machine, shown);
    run(&machine, "wait --service a/b#c --verbatim --tag h=a,b --instances 3", 0);
    let listed: Value =
        serde_json::from_str(&get(&machine, "/v1/services/a%2Fb%23c").1).expect("JSON");
    for one in listed["instances"].as_array().expect("a list") {
        assert_eq!(
            json!([one["address"], one["port"], one["tag_list"], one["tags"]]),
            json!(["http://Host/x", 0, tags, { "h": "c", "z": "" }])
        );
    }
    let table = run(&machine, "service ls a/b#c --verbatim", 0);
    assert!(table.contains(" http://Host/x ") && table.contains("z=,h=a,b,h=c,,z="), "{table}");
    run(&machine, "service ls other/name --verbatim", 6);
    run(&machine, "service ls other/name", 2);
    run(&machine, "wait --service other/name", 2);
}

#[test]
fn fields_without_an_effect_are_not_saved() {
    let machine = Machine::new();
    let _agent = start(&machine, "");
    let saved = |options: &str| {
        run(&machine, &format!("service add web --port 80 --tag a --tag b=1{options}"), 0);
        std::fs::read_to_string(machine.path("data/services.json")).expect("the saved file")
    };
    assert_eq!(saved(" --verbatim --warning-weight 1"), saved(""));
}

#[test]
fn altered_tags_cause_a_warning_and_prometheus_gets_only_what_it_can_scrape() {
    let machine = Machine::new();
    let _agent = start(&machine, "");
    let printed = run(&machine, "service add a --port 80 --tag o= --tag k=1 --tag k=YQ==", 0);
    assert_eq!(printed.matches("--verbatim").count(), 2, "{printed}");
    run(&machine, "service add b --verbatim", 0);
    run(&machine, "service add c --verbatim --port 80 --address http://c.test/", 0);
    let groups: Value = serde_json::from_str(&get(&machine, "/v1/sd/prometheus").1).unwrap();
    assert!(groups[0]["labels"]["__meta_bruit_id"] == "a" && groups[1].is_null(), "{groups}");
}
