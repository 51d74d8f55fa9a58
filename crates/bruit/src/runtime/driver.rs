//! Starts a node: binds its sockets, establishes its identity and spawns its task.

use crate::runtime::address::{Addresses, Advertise};
use crate::runtime::disk::{
    DataDirectory, Disk, Recovered, SeparateLog, SmallFiles, StartWriters, WriterSettings, Writers,
};
use crate::runtime::encrypt::{Encrypt, Keys, Process};
use crate::runtime::faults::InjectedFaults;
use crate::runtime::handle::{CommandSender, Handle, Inner};
use crate::runtime::owned_task::OwnedTask;
use crate::runtime::platform::{self, Platform};
use crate::runtime::subscribers::{EVENT_QUEUE_CAPACITY, Lagged, Notification, Subscribers};
use crate::runtime::task::{Hooks, Resources, Task};
use crate::runtime::traffic::Meter;
use crate::runtime::transport::Transport;
use crate::runtime::write_ahead::WriteAhead;
use crate::types::error::StartError;
use bruit_disk_log::Options;
use bruit_node::{EncryptionConfig, KeyRing, Mismatch, Node, Settings};
use bruit_proto::{NoPeers, Protocol, Record, Restored, Tags, Wire};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};
use tracing::{Instrument, error_span};

/// The target of the span `node`, which names the node in each line that it logs. A program with
/// only one node can turn it off.
pub const SPAN_TARGET: &str = "bruit::span";

/// The capacity of a node's command queue. Callers wait while it is full.
const COMMAND_QUEUE_CAPACITY: usize = 64;

/// A protocol that a node can run: its messages have a wire format, and it can be sent
/// between threads.
pub trait Stack: Protocol<Message: Wire + Send, Timer: Send, Event: Send> + Send + 'static {}

impl<P: Protocol<Message: Wire + Send, Timer: Send, Event: Send> + Send + 'static> Stack for P {}

/// An event type that can be delivered to subscribers. It must be able to represent dropped events
/// as [`Lagged`].
pub trait SubscriberEvent: Clone + Send + From<Lagged> + 'static {}

impl<E: Clone + Send + From<Lagged> + 'static> SubscriberEvent for E {}

/// Converts a protocol event into a subscriber event, or filters it out.
pub(crate) type MapEvent<P, E> = Box<dyn Fn(&P, <P as Protocol>::Event) -> Option<E> + Send>;

/// Converts a configuration mismatch with a peer into a subscriber event, or filters it out.
pub(crate) type MapMismatch<E> = fn(SocketAddr, Mismatch) -> Option<E>;

/// The identity and restored state of the local node, from which its protocol is constructed.
#[derive(Clone, Debug)]
pub struct Local {
    /// The node's name, session, advertised addresses and tags.
    pub record: Arc<Record>,
    /// The seed of all the node's random number generators.
    pub seed: u64,
    /// The rows that were restored from the [data directory](crate::Builder::data_dir).
    pub restored: Restored,
}

/// Runs any protocol or composition of protocols over UDP and TCP. To run the default stack, use
/// [`Node`](crate::Node).
#[derive(Clone, Debug)]
#[must_use = "the node does not run until `run` is called"]
pub struct Driver {
    bind: String,
    name: Option<String>,
    label: String,
    tags: Vec<(String, String)>,
    advertise: Vec<Advertise>,
    seeds: Vec<String>,
    packet: usize,
    transport: bruit_node::Transport,
    multicast: Option<SocketAddr>,
    keys: Keys,
    encrypt: Option<Encrypt>,
    seed: Option<u64>,
    data_dir: Option<PathBuf>,
    separate_log: Option<SeparateLog>,
    /// The largest burst of events, for which the subscriptions and the write-ahead file are sized.
    event_capacity: usize,
}

impl Driver {
    /// Creates a driver that will bind `host:port`. UDP and TCP use the same port; port 0 selects
    /// one that is free for both. A link-local address must name its interface, as in
    /// `[fe80::1%eth0]:7946`.
    pub fn bind(address: impl Into<String>) -> Driver {
        Driver {
            bind: address.into(),
            name: None,
            label: String::new(),
            tags: Vec::new(),
            advertise: Vec::new(),
            seeds: Vec::new(),
            packet: 1200,
            transport: bruit_node::Transport::Udp,
            multicast: None,
            keys: Keys::None,
            encrypt: None,
            seed: None,
            data_dir: None,
            separate_log: None,
            event_capacity: EVENT_QUEUE_CAPACITY,
        }
    }

