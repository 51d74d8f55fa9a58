//! The command-line interface. Clap turns the doc comments on commands and arguments into their help.

mod aggregate;
mod bench;
mod handle;
mod help;
mod kv;
mod lab;
mod members;
mod query;
mod ring;
mod wait;
mod watch;

use bruit::Membership;
use bruit_daemon::settings::{AgentOptions, Dissemination};
use bruit_lab::experiment::Share;
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum};
use std::path::PathBuf;
use std::time::Duration;

pub(crate) use aggregate::{AggregateCommand, FilterOptions, QueryOptions};
pub(crate) use bench::{
    AggregateOptions, Bench, BenchAgentOptions, BenchEventsOptions, ClusterOptions, KvBenchOptions, LabOptions, LabProtocol,
    NetworkOptions, OverlayBenchOptions, QueryBenchOptions, RequestsOptions, RingBenchOptions, ScaleOptions, SerfOptions,
    StackOptions, StateDetector, StateOptions,
};
pub(crate) use handle::{EventFilter, HandleOptions, MAX_QUEUE, MemberEvent};
pub(crate) use kv::{AckOptions, KvCommand, WriteOptions};
pub(crate) use lab::{
    ArticleOptions, CheckOptions, CompareOptions, Compared, Detector, DetectorOptions, Environment, Lab, LabRun, PaperOptions,
    Papers, ReplayOptions, ReportOptions, RunOptions, RunStateOptions, ServeOptions, SweepOptions,
};
pub(crate) use members::MemberFilter;
pub(crate) use query::QueryCommand;
pub(crate) use ring::RingCommand;
pub(crate) use wait::{WaitOptions, positive_duration};
pub(crate) use watch::{WatchCommand, WatchOptions};

/// Gossip-based cluster membership, failure detection, events and replicated data.
#[derive(Debug, Parser)]
#[command(name = "bruit", version, max_term_width = 100, after_help = EXIT_CODES)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
    /// The output format.
    #[arg(short, long, global = true, value_enum, default_value_t = Output::Text)]
    pub(crate) output: Output,
    /// The agent to connect to.
    ///
    /// Give its name, the path of its socket, or its --http address as host:port or a URL. The default is BRUIT_AGENT, or else
    /// the only agent on this machine.
    #[arg(long, global = true, value_name = "NAME|PATH|URL")]
    pub(crate) agent: Option<String>,
}

const EXIT_CODES: &str = "\
Exit codes:
  0  success              3  agent unreachable    6  not found    78  unusable file or setting
  1  failure              4  permission denied    7  conflict
  2  invalid usage        5  partial result       8  timeout";

/// The value of `--output`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Output {
    /// Human-readable text.
    Text,
    /// One JSON value, or one per line if the command has several results.
    Json,
    /// One JSON object per line, even for lists.
    Jsonl,
}

impl Output {
    /// Returns the format for commands that print one result per line, for which `json` and `jsonl` are the same.
    pub(crate) fn lines(self) -> Format {
        if self == Output::Text { Format::Text } else { Format::Json }
    }
}

/// The output format of a line-oriented command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    Json,
}

/// Parses the command line, or exits. Negative numbers are accepted as values, which is unambiguous because no flag is a digit.
pub(crate) fn parse() -> Cli {
    let matches = allow_negative_values(help::grouped(Cli::command())).try_get_matches().unwrap_or_else(|error| {
        if error.use_stderr() {
            error.exit();
        }
        // This is the help or the version. `exit` would ignore a failure to print it.
        crate::output::checked(error.print());
        std::process::exit(0)
    });
    Cli::from_arg_matches(&matches).unwrap_or_else(|e| e.exit())
}

