//! Measures a rate limit in Redis or Valkey: a script of `INCR` and `EXPIRE`, without pipelining.

use super::counters::{KEYS, cpu_per_call, key};
use super::servers::Servers;
use anyhow::{Result, ensure};
use bruit_lab::bench::Sample;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::Instant;

const SCRIPT: &str = "local count = redis.call('INCR', KEYS[1]) \
                      if count == 1 then redis.call('EXPIRE', KEYS[1], ARGV[1]) end return count";

pub(super) struct Client {
    stream: BufReader<TcpStream>,
    script: String,
}

impl Client {
    pub(super) async fn connect(address: SocketAddr) -> Result<Client> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let mut client = Client { stream: BufReader::new(stream), script: String::new() };
        // The reply is the length of the script's hash, and then the hash.
        client.stream.write_all(command(&["SCRIPT", "LOAD", SCRIPT]).as_bytes()).await?;
        client.read_line().await?;
        client.script = client.read_line().await?;
        Ok(client)
    }

    async fn take(&mut self, call: u64) -> Result<()> {
        let command = command(&["EVALSHA", &self.script, "1", &key(call), "3600"]);
        self.stream.write_all(command.as_bytes()).await?;
        self.read_line().await.map(drop)
    }

    async fn read_line(&mut self) -> Result<String> {
        let mut line = String::new();
        self.stream.read_line(&mut line).await?;
        ensure!(!line.is_empty() && !line.starts_with('-'), "Redis has answered {line:?}");
        Ok(line.trim_end().into())
    }
}

fn command(words: &[&str]) -> String {
    let encoded = words.iter().map(|word| format!("${}\r\n{word}\r\n", word.len()));
    format!("*{}\r\n{}", words.len(), String::from_iter(encoded))
}

/// Returns the figures under the names of bruit's. Redis has one interface, so two are the same.
pub(super) async fn measure(program: &Path, span: Duration) -> Result<Sample> {
    let servers = Servers::redis(program).await?;
    let mut sample = Sample::default();
    let mut client = Client::connect(servers.address).await?;
    let start = Instant::now();
    let mut calls = 0;
    while calls == 0 || start.elapsed() < span {
        client.take(calls % KEYS).await?;
        calls += 1;
    }
    sample.record("library_call_ns", start.elapsed().as_nanos() as f64 / calls as f64);

    let connect = async || Client::connect(servers.address).await;
    let cpu = cpu_per_call(servers.processes.id(0), span, connect, Client::take).await?;
    sample.record("library_admission_cpu_us", cpu);
    sample.record("http_admission_cpu_us", cpu);
    Ok(sample)
}
