//! The table of docs/settings.md: printed from the settings, their flags and what they take. `UPDATE_PAGES=1` renews it.

use super::{PREFIX, SETTINGS, Setting, Settings, Shape};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/settings.md");
/// What the table stands between.
const BEGIN: &str = "<!-- printed by crates/daemon/src/settings/manual.rs -->\n";
const END: &str = "<!-- end -->";

fn row(setting: &Setting) -> String {
    let Setting { name, takes, help, .. } = setting;
    assert!(!takes.is_empty() && !help.is_empty(), "{name} is not explained");
    let variable = setting.variable().map(|name| PREFIX.to_owned() + &name.to_uppercase());
    let code = |text: Option<&str>| text.filter(|text| !text.is_empty()).map_or("-".into(), |text| format!("`{text}`"));
    let [flag, variable, default] = [setting.flag.map(|flag| flag.0), variable.as_deref(), setting.default].map(code);
    let change = if setting.reload.is_some() { "reload" } else { "restart" };
    format!("| `{name}` | {flag} | {variable} | {default} | {takes} | {change} | {help} |\n")
}

#[test]
fn the_page_shows_each_setting_as_it_is() {
    let head =
        "| setting | flag | variable | default | values | a change needs | what it does |\n|---|---|---|---|---|---|---|\n";
    let table = SETTINGS.iter().fold(head.to_owned(), |table, key| table + &row(key));
    let page = std::fs::read_to_string(PAGE).expect("docs/settings.md");
    let (before, rest) = page.split_once(BEGIN).expect("where the table begins");
    let (shown, after) = rest.split_once(END).expect("where it ends");
    if std::env::var_os("UPDATE_PAGES").is_some() {
        return std::fs::write(PAGE, [before, BEGIN, &table, END, after].concat()).expect("docs/settings.md");
    }
    assert_eq!(shown, table, "UPDATE_PAGES=1 renews docs/settings.md");
}

#[test]
fn settings_take_what_the_page_says() {
    let fits = |setting: &Setting, text: &str| (setting.apply)(&mut Settings::default(), &mut vec![text.to_owned()]).is_ok();
    for setting in SETTINGS.iter().filter(|setting| setting.shape == Shape::Word) {
        let mut words = setting.takes.split('`').skip(1).step_by(2);
        assert!(words.all(|word| fits(setting, word)) && !fits(setting, "moon"), "{}", setting.name);
    }
    let examples: &[(&str, &[&str], &[&str])] = &[
        ("node", &["n"], &[""]),
        ("bind", &["127.0.0.1:7946", "127.0.0.1"], &["localhost"]),
        ("advertise", &["10.0.0.1:7946"], &["10.0.0.1:0x"]),
        ("join", &["a", "a:1", "_b._udp.example.org"], &["a:b"]),
        ("multicast", &["239.77.0.1", "239.77.0.1:7947"], &["10.0.0.1"]),
        ("label", &["", "blue"], &[]),
        ("key_file", &["cluster.key"], &[""]),
        ("data_dir", &["data"], &[""]),
        ("http", &["127.0.0.1:7980"], &["127.0.0.1"]),
        ("leave_within", &["10s", "1m 30s"], &["10"]),
        ("forward", &["127.0.0.1:8000"], &["127.0.0.1"]),
        ("upstream", &["127.0.0.1:3000"], &["127.0.0.1"]),
        ("forward_timeout", &["1m"], &["0s"]),
        ("forward_stream_timeout", &["1h"], &["0s"]),
        ("forward_connections", &["1"], &["0"]),
        ("upstream_keepalive", &["0s", "1s"], &["1"]),
        ("key_header", &["ring-key", "X-User"], &["", "two words"]),
        ("tags", &["role=web"], &["role"]),
        ("events.rumor_every", &["1ms"], &["0s"]),
        ("state.phi_threshold", &["0.1", "100"], &["0", "101"]),
        ("state.round", &["10ms"], &["9ms"]),
        ("state.peers", &["1", "3"], &["0", "4"]),
        ("aggregate.keep", &["load1"], &["two words"]),
        ("kv.max", &["1 MiB", "2GiB"], &["1 KiB", "much"]),
    ];
    for (name, good, bad) in examples {
        let setting = SETTINGS.iter().find(|setting| setting.name == *name).expect(name);
        good.iter().for_each(|text| assert!(fits(setting, text), "{name} = {text}"));
        bad.iter().for_each(|text| assert!(!fits(setting, text), "{name} = {text}"));
    }
}