    /// Sets the node's name, which must be unique in the cluster and 1 to 128 bytes long. Defaults
    /// to the advertised address.
    pub fn name(mut self, name: impl Into<String>) -> Driver {
        self.name = Some(name.into());
        self
    }

    /// Sets the cluster label. Traffic from nodes with a different label is rejected. The default
    /// is empty.
    pub fn label(mut self, label: impl Into<String>) -> Driver {
        self.label = label.into();
        self
    }

    /// Adds a tag to the node's member record. All tags together may take at most [`Tags::MAX`]
    /// bytes.
    pub fn tag(mut self, key: impl Into<String>, value: impl Into<String>) -> Driver {
        self.tags.push((key.into(), value.into()));
        self
    }

    /// Adds an address at which other nodes can reach this one, in order of preference, up to
    /// eight. Each node uses the first to which it has a route. Port 0 stands for the bound port.
    ///
    /// The default is the bound address. A node bound to all interfaces uses the source address of
    /// the route to a seed, or else that of the default route.
    pub fn advertise(mut self, address: SocketAddr) -> Driver {
        self.advertise.push(Advertise::Address(address));
        self
    }

    /// Adds the machine's address in a network.
    pub(crate) fn advertise_network(mut self, network: ipnet::IpNet) -> Driver {
        self.advertise.push(Advertise::Network(network));
        self
    }

    /// Returns whether the node's address is the same in every process, so that others may know it
    /// before it starts.
    pub(crate) fn has_fixed_address(&self) -> bool {
        !self.bind.ends_with(":0")
            || self.advertise.iter().any(|it| matches!(it, Advertise::Address(_)))
    }

    /// Sets the seeds whose routes select the advertised address of a node that is bound to all
    /// interfaces.
    pub(crate) fn seeds(mut self, seeds: Vec<String>) -> Driver {
        self.seeds = seeds;
        self
    }

    /// Sets the maximum datagram size in bytes. The default is 1,200, which fits through tunnels.
    /// Messages are never fragmented: one that exceeds a lower limit is sent in its own datagram of
    /// up to 1,200 bytes.
    pub fn max_packet_size(mut self, bytes: usize) -> Driver {
        self.packet = bytes;
        self
    }

    /// Sets how the node's packets travel. See [`Builder::transport`](crate::Builder::transport).
    /// The protocol must pass its own record and those of its peers to
    /// [`set_peer_record`](bruit_proto::Context::set_peer_record).
    pub fn transport(mut self, transport: bruit_node::Transport) -> Driver {
        self.transport = transport;
        self
    }

    /// Sets an IP multicast group, such as `239.77.0.1:7947`, on the link of the bound address. The
    /// protocol can then reach all nodes on that link with one
    /// [`send_group`](bruit_proto::Context::send_group). They must all use the same group.
    pub fn multicast(mut self, group: SocketAddr) -> Driver {
        self.multicast = Some(group);
        self
    }

    /// Sets the encryption [key file](crate::read_keys), which is read at startup.
    ///
    /// With a key, all traffic is encrypted unless [`encrypt`](Driver::encrypt) sets another mode.
    /// Without a key, the node starts only on a loopback address or with [`Encrypt::Off`].
    pub fn key_file(mut self, path: impl Into<PathBuf>) -> Driver {
        self.keys = Keys::File(path.into());
        self
    }

    /// Sets the encryption keys directly instead of reading a [key file](Driver::key_file).
    pub fn keys(mut self, ring: KeyRing) -> Driver {
        self.keys = Keys::Ring(ring);
        self
    }

    /// Sets the encryption mode. The default is [`Encrypt::Require`] if there is a key.
    pub fn encrypt(mut self, encrypt: Encrypt) -> Driver {
        self.encrypt = Some(encrypt);
        self
    }

    /// Sets the directory in which the protocol's state is persisted. It is created if necessary
    /// and must not be shared with another node. Without a data directory, all state is lost when
    /// the process exits.
    pub fn data_dir(mut self, path: impl Into<PathBuf>) -> Driver {
        self.data_dir = Some(path.into());
        self
    }

