//! The automatic merge of a young database into an established one, which keeps all its entries.
//!
//! Each node of the younger database holds its entries back, bootstraps like a new node, and then
//! adds the keys that the established database lacks. The nodes need no coordination, so one that
//! was down merges in the same way when it returns.

use super::{Cx, Kv};
use crate::origin::Origin;
use crate::replicas::Role;
use crate::sync::SyncState;
use crate::table::LostWrite;
use crate::version::Version;
use bruit_proto::{Context, PeerId};

impl Kv {
    /// Returns the writes that merges and purges have discarded on this node. They are kept, also
    /// across restarts, until [`forget_lost`](Kv::forget_lost) is called.
    pub fn lost(&self) -> impl ExactSizeIterator<Item = LostWrite> {
        self.table().lost()
    }

    /// Returns the local writes that an operator's [merge](Kv::merge) has overwritten. They are kept
    /// and forgotten like the [lost](Kv::lost) ones.
    pub fn overwritten(&self) -> impl ExactSizeIterator<Item = LostWrite> {
        self.table().displaced.overwritten()
    }

    /// Returns the number of writes that this process has [lost](Kv::lost) or restored as lost,
    /// forgotten ones included.
    pub fn lost_total(&self) -> u64 {
        self.table().displaced.lost_total()
    }

    /// Removes [lost](Kv::lost) writes, given by key and version, once the application has saved
    /// them.
    pub fn forget_lost(&mut self, cx: &mut Context<'_, Self>, writes: &[(String, Version)]) {
        for (key, version) in writes {
            let table = self.table_mut();
            table.displaced.forget_lost(key, *version, &mut table.unsaved);
        }
        self.poll(cx);
    }

    /// Takes the local entries out of the table, and out of everything that is on its way to or
    /// from a peer.
    pub(super) fn hold_entries(&mut self, cx: Cx<'_, '_>) {
        self.table_mut().hold_all();
        self.saver.begin_holding(self.repair.ledger());
        self.dissemination.drop_updates();
        self.contacts.drop_deferred();
        self.acks.drop_requests();
        self.in_repair(cx, |repair, cx| repair.end_sessions(cx));
    }

    /// Ends the merge, if one is running. The replica must have a complete copy of the established
    /// database.
    pub(super) fn release_entries(&mut self) {
        if self.table().displaced.is_holding() {
            self.table_mut().release_held();
            self.saver.set_unreplicated_writes(true);
            self.restart_handover();
        }
    }

    /// Notes a peer that has just switched to this database from a younger one. It adds the keys
    /// that its donor lacked, and a local value that one of them overwrites is recorded as lost.
    pub(super) fn detect_newcomer(&mut self, peer: PeerId, mine: &Origin, theirs: &Origin) {
        let is_newcomer = match self.replicas.role(peer) {
            Some(Role::Unsettled) => self.table().displaced.is_newcomer(peer),
            // The peer may have switched on the first handshake, without ever reporting its own
            // database.
            None | Some(Role::New) => {
                let is_operator_merging = self.conflicting_peers().next().is_some();
                self.state() == SyncState::Synced
                    && !is_operator_merging
                    && theirs.merged.iter().any(|id| !mine.merged.contains(id))
            }
            _ => false,
        };
        if is_newcomer {
            let table = self.table_mut();
            table.displaced.add_newcomer(peer, table.clock.wall());
        }
    }
}
