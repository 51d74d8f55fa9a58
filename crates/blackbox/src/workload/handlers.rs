//! The workload of event handlers. One node at a time sends increasing versions, and a handler on
//! each node deploys them.

mod freeze;
mod service;

use super::events::{Request, Sender};
use super::{Context, Load, RETRY_INTERVAL, Workload, observe_until};
use crate::check::handlers::{Excuses, due_events, has_failed, is_caught_up, stragglers};
use crate::cluster::deploy_cursor;
use crate::faults::Fault;
use crate::history;
use crate::history::events::Serial;
use crate::history::handlers::Event;
use crate::node::Node;
use crate::plan::Layout;
use crate::process::{DEADLINE, poll};
use anyhow::Result;
use fastrand::Rng;
use freeze::Freeze;
use rustix::process::Signal;
use service::Service;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

const OBSERVATION_INTERVAL: Duration = Duration::from_millis(100);
/// One in this many operations restarts a handler.
const RESTART_ODDS: u8 = 10;
/// The longest time for which a handler is down while its agent runs.
const MAX_DOWNTIME_MS: u64 = 2000;
/// One in this many stops of an agent leaves its handler running. The others are reboots.
const AGENT_ONLY_PERIOD: u64 = 3;
/// How long to wait for a version that may have been interrupted or skipped. A delayed one must not
/// follow the last version.
const UNCERTAIN_RUN_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) struct HandlersWorkload {
    sender: Arc<Sender>,
    /// The node that sends the versions. It is locked during a send.
    deployer: Mutex<Node>,
    services: Vec<Mutex<Service>>,
    agent_stops: AtomicU64,
    freeze: Mutex<Freeze>,
}

impl HandlersWorkload {
    pub(super) fn new(layout: &Layout, sender: Arc<Sender>) -> Result<HandlersWorkload> {
        let services = layout
            .nodes
            .iter()
            .map(|node| Service::new(node).map(Mutex::new))
            .collect::<Result<_>>()?;
        Ok(HandlersWorkload {
            sender,
            deployer: Mutex::new(Node(0)),
            services,
            agent_stops: AtomicU64::new(0),
            freeze: Mutex::default(),
        })
    }

    fn service(&self, node: Node) -> MutexGuard<'_, Service> {
        self.services[node.0].lock().expect("no thread panics with the lock")
    }

    fn freeze(&self) -> MutexGuard<'_, Freeze> {
        self.freeze.lock().expect("no thread panics with the lock")
    }

    /// Sends a version, unless one is being sent, and returns it if it was accepted. After a
    /// failure the next node takes over.
    fn deploy(&self, cx: &Context) -> Option<Serial> {
        let mut deployer = self.deployer.try_lock().ok()?;
        let version =
            self.sender.send(cx, *deployer, Request { is_version: true, ..Request::default() });
        match version {
            Some(_) => self.freeze().on_version(),
            None => *deployer = successor(cx, *deployer),
        }
        version
    }

    fn await_cursor(&self, node: Node) {
        let has_cursor = || deploy_cursor(node).metadata().is_ok_and(|file| file.len() > 0);
        poll(DEADLINE, OBSERVATION_INTERVAL, || {
            (has_cursor() || !self.service(node).is_running()).then_some(())
        });
    }

    /// Waits until the handlers have run what the windows hold, without sending anything.
    fn await_catch_up(&self, cx: &Context) {
        let retained = || {
            let window = |node| (node, self.sender.retained(cx, node));
            let windows: Vec<_> = cx.layout.nodes.iter().map(window).collect();
            cx.history.inspect(|history| due_events(history, &windows))
        };
        let is_settled = |retained: &BTreeSet<Serial>, excuses| {
            cx.history
                .inspect(|history| has_failed(history) || is_caught_up(history, retained, excuses))
        };
        poll(UNCERTAIN_RUN_TIMEOUT, RETRY_INTERVAL, || {
            is_settled(&retained(), Excuses::Certain).then_some(())
        });
        let (start, retained) =
            observe_until(cx, retained, |retained| is_settled(retained, Excuses::Possible));
        cx.history.record(start, history::Event::Handlers(Event::CatchUp { retained }));
    }

    /// Sends one more version, and waits until every handler has ended on it.
    fn await_last_version(&self, cx: &Context) {
        let version = poll(DEADLINE, RETRY_INTERVAL, || self.deploy(cx));
        let is_settled = || {
            cx.history.inspect(|history| {
                has_failed(history)
                    || version.is_none_or(|last| stragglers(history, last).is_empty())
            })
        };
        let (start, _) = observe_until(cx, is_settled, |is_settled| *is_settled);
        cx.history.record(start, history::Event::Handlers(Event::LastVersion(version)));
    }
}

