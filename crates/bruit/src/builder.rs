//! [`Builder`], which configures a node and assembles its protocol stack.

use crate::driver::{Bound, Driver, Local, Stack};
use crate::encrypt::Encrypt;
use crate::error::StartError;
use crate::event::{from_stack_event, map_mismatch};
use crate::inbox::Inboxes;
use crate::node::Node;
use crate::operator_log::record_first_join;
use crate::seeds::keep_joining;
use crate::starting::{Contents, Starting};
use crate::{address, custom};
use bruit_node::KeyRing;
use bruit_stacks::swim::Profile;
use bruit_stacks::{CoreConfig, Full, Membership, history};
use bruit_store::Options;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;

/// The storage key prefix of the key-value store. It can hold millions of rows, so it has a separate log.
const KV_KEY_PREFIX: u8 = 8;

/// Configures and starts a [`Node`]. Created by [`Node::bind`].
#[derive(Clone, Debug)]
#[must_use = "the node does not run until `start` is called"]
pub struct Builder {
    driver: Driver,
    config: CoreConfig,
    #[cfg(feature = "state")]
    state: Option<Arc<bruit_stacks::state::Config>>,
    #[cfg(feature = "aggregate")]
    aggregate: Option<Arc<bruit_stacks::aggregate::Config>>,
    #[cfg(feature = "kv")]
    kv: Option<Arc<bruit_stacks::kv::Config>>,
    #[cfg(feature = "kv")]
    memory_limit: u64,
    #[cfg(feature = "ring")]
    ring: Option<crate::ring::Config>,
    #[cfg(feature = "ring")]
    ring_status: Option<crate::ring::RingStatus>,
    membership: Membership,
    seeds: Vec<String>,
    custom: Option<custom::Factory>,
}

impl Builder {
    pub(crate) fn new(address: impl Into<String>) -> Builder {
        Builder {
            driver: Driver::bind(address)
                .separate_log_with(KV_KEY_PREFIX, Options { damage_marker: Some(Full::KV_DAMAGE_MARKER.into()), reserve: true }),
            config: CoreConfig::default(),
            #[cfg(feature = "state")]
            state: None,
            #[cfg(feature = "aggregate")]
            aggregate: None,
            #[cfg(feature = "kv")]
            kv: None,
            #[cfg(feature = "kv")]
            memory_limit: u64::MAX,
            #[cfg(feature = "ring")]
            ring: None,
            #[cfg(feature = "ring")]
            ring_status: None,
            membership: Membership::Full,
            seeds: Vec::new(),
            custom: None,
        }
    }

    /// Sets the node's name, which must be unique in the cluster and 1 to 128 bytes long. Defaults to the advertised address.
    pub fn name(mut self, name: impl Into<String>) -> Builder {
        self.driver = self.driver.name(name);
        self
    }

    /// Adds seed nodes through which to join the cluster. Each is a `host:port` or, with the feature `srv`, a DNS SRV name such
    /// as `_bruit._udp.example.org`.
    ///
    /// The node retries its seeds for as long as it has no peers, and resolves names again every minute. The list may include
    /// the node's own address.
    pub fn seeds<S: Into<String>>(mut self, seeds: impl IntoIterator<Item = S>) -> Builder {
        self.seeds.extend(seeds.into_iter().map(Into::into));
        self
    }

    /// Adds a tag to the node's member record. All tags together may take at most [`Tags::MAX`](crate::Tags::MAX) bytes.
    pub fn tag(mut self, key: impl Into<String>, value: impl Into<String>) -> Builder {
        self.driver = self.driver.tag(key, value);
        self
    }

    /// Applies the membership and event settings for a type of network. The default is [`Profile::Lan`].
    pub fn profile(mut self, profile: Profile) -> Builder {
        let CoreConfig { swim, events, .. } = CoreConfig::of(profile);
        (self.config.swim, self.config.events.quiet) = (swim, events.quiet);
        self
    }

    /// Replaces all membership and event settings. Nodes in one process can share clones of the same configuration.
    pub fn config(mut self, config: CoreConfig) -> Builder {
        self.config = config;
        self
    }

    /// Selects full or partial membership. The default is [`Membership::Full`], in which every node tracks every member.
    ///
    /// With [`Membership::Partial`] the cost per node is independent of cluster size and churn. [`Node::members`] then returns
    /// only the neighbours, and [`Node::view`] returns the active and passive views. Events still reach all members. Endpoint
    /// state, the key-value store, the ring and the history require full membership, as does waiting for an event to reach
    /// all members or a percentage of them.
    ///
    /// To switch a running cluster, do a rolling restart into [`Membership::Both`], and then another into the target mode.
    pub fn membership(mut self, membership: Membership) -> Builder {
        self.membership = membership;
        self
    }

