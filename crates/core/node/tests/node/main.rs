//! Integration tests of `bruit-node`.

mod encryption;
mod group;
mod links;
mod mismatches;
mod packets;
mod robustness;
mod streams;
mod world;
