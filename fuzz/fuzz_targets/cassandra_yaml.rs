//! A `cassandra.yaml`.
#![no_main]

use bruit_observe::cassandra::Yaml;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    if let Ok(yaml) = Yaml::parse(&String::from_utf8_lossy(input)) {
        assert!(!yaml.nodes.is_empty() && yaml.nodes.iter().all(|node| node.contains(':')));
    }
});
