//! Tests that the table in docs/reference/settings.md matches [`SETTINGS`]. Run them with
//! `UPDATE_PAGES=1` to regenerate it.

use super::{PREFIX, SETTINGS, Setting, Settings, Shape};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/reference/settings.md");
/// The markers that enclose the generated table.
const BEGIN: &str = "<!-- printed by crates/application/daemon/src/settings/manual.rs -->\n";
const END: &str = "<!-- end -->";

fn row(setting: &Setting) -> String {
    let Setting { name, takes, help, .. } = setting;
    assert!(!takes.is_empty() && !help.is_empty(), "{name} is not documented");
    let variable = setting.variable().map(|name| PREFIX.to_owned() + &name.to_uppercase());
    let code = |text: Option<&str>| {
        text.filter(|text| !text.is_empty()).map_or("-".into(), |text| format!("`{text}`"))
    };
    let [flag, variable, default] =
        [setting.flag.map(|flag| flag.0), variable.as_deref(), setting.default].map(code);
    let change = if setting.reload.is_some() { "reload" } else { "restart" };
    format!("| `{name}` | {flag} | {variable} | {default} | {takes} | {change} | {help} |\n")
}

#[test]
fn manual_table_matches_the_settings() {
    let head = "| setting | flag | variable | default | values | applied on | description \
                |\n|---|---|---|---|---|---|---|\n";
    let table = SETTINGS.iter().fold(head.to_owned(), |table, key| table + &row(key));
    let page = std::fs::read_to_string(PAGE).expect("docs/reference/settings.md");
    let (before, rest) = page.split_once(BEGIN).expect("the table's start marker");
    let (shown, after) = rest.split_once(END).expect("the table's end marker");
    if std::env::var_os("UPDATE_PAGES").is_some() {
        return std::fs::write(PAGE, [before, BEGIN, &table, END, after].concat())
            .expect("docs/reference/settings.md");
    }
    assert_eq!(shown, table, "run with UPDATE_PAGES=1 to regenerate docs/reference/settings.md");
}

#[test]
fn settings_accept_the_documented_values() {
    let accepts = |setting: &Setting, text: &str| {
        (setting.apply)(&mut Settings::default(), &mut vec![text.to_owned()]).is_ok()
    };
    for setting in SETTINGS.iter().filter(|setting| matches!(setting.shape, Shape::Word)) {
        let mut words = setting.takes.split('`').skip(1).step_by(2);
        assert!(
            words.all(|word| accepts(setting, word)) && !accepts(setting, "moon"),
            "{}",
            setting.name
        );
    }
    let examples: &[(&str, &[&str], &[&str])] = &[
        ("node", &["n"], &[""]),
        ("bind", &["127.0.0.1:7946", "127.0.0.1"], &["localhost"]),
        ("advertise", &["10.0.0.1:7946", "10.8.0.0/24"], &["10.0.0.1:0x", "10.8.0.0/33"]),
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
        ("events.max_rate", &["2000", "25_000"], &["1999", "25001"]),
        ("events.max_payload", &["0", "900"], &["901", "-1"]),
        ("state.phi_threshold", &["0.1", "100"], &["0", "101"]),
        ("state.round", &["10ms"], &["9ms"]),
        ("state.peers", &["1", "3"], &["0", "4"]),
        ("aggregate.keep", &["load1"], &["two words"]),
        ("kv.max", &["1 MiB", "2GiB"], &["1 KiB", "much"]),
    ];
    for (name, good, bad) in examples {
        let setting = SETTINGS.iter().find(|setting| setting.name == *name).expect(name);
        good.iter().for_each(|text| assert!(accepts(setting, text), "{name} = {text}"));
        bad.iter().for_each(|text| assert!(!accepts(setting, text), "{name} = {text}"));
    }
}
