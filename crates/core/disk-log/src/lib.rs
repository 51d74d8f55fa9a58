//! A durable key-value table for protocol state, stored in one append-only log that survives torn
//! writes.
//!
//! ```text
//! "bruit 1\n"                                              magic
//! | length 4 | CRC-32C 4 | position tag 10 | changes ... |   a record: one atomic append
//! | length 4 | CRC-32C 4 | position tag 10 | changes ... |
//!     change: key, length varint and bytes | 0: deleted; or 1: value, length varint and bytes
//! ```
//! Lengths and checksums are little-endian. A checksum covers the length as well, so a run of zeros
//! is not a record. The position tag holds the offset of its record. Records of earlier versions
//! have none, and get one when the log is compacted.
//!
//! * **No row stays in memory.** Rows are read once, when the table is opened, and belong to the
//!   caller from then on.
//! * **Pending batches are appended** together as one record, and are durable once the medium has
//!   synced it. A record that nobody waits for is synced with a later one.
//! * **Compaction does not delay writes.** When the log is twice the size of its live rows, it is
//!   rewritten into a second file, a slice at a time between batches (`compact.rs`). This takes up
//!   to 64 MiB of memory.
//! * **A torn tail** is what a crash has left of the records since the last sync. They were never
//!   acknowledged, and are dropped from the first gap on.
//! * **A truncated log** is shorter than the [length](Table::record_length) in its first record,
//!   and counts as corrupt.
//! * **Corruption** is any other damage (`salvage.rs`), found at the start or by compaction. The
//!   damaged records are dropped and the intact ones are kept, so the keys of a dropped record
//!   revert to their earlier values, deleted keys included. The damaged log is set aside, and the
//!   repaired one contains the caller's [marker row](Options::damage_marker).
//! * **A full medium** is compacted with the help of a [reserve](Options::reserve), in place if
//!   necessary (`table/reclaim.rs`).
//! * **A log of a later version** is refused and left unchanged. It is recognised by a higher
//!   format number in the first line of the log or of any other file in its directory
//!   ([`check_format`]), or by a record that has a correct checksum and cannot be decoded. Rows
//!   with keys that this version does not use are preserved.
//! * **The format can be [raised](Table::raise_format)** to 2, for rows that earlier versions must
//!   not ignore. Only the magic changes.
//! * **[`Medium`]** is the only interface to implement. [`Memory`] simulates a disk with torn
//!   writes, and `bruit` has one for a directory, so the simulator tests the code that an agent
//!   runs.
//!
//! The crate does not use an existing storage engine. Each engine that was measured costs more than
//! this entire crate, in order to support data larger than memory, which bruit never has. Some of
//! them also panic on a corrupt file.

mod compact;
mod damage;
mod index;
mod load;
mod log_entry;
mod medium;
mod read_buffer;
mod salvage;
mod scan;
mod table;

pub use damage::Damage;
pub use log_entry::{FORMAT, MAGIC, MAX_FORMAT, MAX_RECORD, UnsupportedFormat, check_format};
pub use medium::{LogFile, Medium, Memory};
pub use table::{MIN_COMPACTION_SIZE, Options, Rows, Table};
