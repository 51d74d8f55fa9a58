//! Changes the services of a running agent, and keeps the data directory and the cluster up to date with them.

use super::LOG;
use super::definition::{Check, Definition};
use super::monitor::{Signals, now};
use super::restore::{FILE, Restored};
use super::table::{Definitions, LocalInstance, Saved, Source, Table};
use super::target::{Target, TargetError};
use crate::data_file::DataFile;
use crate::launch::Launch;
use bruit::Node;
use bruit::service::{MAX_SERVICES_PER_NODE, Service, ServiceError, Services};
use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tracing::warn;

/// The pause before another attempt to save or publish.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Why a command was refused. Nothing was changed.
#[derive(Debug)]
pub(super) enum Refusal {
    Unknown,
    /// The service belongs to the settings.
    Configured,
    NoTtlCheck,
    Target(TargetError),
    Node(ServiceError),
    Disk(io::Error),
}

/// The services of a running agent.
pub(crate) struct Registry {
    pub(super) services: Services,
    pub(super) signals: Arc<Signals>,
    table: Mutex<Table>,
    file: Option<DataFile<Saved>>,
    /// Held from reading the table until its replacement is saved and installed. Checks never wait for it.
    changing: tokio::sync::Mutex<()>,
    /// What the node has been given.
    published: tokio::sync::Mutex<BTreeMap<String, Service>>,
    /// Whether the first result of a check is yet to be published since the agent started.
    is_starting: AtomicBool,
}

impl Registry {
    /// Takes over a node that was started with the restored services.
    pub(super) async fn start(launch: &mut Launch, node: &Node) -> anyhow::Result<()> {
        let Restored { table, saved } = launch.state.take().expect("the services were restored");
        let registry = Arc::new(Registry {
            services: node.services(),
            signals: Arc::clone(&table.signals),
            table: Mutex::new(table),
            file: launch.settings.data_dir.as_deref().zip(saved).map(|(dir, saved)| DataFile::open(dir, FILE, saved)),
            changing: Default::default(),
            published: Default::default(),
            is_starting: AtomicBool::new(true),
        });
        registry.publish().await;
        // The settings may have superseded or removed something in the file.
        registry.signals.unsaved.notify_one();
        tokio::spawn(Arc::clone(&registry).keep_published());
        tokio::spawn(Arc::clone(&registry).keep_saved());
        launch.state.insert(registry);
        Ok(())
    }

    pub(super) fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn is_persistent(&self) -> bool {
        self.file.is_some()
    }

    pub(super) fn is_starting(&self) -> bool {
        self.is_starting.load(Ordering::Relaxed)
    }

    fn get(&self, name: &str) -> Result<LocalInstance, Refusal> {
        self.table().instances.get(name).cloned().ok_or(Refusal::Unknown)
    }

    /// Adds or replaces a registration.
    pub(super) async fn add(&self, definition: Definition) -> Result<Service, Refusal> {
        if let Check::Probe(probe) = &definition.check {
            let mut target = Target::new(&probe.host, probe.port, self.table().reach(Source::Api));
            // A name that does not resolve now may do so later.
            if let Ok(Err(error @ (TargetError::OtherHost | TargetError::AgentListener))) =
                timeout(probe.timeout, target.resolve()).await
            {
                return Err(Refusal::Target(error));
            }
        }
        let (_changing, name) = (self.changing.lock().await, definition.name().to_owned());
        let previous = self.table().clone();
        match previous.instances.get(&name) {
            Some(old) if old.source == Source::Settings => return Err(Refusal::Configured),
            None if previous.instances.len() >= MAX_SERVICES_PER_NODE => {
                return Err(Refusal::Node(ServiceError::TooManyServices));
            }
            _ => {}
        }
        self.commit(|table| table.insert(Arc::new(definition), Source::Api)).await?;
        if let Some(error) = self.publish().await.remove(&name) {
            self.install(previous).await;
            return Err(Refusal::Node(error));
        }
        Ok(self.get(&name)?.service())
    }

    /// Removes a registration, and returns the service as it was.
    pub(super) async fn remove(&self, name: &str) -> Result<Service, Refusal> {
        let _changing = self.changing.lock().await;
        let instance = self.get(name)?;
        if instance.source == Source::Settings {
            return Err(Refusal::Configured);
        }
        self.commit(|table| drop(table.instances.remove(name))).await?;
        self.publish().await;
        Ok(instance.service())
    }

    pub(super) async fn set_draining(&self, name: &str, is_draining: bool) -> Result<Service, Refusal> {
        let _changing = self.changing.lock().await;
        let instance = LocalInstance { is_draining, ..self.get(name)? };
        self.commit(|table| drop(table.instances.insert(name.into(), instance.clone()))).await?;
        self.publish().await;
        Ok(instance.service())
    }

