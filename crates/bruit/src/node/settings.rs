//! [`Builder`] and the settings that every node has. Features add their own methods, and the
//! builder layer starts the node.

#[cfg(doc)]
use crate::node::Node;
use crate::node::extension::FeatureSettings;
use crate::runtime::driver::Driver;
use crate::runtime::encrypt::Encrypt;
use crate::types::address;
use bruit_node::{KeyRing, Transport};
use bruit_stacks::events::MaxRate;
use bruit_stacks::lifecycle::Bootstrap;
use bruit_stacks::swim::{DEFAULT_PAUSE_TOLERANCE, Profile};
use bruit_stacks::{CoreConfig, Membership};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

/// Configures and starts a [`Node`]. Created by [`Node::bind`].
///
/// Most programs set a [`name`](Builder::name), [`seeds`](Builder::seeds) and a
/// [`key_file`](Builder::key_file), and then call [`start`](Builder::start) or
/// [`start_with`](Builder::start_with).
#[derive(Clone, Debug)]
#[must_use = "the node does not run until `start` is called"]
pub struct Builder {
    pub(crate) driver: Driver,
    pub(crate) config: CoreConfig,
    pub(crate) max_event_rate: Option<MaxRate>,
    pub(crate) marks_events: bool,
    pub(crate) membership: Membership,
    pub(crate) seeds: Vec<String>,
    pub(crate) bootstrap: Bootstrap,
    pub(crate) bootstrap_expect: u32,
    pub(crate) pause_tolerance: Duration,
    pub(crate) outage_tolerance: Option<Duration>,
    pub(crate) features: FeatureSettings,
}

impl Builder {
    pub(crate) fn new(address: impl Into<String>) -> Builder {
        Builder {
            driver: Driver::bind(address),
            config: CoreConfig::default(),
            max_event_rate: None,
            marks_events: false,
            membership: Membership::Full,
            seeds: Vec::new(),
            bootstrap: Bootstrap::Auto,
            bootstrap_expect: 0,
            pause_tolerance: DEFAULT_PAUSE_TOLERANCE,
            outage_tolerance: None,
            features: FeatureSettings::default(),
        }
    }

    /// Sets the node's name, which must be unique in the cluster and 1 to 128 bytes long. Defaults
    /// to the advertised address.
    pub fn name(mut self, name: impl Into<String>) -> Builder {
        self.driver = self.driver.name(name);
        self
    }

    /// Adds seed nodes through which to join the cluster. Each is a host with an optional port,
    /// 7946 by default, or, with the feature `srv`, a DNS SRV name such as
    /// `_bruit._udp.example.org`. A string may list several, separated by commas or spaces. A seed
    /// that is malformed or does not resolve is logged as a warning.
    ///
    /// The node retries its seeds for as long as it has no peers, and resolves names again every
    /// minute. The list may include the node's own address.
    ///
    /// # A first start needs every seed
    /// To join a running cluster, one seed that answers is enough. **New nodes form a cluster only
    /// once every seed has answered**, because a silent seed may belong to a cluster that already
    /// exists. Until then they may list each other, but [`Node::wait_for_cluster`] fails with
    /// [`Wait::Seeds`](crate::lifecycle::Wait::Seeds), and they own no ring slots. Without a
    /// [data directory](Builder::data_dir), this applies whenever all nodes have stopped.
    ///
    /// So list only seeds that start with the cluster, or use a DNS name that lists the running
    /// nodes, whether or not they are ready: a name without an address has not answered either. To
    /// start although a seed is down, call [`Node::init`] with `force`.
    pub fn seeds<S: Into<String>>(mut self, seeds: impl IntoIterator<Item = S>) -> Builder {
        for text in seeds {
            self.seeds.extend(address::seeds(&text.into()));
        }
        self
    }

    /// Like [`seeds`](Builder::seeds), for parsed addresses.
    pub fn seed_addrs(self, seeds: impl IntoIterator<Item = SocketAddr>) -> Builder {
        self.seeds(seeds.into_iter().map(|address| address.to_string()))
    }

    /// Sets who creates the cluster. By default, new nodes form one themselves, once [every seed
    /// has answered](Builder::seeds) and none belongs to a cluster.
    ///
    /// With [`Bootstrap::Manual`], only [`Node::init`] does, and the node exchanges nothing with
    /// another cluster. That requires a [data directory](Builder::data_dir), the key-value store
    /// and full membership, and ignores [`bootstrap_expect`](Builder::bootstrap_expect).
    pub fn bootstrap(mut self, bootstrap: Bootstrap) -> Builder {
        self.bootstrap = bootstrap;
        self
    }

