//! How a node starts: what is bound, who it is, what is spawned.

use crate::address;
use crate::disk::{Apart, Directory, Disk, Opened, Recovered};
use crate::encrypt::{Encrypt, Keys};
use crate::error::StartError;
use crate::faults::InjectedFaults;
use crate::handle::Handle;
use crate::sockets::Sockets;
use crate::subscribers::{Lagged, News, Subscribers};
use crate::task::{Inspect, OnDamage, Task};
use crate::traffic::Meter;
use crate::write_ahead::{self, WriteAhead};
use bruit_node::{KeyRing, Mismatch, Node, Settings};
use bruit_proto::{Nobody, Protocol, Record, Restored, Tags, Wire};
use bruit_store::Options;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::mpsc;

/// Orders that wait for a node; who gives more waits.
const ORDERS: usize = 64;

/// A protocol that the driver runs: any whose messages have a layout and that may move between threads.
pub trait Stack: Protocol<Message: Wire + Send, Timer: Send, Event: Send> + Send + 'static {}

impl<P: Protocol<Message: Wire + Send, Timer: Send, Event: Send> + Send + 'static> Stack for P {}

/// What subscribers get: one's own events, and room among them for a gap.
pub trait Told: Clone + Send + From<Lagged> + 'static {}

impl<E: Clone + Send + From<Lagged> + 'static> Told for E {}

/// Makes of a protocol's event what subscribers see, or nothing.
pub(crate) type Tell<P, E> = fn(&P, <P as Protocol>::Event) -> Option<E>;

/// Makes of a node that does not fit what subscribers see, or nothing.
pub(crate) type Misfit<E> = fn(SocketAddr, Mismatch) -> Option<E>;

/// Who a node is; what its protocol is made from.
#[derive(Clone, Debug)]
pub struct Local {
    /// Its name, session, advertised addresses and tags.
    pub record: Arc<Record>,
    /// The seed of all its dice.
    pub seed: u64,
    /// What earlier processes left in its [data directory](Driver::data_dir).
    pub restored: Restored,
}

/// Runs any protocol, a user's own composition included, on UDP and TCP.
///
/// ```no_run
/// # async fn f<P: bruit::Stack>(mine: fn(&bruit::Local) -> P) -> Result<(), bruit::StartError> where P::Event: Clone {
/// let handle = bruit::Driver::bind("0.0.0.0:7946").key_file("cluster.key").run(|local| mine(local)).await?;
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
#[must_use = "it starts with `run`"]
pub struct Driver {
    bind: String,
    name: Option<String>,
    label: String,
    tags: Vec<(String, String)>,
    advertise: Vec<SocketAddr>,
    towards: Vec<String>,
    packet: usize,
    multicast: Option<SocketAddr>,
    keys: Keys,
    encrypt: Option<Encrypt>,
    seed: Option<u64>,
    data_dir: Option<PathBuf>,
    apart: Option<Apart>,
}

impl Driver {
    /// For `host:port`. UDP and TCP are bound to the same port; port 0 takes one that is free for both. A link-local address
    /// names its link, as `[fe80::1%eth0]:7946`.
    pub fn bind(address: impl Into<String>) -> Driver {
        Driver {
            bind: address.into(),
            name: None,
            label: String::new(),
            tags: Vec::new(),
            advertise: Vec::new(),
            towards: Vec::new(),
            packet: 1200,
            multicast: None,
            keys: Keys::None,
            encrypt: None,
            seed: None,
            data_dir: None,
            apart: None,
        }
    }

    /// The node's name, unique in its cluster, 1 to 128 bytes. Without it, the advertised address is the name.
    pub fn name(mut self, name: impl Into<String>) -> Driver {
        self.name = Some(name.into());
        self
    }

    /// The cluster's label: nodes of other labels are not heard. Empty unless set.
    pub fn label(mut self, label: impl Into<String>) -> Driver {
        self.label = label.into();
        self
    }

    /// One more tag; all together have at most [`Tags::MAX`] bytes.
    pub fn tag(mut self, key: impl Into<String>, value: impl Into<String>) -> Driver {
        self.tags.push((key.into(), value.into()));
        self
    }

    /// One more address that others reach this node by, in order of preference, up to eight. Port 0 stands for the
    /// bound port. Without any it is the bound address, or, bound to all interfaces, the source address of the route to a
    /// seed, or else of the default route.
    pub fn advertise(mut self, address: SocketAddr) -> Driver {
        self.advertise.push(address);
        self
    }

    /// Whether others reach it where the machine is, not where somebody said.
    pub(crate) fn goes_by_route(&self) -> bool {
        self.advertise.is_empty()
    }

