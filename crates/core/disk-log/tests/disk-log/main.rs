//! Integration tests of `bruit-disk-log`.

mod compaction;
#[path = "../../../../bruit/tests/bruit/effort.rs"]
mod effort;
mod full;
mod recovery;
mod table;
mod unflushed;