    /// Reports the result of a TTL check. Like the result of any check, it takes effect even if the disk fails.
    pub(super) async fn report(&self, name: &str, failure: Option<&str>) -> Result<Service, Refusal> {
        let instance = self.get(name)?;
        let Check::Ttl(ttl) = instance.definition.check else { return Err(Refusal::NoTtlCheck) };
        let was_passing = instance.monitor.state().verdict.is_ok();
        instance.monitor.update(|state| match failure {
            Some(reason) => state.fail(reason),
            None => state.pass(ttl, now()),
        });
        self.signals.count(failure.is_none());
        self.publish().await;
        if was_passing != failure.is_none() {
            // `keep_saved` logs a failure and retries.
            _ = self.flush().await;
        }
        Ok(instance.service())
    }

    /// Applies the services of reloaded settings.
    pub(super) async fn reconfigure(&self, configured: &Definitions) {
        let _changing = self.changing.lock().await;
        let mut table = self.table().clone();
        table.configure(configured);
        self.install(table).await;
    }

    /// Changes the table, once the change is on disk.
    async fn commit(&self, change: impl FnOnce(&mut Table)) -> Result<(), Refusal> {
        let mut next = self.table().clone();
        change(&mut next);
        if let Err(error) = self.save(next.saved()).await {
            warn!(target: LOG, file = FILE, %error, "cannot save a change to the services, so it is refused");
            // The refused change may still reach the disk, and must then be overwritten.
            self.signals.unsaved.notify_one();
            return Err(Refusal::Disk(error));
        }
        *self.table() = next;
        Ok(())
    }

    /// Replaces the table even if it cannot be saved now.
    async fn install(&self, table: Table) {
        *self.table() = table;
        if !self.publish().await.is_empty() {
            self.signals.unpublished.notify_one();
        }
        if self.save_current().await.is_err() {
            self.signals.unsaved.notify_one();
        }
    }

    /// Saves the table after any change that is in progress.
    async fn flush(&self) -> io::Result<()> {
        let _changing = self.changing.lock().await;
        self.save_current().await
    }

    async fn save_current(&self) -> io::Result<()> {
        let saved = self.table().saved();
        self.save(saved).await
    }

    async fn save(&self, saved: Saved) -> io::Result<()> {
        let Some(file) = &self.file else { return Ok(()) };
        file.save(saved).await
    }

    /// Gives the node the services that have changed. Returns those that it refused.
    async fn publish(&self) -> BTreeMap<String, ServiceError> {
        let mut published = self.published.lock().await;
        let (wanted, is_checked) = {
            let instances = &self.table().instances;
            let wanted: BTreeMap<_, _> = instances.iter().map(|(name, instance)| (name.clone(), instance.service())).collect();
            (wanted, !instances.values().any(LocalInstance::awaits_first_probe))
        };
        for name in published.keys().filter(|name| !wanted.contains_key(*name)) {
            // This fails only if the node has stopped.
            _ = self.services.deregister(name).await;
        }
        published.retain(|name, _| wanted.contains_key(name));
        let mut refused = BTreeMap::new();
        for (name, service) in wanted {
            if published.get(&name) != Some(&service) {
                match self.services.register(service.clone()).await {
                    Ok(()) => drop(published.insert(name, service)),
                    Err(error) => drop(refused.insert(name, error)),
                }
            }
        }
        if is_checked && self.is_starting() {
            // This fails only if the node has stopped or has no services.
            _ = self.services.confirm().await;
            self.is_starting.store(false, Ordering::Relaxed);
        }
        refused
    }

    async fn keep_published(self: Arc<Self>) {
        let mut logged = BTreeMap::new();
        loop {
            let refused = self.publish().await;
            for (service, error) in
                refused.iter().filter(|(name, error)| **error != ServiceError::Stopped && !logged.contains_key(*name))
            {
                warn!(target: LOG, service, %error, "cannot publish the service; will retry");
            }
            let changed = self.signals.unpublished.notified();
            if refused.is_empty() {
                changed.await
            } else {
                _ = timeout(RETRY_INTERVAL, changed).await
            }
            logged = refused;
        }
    }

    async fn keep_saved(self: Arc<Self>) {
        loop {
            self.signals.unsaved.notified().await;
            let Err(error) = self.flush().await else { continue };
            warn!(target: LOG, file = FILE, %error, "cannot save the services in the data directory; will retry");
            loop {
                sleep(RETRY_INTERVAL).await;
                if self.flush().await.is_ok() {
                    break;
                }
            }
        }
    }
}
