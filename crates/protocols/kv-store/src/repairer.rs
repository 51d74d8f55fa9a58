//! Fetches what the broadcast tree has missed.
//!
//! Anti-entropy moves the data, and borrows the store's table for that. The [`Repairer`] runs it in
//! cycles, [ahead of them](early_sync), for a [full transfer](transfer) and for a
//! [catch-up](catch_up). It also watches the [differences] that remain.

mod catch_up;
mod differences;
mod early_sync;
mod inbound;
mod progress;
mod transfer;

pub(crate) use self::catch_up::CatchUpStep;
pub(crate) use self::inbound::{Inbound, Purpose};

use self::early_sync::EarlySync;
use self::progress::Progress;
use crate::catch_up::CatchUp;
use crate::compare::{Comparisons, Repair};
use crate::copier::Copier;
use crate::tunnels::TunnelSink;
use crate::{Config, Cx, Item, Kv, Links, Message, Store, Table, Timer};
use bruit_antientropy::{self as antientropy, AntiEntropy, Reconciler, RepairContext};
use bruit_data_structures::{Invalid, Transfers};
use bruit_proto::{
    Change, Context, Origin, Outlet, PeerId, Peers, Room, Sorted, Subset, Time, Wiring, part,
};
use std::sync::Arc;

/// The number of replicas that a node with a new large entry compares with.
const SYNC_FAN_OUT: u32 = 3;

/// Events of the embedded anti-entropy protocol. The `part!` macro requires this name.
#[derive(Debug)]
pub(crate) enum PartEvent {
    Repair(antientropy::Event<Item>),
}

enum InRepair {}
part!(InRepair, Kv, AntiEntropy<Table>, Repair, 0);

/// A replica's anti-entropy, and the decisions of when and with whom it runs.
#[derive(Debug)]
pub struct Repairer {
    reconciler: Reconciler<Table>,
    wiring: Wiring<PartEvent>,
    early_sync: EarlySync,
    copier: Copier,
    catch_up: CatchUp,
    comparisons: Comparisons,
    progress: Progress,
}

impl Repairer {
    /// Creates the state of a starting replica, which is not ready until it has caught up.
    pub(crate) fn new(config: &Config) -> Result<Repairer, Invalid> {
        let mut catch_up = CatchUp::default();
        catch_up.gate_readiness();
        Ok(Repairer {
            reconciler: Reconciler::new(Arc::clone(&config.repair))?,
            wiring: Wiring::default(),
            early_sync: EarlySync::default(),
            copier: Copier::default(),
            catch_up,
            comparisons: Comparisons::default(),
            progress: Progress::default(),
        })
    }

    /// Returns the anti-entropy counters.
    pub fn counters(&self) -> antientropy::Counters {
        self.reconciler.counters()
    }

    pub(crate) fn reconciler(&self) -> &Reconciler<Table> {
        &self.reconciler
    }

    pub(crate) fn copier(&self) -> &Copier {
        &self.copier
    }

    pub(crate) fn copier_mut(&mut self) -> &mut Copier {
        &mut self.copier
    }

    /// Returns the requests for comparisons ahead of the cycle.
    pub(crate) fn early_sync_mut(&mut self) -> &mut EarlySync {
        &mut self.early_sync
    }

    pub(crate) fn comparisons(&self) -> &Comparisons {
        &self.comparisons
    }

    /// Returns the progress of the bulk streams, which include those of the broadcast tree.
    pub(crate) fn transfers_mut(&mut self) -> &mut Transfers {
        self.reconciler.transfers_mut()
    }

    pub(crate) fn resume_full_rate(&mut self) {
        self.reconciler.resume_full_rate();
    }

