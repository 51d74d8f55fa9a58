use crate::driver::{Bound, Driver, Local, Stack};
use crate::encrypt::Encrypt;
use crate::error::StartError;
use crate::event::{misfit, told};
use crate::inbox::Inboxes;
use crate::node::Node;
use crate::operator_log::record_first_join;
use crate::seeds::keep_joining;
use crate::starting::{Contents, Starting};
use crate::{address, own};
use bruit_node::KeyRing;
use bruit_stacks::swim::Profile;
use bruit_stacks::{CoreConfig, Full, Membership, history};
use bruit_store::Options;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;

/// The lane of the database, whose rows may be millions: they have a log of their own.
const DATABASE: u8 = 8;

/// A node that is not started yet.
#[derive(Clone, Debug)]
#[must_use = "it starts with `start`"]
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
    ring_standing: Option<crate::ring::Standing>,
    membership: Membership,
    seeds: Vec<String>,
    own: Option<own::Factory>,
}

impl Builder {
    pub(crate) fn at(address: impl Into<String>) -> Builder {
        Builder {
            driver: Driver::bind(address)
                .apart_with(DATABASE, Options { damage_marker: Some(Full::KV_DAMAGE_MARKER.into()), reserve: true }),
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
            ring_standing: None,
            membership: Membership::Full,
            seeds: Vec::new(),
            own: None,
        }
    }

    /// The node's name, unique in its cluster, 1 to 128 bytes. Without it, the advertised address is the name.
    pub fn name(mut self, name: impl Into<String>) -> Builder {
        self.driver = self.driver.name(name);
        self
    }

    /// Nodes to join through, `host:port` each, or with the feature `srv` a service's name, as `_bruit._udp.example.org`. They are tried again while nobody else is known; names are looked up
    /// again each minute. The node's own address may be among them.
    pub fn seeds<S: Into<String>>(mut self, seeds: impl IntoIterator<Item = S>) -> Builder {
        self.seeds.extend(seeds.into_iter().map(Into::into));
        self
    }

    /// One more tag; all together have at most [`Tags::MAX`](crate::Tags::MAX) bytes.
    pub fn tag(mut self, key: impl Into<String>, value: impl Into<String>) -> Builder {
        self.driver = self.driver.tag(key, value);
        self
    }

    /// For which network the defaults are, of membership and of events; [`Profile::Lan`] unless set.
    pub fn profile(mut self, profile: Profile) -> Builder {
        let CoreConfig { swim, events, .. } = CoreConfig::of(profile);
        (self.config.swim, self.config.events.quiet) = (swim, events.quiet);
        self
    }

    /// All settings. Share them among the nodes of a process.
    pub fn config(mut self, config: CoreConfig) -> Builder {
        self.config = config;
        self
    }

    /// Whom the node knows: everybody, unless set. A partial view costs the same however large the cluster is, and however many come
    /// and go: [`Node::view`] shows it, [`Node::members`] the neighbours alone. Events reach all members all the same. State, aggregates,
    /// the database and the history need all members; so does whoever waits for a share of them. A running cluster changes by restarts,
    /// node by node, first to [`Membership::Both`].
    pub fn membership(mut self, membership: Membership) -> Builder {
        self.membership = membership;
        self
    }

    /// The node takes part in endpoint state, [`Node::state`], with these settings; without, it costs nothing. Share them
    /// among the nodes of a process. Membership stays the table of who is where whatever
    /// [`detector`](crate::StateConfig::detector) they name: with [`Detector::Phi`](crate::Detector::Phi) heartbeats say who
    /// is alive in the state, whom its rounds talk to and [`State::alive`](crate::State::alive).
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

    /// Enables the key-value store, [`Node::kv`], with these settings, which should be the same on all nodes. It is persisted if there
    /// is a [`data_dir`](Builder::data_dir). This also enables [`state`](Builder::state), in which nodes announce the feature.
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

    /// The node takes part in the ring, [`Node::ring`], with these settings: the same on all nodes. It owns nothing until it says that it
    /// is [`Ready`](crate::ring::Standing::Ready). How it stands is said in endpoint state, which the node has from then on, with the
    /// settings of [`state`](Builder::state) if there are any.
    #[cfg(feature = "ring")]
    pub fn ring(mut self, config: crate::ring::Config) -> Builder {
        self.ring = Some(config);
        self
    }

