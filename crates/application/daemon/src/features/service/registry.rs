//! Changes the services of a running agent, and keeps the data directory and the cluster up to date
//! with them.

use super::LOG;
use super::check::Check;
use super::check_state::Outcome;
use super::definition::Definition;
use super::instance::LocalInstance;
use super::monitor::{Signals, now};
use super::output::truncate;
use super::publication::{Instances, Publication};
use super::refusal::Refusal;
use super::restore::{FILE, Restored};
use super::running::{Running, Source};
use super::saved::Saved;
use super::settings::ServiceSettings;
use super::table::{OtherChecks, Table};
use super::target::{Resolver, TargetError};
use crate::data_file::DataFile;
use bruit::Node;
use bruit::service::{Service, ServiceError, Services};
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
/// The longest that a registration waits for the addresses of its targets.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

/// The checks to which a report applies, if they are TTL checks.
pub(super) enum Checks {
    /// All checks of the instance with the id, or the one with this label.
    OfInstance(Option<String>),
    /// The checks with the id.
    WithId,
}

/// An instance after a command.
pub(super) struct Changed {
    pub(super) service: Service,
    pub(super) has_replaced: bool,
}

/// The checks that have taken a report.
pub(super) struct Reported {
    pub(super) checks: Vec<Running>,
    pub(super) has_new_verdict: bool,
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
    /// The ids of the instances that were last removed because they had failed for too long.
    expired: Mutex<Vec<String>>,
}