    /// The seeds whose routes select the advertised address of a node that is bound to all interfaces.
    pub(crate) fn towards(mut self, seeds: Vec<String>) -> Driver {
        self.towards = seeds;
        self
    }

    /// The largest datagram, in bytes. 1,200 unless set, which survives tunnels. A message is never cut: one that a lower limit
    /// does not hold travels alone, in up to 1,200 bytes.
    pub fn packet(mut self, bytes: usize) -> Driver {
        self.packet = bytes;
        self
    }

    /// The group of IP multicast on the link that the node is bound to, by which a protocol may [say](bruit_proto::Context::send_group)
    /// something once to all there, as 239.77.0.1:7947. The same for all nodes of a cluster on a link.
    pub fn multicast(mut self, group: SocketAddr) -> Driver {
        self.multicast = Some(group);
        self
    }

    /// The file of the cluster's keys; it is read when the node starts. With a key everything is sealed, unless
    /// [`encrypt`](Driver::encrypt) says otherwise; without one nothing is, which is refused outside of loopback.
    pub fn key_file(mut self, path: impl Into<PathBuf>) -> Driver {
        self.keys = Keys::File(path.into());
        self
    }

    /// The cluster's keys themselves, instead of a [file](Driver::key_file).
    pub fn keys(mut self, ring: KeyRing) -> Driver {
        self.keys = Keys::Ring(ring);
        self
    }

    /// What is sealed.
    pub fn encrypt(mut self, encrypt: Encrypt) -> Driver {
        self.encrypt = Some(encrypt);
        self
    }

    /// Where what the protocol persists is kept, and found by the next process: a directory for this node alone, made if it
    /// is not there. Without it, what is persisted is kept as long as the process.
    pub fn data_dir(mut self, path: impl Into<PathBuf>) -> Driver {
        self.data_dir = Some(path.into());
        self
    }

    /// What the protocol persists under keys that begin with this byte has a log of its own in the data directory: large or many
    /// writes there delay no others. For a large part of a composition, whose keys begin with its lane. A batch has such keys
    /// alone, or none.
    pub fn apart(self, lane: u8) -> Driver {
        self.apart_with(lane, Options::default())
    }

    /// As [`apart`](Driver::apart), with options for that log.
    pub(crate) fn apart_with(mut self, lane: u8, options: Options) -> Driver {
        self.apart = Some(Apart { lane, options });
        self
    }

    /// The seed of all dice, for tests; the operating system's entropy unless set.
    pub fn seed(mut self, seed: u64) -> Driver {
        self.seed = Some(seed);
        self
    }

    /// Binds, makes the protocol and runs it in a task of the current tokio runtime.
    ///
    /// # Errors
    /// [`StartError`]; nothing is left behind.
    ///
    /// Cancellation: nothing is left behind.
    ///
    /// # Panics
    /// Outside a tokio runtime with I/O and time enabled.
    pub async fn run<P: Stack>(self, make: impl FnOnce(&Local) -> P) -> Result<Handle<P>, StartError>
    where
        P::Event: Clone,
    {
        self.run_with(make, |_, event| Some(News::Event(event))).await
    }

    /// As [`run`](Driver::run), where `tell` makes of the protocol's events what subscribers see, or nothing. It runs
    /// between turns and may look at the protocol.
    ///
    /// # Errors
    /// [`StartError`]; nothing is left behind.
    ///
    /// Cancellation: nothing is left behind.
    ///
    /// # Panics
    /// Outside a tokio runtime with I/O and time enabled.
    pub async fn run_with<P: Stack, E: Told>(
        self,
        make: impl FnOnce(&Local) -> P,
        tell: fn(&P, P::Event) -> Option<E>,
    ) -> Result<Handle<P, E>, StartError> {
        let bound = self.open().await?;
        let loaded = bound.load(bound.loader()).await?;
        bound.run(loaded, |local| make(local), (tell, |_, _| None, |_, _| {}), Box::new(|_| None))
    }

    /// Locks the data directory and binds the sockets.
    pub(crate) async fn open(mut self) -> Result<Bound, StartError> {
        // The lock first: the mistake to name is that a copy of this node runs.
        let dir = match self.data_dir.clone() {
            Some(path) => Some(Arc::new(unblock(|| Directory::lock(path)).await.map_err(|source| self.directory(source))?)),
            None => None,
        };
        let mut sockets = Sockets::bind(&self.bind).await?;
        let group = self.multicast.map(|group| sockets.join(group)).transpose()?;
        let local = self.local(sockets.local()).await?;
        let seal = std::mem::take(&mut self.keys).seal(self.encrypt, sockets.local(), local.record.session())?;
        let settings = Settings::new(local.record.id(), local.seed).label(self.label.clone()).packet(self.packet);
        Ok(Bound { driver: self, dir, sockets, local, settings: Settings { seal, group, ..settings } })
    }