    /// The standing that a member of the [ring](Builder::ring) takes without a command. It owns slots only once it has discovered
    /// the cluster.
    ///
    /// With this set, the last [`stand`](crate::ring::Sharing::stand) or [`drain`](crate::ring::Sharing::drain) is stored in the
    /// data directory. It overrides `standing` after a restart, until the node is started with another one.
    #[cfg(feature = "ring")]
    pub fn ring_standing(mut self, standing: crate::ring::Standing) -> Builder {
        self.ring_standing = Some(standing);
        self
    }

    /// A protocol of your own beside all that the node runs, over the same sockets and members: see [`Node::beside`]. By `name` nodes
    /// tell each other in their endpoint state that they have it, and it is lent those peers alone; without [`state`](crate::State)
    /// it is lent all members, of whom some may not answer. A node has one; [`proto::compose!`](bruit_proto::compose) makes one of
    /// several.
    pub fn beside<P: Stack<Event: Clone>>(
        mut self,
        name: impl Into<Arc<str>>,
        make: impl Fn(&Local) -> P + Send + Sync + 'static,
    ) -> Builder {
        self.own = Some(own::Factory::new(name.into(), make));
        self
    }

    /// The cluster's label: nodes of other labels are not heard. Empty unless set.
    pub fn label(mut self, label: impl Into<String>) -> Builder {
        self.driver = self.driver.label(label);
        self
    }

    /// One more address that others reach this node by, as [`Driver::advertise`].
    pub fn advertise(mut self, address: SocketAddr) -> Builder {
        self.driver = self.driver.advertise(address);
        self
    }

    /// The largest datagram, in bytes. 1,200 unless set, which survives tunnels. A message is never cut: one that a lower limit
    /// does not hold travels alone, in up to 1,200 bytes.
    pub fn packet(mut self, bytes: usize) -> Builder {
        self.driver = self.driver.packet(bytes);
        self
    }

    /// A group of IP multicast: an event is said once to all members on the link of the bound address, as 239.77.0.1:7947. Whoever
    /// misses it, does not hear the group or is on another link has it by gossip. The same for all nodes on a link.
    pub fn multicast(mut self, group: SocketAddr) -> Builder {
        self.driver = self.driver.multicast(group);
        self
    }

    /// The file of the cluster's keys, as [`Driver::key_file`].
    pub fn key_file(mut self, path: impl Into<PathBuf>) -> Builder {
        self.driver = self.driver.key_file(path);
        self
    }

    /// The cluster's keys themselves, instead of a [file](Builder::key_file).
    pub fn keys(mut self, ring: KeyRing) -> Builder {
        self.driver = self.driver.keys(ring);
        self
    }

    /// What is sealed, as [`Driver::encrypt`].
    pub fn encrypt(mut self, encrypt: Encrypt) -> Builder {
        self.driver = self.driver.encrypt(encrypt);
        self
    }

    /// Where the node keeps what must survive it: its incarnation, whom it knows, what it delivered, the history. A directory
    /// for this node alone, made if it is not there. The next process joins through those whom this one knew, without seeds;
    /// see also [`Node::damage`]. Without a directory all that is kept as long as the process.
    pub fn data_dir(mut self, path: impl Into<PathBuf>) -> Builder {
        self.driver = self.driver.data_dir(path);
        self
    }

    /// Starts the node and, if there are seeds, its joining; does not wait for that: see [`Node::join`]. The join of a node
    /// that finds nothing of an earlier life is recorded, under its own name; that of a restart is not.
    ///
    /// # Errors
    /// [`StartError`]; nothing is left behind.
    ///
    /// Cancellation: the node does not start. The data directory stays locked until a load in progress has ended.
    ///
    /// # Panics
    /// Outside a tokio runtime with I/O and time enabled.
    pub async fn start(self) -> Result<Node, StartError> {
        self.open().await?.start().await
    }

    /// The quick first half of [`start`](Builder::start): checks the settings, locks the data directory and binds the sockets.
    /// The second half, [`Starting::start`], loads the data directory, which takes seconds for a large database.
    ///
    /// # Errors
    /// [`StartError`]; nothing is left behind.
    ///
    /// Cancellation: nothing is left behind.
    ///
    /// # Panics
    /// Outside a tokio runtime with I/O and time enabled.
    pub async fn open(self) -> Result<Starting, StartError> {
        self.boxed().await
    }

