//! An exchange of missing cells with one peer, over a stream. Both sides send the same messages:
//!
//! ```text
//!   Seen      for each column, the updates that the sender has seen
//!   Request   its clock and its state
//!                                                   ... and after the peer's Request:
//!   Cells     of each column in which the peer has lost an update: all that it has not seen
//!   Covered   the updates that it now has of that column, including the overwritten ones
//!   End
//! ```

use crate::message::{Cell, ColumnId, MAX_CELLS, Message, Request};
use crate::sequences::Sequences;
use crate::table::Table;
use bruit_proto::{Room, Wall};
use std::collections::{BTreeMap, VecDeque};

/// A peer whose clock differs by more may lack a window that this node needs.
const MAX_SKEW_MS: u64 = 1_000;

#[derive(Debug)]
pub(crate) struct Session {
    /// The messages to write next.
    queue: VecDeque<Message>,
    /// What the peer has seen of the local columns, until its request arrives.
    theirs: BTreeMap<ColumnId, Sequences>,
    /// The columns left to send. `None` before the peer's request, and once `End` is queued.
    transfers: Option<VecDeque<Transfer>>,
    is_full_exchange: bool,
    has_request: bool,
    is_peer_sound: bool,
    has_received_all: bool,
}

#[derive(Debug)]
struct Transfer {
    column: ColumnId,
    theirs: Sequences,
    /// What the local node had seen before it sent the first cell, unless it has dropped some.
    covered: Option<Sequences>,
    /// The index of the next cell.
    next: usize,
}

impl Session {
    pub(crate) fn new(table: &Table, request: Request) -> Session {
        let seen = table
            .columns()
            .map(|(column, stored)| Message::Seen { column, sequences: stored.seen().clone() });
        Session {
            queue: seen.chain([Message::Request(request)]).collect(),
            theirs: BTreeMap::new(),
            transfers: None,
            is_full_exchange: request.is_full_exchange,
            has_request: false,
            is_peer_sound: false,
            has_received_all: false,
        }
    }

    /// Returns whether the peer has sent everything, and had all counts that this node needs.
    pub(crate) fn is_complete_copy(&self) -> bool {
        self.has_received_all && self.is_peer_sound
    }

    pub(crate) fn has_received_all(&self) -> bool {
        self.has_received_all
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.has_received_all && self.transfers.is_none() && self.queue.is_empty()
    }

    pub(crate) fn on_seen(&mut self, table: &Table, column: ColumnId, sequences: Sequences) {
        if table.column(column).is_some() {
            self.theirs.insert(column, sequences);
        }
    }

    /// Chooses the columns to send.
    pub(crate) fn on_request(&mut self, table: &Table, request: Request, wall: Wall) {
        if std::mem::replace(&mut self.has_request, true) {
            return;
        }
        self.is_peer_sound = request.has_all && request.wall.0.abs_diff(wall.0) <= MAX_SKEW_MS;
        let is_full_exchange = self.is_full_exchange || request.is_full_exchange;
        let mut seen = std::mem::take(&mut self.theirs);
        let live = table.columns().filter(|(id, _)| id.window.is_live(request.wall));
        let transfers = live.filter_map(|(id, column)| {
            let theirs = seen.remove(&id).or(request.has_room.then(Sequences::default))?;
            let is_needed = match is_full_exchange {
                true => !theirs.includes(column.seen(), u64::MAX),
                false => column.has_lost_update(&theirs),
            };
            is_needed.then(|| Transfer {
                column: id,
                theirs,
                covered: (!column.is_partial()).then(|| column.seen().clone()),
                next: 0,
            })
        });
        self.transfers = Some(transfers.collect());
    }

    pub(crate) fn on_end(&mut self) {
        self.has_received_all = self.has_request;
    }

    /// Writes messages until the stream's buffer is full.
    pub(crate) fn fill(&mut self, table: &Table, room: &mut Room<'_, Message>) {
        while let Some(message) = self.queue.pop_front().or_else(|| self.next_message(table)) {
            if let Err(message) = room.offer(message) {
                return self.queue.push_front(message);
            }
        }
    }

    fn next_message(&mut self, table: &Table) -> Option<Message> {
        let transfers = self.transfers.as_mut()?;
        while let Some(transfer) = transfers.front_mut() {
            if let Some(message) = transfer.next_message(table) {
                return Some(message);
            }
            transfers.pop_front();
        }
        self.transfers = None;
        Some(Message::End)
    }
}

impl Transfer {
    fn next_message(&mut self, table: &Table) -> Option<Message> {
        let column = self.column;
        let mut cells: Vec<Cell> = Vec::new();
        for (index, cell) in table.column(column)?.cells_from(self.next) {
            self.next = index + 1;
            if !self.theirs.contains(cell.sequence) {
                cells.push(cell);
                if cells.len() == MAX_CELLS {
                    break;
                }
            }
        }
        if cells.is_empty() {
            self.covered.take().map(|sequences| Message::Covered { column, sequences })
        } else {
            Some(Message::Cells { column, cells: cells.into() })
        }
    }
}
