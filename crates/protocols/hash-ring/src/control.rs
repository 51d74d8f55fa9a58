//! The state machine that decides a node's [`RingStatus`].
//!
//! It takes commands, observations of the cluster and timers, and yields the status to publish.
//! Three rules hold:
//!
//! * A node owns no slots before it has discovered the cluster. Otherwise it would own all of them.
//! * A node with a configured status stores a command before it acts on it. The command survives
//!   restarts until the configured status changes, or another command returns to it. A program's
//!   own handover is not stored, so it ends with its process.
//! * A drain ends at its deadline, even across a restart.

use crate::agreement::Difference;
use crate::status::RingStatus;
use bruit_proto::{
    Context, Duration, Malformed, Notation, Origin, PeerId, PersistError, Protocol, Reader,
    Receipt, Restored, Time, Wall, Wire,
};
use std::convert::Infallible;
use std::sync::Arc;

/// A fault is reported once it has lasted this long. All members detect a crash in less time.
pub const FAULT_DURATION: Duration = Duration::from_secs(5);
/// The interval between health checks, and between retries of a refused write.
const TICK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a node without seeds waits to be contacted.
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(2);
/// A command takes effect after this long even if the disk write has not completed.
const STORE_TIMEOUT: Duration = Duration::from_secs(1);
/// Longer drains are shortened to this, a century, so that clocks do not overflow.
const MAX_DRAIN: Duration = Duration::from_secs(100 * 365 * 86_400);
/// The storage key of the last command.
const COMMAND_KEY: &[u8] = b"command";

/// The condition of a node's ring over the last five seconds or more.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(rename_all = "snake_case")
)]
pub enum Health {
    /// No fault has lasted that long.
    #[cfg_attr(feature = "serde", serde(rename = "healthy"))]
    Well,
    /// This node serves all keys: it is the first, the last, or cut off.
    Alone,
    /// No running member is ready, so no key is served.
    Unowned,
    /// At least one member has a different ring.
    Differs {
        /// The member's name.
        member: Arc<str>,
        /// The difference and its remedy.
        why: Difference,
    },
}

/// A node's own role in the ring.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Role {
    /// The status that was configured or last commanded.
    pub wanted: RingStatus,
    /// The status that other members see. It stays `Joining` until the node has discovered the
    /// cluster.
    pub published: RingStatus,
    /// Whether the node has left the cluster, or is leaving it.
    pub has_departed: bool,
    /// The condition of its ring.
    pub health: Health,
}

impl Default for Role {
    fn default() -> Role {
        Role {
            wanted: RingStatus::Joining,
            published: RingStatus::Joining,
            has_departed: false,
            health: Health::Well,
        }
    }
}

/// A node's progress in discovering the other members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Discovery {
    /// The node is the only one of its cluster.
    Alone,
    /// The node has not found its cluster.
    Joining,
    /// The node awaits the endpoint state of some live peers, or the list of held members.
    Partial,
    /// The node has live peers, and awaits the endpoint state of none.
    Complete,
}

/// The timers of [`Control`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// Periodic checks are due.
    Tick,
    /// A drain has reached its deadline.
    DrainDeadline,
    /// The disk has not confirmed a command in time.
    StoreTimeout,
}

/// [`Control`] sends no messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoMessage {}

impl Wire for NoMessage {
    fn encode(&self, _: &mut Vec<u8>) {
        match *self {}
    }

    fn decode(_: &mut Reader<'_>) -> Result<NoMessage, Malformed> {
        Err(Malformed::UNKNOWN)
    }
}

impl Notation for NoMessage {
    fn kind(&self) -> &'static str {
        match *self {}
    }

    fn note(&self, _: &dyn Fn(PeerId) -> String) -> String {
        match *self {}
    }
}

/// How long a command holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lifetime {
    /// Across restarts, as an operator's drain must.
    Stored,
    /// Until the process ends. The next one resumes the last stored command.
    Process,
}

/// Which running members own slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owners {
    /// None does.
    Nobody,
    /// Only this node does.
    OnlyThisNode,
    /// At least one other member does.
    Others,
}

/// A command as it is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Command {
    /// The configured status that the command overrides.
    configured: RingStatus,
    status: RingStatus,
    /// When a drain began, and its duration.
    drain: Option<(Wall, Duration)>,
}

impl Command {
    /// Returns `None` if `status` overrides nothing.
    fn new(
        configured: RingStatus,
        status: RingStatus,
        drain: Option<(Wall, Duration)>,
    ) -> Option<Command> {
        (status != configured).then_some(Command { configured, status, drain })
    }

