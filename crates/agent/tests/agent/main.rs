//! End-to-end tests of the binary: agents, signals, the command line, the web pages and the manual.
//!
//! All tests run at the same time. [`wait`] has the deadlines, [`share`] the ports, and [`debian`]
//! the external programs.
//!
//! They need Linux: they read `/proc`, use all of 127.0.0.0/8, and run programs of util-linux.
#![cfg(target_os = "linux")]

mod access;
mod advertise;
mod aggregate;
mod api;
mod bench;
mod browser;
mod cluster;
mod commands;
mod compose;
mod conda;
mod consul;
mod contracts;
mod counters;
mod debian;
mod decode;
mod demo;
mod disk;
mod dns;
#[path = "../../../bruit/tests/bruit/effort.rs"]
mod effort;
mod encryption;
mod events;
mod finding_cluster;
mod forward;
mod forward_http;
mod generated_client;
mod guesses;
mod handle;
mod http;
mod identity;
mod incidents;
mod kubernetes;
mod kv;
mod kv_faults;
mod kv_http;
mod kv_import;
mod kv_mirror;
mod kv_purge;
mod kv_sync;
mod lab_memory;
mod layouts;
mod left_out;
mod lifecycle;
mod logs;
mod machine;
mod metrics;
mod metrics_listener;
mod monitoring;
mod name_server;
mod namespaces;
mod network_faults;
mod nginx;
mod observe;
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
mod readers;
mod reload;
mod repository;
mod restart;
mod ring;
mod rotation;
mod rtt;
mod schema;
mod services;
mod settings;
mod share;
mod signals;
mod snapshots;
mod stalls;
mod state;
mod storage;
mod stored_data;
mod streams;
mod swarm;
mod sweep;
mod systemd;
mod tags;
mod terminal;
mod transport;
mod wait;
mod wait_command;
mod watch;