    /// Stores the keys that start with the byte `prefix` in a separate log, so that large or
    /// frequent writes to them do not delay other writes. This suits a protocol with much data in a
    /// composition, where each protocol has its own prefix.
    ///
    /// A batch must not mix keys with and without the prefix.
    pub fn separate_log(self, prefix: u8) -> Driver {
        self.separate_log_with(SeparateLog {
            prefix,
            options: Options::default(),
            generation_row: None,
        })
    }

    /// Like [`separate_log`](Driver::separate_log), with options for that log.
    pub(crate) fn separate_log_with(mut self, log: SeparateLog) -> Driver {
        self.separate_log = Some(log);
        self
    }

    pub(crate) fn event_capacity(mut self, events: usize) -> Driver {
        self.event_capacity = events;
        self
    }

    /// Seeds the node's random number generators, for tests. By default the seed comes from the
    /// operating system.
    pub fn seed(mut self, seed: u64) -> Driver {
        self.seed = Some(seed);
        self
    }

    /// Binds the sockets, constructs the protocol with `make` and spawns it on the current tokio
    /// runtime.
    ///
    /// # Errors
    /// Returns a [`StartError`], and leaves no socket or task behind.
    ///
    /// # Cancel safety
    /// The node does not start, and no socket or task is left behind.
    ///
    /// # Panics
    /// Panics if called outside a tokio runtime with I/O and time enabled.
    pub async fn run<P: Stack>(
        self,
        make: impl FnOnce(&Local) -> P,
    ) -> Result<Handle<P>, StartError>
    where
        P::Event: Clone,
    {
        self.run_with(make, |_, event| Some(Notification::Event(event))).await
    }

    /// Like [`run`](Driver::run), but `map_event` converts or filters the protocol's events before
    /// subscribers receive them. It runs in the node's task, between calls into the protocol.
    ///
    /// # Errors
    /// Returns a [`StartError`], and leaves no socket or task behind.
    ///
    /// # Cancel safety
    /// The node does not start, and no socket or task is left behind.
    ///
    /// # Panics
    /// Panics if called outside a tokio runtime with I/O and time enabled.
    pub async fn run_with<P: Stack, E: SubscriberEvent>(
        self,
        make: impl FnOnce(&Local) -> P,
        map_event: fn(&P, P::Event) -> Option<E>,
    ) -> Result<Handle<P, E>, StartError> {
        Ok(self.start_with(make, map_event, |_| ()).await?.0)
    }

    /// Like [`run_with`](Driver::run_with), but calls `subscribe` before the protocol starts, and
    /// also returns its result. Pass [`Handle::events`] to receive every event.
    ///
    /// # Errors
    /// Returns a [`StartError`], and leaves no socket or task behind.
    ///
    /// # Cancel safety
    /// The node does not start, and no socket or task is left behind.
    ///
    /// # Panics
    /// Panics if called outside a tokio runtime with I/O and time enabled.
    pub async fn start_with<P: Stack, E: SubscriberEvent, T>(
        self,
        make: impl FnOnce(&Local) -> P,
        map_event: fn(&P, P::Event) -> Option<E>,
        subscribe: impl FnOnce(&Handle<P, E>) -> T,
    ) -> Result<(Handle<P, E>, T), StartError> {
        let bound = self.open().await?;
        let loaded = bound.load(bound.loader()).await?;
        let inspect = Box::new(|_: &P| None);
        let hooks = Hooks {
            map_event: Box::new(map_event),
            map_mismatch: |_, _| None,
            is_user_event: |_| false,
            inspect,
            on_damage: |_, _| {},
            has_left: |_, _| false,
            must_stop: |_| false,
        };
        let (handle, gate) = bound.spawn(loaded, |local| make(local), hooks)?;
        let subscribed = subscribe(&handle);
        gate.open();
        Ok((handle, subscribed))
    }

