//! The binary as people run it: agents, signals, the command line, the pages and the manual.
//!
//! All tests run at the same time. [`wait`] has the deadlines, [`share`] the ports, and [`debian`] the external programs.
#![cfg(unix)]

mod aggregate;
mod browser;
mod commands;
mod contracts;
mod debian;
mod decode;
mod demo;
mod disk;
mod events;
mod forward;
mod forward_http;
mod house;
mod http;
mod interface;
mod kubernetes;
mod kv;
mod kv_faults;
mod kv_http;
mod kv_import;
mod kv_sync;
mod life;
mod machine;
mod manager;
mod manners;
mod metrics;
mod namespaces;
mod network_faults;
mod pages;
mod partial;
mod partition;
mod permissions;
mod phi;
#[path = "../../../bruit/tests/bruit/programs.rs"]
mod programs;
mod reload;
mod restart;
mod ring;
mod schema;
mod sealed;
mod settings;
mod share;
mod slow;
mod snapshots;
mod state;
mod storage;
mod streams;
mod swarm;
mod sweep;
mod tags;
mod terminal;
mod wait;
mod wait_command;