impl Workload for HandlersWorkload {
    fn load(&self) -> Load {
        // Each version starts a process at every node.
        Load { clients_per_node: 1, max_think_time_ms: 3000 }
    }

    /// Starts the handlers and waits for their cursors, because a handler without one begins with
    /// the next event.
    fn prepare(&self, cx: &Context) {
        for node in cx.layout.nodes.iter() {
            self.service(node).start(cx);
            self.await_cursor(node);
        }
    }

    fn operate(&self, cx: &Context, node: Node, rng: &mut Rng) {
        if self.freeze().is_active() {
            return;
        }
        self.deploy(cx);
        if rng.u8(..RESTART_ODDS) == 0 {
            self.service(node).stop(cx, if rng.bool() { Signal::KILL } else { Signal::TERM });
            thread::sleep(Duration::from_millis(rng.u64(..MAX_DOWNTIME_MS)));
            self.service(node).start(cx);
        }
    }

    fn follow(&self, cx: &Context, node: Node) {
        while !cx.is_stopped() {
            self.service(node).observe(cx);
            thread::sleep(OBSERVATION_INTERVAL);
        }
        self.service(node).shut_down(cx, Signal::KILL);
    }

    fn before_fault(&self, cx: &Context, fault: Fault) {
        match fault {
            Fault::Kill(node) | Fault::Terminate(node) | Fault::Leave(node) => {
                self.freeze().on_stop(node)
            }
            Fault::Start(node) => self.freeze().on_start(node),
            _ => {}
        }
        let is_reboot = || {
            !(self.agent_stops.fetch_add(1, Ordering::Relaxed) + 1)
                .is_multiple_of(AGENT_ONLY_PERIOD)
        };
        match fault {
            Fault::Kill(node) if is_reboot() => self.service(node).shut_down(cx, Signal::KILL),
            Fault::Terminate(node) | Fault::Leave(node) if is_reboot() => {
                self.service(node).shut_down(cx, Signal::TERM)
            }
            Fault::PowerCut(node) => self.service(node).shut_down(cx, Signal::KILL),
            Fault::Rename(node) => {
                self.service(node).shut_down(cx, Signal::TERM);
                // A cursor belongs to one agent's name. If it remains, the next handler fails.
                _ = std::fs::remove_file(deploy_cursor(node));
            }
            Fault::Start(node) if deploy_cursor(node).exists() => self.service(node).boot(cx),
            _ => {}
        }
    }

    /// Starts the first handler of a new machine.
    fn on_ready(&self, cx: &Context, node: Node) {
        if !deploy_cursor(node).exists() {
            let start = cx.history.now();
            self.service(node).boot(cx);
            self.await_cursor(node);
            cx.history.record(start, history::Event::Handlers(Event::NewCursor(node)));
        }
    }

    fn settle(&self, cx: &Context, _is_last: bool) {
        self.await_catch_up(cx);
        self.await_last_version(cx);
        self.freeze().end();
        let mut deployer = self.deployer.lock().expect("no thread panics with the lock");
        *deployer = successor(cx, *deployer);
    }
}

fn successor(cx: &Context, node: Node) -> Node {
    Node((node.0 + 1) % cx.layout.nodes.len())
}
