//! Changes the services of a running agent, and keeps the data directory and the cluster up to date
//! with them.

use super::LOG;
use super::definition::Definition;
use super::monitor::{Signals, now};
use super::publication::{Instances, Publication};
use super::restore::{FILE, Restored};
use super::saved::Saved;
use super::settings::ServiceSettings;
use super::table::{LocalInstance, Source, Table};
use super::target::{Target, TargetError};
use crate::data_file::DataFile;
use crate::launch::Launch;
use bruit::Node;
use bruit::service::{MAX_SERVICES_PER_NODE, Service, ServiceError, Services};
use futures_util::future::join_all;
use ipnet::IpNet;
use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::{info, warn};

/// The pause before another attempt to save or publish.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Why a command was refused. Nothing was changed.
#[derive(Debug)]
pub(super) enum Refusal {
    /// No instance has the id. It may be the name of a service, whose instances have these ids.
    Unknown(Vec<String>),
    /// The instance belongs to the settings.
    Configured,
    NoTtlCheck,
    Target(TargetError),
    Node(ServiceError),
    Disk(io::Error),
}

/// The checks of an instance to which a report applies, if they are TTL checks.
pub(crate) enum Checks {
    All,
    WithId(String),
    At(usize),
}

/// The result of TTL checks.
pub(crate) struct Report {
    pub(crate) checks: Checks,
    /// The reason, if the check has failed.
    pub(crate) failure: Option<String>,
}

/// An instance after a command.
pub(super) struct Changed {
    pub(super) service: Service,
    pub(super) has_replaced: bool,
}

/// The services of a running agent.
pub(crate) struct Registry {
    pub(super) services: Services,
    pub(super) signals: Arc<Signals>,
    table: Mutex<Table>,
    file: Option<DataFile<Saved>>,
    /// Why the last write of the file has failed.
    pub(super) write_error: watch::Sender<Option<String>>,
    /// Held from reading the table until its replacement is saved and installed. Checks never wait
    /// for it.
    changing: tokio::sync::Mutex<()>,
    networks: watch::Sender<Vec<IpNet>>,
    published: tokio::sync::Mutex<Publication>,
    /// Whether the first result of a check is yet to be published since the agent started.
    is_starting: AtomicBool,
}

