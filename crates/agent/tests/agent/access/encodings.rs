//! The files that users save all accept the same encodings.

use super::{Site, assert_contains};
use crate::kv_import::encodings;
use crate::machine::{Machine, assert_exit, assert_stderr};

const ENCODINGS: &str = "UTF-8, or as UTF-16 with a byte order mark";

#[test]
fn every_kind_of_file_is_read_in_every_encoding_and_refused_in_latin_1() {
    let site = Site::new(&[("root", "admin")]);
    let _agent = site.start();
    site.machine.key("cluster.key");
    site.run("lab sweep push --nodes 30 --runs 2 --to sweep.csv", 0);
    site.write("edges.csv", "from,to\nOslo,Bern\nBern,Zürich\n");
    site.write("import.jsonl", "{\"key\":\"a\",\"value\":\"é\"}\n");
    site.write("handlers.toml", "[handlers.\"é é\"]\nfilter = \"user\"\ncommand = [\"true\"]\n");
    site.write("packets.hex", "# a comment\n10zz\n");
    site.write(
        "empty.case",
        "{\"seed\":1,\"nodes\":0,\"seeds\":[],\"links\":{},\
         \"calm_ms\":1,\"end_ms\":2,\"script\":[]}\n",
    );
    let remote = format!("--agent {} --ca-file ca.pem --token-file root.token members", site.url());
    // Some files have a mistake that is found only after decoding, so that their command ends at
    // once.
    for (name, command, code, output) in [
        ("bruit.toml", "config validate -c bruit.toml", 0, "the settings are valid"),
        ("cert.pem", "config validate -c bruit.toml", 0, "the settings are valid"),
        ("key.pem", "config validate -c bruit.toml", 0, "the settings are valid"),
        ("ca.pem", &remote, 0, "alive"),
        ("root.token", &remote, 0, "alive"),
        ("cluster.key", "keys ls cluster.key", 0, &site.run("keys ls cluster.key", 0)),
        ("import.jsonl", "kv import import.jsonl", 0, "imported 1 change"),
        ("handlers.toml", "handle --file handlers.toml", 78, "handler \"é é\""),
        ("packets.hex", "decode packets.hex", 78, "line 2: column 3: 'z'"),
        ("empty.case", "lab replay empty.case", 78, "invalid node count 0"),
        (
            "edges.csv",
            "lab run anti-entropy --topology edges.csv --seed 0 --links -o json",
            0,
            "Zürich",
        ),
        ("sweep.csv", "lab report sweep.csv", 0, &site.run("lab report sweep.csv", 0)),
    ] {
        let original = site.read(name);
        for (encoding, contents) in encodings(&original).into_iter().enumerate() {
            println!("{name} in encoding {encoding}");
            site.write(name, contents);
            assert_contains(&site.run(command, code), output);
        }
        let latin_1 = [b"\xFCber\n", original.as_bytes()].concat();
        let unmarked_utf_16 = original.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for contents in [latin_1, unmarked_utf_16] {
            site.write(name, contents);
            let refusal = site.run(command, 78);
            for part in [name, "line 1", "not valid text", ENCODINGS] {
                assert_contains(&refusal, part);
            }
        }
        site.write(name, original);
    }
}

#[test]
fn a_service_file_in_latin_1_is_refused() {
    let machine = Machine::new();
    std::fs::create_dir(machine.path("d")).unwrap();
    for (name, contents) in [
        ("d/web.json", &b"{\"service\": {\"name\": \"web\",\n\"tags\": [\"Z\xFCrich\"]}}"[..]),
        ("d/web.toml", b"[services.web]\ntags = ['Z\xFCrich']\nport = 80\n"),
    ] {
        let path = machine.write(name, contents);
        let out = machine.bruit(&["config", "validate", "--services-dir", &machine.path("d")]);
        assert_stderr(&out, 78, &[name, "line 2 is not valid text", ENCODINGS]);
        std::fs::remove_file(path).unwrap();
    }
}

#[test]
fn a_file_in_the_data_directory_may_be_repaired_in_any_editor() {
    let machine = Machine::new();
    let args = ["--data-dir", &machine.path("data")];
    let (agent, _) = machine.start("a", &args);
    assert_exit(&machine.run("tags --set city=Zürich"), 0);
    drop(agent);
    for contents in encodings(&machine.read("data/tags.json")) {
        machine.write("data/tags.json", contents);
        let _agent = machine.start("a", &args);
        assert_eq!(machine.json(&["info"])["tags"]["city"], "Zürich");
    }
}
