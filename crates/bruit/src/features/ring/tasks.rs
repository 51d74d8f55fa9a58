//! The tokio side of a ring member: it computes the ring off the node's task and relays events.
//! Decisions are made by the state machine in [`bruit_stacks::ring::control`]. No task here keeps
//! the node running, and all end with it.

use super::{Config, RingSnapshot, Role};
use crate::node::Node;
use crate::node::member_watch::affects_members;
use crate::runtime::handle::CommandSender;
use crate::runtime::platform;
use crate::runtime::subscribers::{Events, Subscribers};
use crate::runtime::watch;
use crate::types::event::Event;
use bruit_proto::PeerId;
use bruit_stacks::Stack;
use bruit_stacks::ring_membership::{CLAIMS, KEY};
use bruit_stacks::swim::{Member, Status};
use std::collections::BTreeSet;
use std::mem::discriminant;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The tasks of a ring member whose node has not started yet.
pub(super) struct Tasks {
    config: Arc<Config>,
    snapshot: watch::Sender<Arc<RingSnapshot>>,
    failed: watch::Sender<BTreeSet<PeerId>>,
    role: watch::Receiver<Role>,
}

impl Tasks {
    /// Returns the tasks, and the view that they keep current.
    pub(super) fn new(
        me: PeerId,
        config: Arc<Config>,
        role: watch::Receiver<Role>,
    ) -> (Tasks, RingState) {
        let (snapshot_sender, snapshot) = watch::channel(Arc::new(RingSnapshot::empty(me)));
        let (failed_sender, failed) = watch::channel(BTreeSet::new());
        let state = RingState {
            me,
            config: Arc::clone(&config),
            snapshot,
            caught_up: Arc::default(),
            failed,
            role: role.clone(),
        };
        (Tasks { config, snapshot: snapshot_sender, failed: failed_sender, role }, state)
    }

    pub(super) fn spawn(self, node: &Node) {
        let commands = node.handle().commands().clone();
        let computation =
            compute(commands, self.config, node.internal_events(), self.snapshot, self.failed);
        node.handle().spawn(async { _ = computation.await });
        node.handle().spawn(relay_health(self.role, Arc::clone(node.handle().subscribers())));
    }
}

/// A node's view of the ring. It does not keep the node running.
#[derive(Clone, Debug)]
pub(crate) struct RingState {
    me: PeerId,
    pub(crate) config: Arc<Config>,
    /// The last ring that was computed, also after the node has stopped.
    pub(super) snapshot: watch::Receiver<Arc<RingSnapshot>>,
    caught_up: Arc<AtomicBool>,
    /// The members that are declared dead. A member that left gracefully is not among them.
    #[cfg_attr(not(feature = "forward"), allow(dead_code))]
    pub(super) failed: watch::Receiver<BTreeSet<PeerId>>,
    /// The node's role. The sender lives in the protocol stack, so the channel closes when the node
    /// stops.
    pub(crate) role: watch::Receiver<Role>,
}

impl RingState {
    /// Whether the node has stopped, or is leaving the cluster. Other members then take over its
    /// keys.
    pub(crate) fn has_departed(&self) -> bool {
        self.role.has_changed().is_err() || self.role.borrow().has_departed
    }

    /// Whether the snapshot has had the members of a ready `stack`, at this or an earlier call. It
    /// is computed off the node's task, so at first it lacks some.
    pub(super) fn has_caught_up(&self, stack: &Stack) -> bool {
        let is_current = || self.snapshot.borrow().members() == stack.ring_members(&self.config);
        let has_caught_up = self.caught_up.load(Ordering::Relaxed) || is_current();
        self.caught_up.store(has_caught_up, Ordering::Relaxed);
        has_caught_up
    }

    /// The current ring, which is empty once the node has departed.
    pub(super) fn current(&self) -> Arc<RingSnapshot> {
        if self.has_departed() {
            Arc::new(RingSnapshot::empty(self.me))
        } else {
            Arc::clone(&self.snapshot.borrow())
        }
    }
}

/// Computes the ring again whenever its inputs change.
async fn compute(
    commands: CommandSender<Stack>,
    config: Arc<Config>,
    mut events: Events<Event>,
    snapshot: watch::Sender<Arc<RingSnapshot>>,
    failed: watch::Sender<BTreeSet<PeerId>>,
) -> Option<()> {
    loop {
        let inputs = commands.call({
            let config = Arc::clone(&config);
            move |node, _| {
                let dead =
                    node.protocol().swim().members().filter(|member| member.status == Status::Dead);
                (
                    node.protocol().ring_members(&config),
                    dead.map(Member::id).collect::<BTreeSet<_>>(),
                )
            }
        });
        let (members, dead) = inputs.await.ok()?;
        if *failed.borrow() != dead {
            failed.send_replace(dead);
        }
        let before = Arc::clone(&snapshot.borrow());
        if before.members() != members {
            // This takes some milliseconds, which would delay the other tasks of this thread.
            let config = Arc::clone(&config);
            let (next, config) = platform::current()
                .unblock(move || (Arc::new(before.next(members, &config)), config))
                .await
                .ok()?;
            let compared = Arc::clone(&next);
            commands
                .call(move |node, now| {
                    node.command(now, |stack, _| stack.compare_ring(&compared, &config))
                })
                .await
                .ok()?;
            snapshot.send_replace(next);
        }
        while !affects_ring(&events.next().await?) {}
        // The next pass also covers the events that are already queued.
        while events.try_next().is_some() {}
    }
}

fn affects_ring(event: &Event) -> bool {
    match event {
        Event::State { key, .. } | Event::StateRemoved { key, .. } => {
            &*key.namespace == CLAIMS || (!key.is_shared() && &*key.name == KEY)
        }
        _ => affects_members(event),
    }
}

/// Emits [`Event::Ring`] when the kind of health changes.
async fn relay_health(mut role: watch::Receiver<Role>, subscribers: Arc<Subscribers<Event>>) {
    let mut reported = discriminant(&Role::default().health);
    while let Ok(health) =
        role.wait_for(|role| discriminant(&role.health) != reported).await.map(|role| role.health)
    {
        reported = discriminant(&health);
        subscribers.publish(&Event::Ring(health));
    }
}