    /// Sets the number of nodes, including this one, that must have met before they form a new
    /// cluster. It does not delay a node that reaches a running cluster or a node that it knew.
    /// Give all nodes the same number. Above 1, a restarted node whose seeds are silent does not
    /// resume alone, until [`force_leave_unlisted`](crate::Node::force_leave_unlisted) is called.
    ///
    /// This keeps a node that has lost its disk from starting a second cluster while it cannot
    /// reach the first. It requires full membership. It adds to the rule that a first start needs
    /// [every seed](Builder::seeds), and does not replace it.
    ///
    /// The value 1 makes one exception to that rule: a seed whose name has no address need not
    /// answer. Use it if the name lists only nodes that are ready. A node that starts before its
    /// running cluster is in DNS then forms a second one.
    pub fn bootstrap_expect(mut self, nodes: u32) -> Builder {
        self.bootstrap_expect = nodes;
        self
    }

    /// Adds a tag to the node's member record. All tags together may take at most
    /// [`Tags::MAX`](crate::Tags::MAX) bytes.
    pub fn tag(mut self, key: impl Into<String>, value: impl Into<String>) -> Builder {
        self.driver = self.driver.tag(key, value);
        self
    }

    /// Applies the membership and event settings for a type of network. The default is
    /// [`Profile::Lan`].
    pub fn profile(mut self, profile: Profile) -> Builder {
        let CoreConfig { swim, events, .. } = CoreConfig::of(profile);
        self.config.swim = swim;
        self.config.events.quiet = events.quiet;
        self
    }

    /// Sets how long a member stays suspect if its process is paused or its runtime is blocked,
    /// which its host shows by still accepting TCP connections. The default is 10 s, and values
    /// above [`MAX_PAUSE_TOLERANCE`](crate::MAX_PAUSE_TOLERANCE) count as that. Use the same value
    /// on all nodes.
    ///
    /// This does not delay the detection of a killed process or a lost host. It applies to full
    /// membership with up to 1,000 members.
    pub fn pause_tolerance(mut self, tolerance: Duration) -> Builder {
        self.pause_tolerance = tolerance;
        self
    }

    /// Sets the shortest time for which a silent member stays suspect, so that it survives a network
    /// outage of that length. Use the same value on all nodes.
    ///
    /// The default is 4 s with the timeouts of [`Profile::Lan`], and zero with any others. Values
    /// above [`MAX_OUTAGE_TOLERANCE`](crate::MAX_OUTAGE_TOLERANCE) count as that.
    pub fn outage_tolerance(mut self, tolerance: Duration) -> Builder {
        self.outage_tolerance = Some(tolerance);
        self
    }

    /// Replaces all membership and event settings. Nodes in one process can share clones of the
    /// same configuration.
    pub fn config(mut self, config: CoreConfig) -> Builder {
        self.config = config;
        self
    }

    /// Selects full or partial membership. The default is [`Membership::Full`], in which every node
    /// tracks every member.
    ///
    /// With [`Membership::Partial`] the cost per node is independent of cluster size and churn.
    /// [`Node::members`] then returns only the neighbours, and [`Node::view`] returns the active
    /// and passive views. Events still reach all members. Endpoint state, the key-value store, the
    /// ring and the history require full membership, as does waiting for an event to reach all
    /// members or a percentage of them.
    ///
    /// To switch a running cluster, do a rolling restart into [`Membership::Both`], and then
    /// another into the target mode.
    pub fn membership(mut self, membership: Membership) -> Builder {
        self.membership = membership;
        self
    }

    /// Sets the cluster label. Traffic from nodes with a different label is rejected. The default
    /// is empty.
    pub fn label(mut self, label: impl Into<String>) -> Builder {
        self.driver = self.driver.label(label);
        self
    }

    /// Adds an address at which other nodes can reach this one, in order of preference, up to
    /// eight. Each node uses the first to which it has a route. Port 0 stands for the bound port.
    ///
    /// The default is the bound address. A node bound to all interfaces uses the source address of
    /// the route to a seed, or else that of the default route. With a [data
    /// directory](Builder::data_dir), it restarts from its last routed address.
    pub fn advertise(mut self, address: SocketAddr) -> Builder {
        self.driver = self.driver.advertise(address);
        self
    }