    /// Runs `f` on anti-entropy, whose peers are the active replicas.
    fn run<R>(
        &mut self,
        cx: Cx,
        links: &Links,
        f: impl FnOnce(&mut Reconciler<Table>, &mut RepairContext<'_, Table>) -> R,
    ) -> R {
        self.run_among(cx, links, links.replicas().active(), None, f)
    }

    /// Runs `f` on anti-entropy, which may choose among `peers`. `sender` is the peer whose message
    /// it handles, if any.
    fn run_among<R>(
        &mut self,
        cx: Cx,
        links: &Links,
        peers: &[PeerId],
        sender: Option<PeerId>,
        f: impl FnOnce(&mut Reconciler<Table>, &mut RepairContext<'_, Table>) -> R,
    ) -> R {
        let peers = Subset { peers: &Sorted(peers), of: cx.peers };
        let mut rng = cx.rng.clone();
        let now = cx.now;
        let wall = cx.wall;
        let mut sink = TunnelSink { cx, tunnels: links.tunnels(), sender };
        let mut unused_rng = rng.clone();
        let mut diverted = Context::new(now, wall, &mut unused_rng, &peers, &mut sink);
        let result = diverted.with_part::<InRepair, _>(&mut self.wiring, &mut rng, &peers, |cx| {
            f(&mut self.reconciler, cx)
        });
        *cx.rng = rng;
        result
    }
}

// The inputs of anti-entropy.
impl Repairer {
    pub(crate) fn start(&mut self, cx: Cx, links: &Links) {
        self.run(cx, links, |repair, cx| repair.on_start(cx));
    }

    /// Handles a timer. A full transfer that it resumes may turn to one of the `donors`.
    pub(crate) fn on_timer(
        &mut self,
        cx: Cx,
        store: &mut Store,
        links: &Links,
        timer: antientropy::Timer,
        mut donors: Vec<PeerId>,
    ) {
        let peers = match timer {
            // The periodic comparison opens with a summary, so a peer that is only presumed to be a
            // replica may be chosen. Data follows only after a handshake.
            antientropy::Timer::Cycle if store.state().is_readable() => links.replicas().all(),
            antientropy::Timer::Fetch => {
                donors = self.copier.donors_for_retry(&self.evidence(cx, store), donors);
                &donors
            }
            _ => links.replicas().active(),
        };
        let table = store.table_mut();
        self.run_among(cx, links, peers, None, |repair, cx| repair.on_timer(cx, table, timer));
    }

    pub(crate) fn on_message(
        &mut self,
        cx: Cx,
        store: &mut Store,
        links: &Links,
        from: Origin,
        message: Repair,
    ) {
        let table = store.table_mut();
        self.run_among(cx, links, links.replicas().active(), table.sender(), |repair, cx| {
            repair.on_message(cx, table, from, message)
        });
    }

    pub(crate) fn on_peer(&mut self, links: &Links, peer: PeerId, change: Change) {
        // In a large cluster, only the neighbours of a new peer speed up anti-entropy.
        if !links.replicas().is_presumed(peer) {
            self.reconciler.on_peer(change);
        }
    }

    pub(crate) fn fill(
        &mut self,
        cx: Cx,
        store: &Store,
        links: &Links,
        to: Outlet,
        room: &mut Room<'_, Message>,
    ) {
        room.with_part::<InRepair, _>(|room| {
            self.run(cx, links, |repair, cx| repair.fill(cx, store.table(), to, room))
        });
    }

    /// Handles the events of anti-entropy up to the end of a full transfer. Returns `true` if there
    /// was one.
    pub(crate) fn take_finished_transfer(&mut self, store: &Store, now: Time) -> bool {
        while let Some(PartEvent::Repair(event)) = self.wiring.next_event() {
            match event {
                // Other replicas may lack a large entry too, so a comparison starts early.
                antientropy::Event::NewItem(item) if !store.config().fits_in_packet(&item) => {
                    self.early_sync.request_with_any()
                }
                antientropy::Event::NewItem(_) => {}
                antientropy::Event::Progress { permille, .. } => self.copier.on_progress(permille),
                antientropy::Event::FetchComplete => {
                    self.copier.on_finished(now);
                    return true;
                }
            }
        }
        false
    }
}

// Exchanges outside the cycle.
impl Repairer {
    /// Starts an exchange with `peer` now.
    pub(crate) fn begin(&mut self, cx: Cx, store: &Store, links: &Links, peer: PeerId) {
        self.run(cx, links, |repair, cx| repair.begin(cx, store.table(), peer));
    }

    pub(crate) fn end_sessions(&mut self, cx: Cx, links: &Links) {
        self.run(cx, links, |repair, cx| repair.end_sessions(cx));
    }

    /// Starts the requested comparisons if the minimum interval has passed. Otherwise returns when
    /// it will have.
    pub(crate) fn run_early_sync(&mut self, cx: Cx, store: &Store, links: &Links) -> Option<Time> {
        let due = self.early_sync.due()?;
        if cx.now < due {
            return Some(due);
        }
        let requested = self.early_sync.take(cx.now);
        // Entries that arrive in a full transfer are not new to the other replicas.
        if !self.reconciler.is_fetching() {
            let active = links.replicas().active().iter().copied();
            let candidates: Vec<_> = active.filter(|peer| requested.includes(*peer)).collect();
            let skip_none = |_| false;
            let mut peers = Vec::new();
            Sorted(&candidates).pick(cx.rng, SYNC_FAN_OUT, &skip_none, &mut peers);
            for peer in peers {
                self.begin(cx, store, links, peer);
            }
        }
        None
    }
}
