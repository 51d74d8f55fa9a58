//! Integration tests of `bruit-lab`.

mod epidemics;
mod group;
mod multicast;
mod sealed;
