//! Integration tests of `bruit-swim`.

mod alone;
mod cases;
mod cluster;
mod common;
mod join;
mod keep;
mod laws;
mod papers;
mod pings;