    /// Locks the data directory and binds the sockets.
    pub(crate) async fn open(mut self) -> Result<Bound, StartError> {
        if self.multicast.is_some() && self.uses_tcp() {
            return Err(StartError::MulticastWithoutUdp);
        }
        let platform = platform::current();
        // Lock first. If a second copy of the node is started, that is a clearer error than a port
        // in use.
        let dir = match self.data_dir.clone() {
            Some(path) => {
                let locker = Arc::clone(&platform);
                let locked = platform.unblock(move || locker.lock(path)).await;
                Some(locked.flatten().map_err(|source| self.data_error(source))?)
            }
            None => None,
        };
        let mut sockets = platform.bind(&self.bind).await?;
        let group = self.multicast.map(|group| sockets.join(group)).transpose()?;
        let small_files = dir.as_ref().map(|dir| SmallFiles::new(dir, Arc::clone(&platform)));
        let addresses =
            Addresses::new(sockets.local(), &self.advertise, &self.seeds, small_files.clone())
                .await?;
        let local = self.local(&*platform, &addresses, sockets.local()).await?;
        let process = Process { session: local.record.session(), platform: Arc::clone(&platform) };
        let encryption = std::mem::take(&mut self.keys).encryption_config(
            self.encrypt,
            sockets.local(),
            process,
        )?;
        let settings = Settings::new(local.record.id(), local.seed)
            .label(self.label.clone())
            .packet(self.packet);
        Ok(Bound {
            driver: self,
            small_files,
            addresses: Arc::new(addresses),
            platform,
            dir,
            sockets,
            local,
            settings: Settings { encryption, group, ..settings },
        })
    }

    pub(crate) fn uses_tcp(&self) -> bool {
        self.transport == bruit_node::Transport::Tcp
    }

    pub(crate) fn has_data_dir(&self) -> bool {
        self.data_dir.is_some()
    }

    pub(crate) fn tags(&self) -> Tags {
        self.transport.announce(&self.tags.iter().cloned().collect())
    }

    fn data_error(&self, source: io::Error) -> StartError {
        let path = self.data_dir.clone().unwrap_or_default();
        match source.kind() {
            ErrorKind::ResourceBusy => StartError::DataInUse { path, source },
            // Only this crate attaches a message to `Unsupported`. An operating system error has
            // just a code.
            ErrorKind::Unsupported if source.get_ref().is_some() => {
                StartError::DataLater { path, why: source.to_string() }
            }
            _ => StartError::Data { path, source },
        }
    }

    async fn local(
        &self,
        platform: &dyn Platform,
        source: &Addresses,
        bound: SocketAddr,
    ) -> Result<Local, StartError> {
        let mut addresses =
            if self.name.is_some() { source.initial() } else { source.wait().await };
        if addresses.is_empty() {
            // `Bound::await_address` replaces this before the node starts.
            addresses.push(bound);
        }
        let name = self.name.clone().unwrap_or_else(|| addresses[0].to_string());
        let entropy = || platform.entropy().map_err(|error| StartError::Entropy(error.to_string()));
        let record = Arc::new(Record::new(&name, entropy()?, addresses, self.tags())?);
        Ok(Local {
            record,
            seed: self.seed.map_or_else(entropy, Ok)?,
            restored: Restored::default(),
        })
    }
}

/// Holds a node's task back while its first subscriptions are made. Dropping it ends the task.
#[must_use]
pub(crate) struct Gate<E> {
    opened: oneshot::Sender<()>,
    subscribers: Arc<Subscribers<E>>,
}

impl<E> Gate<E> {
    pub(crate) fn open(self) {
        self.subscribers.mark_started();
        _ = self.opened.send(());
    }
}

/// The logs of a data directory, if there is one, and their contents.
pub(crate) type Loaded = (Option<StartWriters>, Recovered);

/// A node that has its sockets and its identity, and has not read its data directory yet.
pub(crate) struct Bound {
    driver: Driver,
    platform: Arc<dyn Platform>,
    dir: Option<Arc<dyn DataDirectory>>,
    small_files: Option<SmallFiles>,
    sockets: Box<dyn Transport>,
    pub(crate) addresses: Arc<Addresses>,
    local: Local,
    settings: Settings,
}

impl Bound {
    pub(crate) fn record(&self) -> &Arc<Record> {
        &self.local.record
    }

    /// Waits until the node has an address to advertise, and puts the current ones in its record.
    pub(crate) async fn await_address(&mut self) -> Result<(), StartError> {
        let addresses = self.addresses.wait().await;
        let old = &self.local.record;
        let record = Record::new(old.name(), old.session(), addresses, old.tags().clone())?;
        self.local.record = Arc::new(record);
        Ok(())
    }

    /// Returns the encryption with which the node will start.
    pub(crate) fn encryption_mut(&mut self) -> Option<&mut EncryptionConfig> {
        self.settings.encryption.as_mut()
    }