impl Registry {
    /// Takes over a node that was started with the restored services.
    pub(crate) async fn start(restored: Restored, node: &Node) -> Arc<Registry> {
        let Restored { table, saved, networks } = restored;
        let registry = Arc::new(Registry {
            services: node.services(),
            signals: Arc::clone(&table.runner.signals),
            table: Mutex::new(table),
            file: saved.and_then(|saved| DataFile::open(node, FILE, saved)),
            write_error: Default::default(),
            changing: Default::default(),
            networks,
            published: Default::default(),
            is_starting: AtomicBool::new(true),
            expired: Mutex::default(),
        });
        registry.publish().await;
        // The settings may have superseded or removed something in the file.
        registry.signals.unsaved.notify_one();
        tokio::spawn(Arc::clone(&registry).keep_published());
        tokio::spawn(Arc::clone(&registry).keep_saved());
        tokio::spawn(Arc::clone(&registry.signals).save_renewals());
        tokio::spawn(Arc::clone(&registry).remove_failed());
        tokio::spawn(Arc::clone(&registry).signal_sync());
        registry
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

    /// Returns the instance with this id as it is now.
    pub(super) fn current(&self, id: &str) -> Result<Changed, Refusal> {
        let table = self.table();
        Ok(Changed { service: table.service(table.get(id)?), has_replaced: false })
    }

    /// Adds or replaces a registration. A merge starts the TTLs of its checks again.
    pub(super) async fn add(
        &self,
        definition: Definition,
        merge: Option<OtherChecks>,
    ) -> Result<Changed, Refusal> {
        self.verify_targets(&definition.checks).await?;
        let _changing = self.changing.lock().await;
        let id = definition.id().to_owned();
        let listed = definition.checks.len();
        let has_replaced = self.table().instances.contains_key(&id);
        let is_repeated = self.table().repeat(&definition, merge);
        if !is_repeated {
            let previous = self.table().clone();
            self.commit(|table| table.register(Arc::new(definition), merge)).await?;
            if let Some(error) = self.publish().await.remove(&id) {
                self.install(previous).await;
                return Err(Refusal::Node(error));
            }
        }
        if merge.is_some() {
            for check in self.table().get(&id)?.checks().take(listed) {
                check.renew();
            }
        }
        Ok(Changed { has_replaced, ..self.current(&id)? })
    }

    /// Adds a check to an instance, or to the node.
    pub(super) async fn add_check(
        &self,
        instance: Option<&str>,
        check: Check,
    ) -> Result<Running, Refusal> {
        self.verify_targets(std::slice::from_ref(&check)).await?;
        self.change(|table| table.add_check(instance, check)).await.inspect(Running::renew)
    }

    async fn verify_targets(&self, checks: &[Check]) -> Result<(), Refusal> {
        if checks.iter().any(Check::has_grpc_query) {
            return Err(Refusal::GrpcQuery);
        }
        let reach = self.table().runner.api_reach.clone();
        let lookups = checks.iter().filter_map(|check| check.probe()).map(|probe| {
            let mut resolver = Resolver::new(reach.clone());
            timeout(probe.timeout.min(LOOKUP_TIMEOUT), async move {
                resolver.resolve(probe.endpoint()).await
            })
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
        self.change(|table| {
            let instance = table.get(id)?;
            if instance.source == Source::Settings {
                return Err(Refusal::Configured);
            }
            let service = table.service(instance);
            table.instances.remove(service.id());
            Ok(Changed { service, has_replaced: false })
        })
        .await
    }

    /// Drains an instance or the node, or ends the drain if there is no note. A drain keeps its
    /// first note that is not empty.
    pub(super) async fn set_drain(
        &self,
        instance: Option<&str>,
        note: Option<String>,
    ) -> Result<(), Refusal> {
        self.change(|table| {
            let drain = match instance {
                Some(id) => &mut table.get_mut(id)?.drain,
                None => &mut table.drain,
            };
            if note.is_none() || drain.as_ref().is_none_or(String::is_empty) {
                *drain = note;
            }
            Ok(())
        })
        .await
    }

    /// Reports the result of TTL checks. Like the result of any check, it takes effect even if the
    /// disk fails.
    pub(super) async fn report(
        &self,
        id: &str,
        checks: Checks,
        outcome: Outcome,
    ) -> Result<Reported, Refusal> {
        let selected = self.select(id, checks)?;
        let mut has_new_status = false;
        let mut has_new_verdict = false;
        for check in &selected {
            check.monitor.update(|state| {
                has_new_status |= state.verdict.status() != outcome.verdict.status();
                has_new_verdict |= state.verdict != outcome.verdict;
                state.report(
                    outcome.verdict.clone(),
                    check.placed.check.ttl().unwrap_or_default(),
                    now(),
                );
                let limit = check.placed.check.given.output_limit();
                state.output = truncate(&outcome.output, limit).into();
            });
        }
        self.signals.count(!outcome.verdict.is_failing());
        if has_new_verdict {
            self.publish().await;
        }
        if has_new_status {
            // A failure is left in `write_error`. `keep_saved` logs it and retries.
            _ = self.flush().await;
        }
        Ok(Reported { checks: selected, has_new_verdict })
    }

    /// Returns the TTL checks to which a report applies, of which there is at least one.
    fn select(&self, id: &str, checks: Checks) -> Result<Vec<Running>, Refusal> {
        let table = self.table();
        let (mut named, refusal): (Vec<Running>, _) = match checks {
            Checks::OfInstance(wanted) => {
                let named = table.get(id)?.labelled_checks().filter(|(label, check)| {
                    wanted.as_ref().is_none_or(|wanted| [label, &check.placed.id].contains(&wanted))
                });
                (named.map(|(_, check)| check.clone()).collect(), Refusal::NoTtlCheck)
            }
            Checks::WithId => {
                let named: Vec<_> =
                    table.checks().filter(|check| check.placed.id == id).cloned().collect();
                let refusal =
                    if named.is_empty() { Refusal::UnknownCheck } else { Refusal::IsProbe };
                (named, refusal)
            }
        };
        named.retain(|check| !check.is_probe());
        if named.is_empty() { Err(refusal) } else { Ok(named) }
    }

    pub(super) fn set_networks(&self, settings: &ServiceSettings) {
        self.networks.send_replace(settings.check_networks.clone());
    }

    /// Applies the instances and checks of reloaded settings.
    pub(super) async fn reconfigure(&self, settings: &ServiceSettings) {
        let _changing = self.changing.lock().await;
        let mut table = self.table().clone();
        table.configure(settings);
        self.install(table).await;
    }

    /// Saves, applies and publishes a change.
    pub(super) async fn change<T>(
        &self,
        change: impl FnOnce(&mut Table) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let _changing = self.changing.lock().await;
        let value = self.commit(change).await?;
        self.publish().await;
        Ok(value)
    }

    /// Changes the table, once the change is on disk.
    async fn commit<T>(
        &self,
        change: impl FnOnce(&mut Table) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let mut next = self.table().clone();
        let value = change(&mut next)?;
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
        Ok(value)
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
    pub(super) async fn flush(&self) -> io::Result<()> {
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
        let (wanted, node_checks, is_checked) = {
            let table = self.table();
            let wanted: Instances =
                table.services().map(|service| (service.id().to_owned(), service)).collect();
            (
                wanted,
                table.node_results(),
                table.probes().all(|probe| probe.monitor.state().is_settled()),
            )
        };
        self.signals.rescheduled.notify_one();
        published.update_node_checks(&self.services, node_checks).await;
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
        self.commit(|table| {
            table.instances.retain(|id, _| !removed.contains(id));
            Ok(())
        })
        .await?;
        for service in &removed {
            info!(target: LOG, service, "the instance has failed for too long, so it is removed");
        }
        *self.expired.lock().unwrap_or_else(PoisonError::into_inner) = removed;
        self.publish().await;
        Ok(())
    }

    /// Returns, once, whether an instance was removed because it had failed for too long.
    pub(crate) fn take_expired(&self, id: &str) -> bool {
        let mut expired = self.expired.lock().unwrap_or_else(PoisonError::into_inner);
        expired.extract_if(.., |other| other == id).next().is_some()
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
