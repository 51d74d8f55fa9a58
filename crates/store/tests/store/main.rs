//! Integration tests of `bruit-store`.

mod compaction;
mod table;