    /// Returns the path of the data directory and its small files.
    pub(crate) fn small_files(&self) -> Option<(&Path, &SmallFiles)> {
        self.driver.data_dir.as_deref().zip(self.small_files.as_ref())
    }

    /// Returns a blocking function that reads the data directory.
    pub(crate) fn loader(&self) -> impl FnOnce() -> io::Result<Loaded> + Send + use<> {
        let dir = self.dir.clone();
        let separate_log = self.driver.separate_log.clone();
        move || match dir {
            Some(dir) => {
                dir.load(separate_log).map(|(start_writers, found)| (Some(start_writers), found))
            }
            None => Ok(Loaded::default()),
        }
    }

    /// Runs a function that is built on [`loader`](Bound::loader), without blocking the runtime.
    pub(crate) fn load<T: Send + 'static, F: FnOnce() -> io::Result<T> + Send + 'static>(
        &self,
        loader: F,
    ) -> impl Future<Output = Result<T, StartError>> + Send + use<'_, T, F> {
        let driver = &self.driver;
        let platform = &self.platform;
        async move {
            let loaded = if driver.data_dir.is_some() {
                platform.unblock(loader).await.flatten()
            } else {
                loader()
            };
            loaded.map_err(|source| driver.data_error(source))
        }
    }

    /// Converts a failure of the [`loader`](Bound::loader) into a start error.
    pub(crate) fn data_error(&self, source: io::Error) -> StartError {
        self.driver.data_error(source)
    }

    /// Constructs the protocol and spawns the node's task, which waits at the gate. `make` may move
    /// the restored rows out instead of copying them.
    pub(crate) fn spawn<P: Stack, E: SubscriberEvent>(
        self,
        (start_writers, found): Loaded,
        make: impl FnOnce(&mut Local) -> P,
        hooks: Hooks<P, E>,
    ) -> Result<(Handle<P, E>, Gate<E>), StartError> {
        let Bound {
            driver, platform, dir: _lock, small_files, sockets, mut local, settings, ..
        } = self;
        local.restored = found.restored;
        let at = sockets.local();
        let record = Arc::clone(&local.record);
        let faults = InjectedFaults::none(local.seed, record.id());
        let mut node = Node::new(settings, make(&mut local), Box::new(NoPeers));
        // A socket that is bound to `[::]` serves both families.
        node.set_address_families(at.is_ipv4() || at.ip().is_unspecified(), at.is_ipv6());
        if let Some(has_route) = sockets.route_check() {
            node.set_route_check(has_route);
        }
        let (commands, control) = mpsc::channel(COMMAND_QUEUE_CAPACITY);
        let subscribers =
            Arc::new(Subscribers::before_start(driver.event_capacity, hooks.is_user_event));
        let meter = Arc::new(Meter::default());
        // At this level, the span is shown with whatever lines a filter lets through.
        let span = error_span!(target: SPAN_TARGET, parent: None, "node", name = record.name());
        let (ended, end) = mpsc::channel(1);
        let writer_settings = WriterSettings { ended: end, window: driver.event_capacity };
        let writers = start_writers.map(|start| span.in_scope(|| start(writer_settings)));
        let writers = writers.transpose().map_err(|source| driver.data_error(source))?;
        let Writers { disk, write_ahead } =
            writers.unwrap_or(Writers { disk: Disk::None, write_ahead: None });
        let storage = disk.watch();
        let resources = Resources {
            platform: Arc::clone(&platform),
            faults,
            disk,
            write_ahead: WriteAhead::with(write_ahead),
            subscribers: Arc::clone(&subscribers),
            meter: Arc::clone(&meter),
        };
        let task = Task::new(sockets, node, control, hooks, resources);
        let (opened, start) = oneshot::channel();
        let gate = Gate { opened, subscribers: Arc::clone(&subscribers) };
        let handle = Handle::new(Inner {
            commands: CommandSender::new(commands, task.ticks.subscribe()),
            subscribers,
            meter,
            clock: Arc::clone(&task.clock),
            local: at,
            record,
            label: driver.label,
            disk: ended,
            damage: found.damage,
            storage,
            small_files,
            key_owner: Default::default(),
            task: OwnedTask::spawn(&*platform, Box::pin(task.run(start).instrument(span.clone()))),
            platform,
            span,
        });
        Ok((handle, gate))
    }
}
