//! The durable table: what protocols persist, by key, in one log that survives torn writes.
//!
//! ```text
//! "bruit 1\n"                              magic
//! | length 4 | CRC-32C 4 | changes ... |   a record: one batch, all of it or nothing
//! | length 4 | CRC-32C 4 | changes ... |
//!     change: key, length varint and bytes | 0: gone; or 1: value, length varint and bytes
//! ```
//! Lengths and sums are little-endian; a sum covers its record's length as well, so a run of zeros is no record.
//!
//! * **No row is in memory.** They are read once, at the start, and are their owners' from then on. Ten million fit.
//! * **A batch is appended**, with all others that wait, and is safe once the medium says so.
//! * **Nobody waits for compaction.** When the log is twice as long as its rows needed, it is written anew from itself, sideways
//!   and a slice at a time, between batches, and takes the old one's place. `compact.rs` says how; it takes up to 64 MiB of
//!   memory meanwhile.
//! * **What is damaged** at the start is set aside and reported, and the table goes on with what lies before it: the rows as they
//!   were at some earlier moment, no mixture. The log stays where it is until another is written, so a full disk costs nothing.
//! * **What is damaged later** is found when the log is written anew, by the same checksums. It is set aside and reported, too, but
//!   only the records in question are left out: what they said is lost, and all that was written since is there. Their keys
//!   are then as they were before, a deleted one as well.
//! * **What a later version wrote** is refused, and nothing is changed. Such a version says so by a higher number in the
//!   first line, of the log or of any other file beside it ([`check`]), or by a record with a right checksum that this one
//!   cannot read. Rows that no part of this version knows are kept.
//! * **[`Medium`]** is all that there is to implement: [`Memory`] here, for a simulated disk with torn writes, and the
//!   directory of a real one in `bruit`. The code that the lab's crashes prove is the code that an agent starts with.
//!
//! Why not a library: every engine that was measured costs more than this whole crate, for data that is larger than
//! memory, which ours never is; and a corrupt file makes some of them panic.

mod compact;
mod index;
mod load;
mod log_entry;
mod medium;
mod scan;
mod table;

pub use log_entry::{FORMAT, Later, MAGIC, MAX_RECORD, check};
pub use medium::{Medium, Memory, Which};
pub use table::{Damage, Rows, SHORT, Table};
