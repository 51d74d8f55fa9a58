//! The top layer: assembles the protocol stack from a [`Builder`] and its features, and starts the
//! node.

pub(crate) mod starting;

use crate::features::kv_core::{check_manual_bootstrap, rewrite_log, separate_log};
use crate::features::{Features, Plan, from_stack_event};
use crate::node::Node;
use crate::node::broadcast::Acceptances;
use crate::node::diagnosis::LostName;
use crate::node::diagnosis::log_splits;
use crate::node::disruption_log::DisruptionLog;
use crate::node::events::{
    is_user_event, log_member_change, map_manual_mismatch, map_mismatch, report_missed,
};
use crate::node::extension::Extensions;
use crate::node::local_record::LocalRecord;
use crate::node::metrics::{StartTime, Transitions};
use crate::node::progress::log_stalls;
use crate::node::seeds::keep_joining;
use crate::node::settings::Builder;
use crate::runtime::driver::{Bound, Local};
use crate::runtime::task::Hooks;
use crate::runtime::watch;
use crate::types::error::StartError;
use bruit_proto::PeerId;
use bruit_stacks::events::MaxRate;
use bruit_stacks::parts::Parts;
use bruit_stacks::swim::Status;
use bruit_stacks::{CoreConfig, Membership, Stack, lifecycle};
use starting::{Built, Contents, Starting};
use std::pin::Pin;
use std::sync::Arc;

impl Builder {
    /// Starts the node. If there are seeds, it joins the cluster in the background; use
    /// [`Node::join`] to wait for a join.
    ///
    /// The node already runs when this returns, so a later subscription can miss events. A program
    /// that receives events, messages or queries should use [`start_with`](Builder::start_with).
    ///
    /// A node with a fixed port and without seeds may be a seed that has lost its disk. If it runs
    /// the key-value store, services, the ring or counters, this returns only after it has listened
    /// two seconds for its cluster, or has been found by it.
    ///
    /// The first join of a node with no persisted state is recorded in the history under the node's
    /// name. Rejoining after a restart is not recorded.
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

    /// Starts the node like [`start`](Builder::start), but first calls `subscribe`, and also
    /// returns its result. The node handles no packet, timer or command until `subscribe` has
    /// returned, so the subscriptions, inbox and handlers that it creates miss nothing. The
    /// [tutorial](crate#getting-started) has examples.
    ///
    /// A subscription to [`Node::events`] that is made here buffers four times the [usual
    /// number](crate::EVENT_QUEUE_CAPACITY) of events. Beyond that it has room for a full window of
    /// user events, which is the most that a restarted node catches up on.
    ///
    /// | Stream | If it is created after the start |
    /// |---|---|
    /// | [`Node::events`], and the events of a custom protocol | Earlier events are lost. |
    /// | [`Node::inbox`] | Earlier messages are refused, and their senders get an error. |
    /// | [`Node::handle_queries`] | Earlier queries and requests have the outcome `NoHandler`. |
    /// | watches of members, their keys, the ring, services and aggregates | Nothing is lost. |
    /// | watches of the key-value store | Nothing is lost with `Some(Cursor::default())`. |
    ///
    /// `subscribe` may [spawn](Node::spawn) tasks, but must not block on a call to the node.
    ///
    /// # Errors
    /// Returns a [`StartError`], and leaves no socket or task behind.
    ///
    /// # Cancel safety
    /// The node does not start. The data directory stays locked until a load in progress has ended.
    ///
    /// # Panics
    /// Panics if called outside a tokio runtime with I/O and time enabled.
    pub async fn start_with<T>(
        self,
        subscribe: impl FnOnce(&Node) -> T,
    ) -> Result<(Node, T), StartError> {
        self.open().await?.start_with(subscribe).await
    }

    /// The quick first half of [`start`](Builder::start): checks the settings, locks the data
    /// directory and binds the sockets. The second half, [`Starting::start`], loads the data
    /// directory, which takes seconds for a large database.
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

    /// Boxes the future. A future is otherwise compiled in each crate that polls it; this way the
    /// node's task is compiled once, with this crate's optimisation settings.
    #[inline(never)]
    fn boxed(self) -> Pin<Box<dyn Future<Output = Result<Starting, StartError>> + Send>> {
        Box::pin(self.assemble())
    }

