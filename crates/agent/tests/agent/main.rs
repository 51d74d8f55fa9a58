//! End-to-end tests of the binary: agents, signals, the command line, the web pages and the manual.
//!
//! All tests run at the same time. [`wait`] has the deadlines, [`share`] the ports, and [`debian`] the external programs.
#![cfg(unix)]

mod aggregate;
mod api;
mod bench;
mod browser;
mod commands;
mod compose;
mod contracts;
mod debian;
mod decode;
mod demo;
mod disk;
mod encryption;
mod events;
mod forward;
mod forward_http;
mod handle;
mod house;
mod http;
mod kubernetes;
mod kv;
mod kv_faults;
mod kv_http;
mod kv_import;
mod kv_sync;
mod lab_memory;
mod lifecycle;
mod machine;
mod metrics;
mod metrics_listener;
mod monitoring;
mod namespaces;
mod network_faults;
mod outages;
mod package;
mod pages;
mod partial;
mod partition;
mod permissions;
mod phi;
#[path = "../../../bruit/tests/bruit/programs.rs"]
mod programs;
mod query;
mod reload;
mod restart;
mod ring;
mod rtt;
mod schema;
mod settings;
mod share;
mod signals;
mod snapshots;
mod stalls;
mod state;
mod storage;
mod streams;
mod swarm;
mod sweep;
mod systemd;
mod tags;
mod terminal;
mod wait;
mod wait_command;
mod watch;
