//! The replica state machine, which passes messages, timers and results between its parts. A *turn*
//! handles one input: it starts with `expire` and ends with `flush`.

mod commands;
mod dispatch;
mod handshake;
mod lineage;
mod replicate;
mod status;
mod turn;

pub(crate) use self::replicate::wins_over;

use self::turn::Schedule;
use crate::acks::Acks;
use crate::broadcast::Broadcast;
use crate::expiry::Expiry;
use crate::{
    Config, Counters, Cursor, Durability, Handover, Lineage, Links, Message, Repairer, Store,
};
use bruit_antientropy as antientropy;
use bruit_data_structures::Invalid;
use bruit_proto::{
    Change, Context, Duration, Origin, Outlet, PeerId, PersistError, Protocol, Receipt, Restored,
    Room, StreamEvent, StreamId,
};
use std::sync::Arc;

/// The interval at which handshakes and a failed disk are retried.
pub(crate) const TICK: Duration = Duration::from_secs(1);
/// After a pause of this length, the peers have stopped repeating their updates.
const LONG_PAUSE: Duration = Duration::from_secs(10);

/// An event that a replica reports to the application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The outcome of a write. The write is never rolled back.
    Written {
        /// The id that [`Kv::write`] returned.
        id: u32,
        /// The copies that have been acknowledged.
        safe: Durability,
        /// Whether as many were acknowledged as requested. If not, the write timed out or the local
        /// disk failed.
        done: bool,
    },
    /// Keys have changed after this cursor, or the sync state, readiness, handover state or stage
    /// of a purge has changed.
    Changed(Cursor),
    /// The replica has become readable.
    Whole,
    /// This peer has an independently created database, or has [diverged](Kv::diverged_peers).
    Apart(PeerId),
}

/// The timers of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// An anti-entropy timer.
    Repair(antientropy::Timer),
    /// The earliest of all other deadlines.
    Wake,
}

/// One node's replica of the database.
#[derive(Debug)]
pub struct Kv {
    store: Store,
    links: Links,
    broadcast: Broadcast,
    acks: Acks,
    repair: Repairer,
    expiry: Expiry,
    handover: Handover,
    lineage: Lineage,
    schedule: Schedule,
    /// The counters that no part keeps.
    counters: Counters,
}

/// The context of a turn, in which the parts read the time and send their messages.
pub(crate) type Cx<'a, 'b> = &'a mut Context<'b, Kv>;

impl Kv {
    /// Creates a replica from the rows that earlier processes persisted.
    ///
    /// # Errors
    /// Returns [`Invalid`] if a setting in `config` is out of range.
    pub fn new(me: PeerId, config: Arc<Config>, restored: Restored) -> Result<Kv, Invalid> {
        config.check()?;
        let store = Store::new(me, config, restored);
        Ok(Kv {
            links: Links::new(&store),
            broadcast: Broadcast::default(),
            acks: Acks::default(),
            repair: Repairer::new(store.config())?,
            expiry: Expiry::default(),
            handover: Handover::default(),
            lineage: Lineage::new(store.table()),
            store,
            schedule: Schedule::default(),
            counters: Counters::default(),
        })
    }

    /// Handles a peer that has failed or left.
    fn on_peer_gone(&mut self, cx: Cx, peer: PeerId) {
        self.links.forget_peer(cx.now, peer);
        self.repair.forget_peer(peer);
        self.broadcast.unconfirmed_mut().forget_peer(peer);
        self.review_sides(cx);
        self.lineage.request_review();
        self.links.disconnect(cx, peer);
        self.release(cx, peer);
    }
}

impl Protocol for Kv {
    type Message = Message;
    type Timer = Timer;
    type Event = Event;

    fn on_start(&mut self, cx: Cx) {
        let process = cx.rng.bits() as u32;
        self.store.start(cx, process);
        self.links.start(cx);
        self.broadcast.unconfirmed_mut().start_ids_at(process as u16);
        self.expiry = Expiry::new(self.store.table());
        self.schedule = Schedule::new(cx.now, self.store.table().cursor());
        if self.state().is_readable() {
            self.release_entries();
        }
        self.repair.start(cx, &self.links);
        self.store.expire(cx);
        if self.store.is_vacant() {
            self.set_database_aside(cx);
        }
        self.flush(cx);
    }

    fn on_message(&mut self, cx: Cx, from: Origin, message: Message) {
        self.store.expire(cx);
        self.receive(cx, from, message);
        self.flush(cx);
    }

    fn on_timer(&mut self, cx: Cx, timer: Timer) {
        self.store.expire(cx);
        match timer {
            Timer::Repair(antientropy::Timer::Cycle) => self.on_repair_cycle(cx),
            Timer::Repair(timer) => {
                let donors = match timer {
                    antientropy::Timer::Fetch => self.lineage.donors(&self.store, &self.links),
                    _ => Vec::new(),
                };
                self.repair.on_timer(cx, &mut self.store, &self.links, timer, donors);
            }
            Timer::Wake => self.schedule.on_wake(),
        }
        self.flush(cx);
    }

    fn on_peer(&mut self, cx: Cx, peer: PeerId, change: Change) {
        self.store.expire(cx);
        match change {
            Change::Up => {
                self.repair.on_peer_up(cx, &self.store, peer);
                self.links.on_peer_up(cx, &self.store, peer);
            }
            Change::Down => {
                self.lineage.on_peer_failed(peer);
                self.on_peer_gone(cx, peer);
            }
            Change::Left => {
                // The peer's data may now exist only here, and without a disk it would be lost when
                // this process ends.
                if !self.store.config().disk
                    && self.links.replicas().is_active(peer)
                    && self.store.has_data()
                {
                    self.store.saver_mut().set_unreplicated_writes(true);
                }
                self.on_peer_gone(cx, peer);
            }
            Change::Changed => self.links.on_peer_changed(cx, peer),
            Change::Suspected => self.lineage.suspend_offer(&mut self.links, peer),
        }
        self.repair.on_peer(&self.links, peer, change);
        self.flush(cx);
    }

    fn on_stream(&mut self, cx: Cx, stream: StreamId, event: StreamEvent) {
        self.store.expire(cx);
        self.broadcast.on_stream(cx, &self.store, &mut self.links, stream, event);
        self.links.on_stream(cx, &self.store, stream, event);
        self.repair.on_stream(cx, &self.store, &mut self.links, stream, event);
        self.flush(cx);
    }

    fn on_stored(&mut self, cx: Cx, receipt: Receipt, outcome: Result<(), PersistError>) {
        self.store.expire(cx);
        let position = self.store.on_stored(receipt, outcome.is_ok());
        if outcome.is_err() {
            self.counters.lost += 1;
            self.acks.on_batch_lost(cx);
        }
        self.acks.on_persisted(position, self.store.config().disk);
        self.flush(cx);
    }

    fn on_pause(&mut self, cx: Cx, lost: Duration) {
        self.expiry.distrust_long_pause(&mut self.store, cx.now, lost);
        self.store.expire(cx);
        self.repair.copier_mut().on_activity(cx.now);
        self.expiry.on_pause(cx.now, lost);
        if lost >= LONG_PAUSE && self.links.replicas().readable().next().is_some() {
            self.catch_up_after_absence(cx);
        }
        self.flush(cx);
    }

    fn fill(&mut self, cx: Cx, to: Outlet, room: &mut Room<'_, Message>) {
        if let Outlet::Stream(stream) = to {
            self.broadcast.fill(&self.store, &self.links, cx.now, stream, room);
            self.repair.fill(cx, &self.store, &self.links, to, room);
        }
    }
}
