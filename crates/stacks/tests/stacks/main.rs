//! Integration tests of `bruit-stacks`.

mod beside;
mod carrier;
mod core;
mod full;
mod guest;
mod near;
mod shared;
mod state;
mod view;