    async fn assemble(self) -> Result<Starting, StartError> {
        let Builder {
            driver,
            config,
            max_event_rate,
            marks_events,
            membership,
            seeds,
            bootstrap,
            bootstrap_expect,
            pause_tolerance,
            outage_tolerance,
            features: settings,
        } = self;
        config.events.check()?;
        let is_manual = bootstrap == lifecycle::Bootstrap::Manual;
        if is_manual {
            check_manual_bootstrap(&settings, membership, driver.has_data_dir())?;
        }
        // An overlay does not know the tags of its neighbours, and so not their transport.
        if driver.uses_tcp() && membership != Membership::Full {
            return Err(StartError::Partial("the transport TCP"));
        }
        if bootstrap_expect > 1 && membership == Membership::Partial {
            return Err(StartError::Partial("`bootstrap_expect`"));
        }
        let mut lifecycle = lifecycle::Config::default();
        lifecycle.has_seeds = !seeds.is_empty();
        lifecycle.may_be_seed = driver.has_fixed_address();
        lifecycle.bootstrap = bootstrap;
        lifecycle.bootstrap_expect = bootstrap_expect;
        let tags = driver.tags();
        let has_disk = driver.has_data_dir();
        let mut features = Features::prepare(&Plan {
            settings: &settings,
            membership,
            tags: &tags,
            seeds: &seeds,
            has_disk,
        })?;
        let mut bound =
            driver.separate_log_with(separate_log()).seeds(seeds.clone()).open().await?;
        features.open(&mut bound).await?;
        let read = bound.loader();
        let me = bound.record().id();
        let load = move || {
            let mut loaded = read()?;
            let is_new = loaded.1.restored.is_empty();
            features.restore(me, &mut loaded.1.restored);
            Ok(Contents { loaded, is_new, features })
        };
        let finish = move |bound: Bound, Contents { loaded, is_new, mut features }| {
            let mut extensions = Extensions::default();
            let transitions = Transitions::default();
            extensions.add(transitions.clone());
            let lost_name = LostName::default();
            extensions.add(lost_name.clone());
            let (local_record, update_local_record) = LocalRecord::new(bound.record());
            extensions.add(local_record);
            let (acceptances, mut update_acceptances) = Acceptances::new();
            extensions.add(acceptances);
            let addresses = Arc::clone(&bound.addresses);
            extensions.add(Arc::clone(&addresses));
            let (status_sender, status) = watch::channel(lifecycle::Status::default());
            lifecycle.records_join = is_new && lifecycle.has_seeds;
            let make = |local: &mut Local| {
                let base = base_stack(config, max_event_rate, membership, local);
                let mut parts = Parts::default();
                parts.lifecycle = lifecycle;
                parts.pause_tolerance = Some(pause_tolerance);
                parts.outage_tolerance = outage_tolerance;
                parts.status_listener =
                    Some(Box::new(move |status| _ = status_sender.send_replace(status)));
                parts.marks_events = marks_events;
                parts.is_diskless = !has_disk;
                features.install(base, parts, local, &mut extensions)
            };
            let mut missed = report_missed();
            let mut disruptions = DisruptionLog::default();
            let inspect = Box::new(move |stack: &Stack| {
                disruptions.update(stack.swim());
                update_local_record(stack);
                update_acceptances(stack);
                missed(stack)
            });
            let hooks = Hooks {
                map_event: Box::new(move |stack: &Stack, event| {
                    let event = from_stack_event(stack, event)?;
                    transitions.count(&event);
                    lost_name.observe(&event);
                    log_member_change(stack, &event);
                    Some(event)
                }),
                map_mismatch: if is_manual { map_manual_mismatch } else { map_mismatch },
                is_user_event,
                inspect,
                on_damage: rewrite_log,
                has_left,
                must_stop: |stack| stack.swim().has_lost_name(),
            };
            let (handle, gate) = bound.spawn(loaded, make, hooks)?;
            extensions.add(StartTime(handle.platform().wall_clock()));
            let node = Node::new(handle, status, extensions);
            features.attach(&node);
            let run = move |node: &Node| {
                features.start(node);
                node.spawn(log_stalls(node.handle().commands().clone()));
                node.spawn(log_splits(node.handle().commands().clone()));
                let commands = node.handle().commands().clone();
                node.spawn(async move { addresses.follow(commands).await });
                if !seeds.is_empty() {
                    node.spawn(keep_joining(node, seeds));
                }
                gate.open();
            };
            Ok(Built { node, run: Box::new(run) })
        };
        Ok(Starting { bound, load: Box::new(load), finish: Box::new(finish) })
    }
}

fn has_left(stack: &Stack, peer: Option<PeerId>) -> bool {
    let member = peer.and_then(|peer| stack.swim().last_known(peer));
    stack.swim().is_leaving() || member.is_some_and(|member| member.status == Status::Left)
}

/// Creates the stack to which features are added: membership, events and the history.
pub(crate) fn base_stack(
    mut config: CoreConfig,
    max_event_rate: Option<MaxRate>,
    membership: Membership,
    local: &Local,
) -> Stack {
    let history = config.history();
    config.events.max_rate = max_event_rate.or(config.events.max_rate);
    let stack = Stack::new(local.seed, config, history, Arc::clone(&local.record), &local.restored);
    stack.with_membership(membership, Arc::default())
}