    /// Like [`advertise`](Builder::advertise), for the machine's first address in `network` that is
    /// not temporary, with the bound port. The node follows changes of that address.
    ///
    /// A network in which the machine has no address is skipped. If that leaves nothing to
    /// advertise, the start waits, and a running node keeps its last address and reports a
    /// [network fault](crate::Node::network_fault). A node without a [name](Builder::name) already
    /// waits in [`open`](Builder::open).
    ///
    /// ```no_run
    /// # async fn f() -> Result<(), Box<dyn std::error::Error>> {
    /// let builder = bruit::Node::bind("0.0.0.0:7946").advertise_network("10.8.0.0/24".parse()?);
    /// let node = builder.key_file("cluster.key").start().await?;
    /// # Ok(()) }
    /// ```
    pub fn advertise_network(mut self, network: ipnet::IpNet) -> Builder {
        self.driver = self.driver.advertise_network(network);
        self
    }

    /// Sets the maximum datagram size in bytes. The default is 1,200, which fits through tunnels.
    /// Messages are never fragmented: one that exceeds a lower limit is sent in its own datagram of
    /// up to 1,200 bytes.
    pub fn max_packet_size(mut self, bytes: usize) -> Builder {
        self.driver = self.driver.max_packet_size(bytes);
        self
    }

    /// Sets the number of events per second that the cluster sustains, 2,000 by default. Use the
    /// same value on all nodes.
    ///
    /// This sizes the event window, in place of the one in [`config`](Builder::config), and the
    /// queues that events pass through.
    pub fn max_event_rate(mut self, rate: MaxRate) -> Builder {
        self.driver = self.driver.event_capacity(rate.window());
        self.max_event_rate = Some(rate);
        self
    }

    /// Reports an event that has been overtaken by a later one of its sender as
    /// [`Event::Late`](crate::Event::Late) instead of
    /// [`Event::Delivered`](crate::Event::Delivered), and also emits
    /// [`Event::Replayed`](crate::Event::Replayed).
    pub fn mark_events(mut self) -> Builder {
        self.marks_events = true;
        self
    }

    /// Sets how the node's packets travel. The default is [`Transport::Udp`].
    ///
    /// [`Transport::Tcp`] is for networks that block UDP. Packets from and to this node then use
    /// kept connections to the gossip port, so the nodes of a cluster need not agree. The node
    /// announces the choice in the tag [`Transport::TAG`], which only this method sets. It needs
    /// [`Membership::Full`].
    pub fn transport(mut self, transport: Transport) -> Builder {
        self.driver = self.driver.transport(transport);
        self
    }

    /// Sets an IP multicast group, such as `239.77.0.1:7947`, which must be the same for all nodes
    /// on a link.
    ///
    /// Each event is then sent in one datagram to all members on the link of the bound address.
    /// Members that miss it, have not joined the group or are on another link receive it by gossip.
    pub fn multicast(mut self, group: SocketAddr) -> Builder {
        self.driver = self.driver.multicast(group);
        self
    }

    /// Sets the encryption [key file](crate::read_keys), which is read at startup.
    ///
    /// With a key, all traffic is encrypted unless [`encrypt`](Builder::encrypt) sets another mode.
    /// Without a key, the node starts only on a loopback address or with [`Encrypt::Off`].
    pub fn key_file(mut self, path: impl Into<PathBuf>) -> Builder {
        self.driver = self.driver.key_file(path);
        self
    }

    /// Sets the encryption keys directly instead of reading a [key file](Builder::key_file).
    pub fn keys(mut self, ring: KeyRing) -> Builder {
        self.driver = self.driver.keys(ring);
        self
    }

    /// Sets the encryption mode. The default is [`Encrypt::Require`] if there is a key.
    pub fn encrypt(mut self, encrypt: Encrypt) -> Builder {
        self.driver = self.driver.encrypt(encrypt);
        self
    }

    /// Sets the data directory, which is created if necessary and must not be shared with another
    /// node.
    ///
    /// The node persists its incarnation, its known members, the ids of delivered events and the
    /// history there. After a restart it rejoins through the stored members and needs no seeds.
    /// [`Node::damage`] reports corruption found at startup. Without a data directory, all state is
    /// lost when the process exits.
    pub fn data_dir(mut self, path: impl Into<PathBuf>) -> Builder {
        self.driver = self.driver.data_dir(path);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn profile_applies_to_events_and_keeps_other_settings() {
        let mut config = CoreConfig::default();
        config.events.window += 1;
        let window = config.events.window;
        let builder = Builder::new("127.0.0.1:0").config(config).profile(Profile::Wan);
        let wan = CoreConfig::of(Profile::Wan);
        assert_eq!(
            (builder.config.events.quiet, builder.config.events.window),
            (wan.events.quiet, window)
        );
        assert_eq!(format!("{:?}", builder.config.swim), format!("{:?}", wan.swim));
    }
}
