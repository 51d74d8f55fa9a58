//! One network namespace for each node, all connected to a bridge in the sandbox.

use super::PORT;
use crate::node::{Node, NodeSet};
use crate::process::{command, run};
use anyhow::Result;
use std::ffi::OsStr;
use std::net::Ipv4Addr;
use std::process::Command;

pub(crate) struct Network {
    nodes: NodeSet,
    /// Nodes with firewall rules.
    filtered: NodeSet,
    throttled: NodeSet,
}

/// A node's address, from the documentation range of RFC 5737. The sandbox has no route to any
/// other network.
pub(super) fn address(node: Node) -> Ipv4Addr {
    Ipv4Addr::new(192, 0, 2, node.0 as u8 + 1)
}

/// The address of the bridge, at which the nodes reach the harness.
pub(super) const HARNESS_ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 254);

/// A command that runs in a node's network namespace.
pub(crate) fn command_at(node: Node, program: impl AsRef<OsStr>) -> Command {
    let mut nsenter = command("nsenter");
    nsenter.arg(format!("--net=/run/netns/{node}")).arg(program);
    nsenter
}

impl Network {
    pub(super) fn create(nodes: NodeSet) -> Result<Network> {
        let hub =
            format!("link add hub up type bridge\naddress add {HARNESS_ADDRESS}/24 dev hub\n");
        run(command("ip").args(["-batch", "-"]), &hub)?;
        for node in nodes.iter() {
            let outside = format!(
                "netns add {node}\nlink add {node} up master hub type veth peer name eth0 netns \
                 {node}\n"
            );
            let inside = format!(
                "address add {}/24 dev eth0\nlink set eth0 up\nlink set lo up\n",
                address(node)
            );
            run(command("ip").args(["-batch", "-"]), &outside)?;
            run(command_at(node, "ip").args(["-batch", "-"]), &inside)?;
        }
        Ok(Network { nodes, filtered: NodeSet::EMPTY, throttled: NodeSet::EMPTY })
    }

    /// Drops packets at the receivers, so that the senders get no error.
    pub(crate) fn block(&mut self, from: NodeSet, to: NodeSet) -> Result<()> {
        let rules: String =
            from.iter().map(|node| format!("ip saddr {} drop\n", address(node))).collect();
        to.iter().try_for_each(|node| self.add_rules(node, &rules))
    }

    pub(crate) fn block_probes(&mut self, node: Node) -> Result<()> {
        self.add_rules(node, "ip protocol udp drop\ntcp flags & syn == syn drop\n")
    }

    pub(crate) fn block_udp(&mut self, node: Node) -> Result<()> {
        self.add_rules(node, &format!("udp dport {PORT} drop\n"))
    }

    /// Blocks UDP at all nodes, beyond any [`heal`](Network::heal).
    pub(super) fn remove_udp(&self) -> Result<()> {
        self.nodes
            .iter()
            .try_for_each(|node| filter_input(node, "firewall", "ip protocol udp drop\n"))
    }

    /// Stops the gossip connections that a node accepts and those that it opens.
    pub(crate) fn block_tcp(&mut self, node: Node) -> Result<()> {
        self.add_rules(node, &format!("tcp dport {PORT} drop\ntcp sport {PORT} drop\n"))
    }

    /// Drops the large packets between a node and its peers at their receivers, so that no sender
    /// learns of the limit.
    pub(crate) fn limit_mtu(&mut self, node: Node, bytes: u16) -> Result<()> {
        let rule = |from| format!("ip saddr {} meta length > {bytes} drop\n", address(from));
        for peer in self.nodes.without(node).iter() {
            self.add_rules(node, &rule(peer))?;
            self.add_rules(peer, &rule(node))?;
        }
        Ok(())
    }

    /// Limits the rate of a link, whose queue holds four seconds at 100 kbit/s.
    pub(crate) fn throttle(&mut self, node: Node, kbit: u32) -> Result<()> {
        self.throttled = self.throttled.with(node);
        configure_link(node, "replace", &format!("tbf rate {kbit}kbit burst 16kb limit 48kb"))
    }

    pub(crate) fn heal(&mut self) -> Result<()> {
        for node in self.nodes.iter() {
            if self.filtered.contains(node) {
                run(command_at(node, "nft").arg("delete table ip faults"), "")?;
            }
            if self.throttled.contains(node) {
                configure_link(node, "delete", "")?;
            }
        }
        self.filtered = NodeSet::EMPTY;
        self.throttled = NodeSet::EMPTY;
        Ok(())
    }

    fn add_rules(&mut self, node: Node, rules: &str) -> Result<()> {
        self.filtered = self.filtered.with(node);
        filter_input(node, "faults", rules)
    }
}

fn filter_input(node: Node, table: &str, rules: &str) -> Result<()> {
    let table = format!(
        "table ip {table} {{\nchain input {{\ntype filter hook input priority 0\n{rules}}}\n}}\n"
    );
    run(command_at(node, "nft").arg(table), "")
}

/// Changes the root queueing discipline at both ends of a node's link.
fn configure_link(node: Node, action: &str, discipline: &str) -> Result<()> {
    run(
        command("tc").args(["-batch", "-"]),
        &format!("qdisc {action} dev {node} root {discipline}\n"),
    )?;
    run(
        command_at(node, "tc").args(["-batch", "-"]),
        &format!("qdisc {action} dev eth0 root {discipline}\n"),
    )
}
