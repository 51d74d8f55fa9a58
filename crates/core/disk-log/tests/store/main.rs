//! Integration tests of `bruit-store`.

mod compaction;
#[path = "../../../../bruit/tests/bruit/effort.rs"]
mod effort;
mod full;
mod recovery;
mod table;
