//! Integration tests of `bruit-store`.

mod compaction;
mod full;
mod recovery;
mod table;