    /// Encodes each status in one byte. A drain adds its start in milliseconds and its duration in
    /// microseconds, 64 bits each.
    fn encode(&self) -> Vec<u8> {
        let mut out = vec![self.configured as u8, self.status as u8];
        if let Some((start, duration)) = self.drain {
            out.extend(start.0.to_be_bytes());
            out.extend((duration.as_micros() as u64).to_be_bytes());
        }
        out
    }

    fn decode(bytes: &[u8]) -> Option<Command> {
        let status = |at: usize| RingStatus::ALL.get(usize::from(*bytes.get(at)?)).copied();
        let number = |at: usize| Some(u64::from_be_bytes(*bytes.get(at..)?.first_chunk()?));
        let drain = number(2)
            .zip(number(10))
            .map(|(start, micros)| (Wall(start), Duration::from_micros(micros).min(MAX_DRAIN)));
        Some(Command { configured: status(0)?, status: status(1)?, drain })
    }
}

/// Decides a node's ring status. The host passes in [observations](Control::observe) of the
/// cluster, and publishes the [next status](Control::next_status).
#[derive(Debug)]
pub struct Control {
    configured: Option<RingStatus>,
    role: Role,
    /// What the disk should hold.
    stored: Option<Command>,
    /// The lifetime of the last command.
    lifetime: Lifetime,
    /// Whether this process has received a command.
    is_commanded: bool,
    /// Whether the disk holds something other than `stored`.
    needs_store: bool,
    storing: Option<Receipt>,
    /// Whether the last command waits for the disk before it takes effect.
    is_blocked: bool,
    has_published: bool,
    /// Whether publishing failed since the last tick.
    was_refused: bool,
    is_discovered: bool,
    is_tick_due: bool,
    started: Time,
    /// The owners at the last check, and since when.
    owners: (Owners, Time),
}

impl Control {
    /// Creates the state machine from what earlier processes stored. Without a `configured` status
    /// the node starts as `Joining`, and commands are neither stored nor restored.
    pub fn new(configured: Option<RingStatus>, restored: &Restored) -> Control {
        let stored = restored.get(COMMAND_KEY);
        let command = stored
            .and_then(Command::decode)
            .filter(|command| Some(command.configured) == configured);
        let wanted =
            command.map(|command| command.status).or(configured).unwrap_or(RingStatus::Joining);
        Control {
            configured,
            role: Role { wanted, ..Role::default() },
            stored: command,
            lifetime: Lifetime::Stored,
            is_commanded: false,
            needs_store: stored.is_some() && command.is_none(),
            storing: None,
            is_blocked: false,
            has_published: false,
            was_refused: false,
            is_discovered: false,
            is_tick_due: false,
            started: Time::ZERO,
            owners: (Owners::Others, Time::ZERO),
        }
    }

    /// Returns the node's current role.
    pub fn role(&self) -> &Role {
        &self.role
    }

    /// Replaces the wanted status, and returns it. `Leaving` becomes `Left` after `drain`, or at
    /// once if the node owns nothing.
    pub fn command(
        &mut self,
        cx: &mut Context<'_, Self>,
        status: RingStatus,
        drain: Option<Duration>,
        lifetime: Lifetime,
    ) -> RingStatus {
        let owns = self.role.published.owns() || self.role.wanted == RingStatus::Leaving;
        let status = match status {
            RingStatus::Leaving if !owns || drain == Some(Duration::ZERO) => RingStatus::Left,
            status => status,
        };
        let drain = if status == RingStatus::Leaving {
            drain.map(|duration| duration.min(MAX_DRAIN))
        } else {
            None
        };
        match drain {
            Some(duration) => cx.set(Timer::DrainDeadline, duration),
            None => cx.cancel(Timer::DrainDeadline),
        }
        self.role.wanted = status;
        self.lifetime = lifetime;
        self.is_commanded = true;
        self.was_refused = false;
        if let (Some(configured), Lifetime::Stored) = (self.configured, lifetime) {
            let drain = drain.map(|duration| (cx.wall, duration));
            self.stored = Command::new(configured, status, drain);
            self.store(cx);
            self.is_blocked = true;
            cx.set(Timer::StoreTimeout, STORE_TIMEOUT);
        }
        status
    }

    fn store(&mut self, cx: &mut Context<'_, Self>) {
        let row = self.stored.as_ref().map(Command::encode);
        self.storing = Some(cx.persist(vec![(COMMAND_KEY.to_vec(), row)]));
        self.needs_store = false;
    }

    /// Returns whether the node has discovered the cluster, or determined that there is none. It
    /// may then own slots.
    pub fn is_discovered(&self) -> bool {
        self.is_discovered
    }

