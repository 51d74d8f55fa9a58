//! Real Serf and Consul agents.

use crate::debian::run;
use crate::machine::{Agent, Machine};
use crate::share;
use crate::wait::{self, poll};
use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Stdio};

/// A running agent, killed with SIGKILL on drop.
pub(super) struct Peer {
    /// Its gossip address.
    pub(super) address: String,
    /// Creates a command of its own command line that is directed at it.
    client: Box<dyn Fn() -> Command>,
    log: String,
    _process: Agent,
}

impl Peer {
    /// Starts Serf on loopback.
    pub(super) fn serf(machine: &Machine, name: &str, args: &[&str]) -> Peer {
        Peer::serf_with(machine, name, share::address(), args, || Command::new("serf"))
    }

    /// Starts Serf at `address` through `program`, which may enter a network namespace.
    pub(super) fn serf_with(
        machine: &Machine,
        name: &str,
        address: String,
        args: &[&str],
        program: impl Fn() -> Command + 'static,
    ) -> Peer {
        let rpc = share::address();
        let mut agent = program();
        agent.args(["agent", "-node", name, "-bind", &address, "-rpc-addr", &rpc]).args(args);
        let client = move || {
            let mut command = program();
            command.env("SERF_RPC_ADDR", &rpc);
            command
        };
        Peer::spawn(machine, name, address, &mut agent, Box::new(client))
    }

    /// Starts Consul on loopback, with only its gossip, RPC and HTTP ports open.
    pub(super) fn consul(machine: &Machine, program: &Path, name: &str, args: &[&str]) -> Peer {
        let [gossip, rpc, http] = [(); 3].map(|()| share::port());
        let ports = format!(
            "ports {{ serf_lan = {gossip}, server = {rpc}, http = {http}, serf_wan = -1, dns = \
             -1, grpc = -1 }}"
        );
        let program = program.to_owned();
        let client = move || {
            let mut command = Command::new(&program);
            command
                .env("CONSUL_HTTP_ADDR", format!("127.0.0.1:{http}"))
                .env("CHECKPOINT_DISABLE", "1");
            command
        };
        let mut agent = client();
        agent.args([
            "agent",
            "-node",
            name,
            "-bind",
            "127.0.0.1",
            "-data-dir",
            &machine.path(name),
            "-hcl",
            &ports,
        ]);
        agent.args(["-hcl", "disable_update_check = true"]).args(args);
        Peer::spawn(machine, name, format!("127.0.0.1:{gossip}"), &mut agent, Box::new(client))
    }

    fn spawn(
        machine: &Machine,
        name: &str,
        address: String,
        agent: &mut Command,
        client: Box<dyn Fn() -> Command>,
    ) -> Peer {
        let log = machine.path(&format!("{name}.log"));
        let file = File::create(&log).expect("a file");
        agent.stdin(Stdio::null()).stdout(file.try_clone().expect("a file")).stderr(file);
        let peer = Peer {
            address,
            client,
            log,
            _process: Agent::of(agent.spawn().expect("the agent starts")),
        };
        peer.wait_for_log("agent running!");
        wait::until("the agent answers its command line", || peer.try_run(&["members"]).is_ok());
        peer
    }

    pub(super) fn try_run(&self, args: &[&str]) -> Result<String, String> {
        run((self.client)().args(args))
    }

    #[track_caller]
    pub(super) fn run(&self, args: &[&str]) -> String {
        self.try_run(args).unwrap()
    }

    /// Returns the name, address and status of each member that `members` lists, sorted.
    pub(super) fn members(&self) -> Vec<String> {
        let table = self.run(&["members"]);
        let rows = table.lines().filter(|row| !row.starts_with("Node "));
        let mut rows: Vec<String> =
            rows.map(|row| row.split_whitespace().take(3).collect::<Vec<_>>().join(" ")).collect();
        rows.sort();
        rows
    }

    fn log(&self) -> String {
        fs::read_to_string(&self.log).expect("a log")
    }

    #[track_caller]
    pub(super) fn wait_for_log(&self, text: &str) {
        poll(text, || self.log(), |log| log.contains(text));
    }

    /// Returns the warnings and errors of the gossip layers. A node logs them before it closes the
    /// connection that caused them.
    pub(super) fn warnings(&self) -> Vec<String> {
        let has = |line: &str, words: [&str; 2]| words.iter().any(|word| line.contains(word));
        let is_warning =
            |line: &&str| has(line, ["[WARN", "[ERR"]) && has(line, ["memberlist", "serf"]);
        self.log().lines().filter(is_warning).map(str::to_owned).collect()
    }
}
