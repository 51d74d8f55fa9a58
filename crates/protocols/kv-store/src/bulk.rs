//! Tells the progress of a bulk transfer from the trickle that a broken path lets through.

use crate::compare::Repair;
use crate::message::Message;
use bruit_proto::Wire;

/// A message of this size fills a TCP segment, so it shows that large transfers work.
const BULK_SIZE: usize = 2048;

#[derive(Debug, Default)]
pub(crate) struct BulkProgress {
    /// How far a large value has got since one was last complete. A transfer that always breaks at
    /// the same point makes no progress.
    furthest_piece: usize,
}

impl BulkProgress {
    /// Records a message that has arrived on a stream. Returns `true` if it is progress.
    pub(crate) fn record(&mut self, message: &Message) -> bool {
        if let Message::Repair(Repair::Piece { at, size, bytes }) = message {
            let end = *at as usize + bytes.len();
            let is_last = end >= *size as usize;
            if !is_last && end <= self.furthest_piece {
                return false;
            }
            self.furthest_piece = if is_last { 0 } else { end };
        }
        message.size() >= BULK_SIZE
    }
}