    #[cfg(feature = "kv")]
    pub(crate) fn has_data_dir(&self) -> bool {
        self.data_dir.is_some()
    }

    pub(crate) fn tags(&self) -> Tags {
        self.tags.iter().cloned().collect()
    }

    fn directory(&self, source: io::Error) -> StartError {
        let path = self.data_dir.clone().unwrap_or_default();
        match source.kind() {
            ErrorKind::ResourceBusy => StartError::DataInUse { path, source },
            // With a text it is ours: the system has only a number.
            ErrorKind::Unsupported if source.get_ref().is_some() => StartError::DataLater { path, why: source.to_string() },
            _ => StartError::Data { path, source },
        }
    }

    async fn local(&self, bound: SocketAddr) -> Result<Local, StartError> {
        let mut addresses: Vec<SocketAddr> = self.advertise.iter().copied().map(Sockets::inward).collect();
        addresses.iter_mut().filter(|a| a.port() == 0).for_each(|a| a.set_port(bound.port()));
        if addresses.is_empty() {
            addresses.push(address::initial(bound, &self.towards).await?);
        }
        let name = self.name.clone().unwrap_or_else(|| addresses[0].to_string());
        let record = Arc::new(Record::new(&name, entropy()?, addresses, self.tags())?);
        Ok(Local { record, seed: self.seed.map_or_else(entropy, Ok)?, restored: Restored::default() })
    }
}

/// The logs of a data directory, if there is one, and their contents.
pub(crate) type Loaded = (Option<Opened>, Recovered);

/// A node that has its sockets and its identity, and has not read its data directory yet.
pub(crate) struct Bound {
    driver: Driver,
    dir: Option<Arc<Directory>>,
    sockets: Sockets,
    local: Local,
    settings: Settings,
}

impl Bound {
    pub(crate) fn record(&self) -> &Arc<Record> {
        &self.local.record
    }

    /// A blocking function that reads the data directory.
    pub(crate) fn loader(&self) -> impl FnOnce() -> io::Result<Loaded> + Send + use<> {
        let (dir, apart) = (self.dir.clone(), self.driver.apart.clone());
        move || match dir {
            Some(dir) => {
                let (opened, mut found) = Opened::open(&dir, apart)?;
                found.restored.add_missing(write_ahead::recover(dir.path()));
                Ok((Some(opened), found))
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
        async move {
            let loaded = if driver.data_dir.is_some() { unblock(loader).await } else { loader() };
            loaded.map_err(|source| driver.directory(source))
        }
    }

    /// The error for a failure of the [`loader`](Bound::loader).
    pub(crate) fn data_error(&self, source: io::Error) -> StartError {
        self.driver.directory(source)
    }

    /// Makes the protocol, which may take what it is made from instead of copying it, and runs it in a task.
    pub(crate) fn run<P: Stack, E: Told>(
        self,
        (opened, found): Loaded,
        make: impl FnOnce(&mut Local) -> P,
        (tell, misfit, on_damage): (Tell<P, E>, Misfit<E>, OnDamage<P>),
        inspect: Inspect<P, E>,
    ) -> Result<Handle<P, E>, StartError> {
        let Bound { driver, sockets, mut local, settings, .. } = self;
        local.restored = found.restored;
        let (at, record) = (sockets.local(), Arc::clone(&local.record));
        let faults = InjectedFaults::none(local.seed, record.id());
        let mut node = Node::new(settings, make(&mut local), Box::new(Nobody));
        let (v4, v6) = sockets.families();
        node.bound(v4, v6);
        let (orders, control) = mpsc::channel(ORDERS);
        let subscribers = Arc::new(Subscribers::default());
        let meter = Arc::new(Meter::default());
        let (ended, end) = mpsc::channel(1);
        let disk = match opened {
            Some(opened) => opened.run(end).map_err(|source| driver.directory(source))?,
            None => Disk::None,
        };
        let write_ahead = WriteAhead::start(driver.data_dir.as_deref()).map_err(|source| driver.directory(source))?;
        let storage = disk.watch();
        let told = (tell, misfit, Arc::clone(&subscribers));
        let task = Task::new(sockets, node, control, (faults, disk, on_damage), told, (write_ahead, inspect), Arc::clone(&meter));
        let (who, disk) = ((task.epoch, at, record, driver.label), (ended, found.damage, storage));
        Ok(Handle::new(orders, subscribers, meter, who, disk, tokio::spawn(task.run()).abort_handle()))
    }
}

/// Runs blocking I/O on a thread of the runtime's blocking pool.
async fn unblock<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
}

fn entropy() -> Result<u64, StartError> {
    getrandom::u64().map_err(|e| StartError::Entropy(e.to_string()))
}