fn allow_negative_values(command: clap::Command) -> clap::Command {
    let takes = |arg: clap::Arg| {
        let value = arg.get_action().takes_values();
        arg.allow_negative_numbers(value)
    };
    command.mut_args(takes).mut_subcommands(allow_negative_values)
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run an agent.
    ///
    /// The agent runs one cluster node and serves the other commands on a Unix socket. It runs until `bruit leave` or a signal
    /// stops it. Exits 78 if a setting is invalid.
    Agent(Box<AgentOptions>),
    #[command(flatten)]
    Client(Client),
    /// Read and write the replicated key-value store.
    ///
    /// The store is meant for small data such as configuration. It is fully replicated on every node and eventually consistent:
    /// the last write wins.
    #[command(subcommand)]
    Kv(KvCommand),
    Query(QueryCommand),
    /// Wait until the agent is ready, or until other conditions hold.
    ///
    /// Polls the agent until all the given conditions hold in its view of the cluster. Without a condition, waits until the agent
    /// is ready. It keeps waiting while the agent is not running, starting or not responding.
    ///
    /// Exits 8 on timeout, and reports each unmet condition with its last observed state. An error that waiting cannot fix ends
    /// the command immediately: 2 for invalid usage, 4 if permission is denied, 7 if the agent does not run the feature.
    Wait(WaitOptions),
    /// Run a command whenever members, keys or the ring change.
    ///
    /// The command gets a complete JSON snapshot on standard input: once at the start, and then whenever the snapshot has
    /// changed. Runs never overlap, and a failed run is retried. While the agent is down or not synced, the command does not run.
    #[command(subcommand)]
    Watch(WatchCommand),
    /// Validate or show an agent's settings.
    #[command(subcommand)]
    Config(Config),
    /// Generate or list encryption keys.
    #[command(subcommand)]
    Keys(Keys),
    Handle(HandleOptions),
    /// Run a demo cluster in one process.
    ///
    /// Starts real nodes on loopback and plays a series of scenes. On a terminal it shows a live table and serves a web page.
    /// Otherwise it prints one line per scene.
    Demo(DemoOptions),
    /// Run benchmarks.
    #[command(subcommand)]
    Bench(Bench),
    /// Decode captured packets.
    ///
    /// Prints the messages in each datagram. Exits 78 if the input is unreadable or malformed.
    Decode(DecodeOptions),
    /// Run protocols in the deterministic simulator.
    ///
    /// Simulates single protocols or complete nodes in virtual time, with injected faults.
    #[command(subcommand)]
    Lab(Lab),
    /// Print the version.
    Version,
    /// Print a shell completion script.
    Completion {
        /// The shell.
        shell: clap_complete::Shell,
    },
    /// Print or write the manual pages.
    Man {
        /// Write one page per command into this directory, instead of printing the main page.
        #[arg(long, value_name = "DIR")]
        dir: Option<PathBuf>,
    },
}

