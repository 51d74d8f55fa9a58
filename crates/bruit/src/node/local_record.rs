//! The local node's own record, for readers outside its task. No event reports its changes.

use crate::node::Node;
use crate::node::extension::Extension;
use crate::runtime::address::Addresses;
use crate::runtime::watch;
use bruit_proto::Record;
use bruit_stacks::Stack;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

/// The local node as a member.
#[derive(Debug)]
pub(crate) struct Own {
    pub(crate) record: Arc<Record>,
    is_live: bool,
}

#[derive(Debug)]
pub(crate) struct LocalRecord {
    own: watch::Receiver<Own>,
    lent: Lent,
}

/// The distinct lists of addresses that callers have borrowed, each for as long as the node exists.
/// Only an address that is new to the machine adds one, of about 70 bytes.
#[derive(Debug)]
struct Lent {
    addresses: Box<[SocketAddr]>,
    next: OnceLock<Box<Lent>>,
}

impl Lent {
    fn new(record: &Record) -> Lent {
        Lent { addresses: record.addresses().into(), next: OnceLock::new() }
    }
}

impl Extension for LocalRecord {}

impl Extension for Arc<Addresses> {}

impl LocalRecord {
    /// Also returns the function that updates it, which must run after each turn.
    pub(crate) fn new(first: &Arc<Record>) -> (LocalRecord, impl Fn(&Stack) + Send + use<>) {
        let (sender, own) = watch::channel(Own { record: Arc::clone(first), is_live: true });
        let update = move |stack: &Stack| {
            let me = stack.swim().me();
            sender.send_if_modified(|own| {
                let has_changed =
                    own.record.digest() != me.record.digest() || own.is_live != me.is_live();
                if has_changed {
                    *own = Own { record: Arc::clone(&me.record), is_live: me.is_live() };
                }
                has_changed
            });
        };
        (LocalRecord { own, lent: Lent::new(first) }, update)
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Own> {
        self.own.clone()
    }

    /// Returns the addresses that the node advertises now.
    pub(crate) fn addresses(&self) -> &[SocketAddr] {
        let own = self.own.borrow();
        let mut lent = &self.lent;
        while *lent.addresses != *own.record.addresses() {
            lent = lent.next.get_or_init(|| Box::new(Lent::new(&own.record)));
        }
        &lent.addresses
    }
}

impl Node {
    pub(crate) fn local_record(&self) -> &LocalRecord {
        self.extension().expect("every node has it")
    }

    pub(crate) fn addresses(&self) -> &Addresses {
        self.extension::<Arc<Addresses>>().expect("every node has it")
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use crate::runtime::encrypt::Encrypt;
    use crate::runtime::test_namespace::isolated;
    use std::process::Command;
    use std::time::Duration;
    use tokio::time::{sleep, timeout};

    fn change_address(verb: &str, address: &str) {
        let status = Command::new("ip").args(["addr", verb, address, "dev", "eth0"]).status();
        assert!(status.unwrap().success());
    }

    #[tokio::test]
    #[ignore = "needs root"]
    async fn a_start_waits_for_the_advertised_network_and_the_node_follows_its_address() {
        isolated("true", async {
            let builder = |bind| {
                Node::bind(bind)
                    .encrypt(Encrypt::Off)
                    .advertise_network("10.8.0.0/24".parse().unwrap())
            };
            let named = builder("0.0.0.0:1").name("a").open().await.unwrap();
            assert!(named.network_fault().is_some());
            let add_later = async {
                sleep(Duration::from_millis(100)).await;
                change_address("add", "10.8.0.3/24");
            };
            let (named, unnamed, ()) =
                tokio::join!(named.start(), builder("0.0.0.0:2").start(), add_later);
            assert_eq!(unnamed.unwrap().name(), "10.8.0.3:2");
            let node = named.unwrap();
            let first = node.advertised();
            change_address("del", "10.8.0.3/24");
            change_address("add", "10.8.0.4/24");
            let moved = async {
                while node.advertised() != ["10.8.0.4:1".parse().unwrap()] {
                    sleep(Duration::from_millis(20)).await;
                }
            };
            timeout(Duration::from_secs(60), moved).await.expect("the node follows the address");
            assert_eq!(first, ["10.8.0.3:1".parse().unwrap()]);
        })
        .await;
    }
}
