//! A read-only client for the gossip protocols of Cassandra, Serf and Consul.