/// Commands that are sent to a running agent.
#[derive(Debug, Subcommand)]
pub(crate) enum Client {
    /// List cluster members.
    ///
    /// Shows each member's name, status, address and tags. With partial membership, only the agent's neighbours are listed.
    Members {
        /// Show only this member. Exits 6 if it is unknown.
        #[arg(conflicts_with = "MemberFilter")]
        name: Option<String>,
        /// Show only members with this status: alive, suspect, dead or left.
        #[arg(long, conflicts_with = "name")]
        status: Option<String>,
        #[command(flatten)]
        filter: MemberFilter,
    },
    /// Show the agent's partial view of the cluster.
    ///
    /// Lists the agent's neighbours (active view) and reserve peers (passive view), and estimates the cluster size. Exits 7 if
    /// the agent uses full membership.
    Peers,
    /// Join a cluster through existing members.
    Join {
        /// The members' addresses, as `host:port`. The default port is 7946.
        #[arg(required = true)]
        addresses: Vec<String>,
    },
    /// Leave the cluster gracefully and stop the agent.
    ///
    /// The agent first hands its key-value data over to another replica. If no replica confirms the data, the command exits 5 and
    /// the agent keeps running.
    Leave {
        /// Leave without handing data over. Writes that only this agent has may be lost.
        #[arg(long)]
        force: bool,
    },
    /// Mark a failed member as left.
    ///
    /// Exits 7 if the member still responds.
    ForceLeave {
        /// The member's name.
        name: String,
        /// Also remove it from the member list.
        #[arg(long)]
        prune: bool,
        /// Proceed even if the member responds. A running member rejoins automatically.
        #[arg(long)]
        force: bool,
    },
    /// Show or change the agent's tags.
    Tags {
        /// Set a tag: `key=value`.
        #[arg(long, value_name = "K=V")]
        set: Vec<String>,
        /// Remove a tag.
        #[arg(long, value_name = "K")]
        delete: Vec<String>,
    },
    /// Show the agent's name, version, addresses and uptime.
    Info,
    /// Broadcast an event, or list recent events.
    ///
    /// Sends the event to all members, or to those selected by --tag and --node. With --wait, exits 5 if too few members receive
    /// it in time, and 6 if no member matches.
    #[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
    Event {
        #[command(subcommand)]
        subcommand: Option<EventCommand>,
        #[command(flatten)]
        options: EventOptions,
    },
    /// Read and write endpoint state.
    ///
    /// Endpoint state has per-node keys, which only their node writes, and shared keys in namespaces, which any node can write.
    #[command(subcommand)]
    State(StateCommand),
    /// Set gauges and aggregate them across the cluster.
    ///
    /// A gauge is a named number that a node publishes, such as its load.
    #[command(subcommand, name = "agg")]
    Aggregate(AggregateCommand),
    /// Look up key owners and manage the hash ring.
    ///
    /// The ring assigns keys to agents by consistent hashing. Only agents started with `--ring` take part.
    #[command(subcommand)]
    Ring(RingCommand),
    /// Explain why a member is alive, suspect, dead or left.
    ///
    /// Shows the latest suspicion of the member: which nodes raised and confirmed it, the steps of this agent's own probe, phi
    /// and the local health score at the time, and the outcome.
    Why {
        /// The member's name.
        node: String,
    },
    /// Stream membership changes and events.
    ///
    /// Runs until interrupted. Exits 3 if the agent stops.
    Monitor {
        /// Save the position in this file, and resume from it at the next start, even if the agent has restarted.
        #[arg(long, value_name = "FILE")]
        cursor: Option<PathBuf>,
    },
    /// Show the agent's health checks.
    ///
    /// Exits 1 if the agent is unhealthy.
    Health,
    /// Ping a member directly.
    ///
    /// Exits 8 if the member does not respond.
    Ping {
        /// The member's name.
        name: String,
    },
    /// Ping every live member directly.
    ///
    /// Lists the members that do not respond, and exits 5 if there are any.
    Reachability,
    /// `keys ls` without a file: lists the ids of the agent's keys.
    #[command(skip)]
    Keys,
    /// `config show --agent`: shows the running agent's settings.
    #[command(skip)]
    Config {
        /// Whether to show the source of each setting.
        origin: bool,
    },
    /// Reload the agent's settings.
    ///
    /// Applies either all changed settings or none, like SIGHUP. Exits 78 if a setting is invalid.
    Reload,
    /// List the joins and leaves that operators requested.
    ///
    /// Shows the time and origin of each join, leave and force-leave. The history is replicated to all agents.
    History,
    /// Show or change the agent's log level.
    ///
    /// A change lasts until the agent restarts or its log setting changes.
    Log {
        /// The new level: error, warn, info, debug, trace or off.
        filter: Option<String>,
    },
}

/// The arguments for sending an event.
#[derive(Args, Debug)]
pub(crate) struct EventOptions {
    /// The event's name.
    #[arg(required = true)]
    pub(crate) name: Option<String>,
    /// The payload, or `-` to read it from standard input. Put `--` before a payload that starts with a dash, unless it is a
    /// negative number.
    pub(crate) payload: Option<String>,
    /// Send only to members with this tag. If repeated, all must match. `*` matches any text.
    #[arg(long = "tag", value_name = "K=GLOB")]
    pub(crate) tags: Vec<String>,
    /// Send only to members whose name matches. `*` matches any text, `?` one character.
    #[arg(long, value_name = "GLOB")]
    pub(crate) node: Option<String>,
    /// Wait until this many of the addressed members have received the event: all, a number, or a percentage such as 90%.
    #[arg(long, value_name = "all|N|P%")]
    pub(crate) wait: Option<bruit::Coverage>,
    /// The timeout for --wait.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = humantime::parse_duration, requires = "wait")]
    pub(crate) timeout: Duration,
}

/// The subcommands of `bruit event`.
#[derive(Debug, Subcommand)]
pub(crate) enum EventCommand {
    /// List recent events.
    ///
    /// The STATE column shows the agent's state for each event: S for susceptible (not received), I for infective (still being
    /// forwarded), R for removed (no longer forwarded).
    Ls {
        /// Draw the dissemination tree of this event, or of the newest one. This queries all members.
        #[arg(long, value_name = "ID", num_args = 0..=1)]
        tree: Option<Option<String>>,
    },
}

