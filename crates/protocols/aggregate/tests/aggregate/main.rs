//! Integration tests of `bruit-aggregate`.

mod averaging;
mod bursts;
mod common;
mod conformance;
mod one_off;
mod standing;
