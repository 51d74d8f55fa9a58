//! Integration tests of `bruit-node`.

mod group;
mod hostile;
mod mismatches;
mod packets;
mod sealed;
mod streams;
mod world;