/// The subcommands of `bruit state`. A key without a namespace belongs to the agent; a key with one is shared by the cluster.
#[derive(Debug, Subcommand)]
pub(crate) enum StateCommand {
    /// Set one of the agent's keys, or a shared key.
    Set {
        /// A key of this agent, such as `load`, or a shared key with its namespace, such as `bucket/n_val`.
        #[arg(value_name = "[NS/]KEY")]
        key: String,
        /// The value. Put `--` before a value that starts with a dash, unless it is a negative number.
        value: String,
    },
    /// Remove keys from all nodes.
    ///
    /// Exits 6 if a key does not exist, and 7 if another agent wrote it and must remove it first.
    Rm {
        /// Keys of this agent, such as `load`, or shared keys with their namespace, such as `bucket/n_val`.
        #[arg(value_name = "[NS/]KEY", required = true)]
        keys: Vec<String>,
    },
    /// Print the value of a key.
    ///
    /// Exits 6 if the key does not exist.
    Get {
        /// A node's key, such as `load`, or a shared key with its namespace, such as `bucket/n_val`.
        #[arg(value_name = "[NS/]KEY", value_parser = NonEmptyStringValueParser::new())]
        key: String,
        /// The node that publishes the key. The default is the agent.
        #[arg(long, value_name = "NAME")]
        node: Option<String>,
    },
    /// List every node's keys.
    ///
    /// A shared key is listed under the node that wrote it last.
    Ls {
        /// Show only this node.
        node: Option<String>,
        /// Show each node's phi and SWIM status instead. Exits 7 if heartbeats are disabled.
        #[arg(long)]
        phi: bool,
    },
    /// Rebuild a corrupted namespace from peers.
    ///
    /// Discards the local copy of what other nodes wrote in the namespace, and fetches it again at a limited rate. Values that
    /// violate their schema are rejected. Exits 6 if the namespace has no writers, and 8 if the transfer stalls.
    Reset {
        /// The namespace, such as `bucket` for the key `bucket/n_val`.
        #[arg(value_name = "NS")]
        namespace: String,
        /// Confirm that the local copy is discarded before it is fetched from peers.
        #[arg(long, required = true)]
        from_peers: bool,
    },
    /// Stream changes to keys until interrupted.
    Watch,
    /// Show the last gossip exchange that the agent initiated.
    ///
    /// Prints the SYN, ACK and ACK2 messages, with digests as node:generation:version.
    Trace,
}

/// The subcommands of `bruit keys`. Keys are listed by id, never by their secret bytes.
#[derive(Debug, Subcommand)]
pub(crate) enum Keys {
    /// Generate an encryption key.
    ///
    /// Prints the key, or writes it to a new file that only its owner can read.
    Generate {
        /// The file to create. It must not exist.
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
    },
    /// List the ids of the keys in a file, or of the agent's keys.
    ///
    /// The first key encrypts; any key can decrypt.
    Ls {
        /// The key file. Without it, the running agent is queried.
        file: Option<PathBuf>,
    },
}

/// The subcommands of `bruit config`.
#[derive(Debug, Subcommand)]
pub(crate) enum Config {
    /// Check the settings without starting an agent.
    ///
    /// Reports all errors at once, and exits 78 if there are any.
    Validate(Box<AgentOptions>),
    /// Print the effective settings in configuration file format.
    ///
    /// Shows the settings that an agent would start with. With `--agent` and no other settings, shows those of the running agent.
    Show {
        /// Also show the source of each setting.
        #[arg(long)]
        origin: bool,
        #[command(flatten)]
        options: Box<AgentOptions>,
    },
}

/// The membership mode of the demo's nodes.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum DemoMembership {
    Full,
    Partial,
}

impl From<DemoMembership> for Membership {
    fn from(mode: DemoMembership) -> Membership {
        match mode {
            DemoMembership::Full => Membership::Full,
            DemoMembership::Partial => Membership::Partial,
        }
    }
}

