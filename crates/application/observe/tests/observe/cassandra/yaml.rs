//! Reading `cassandra.yaml`.

use bruit_observe::cassandra::{DEFAULT_PARTITIONER, Yaml};

/// The relevant settings of the stock file, in its layout, with examples of its other constructs.
const STOCK: &str = r#"
# The name of the cluster.
cluster_name: 'Test Cluster'
num_tokens: 16
partitioner: org.apache.cassandra.dht.Murmur3Partitioner
key_cache_size:
memtable:
  configurations:
    default:
      inherits: skiplist
seed_provider:
  # Addresses of hosts that are deemed contact points.
  - class_name: org.apache.cassandra.locator.SimpleSeedProvider
    parameters:
      # Ex: "<ip1>,<ip2>,<ip3>"
      - seeds: "127.0.0.1:7000"
storage_port: 7000
ssl_storage_port: 7001
listen_address: localhost
# broadcast_address: 1.2.3.4
server_encryption_options:
  internode_encryption: none
  #cipher_suites: [
  keystore: conf/.keystore
"#;

#[test]
fn the_stock_file_is_read_however_it_is_saved() {
    let expected = Yaml {
        cluster: "Test Cluster".into(),
        partitioner: Some(DEFAULT_PARTITIONER.into()),
        nodes: vec!["localhost:7000".into(), "127.0.0.1:7000".into()],
        requires_tls: false,
    };
    assert_eq!(Yaml::parse(STOCK).unwrap(), expected);
    assert_eq!(Yaml::parse(&STOCK.replace('\n', "\r\n")).unwrap(), expected);
}

#[test]
fn appended_settings_override_earlier_ones() {
    let appended = "cluster_name: 007\nstorage_port: 7100\nrpc_address: &ip \
                    10.0.0.1\nbroadcast_address: *ip\nseed_provider: [{parameters: [{seeds: ' \
                    10.0.0.1, db2:7000,::1,[::2],[::3]:9,'}]}]\nserver_encryption_options: \
                    {internode_encryption: all}\n";
    let yaml = Yaml::parse(&format!("{STOCK}{appended}")).unwrap();
    assert_eq!((&yaml.cluster[..], yaml.requires_tls), ("007", true));
    assert_eq!(yaml.nodes, ["10.0.0.1:7100", "db2:7000", "[::1]:7100", "[::2]:7100", "[::3]:9"]);
    assert_eq!(
        Yaml::parse(&format!("{STOCK}listen_address:\n")).unwrap().nodes,
        ["127.0.0.1:7000"]
    );
}

#[test]
fn errors_name_their_cause() {
    let deep = "[".repeat(40) + &"]".repeat(40);
    for (text, cause) in [
        ("a: [", "invalid YAML"),
        ("", "no listen_address"),
        ("storage_port: x", "storage_port"),
        (&deep, "nested"),
    ] {
        let error = Yaml::parse(text).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
}