    /// Enables endpoint state, [`Node::state`], which costs nothing while disabled. Nodes in one process can share `config`.
    ///
    /// The member list and its addresses always come from the membership protocol, whichever
    /// [`detector`](crate::StateConfig::detector) is configured. With [`Detector::Phi`](crate::Detector::Phi), heartbeats
    /// determine which peers endpoint state gossips with and what [`State::alive`](crate::State::alive) returns.
    #[cfg(feature = "state")]
    pub fn state(mut self, config: impl Into<Arc<bruit_stacks::state::Config>>) -> Builder {
        self.state = Some(config.into());
        self
    }

    /// Enables aggregates, [`Node::aggregate`], with these settings. With full membership this also enables
    /// [`state`](Builder::state), in which the node announces the feature. A query goes to all members and names
    /// those without the feature as missing; if `state` was called explicitly, it goes only to those that have announced it.
    #[cfg(feature = "aggregate")]
    pub fn aggregate(mut self, config: impl Into<Arc<bruit_stacks::aggregate::Config>>) -> Builder {
        self.aggregate = Some(config.into());
        self
    }

    /// Enables the key-value store, [`Node::kv`], with these settings, which should be the same on all nodes. It is persisted
    /// if there is a [`data_dir`](Builder::data_dir). This also enables [`state`](Builder::state), in which nodes announce the
    /// feature.
    #[cfg(feature = "kv")]
    pub fn kv(mut self, config: impl Into<Arc<bruit_stacks::kv::Config>>) -> Builder {
        self.kv = Some(config.into());
        self
    }

    /// The memory that the node may use, in bytes; unlimited by default. The key-value store refuses local writes beyond
    /// [`max_for_memory`](crate::kv::max_for_memory), whatever its `max` is, and replicated ones shortly after.
    #[cfg(feature = "kv")]
    pub fn memory_limit(mut self, bytes: u64) -> Builder {
        self.memory_limit = bytes;
        self
    }

    /// Enables the hash ring, [`Node::ring`], with these settings, which must be the same on all nodes.
    ///
    /// The node owns no keys until its status is [`Ready`](crate::ring::RingStatus::Ready). This also enables
    /// [`state`](Builder::state), in which nodes publish their ring status.
    #[cfg(feature = "ring")]
    pub fn ring(mut self, config: crate::ring::Config) -> Builder {
        self.ring = Some(config);
        self
    }

    /// Sets the initial status of this node in the [ring](Builder::ring). The node owns slots only once it has discovered the
    /// cluster.
    ///
    /// With this option, the last [`set_status`](crate::ring::RingHandle::set_status) or
    /// [`drain`](crate::ring::RingHandle::drain) is stored in the data directory. It overrides `status` after a restart, until
    /// the node is started with a different `status`.
    #[cfg(feature = "ring")]
    pub fn ring_status(mut self, status: crate::ring::RingStatus) -> Builder {
        self.ring_status = Some(status);
        self
    }

    /// Adds a custom protocol that shares the node's sockets and member list. [`Node::custom_protocol`] gives access to it.
    ///
    /// Nodes announce `name` in their endpoint state, and the protocol's peers are the members that announce the same name.
    /// Without endpoint state its peers are all members, including those that do not run it. A node has at most one custom
    /// protocol; [`proto::compose!`](bruit_proto::compose) combines several into one.
    pub fn custom_protocol<P: Stack<Event: Clone>>(
        mut self,
        name: impl Into<Arc<str>>,
        make: impl Fn(&Local) -> P + Send + Sync + 'static,
    ) -> Builder {
        self.custom = Some(custom::Factory::new(name.into(), make));
        self
    }

    /// Sets the cluster label. Traffic from nodes with a different label is rejected. The default is empty.
    pub fn label(mut self, label: impl Into<String>) -> Builder {
        self.driver = self.driver.label(label);
        self
    }

    /// Adds an address at which other nodes can reach this one, in order of preference, up to eight. Port 0 stands for the
    /// bound port.
    ///
    /// The default is the bound address. A node bound to all interfaces uses the source address of the route to a seed, or
    /// else that of the default route.
    pub fn advertise(mut self, address: SocketAddr) -> Builder {
        self.driver = self.driver.advertise(address);
        self
    }

    /// Sets the maximum datagram size in bytes. The default is 1,200, which fits through tunnels. Messages are never
    /// fragmented: one that exceeds a lower limit is sent in its own datagram of up to 1,200 bytes.
    pub fn max_packet_size(mut self, bytes: usize) -> Builder {
        self.driver = self.driver.max_packet_size(bytes);
        self
    }

    /// Sets an IP multicast group, such as `239.77.0.1:7947`, which must be the same for all nodes on a link.
    ///
    /// Each event is then sent in one datagram to all members on the link of the bound address. Members that miss it, have not
    /// joined the group or are on another link receive it by gossip.
    pub fn multicast(mut self, group: SocketAddr) -> Builder {
        self.driver = self.driver.multicast(group);
        self
    }