#[derive(Args, Debug)]
pub(crate) struct DemoOptions {
    /// The number of nodes.
    #[arg(long, default_value_t = 24, value_parser = clap::value_parser!(u16).range(3..=256))]
    pub(crate) nodes: u16,
    /// Play the scenes and print one line for each. Exits 1 if a scene exceeds its time limit.
    #[arg(long)]
    pub(crate) script: bool,
    /// Skip the scenes and start in interactive mode.
    #[arg(long, conflicts_with = "script")]
    pub(crate) play: bool,
    /// The address of the web page. On a terminal, the default is a free port on 127.0.0.1. Without a terminal, the page is
    /// served only if this is given, and the demo then runs until interrupted.
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "script")]
    pub(crate) http: Option<String>,
    /// The dissemination protocol for events.
    #[arg(long, value_enum, default_value = "backlog")]
    pub(crate) spread: Dissemination,
    /// Whether each node tracks all members or only a few neighbours.
    #[arg(long, value_enum, default_value = "full")]
    pub(crate) membership: DemoMembership,
    /// Enable the hash ring. The page shows how its slots move.
    #[arg(long, conflicts_with = "membership")]
    pub(crate) ring: bool,
    /// The first node's port. The other nodes use the following ports. By default, free ports are chosen.
    #[arg(long)]
    pub(crate) port: Option<u16>,
}

#[derive(Args, Debug)]
pub(crate) struct DecodeOptions {
    /// A pcap or pcapng file, or text with one datagram per line in hex. `-` reads standard input.
    #[arg(default_value = "-")]
    pub(crate) file: PathBuf,
    /// The cluster's key file, for decryption. Without it, only the headers of encrypted packets are shown.
    #[arg(long, value_name = "FILE")]
    pub(crate) key_file: Option<PathBuf>,
    /// The cluster's label.
    #[arg(long, default_value = "")]
    pub(crate) label: String,
    /// A receiver's session id in hex, to decrypt packets sent to it. Sessions that send in the capture are found automatically.
    #[arg(long, value_name = "HEX", value_parser = hex_u64)]
    pub(crate) session: Vec<u64>,
    /// A node name to show in place of its id. Names that occur in the capture are found automatically.
    #[arg(long, value_name = "NAME")]
    pub(crate) node: Vec<String>,
}

/// Parts per million.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ppm(pub(crate) u32);

pub(crate) fn percent(text: &str) -> Result<Ppm, String> {
    text.parse().map(|Share(ppm)| Ppm(ppm))
}

fn hex_u64(text: &str) -> Result<u64, String> {
    u64::from_str_radix(text, 16).map_err(|_| "expected up to 16 hexadecimal digits".into())
}

fn seed(text: &str) -> Result<u64, String> {
    if text == "random" {
        // 32 bits keep the seed short enough to retype.
        return getrandom::u32().map(u64::from).map_err(|e| e.to_string());
    }
    text.parse().map_err(|_| "expected a number or `random`".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_definition_is_valid() {
        Cli::command().debug_assert();
    }

    /// Asserts whether the arguments in `line` are accepted.
    fn check(line: &str, accepted: bool) {
        let words = std::iter::once("bruit").chain(line.split(' '));
        let parsed = allow_negative_values(Cli::command()).try_get_matches_from(words).and_then(|m| Cli::from_arg_matches(&m));
        assert_eq!(parsed.is_ok(), accepted, "{line}: {parsed:?}");
    }

    #[test]
    fn negative_numbers_are_values_but_mistyped_flags_are_not() {
        for line in [
            "state set t -5",
            "agg set t -5",
            "agg set t -.5e-3 -o json",
            "agg set t -o json -- -5",
            "state set t -0.5 --agent a",
            "state set -o json t -5",
        ] {
            check(line, true);
        }
        for line in ["event temperature -5", "event t -7 --tag k=-1", "tags --set k=-5", "state set t -- -x", "event t -- --loud"]
        {
            check(line, true);
        }
        ["state set t --agnet a", "event deploy --wiat", "event deploy -x"].into_iter().for_each(|line| check(line, false));
    }

    #[test]
    fn percentages_become_parts_per_million() {
        assert_eq!(percent("5"), Ok(Ppm(50_000)));
        assert_eq!(percent("0.5%"), Ok(Ppm(5_000)));
        assert!(percent("101").is_err() && percent("-1").is_err() && percent("x").is_err());
    }
}