    /// A future is compiled in the crate that polls it. Behind a box the node's task is compiled here, once, and optimised as this
    /// crate is.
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
        let Builder { driver, config, membership, seeds, own, .. } = self;
        config.events.check()?;
        #[cfg(feature = "ring")]
        let ring = self.ring;
        if membership == Membership::Partial {
            #[cfg(feature = "ring")]
            ring.as_ref().map_or(Ok(()), |_| Err(StartError::Partial("the ring")))?;
            #[cfg(feature = "state")]
            state.as_ref().map_or(Ok(()), |_| Err(StartError::Partial("endpoint state")))?;
            #[cfg(feature = "kv")]
            self.kv.as_ref().map_or(Ok(()), |_| Err(StartError::Partial("the database")))?;
        }
        #[cfg(feature = "state")]
        state.iter().try_for_each(|state| state.check())?;
        #[cfg(feature = "aggregate")]
        self.aggregate.iter().try_for_each(|config| config.check()).map_err(|why| StartError::Aggregate(why.to_string()))?;
        #[cfg(feature = "aggregate")]
        let adding = self.aggregate.as_ref().map(|_| crate::aggregate::Listeners::default());
        #[cfg(feature = "kv")]
        self.kv.iter().try_for_each(|config| config.check()).map_err(|why| StartError::Kv(why.to_string()))?;
        #[cfg(feature = "kv")]
        let writing = self.kv.as_ref().map(|_| Arc::<crate::kv::Waiters>::default());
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
        let ring = ring.map(|config| crate::ring::Setup::new(config, self.ring_standing, &seeds));
        let by_route = driver.goes_by_route();
        let bound = driver.towards(seeds.clone()).open().await?;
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
            let (post, mailbox) = Inboxes::new();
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
                let full = match self.aggregate.zip(adding.clone()) {
                    Some((config, adding)) if filters_by_state => crate::aggregate::add(full, config, adding),
                    Some((config, adding)) => crate::aggregate::add(full, config, adding).aggregating_over_all_members(),
                    None => full,
                };
                #[cfg(feature = "kv")]
                let full = match contents.kv.zip(writing.clone()) {
                    Some((kv, waiting)) => crate::kv::add(full, kv, !seeds.is_empty(), waiting),
                    None => full,
                };
                let Some((guest, all)) = own.map(|own| own.make(local)) else { return full };
                listeners = Some(all);
                full.with_guest(guest)
            };
            let handle = bound.run(contents.loaded, make, (told, misfit, rewrite_log), crate::event::report_missed())?;
            let by: Arc<str> = handle.record().name().into();
            let node = Node::new(handle, by.clone(), post, listeners);
            #[cfg(feature = "aggregate")]
            let node = node.adding(adding);
            #[cfg(feature = "kv")]
            let node = node.writing(writing.clone());
            #[cfg(feature = "kv")]
            if writing.is_some() && !seeds.is_empty() {
                tokio::spawn(crate::kv::seed_check::run(&node, seeds.clone()));
            }
            #[cfg(feature = "ring")]
            let node = node.sharing(ring);
            let (bound, at) = (node.local_addr(), node.advertised()[0]);
            if by_route && bound.ip().is_unspecified() {
                tokio::spawn(address::follow(node.handle().orders().clone(), bound, seeds.clone(), Arc::clone(node.names()), at));
            }
            if !seeds.is_empty() {
                if contents.is_new {
                    let orders = node.handle().orders().clone();
                    node.pending_joins.push(by);
                    tokio::spawn(record_first_join(node.events(), orders, node.pending_joins.clone()));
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

/// The default stack.
pub(crate) fn full(config: CoreConfig, local: &Local) -> Full {
    Full::full(local.seed, config, history::Config::default(), Arc::clone(&local.record), &local.restored)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_profile_is_that_of_events_too_and_leaves_what_else_was_set() {
        let mut config = CoreConfig::default();
        config.events.window += 1;
        let window = config.events.window;
        let builder = Builder::at("127.0.0.1:0").config(config).profile(Profile::Wan);
        let wan = CoreConfig::of(Profile::Wan);
        assert_eq!((builder.config.events.quiet, builder.config.events.window), (wan.events.quiet, window));
        assert_eq!(format!("{:?}", builder.config.swim), format!("{:?}", wan.swim));
    }
}