    /// Sets the encryption [key file](crate::read_keys), which is read at startup.
    ///
    /// With a key, all traffic is encrypted unless [`encrypt`](Builder::encrypt) sets another mode. Without a key, the node
    /// starts only on a loopback address or with [`Encrypt::Off`].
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

    /// Sets the data directory, which is created if necessary and must not be shared with another node.
    ///
    /// The node persists its incarnation, its known members, the ids of delivered events and the history there. After a restart
    /// it rejoins through the stored members and needs no seeds. [`Node::damage`] reports corruption found at startup. Without
    /// a data directory, all state is lost when the process exits.
    pub fn data_dir(mut self, path: impl Into<PathBuf>) -> Builder {
        self.driver = self.driver.data_dir(path);
        self
    }

    /// Starts the node. If there are seeds, it joins the cluster in the background; use [`Node::join`] to wait for a join.
    ///
    /// The first join of a node with no persisted state is recorded in the history under the node's name. Rejoining after a
    /// restart is not recorded.
    ///
    /// # Errors
    /// Returns a [`StartError`], and leaves no socket or task behind.
    ///
    /// # Cancel safety
    /// The node does not start. The data directory stays locked until a load in progress has ended.
    ///
    /// # Panics
    /// Panics if called outside a tokio runtime with I/O and time enabled.
    pub async fn start(self) -> Result<Node, StartError> {
        self.open().await?.start().await
    }

    /// The quick first half of [`start`](Builder::start): checks the settings, locks the data directory and binds the sockets.
    /// The second half, [`Starting::start`], loads the data directory, which takes seconds for a large database.
    ///
    /// # Errors
    /// Returns a [`StartError`], and leaves no socket or task behind.
    ///
    /// # Cancel safety
    /// The node does not start, and no socket or task is left behind.
    ///
    /// # Panics
    /// Panics if called outside a tokio runtime with I/O and time enabled.
    pub async fn open(self) -> Result<Starting, StartError> {
        self.boxed().await
    }

    /// Boxes the future. A future is otherwise compiled in each crate that polls it; this way the node's task is compiled once,
    /// with this crate's optimisation settings.
    #[inline(never)]
    fn boxed(self) -> Pin<Box<dyn Future<Output = Result<Starting, StartError>> + Send>> {
        Box::pin(self.assemble())
    }

    /// Whether the node runs a feature that peers learn about from its endpoint state. Without state they would leave it out.
    #[cfg(feature = "state")]
    fn announces_features(&self) -> bool {
        let features: &[bool] = &[
            #[cfg(feature = "aggregate")]
            self.aggregate.is_some(),
            #[cfg(feature = "kv")]
            self.kv.is_some(),
            #[cfg(feature = "ring")]
            self.ring.is_some(),
        ];
        self.membership != Membership::Partial && features.contains(&true)
    }