impl Registry {
    /// Takes over a node that was started with the restored services.
    pub(super) async fn start(launch: &mut Launch, node: &Node) -> anyhow::Result<()> {
        let Restored { table, saved, networks } =
            launch.state.take().expect("the services were restored");
        let registry = Arc::new(Registry {
            services: node.services(),
            signals: Arc::clone(&table.signals),
            table: Mutex::new(table),
            file: launch
                .settings
                .data_dir
                .as_deref()
                .zip(saved)
                .map(|(dir, saved)| DataFile::open(dir, FILE, saved)),
            write_error: Default::default(),
            changing: Default::default(),
            networks,
            published: Default::default(),
            is_starting: AtomicBool::new(true),
        });
        registry.publish().await;
        // The settings may have superseded or removed something in the file.
        registry.signals.unsaved.notify_one();
        tokio::spawn(Arc::clone(&registry).keep_published());
        tokio::spawn(Arc::clone(&registry).keep_saved());
        tokio::spawn(Arc::clone(&registry).remove_failed());
        tokio::spawn(Arc::clone(&registry).signal_sync());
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

    fn get(&self, id: &str) -> Result<LocalInstance, Refusal> {
        let table = self.table();
        table.find(id).cloned().ok_or_else(|| {
            let named = table
                .instances
                .iter()
                .filter(|(_, one)| one.definition.service.name().eq_ignore_ascii_case(id));
            Refusal::Unknown(named.map(|(id, _)| id.clone()).collect())
        })
    }

    fn changed(&self, instance: &LocalInstance) -> Changed {
        Changed { service: self.table().service(instance), has_replaced: false }
    }

    /// Adds or replaces a registration.
    pub(super) async fn add(&self, definition: Definition) -> Result<Changed, Refusal> {
        self.verify_targets(&definition).await?;
        let _changing = self.changing.lock().await;
        let id = definition.id().to_owned();
        let previous = self.table().clone();
        let has_replaced = match previous.instances.get(&id) {
            Some(old) if old.source == Source::Settings => return Err(Refusal::Configured),
            None if previous.instances.len() >= MAX_SERVICES_PER_NODE => {
                return Err(Refusal::Node(ServiceError::TooManyServices));
            }
            old => old.is_some(),
        };
        self.commit(|table| table.insert(Arc::new(definition), Source::Api)).await?;
        if let Some(error) = self.publish().await.remove(&id) {
            self.install(previous).await;
            return Err(Refusal::Node(error));
        }
        Ok(Changed { has_replaced, ..self.changed(&self.get(&id)?) })
    }

    async fn verify_targets(&self, definition: &Definition) -> Result<(), Refusal> {
        let reach = self.table().api_reach.clone();
        let lookups = definition.checks.iter().filter_map(|check| check.probe()).map(|probe| {
            let mut target = Target::new(&probe.host, probe.port, reach.clone());
            timeout(probe.timeout, async move { target.resolve().await })
        });
        for outcome in join_all(lookups).await {
            // A name that does not resolve now may do so later.
            if let Ok(Err(error @ (TargetError::OtherHost | TargetError::AgentListener))) = outcome
            {
                return Err(Refusal::Target(error));
            }
        }
        Ok(())
    }

    /// Removes a registration, and returns the instance as it was.
    pub(super) async fn remove(&self, id: &str) -> Result<Changed, Refusal> {
        let _changing = self.changing.lock().await;
        let instance = self.get(id)?;
        if instance.source == Source::Settings {
            return Err(Refusal::Configured);
        }
        self.commit(|table| drop(table.instances.remove(instance.definition.id()))).await?;
        self.publish().await;
        Ok(self.changed(&instance))
    }

    pub(super) async fn set_draining(
        &self,
        id: &str,
        is_draining: bool,
    ) -> Result<Changed, Refusal> {
        let _changing = self.changing.lock().await;
        let mut instance = self.get(id)?;
        instance.is_draining = is_draining;
        self.commit(|table| {
            drop(table.instances.insert(instance.definition.id().into(), instance.clone()))
        })
        .await?;
        self.publish().await;
        Ok(self.changed(&instance))
    }

    pub(super) async fn set_node_draining(&self, is_draining: bool) -> Result<(), Refusal> {
        let _changing = self.changing.lock().await;
        self.commit(|table| table.is_draining = is_draining).await?;
        self.publish().await;
        Ok(())
    }

    /// Reports the result of TTL checks. Like the result of any check, it takes effect even if the
    /// disk fails.
    pub(super) async fn report(&self, id: &str, report: &Report) -> Result<Changed, Refusal> {
        let instance = self.get(id)?;
        let selected =
            instance.checks().enumerate().filter(|(index, (check, _))| match &report.checks {
                Checks::All => true,
                Checks::WithId(id) => check.label(*index) == *id,
                Checks::At(position) => index == position,
            });
        let selected: Vec<_> =
            selected.filter_map(|(_, (check, monitor))| Some((check.ttl()?, monitor))).collect();
        if selected.is_empty() {
            return Err(Refusal::NoTtlCheck);
        }
        let mut has_changed = false;
        for (ttl, monitor) in selected {
            has_changed |= monitor.state().verdict.is_ok() != report.failure.is_none();
            monitor.update(|state| match &report.failure {
                Some(reason) => state.fail(reason),
                None => state.pass(ttl, now()),
            });
        }
        self.signals.count(report.failure.is_none());
        self.publish().await;
        if has_changed {
            // `keep_saved` logs a failure and retries.
            _ = self.flush().await;
        }
        Ok(self.changed(&instance))
    }

    pub(super) fn set_networks(&self, settings: &ServiceSettings) {
        self.networks.send_replace(settings.check_networks.clone());
    }

    /// Applies the instances of reloaded settings.
    pub(super) async fn reconfigure(&self, settings: &ServiceSettings) {
        let _changing = self.changing.lock().await;
        let mut table = self.table().clone();
        table.configure(&settings.configured);
        self.install(table).await;
    }

    /// Changes the table, once the change is on disk.
    async fn commit(&self, change: impl FnOnce(&mut Table)) -> Result<(), Refusal> {
        let mut next = self.table().clone();
        change(&mut next);
        if let Err(error) = self.save(next.saved()).await {
            warn!(
                target: LOG,
                file = FILE,
                %error,
                "cannot save a change to the services, so it is refused"
            );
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
        let outcome = file.save(saved).await;
        self.write_error
            .send_replace(outcome.as_ref().err().map(|error| format!("{FILE}: {error}")));
        outcome
    }

    /// Gives the node the services that have changed. Returns those that it refused.
    async fn publish(&self) -> BTreeMap<String, ServiceError> {
        let mut published = self.published.lock().await;
        let (wanted, is_checked) = {
            let table = self.table();
            let wanted: Instances =
                table.services().map(|service| (service.id().to_owned(), service)).collect();
            (wanted, !table.instances.values().any(LocalInstance::awaits_first_probe))
        };
        self.signals.rescheduled.notify_one();
        let refused = published.update(&self.services, &wanted).await;
        if is_checked && self.is_starting() {
            // This fails only if the node has stopped or has no services.
            _ = self.services.confirm().await;
            self.is_starting.store(false, Ordering::Relaxed);
        }
        refused
    }

    async fn signal_sync(self: Arc<Self>) {
        let mut services = self.services.clone();
        while services.catalog().is_err() && services.changed().await.is_ok() {}
        self.signals.has_synced.send_replace(true);
    }

    async fn keep_published(self: Arc<Self>) {
        let mut logged = BTreeMap::new();
        loop {
            let refused = self.publish().await;
            for (service, error) in refused.iter().filter(|(name, error)| {
                **error != ServiceError::Stopped && !logged.contains_key(*name)
            }) {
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

    /// Removes each instance that has failed for longer than its registration allows.
    async fn remove_failed(self: Arc<Self>) {
        loop {
            let rescheduled = self.signals.rescheduled.notified();
            let next =
                self.table().instances.values().filter_map(LocalInstance::removal_time).min();
            match next {
                None => rescheduled.await,
                Some(at) if at > Instant::now() => _ = timeout_at(at, rescheduled).await,
                Some(_) => {
                    if self.remove_due().await.is_err() {
                        sleep(RETRY_INTERVAL).await;
                    }
                }
            }
        }
    }

    async fn remove_due(&self) -> Result<(), Refusal> {
        let _changing = self.changing.lock().await;
        let is_due = |instance: &LocalInstance| {
            instance.removal_time().is_some_and(|at| at <= Instant::now())
        };
        let removed: Vec<String> = self
            .table()
            .instances
            .iter()
            .filter(|(_, one)| is_due(one))
            .map(|(id, _)| id.clone())
            .collect();
        self.commit(|table| table.instances.retain(|id, _| !removed.contains(id))).await?;
        for service in &removed {
            info!(target: LOG, service, "the instance has failed for too long, so it is removed");
        }
        self.publish().await;
        Ok(())
    }

    async fn keep_saved(self: Arc<Self>) {
        loop {
            self.signals.unsaved.notified().await;
            let Err(error) = self.flush().await else { continue };
            warn!(
                target: LOG,
                file = FILE,
                %error,
                "cannot save the services in the data directory; will retry"
            );
            loop {
                sleep(RETRY_INTERVAL).await;
                if self.flush().await.is_ok() {
                    break;
                }
            }
        }
    }
}