    /// Records the progress of discovery. Only needed until
    /// [`is_discovered`](Control::is_discovered) returns `true`.
    pub fn observe(&mut self, now: Time, discovery: Discovery) {
        self.is_discovered |= match discovery {
            Discovery::Complete => true,
            Discovery::Partial | Discovery::Joining => false,
            // The application may be about to join a cluster, unless it has set a status itself.
            Discovery::Alone => {
                (self.is_commanded && self.role.wanted.owns())
                    || now.since(self.started) >= DISCOVERY_TIMEOUT
            }
        };
    }

    /// Returns the status to publish now, if any. The host reports the outcome to
    /// [`on_published`](Control::on_published).
    pub fn next_status(&self) -> Option<RingStatus> {
        let is_withheld = self.role.wanted.owns() && !self.is_discovered;
        let status = if is_withheld { RingStatus::Joining } else { self.role.wanted };
        let is_new = !self.has_published || status != self.role.published;
        (is_new && !self.is_blocked && !self.was_refused && !self.role.has_departed)
            .then_some(status)
    }

    /// Records that `status` was published. `None` means that it was refused, and it is retried on
    /// the next tick.
    pub fn on_published(&mut self, status: Option<RingStatus>) {
        match status {
            Some(status) => (self.role.published, self.has_published) = (status, true),
            None => self.was_refused = true,
        }
    }

    /// Withdraws a command that was refused.
    pub fn withdraw(&mut self, cx: &mut Context<'_, Self>) {
        self.command(cx, self.role.published, None, self.lifetime);
    }

    /// Records that the node is leaving the cluster. Its status no longer changes.
    pub fn on_departure(&mut self) {
        self.role.has_departed = true;
    }

    /// Returns `true` once per tick, when the periodic checks are due.
    pub fn take_tick(&mut self) -> bool {
        std::mem::take(&mut self.is_tick_due)
    }

    /// Updates the health. `differing` is a member whose ring has differed for [`FAULT_DURATION`].
    pub fn check_health(
        &mut self,
        now: Time,
        owners: Owners,
        differing: Option<(Arc<str>, Difference)>,
    ) {
        if owners != self.owners.0 {
            self.owners = (owners, now);
        }
        let has_lasted = now.since(self.owners.1) >= FAULT_DURATION;
        self.role.health = match (owners, differing) {
            (Owners::Nobody, _) if has_lasted => Health::Unowned,
            (_, Some((member, why))) => Health::Differs { member, why },
            (Owners::OnlyThisNode, None) if has_lasted => Health::Alone,
            _ => Health::Well,
        };
    }
}

impl Protocol for Control {
    type Message = NoMessage;
    type Timer = Timer;
    type Event = Infallible;

    fn on_start(&mut self, cx: &mut Context<'_, Self>) {
        self.started = cx.now;
        cx.set(Timer::Tick, TICK_INTERVAL);
        if let Some(Command { configured, drain: Some((start, duration)), .. }) = self.stored {
            // A clock that was set back extends the drain by its duration at most.
            match duration.saturating_sub(Duration::from_millis(cx.wall.0.saturating_sub(start.0)))
            {
                Duration::ZERO => {
                    let status = RingStatus::Left;
                    self.role.wanted = status;
                    self.stored = Command::new(configured, status, None);
                    self.needs_store = true;
                }
                remaining => cx.set(Timer::DrainDeadline, remaining),
            }
        }
        if self.needs_store {
            self.store(cx);
        }
    }

    fn on_message(&mut self, _: &mut Context<'_, Self>, _: Origin, message: NoMessage) {
        match message {}
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self>, timer: Timer) {
        match timer {
            Timer::Tick => {
                self.is_tick_due = true;
                self.was_refused = false;
                if self.needs_store {
                    self.store(cx);
                }
                let delay = cx.round_to_tick(TICK_INTERVAL);
                cx.set(Timer::Tick, delay);
            }
            Timer::DrainDeadline => _ = self.command(cx, RingStatus::Left, None, self.lifetime),
            Timer::StoreTimeout => self.is_blocked = false,
        }
    }

    fn on_stored(
        &mut self,
        cx: &mut Context<'_, Self>,
        receipt: Receipt,
        outcome: Result<(), PersistError>,
    ) {
        if self.storing.take_if(|storing| *storing == receipt).is_some() {
            // A failing disk must not keep an operator from draining the node. The write is retried
            // on each tick.
            self.is_blocked = false;
            self.needs_store = outcome.is_err();
            cx.cancel(Timer::StoreTimeout);
        }
    }
}