    async fn assemble(self) -> Result<Starting, StartError> {
        #[cfg(all(feature = "aggregate", feature = "ring"))]
        let filters_by_state = self.state.is_some() || self.ring.is_some();
        #[cfg(all(feature = "aggregate", not(feature = "ring")))]
        let filters_by_state = self.state.is_some();
        #[cfg(feature = "state")]
        let state = self.state.clone().or_else(|| self.announces_features().then(Arc::default));
        let Builder { driver, config, membership, seeds, custom, .. } = self;
        config.events.check()?;
        #[cfg(feature = "ring")]
        let ring = self.ring;
        if membership == Membership::Partial {
            #[cfg(feature = "ring")]
            ring.as_ref().map_or(Ok(()), |_| Err(StartError::Partial("the ring")))?;
            #[cfg(feature = "state")]
            state.as_ref().map_or(Ok(()), |_| Err(StartError::Partial("endpoint state")))?;
            #[cfg(feature = "kv")]
            self.kv.as_ref().map_or(Ok(()), |_| Err(StartError::Partial("the key-value store")))?;
        }
        #[cfg(feature = "state")]
        state.iter().try_for_each(|state| state.check())?;
        #[cfg(feature = "aggregate")]
        self.aggregate.iter().try_for_each(|config| config.check()).map_err(|error| StartError::Aggregate(error.to_string()))?;
        #[cfg(feature = "aggregate")]
        let aggregate_subscribers = self.aggregate.as_ref().map(|_| crate::aggregate::Listeners::default());
        #[cfg(feature = "kv")]
        self.kv.iter().try_for_each(|config| config.check()).map_err(|error| StartError::Kv(error.to_string()))?;
        #[cfg(feature = "kv")]
        let kv_waiters = self.kv.as_ref().map(|_| Arc::<crate::kv::Waiters>::default());
        #[cfg(feature = "kv")]
        let kv = self.kv.as_deref().cloned().map(|config| bruit_stacks::kv::Config {
            disk: driver.has_data_dir(),
            // A node without seeds starts a new cluster.
            alone: if seeds.is_empty() { std::time::Duration::ZERO } else { config.alone },
            ..config
        });
        #[cfg(feature = "ring")]
        ring.iter().try_for_each(|ring| ring.check(&driver.tags()))?;
        #[cfg(feature = "ring")]
        let ring = ring.map(|config| crate::ring::Setup::new(config, self.ring_status, &seeds));
        let detects_address = driver.detects_address();
        let bound = driver.seeds(seeds.clone()).open().await?;
        let read = bound.loader();
        #[cfg(feature = "kv")]
        let load = {
            let me = bound.record().id();
            move || {
                let mut loaded = read()?;
                let is_new = loaded.1.restored.is_empty();
                let kv = kv.map(|config| crate::kv::restore(me, config, self.memory_limit, &mut loaded.1.restored));
                Ok(Contents { loaded, is_new, kv })
            }
        };
        #[cfg(not(feature = "kv"))]
        let load = || read().map(|loaded| Contents { is_new: loaded.1.restored.is_empty(), loaded });
        let finish = move |bound: Bound, contents: Contents| {
            let mut listeners = None;
            let (inboxes, mailbox) = Inboxes::new();
            let make = |local: &mut Local| {
                let full = full(config, local).with_membership(membership, Arc::default()).with_mailbox(mailbox);
                #[cfg(feature = "state")]
                let full = match state {
                    Some(state) => full.with_state(state, &local.restored),
                    None => full,
                };
                #[cfg(feature = "ring")]
                let full = match &ring {
                    Some(ring) => ring.add_to(full, &local.restored),
                    None => full.without_ring(&local.restored),
                };
                #[cfg(feature = "aggregate")]
                let full = match self.aggregate.zip(aggregate_subscribers.clone()) {
                    Some((config, subscribers)) if filters_by_state => crate::aggregate::add(full, config, subscribers),
                    Some((config, subscribers)) => {
                        crate::aggregate::add(full, config, subscribers).aggregating_over_all_members()
                    }
                    None => full,
                };
                #[cfg(feature = "kv")]
                let full = match contents.kv.zip(kv_waiters.clone()) {
                    Some((kv, waiters)) => crate::kv::add(full, kv, !seeds.is_empty(), waiters),
                    None => full,
                };
                let Some((protocol, subscribers)) = custom.map(|custom| custom.make(local)) else { return full };
                listeners = Some(subscribers);
                full.with_guest(protocol)
            };
            let handle =
                bound.run(contents.loaded, make, (from_stack_event, map_mismatch, rewrite_log), crate::event::report_missed())?;
            let requester: Arc<str> = handle.record().name().into();
            let node = Node::new(handle, requester.clone(), inboxes, listeners);
            #[cfg(feature = "aggregate")]
            let node = node.with_aggregate(aggregate_subscribers);
            #[cfg(feature = "kv")]
            let node = node.with_kv(kv_waiters.clone());
            #[cfg(feature = "kv")]
            if kv_waiters.is_some() && !seeds.is_empty() {
                tokio::spawn(crate::kv::seed_check::run(&node, seeds.clone()));
            }
            #[cfg(feature = "ring")]
            let node = node.with_ring(ring);
            let (bound, at) = (node.local_addr(), node.advertised()[0]);
            if detects_address && bound.ip().is_unspecified() {
                tokio::spawn(address::follow(
                    node.handle().commands().clone(),
                    bound,
                    seeds.clone(),
                    Arc::clone(node.names()),
                    at,
                ));
            }
            if !seeds.is_empty() {
                if contents.is_new {
                    let commands = node.handle().commands().clone();
                    node.pending_joins.push(requester);
                    tokio::spawn(record_first_join(node.events(), commands, node.pending_joins.clone()));
                }
                tokio::spawn(keep_joining(&node, seeds));
            }
            Ok(node)
        };
        Ok(Starting { bound, load: Box::new(load), finish: Box::new(finish) })
    }
}

/// Persists the database again from memory, after damaged records were dropped from its log.
fn rewrite_log(full: &mut Full, cx: &mut bruit_proto::Context<'_, Full>) {
    full.in_kv(cx, |kv, cx| kv.rewrite_log(cx));
}

/// Creates the default protocol stack.
pub(crate) fn full(config: CoreConfig, local: &Local) -> Full {
    Full::full(local.seed, config, history::Config::default(), Arc::clone(&local.record), &local.restored)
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
        assert_eq!((builder.config.events.quiet, builder.config.events.window), (wan.events.quiet, window));
        assert_eq!(format!("{:?}", builder.config.swim), format!("{:?}", wan.swim));
    }
}
