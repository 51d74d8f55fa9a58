//! The command line.

mod aggregate;
mod bench;
mod kv;
mod lab;
mod ring;

use bruit::Membership;
use bruit_daemon::settings::{AgentOptions, Dissemination};
use bruit_lab::experiment::Share;
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum};
use std::path::PathBuf;
use std::time::Duration;

pub(crate) use aggregate::{AggregateCommand, FilterOptions, QueryOptions};
pub(crate) use bench::{
    AggregateOptions, Bench, BenchAgentOptions, BenchEventsOptions, ClusterOptions, KvBenchOptions, LabOptions, LabProtocol,
    OverlayBenchOptions, RingBenchOptions, StateDetector, StateOptions,
};
pub(crate) use kv::{AckOptions, KvCommand, WriteOptions};
pub(crate) use lab::{
    ArticleOptions, CheckOptions, CompareOptions, Compared, Detector, DetectorOptions, Lab, LabRun, PaperOptions, Papers,
    ReplayOptions, ReportOptions, RunOptions, RunStateOptions, ServeOptions, SweepOptions,
};
pub(crate) use ring::RingCommand;

/// A gossip system: who is in a cluster, who has failed, events for every member, and data that all share.
#[derive(Debug, Parser)]
#[command(name = "bruit", version, max_term_width = 100, after_help = EXITS)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
    /// How to print results.
    #[arg(short, long, global = true, value_enum, default_value_t = Output::Text)]
    pub(crate) output: Output,
    /// Which agent to talk to: its name, its socket's path, or its --http address as host:port or a URL. The default is
    /// BRUIT_AGENT, or else the only agent on this machine.
    #[arg(long, global = true, value_name = "NAME|PATH|URL")]
    pub(crate) agent: Option<String>,
}

const EXITS: &str = "Exit codes: 0 ok, 1 failed, 2 wrong usage, 3 no agent reached, 4 denied, 5 partial, 6 not found, 7 conflict, \
                     8 timeout, 78 a file or a setting that cannot be used.";

/// What `-o` says.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Output {
    /// For people.
    Text,
    /// For programs: one value, or one a line if the command has several results.
    Json,
    /// For programs: one object a line, also of a list.
    Jsonl,
}

impl Output {
    /// For commands that print a line for each thing anyway.
    pub(crate) fn lines(self) -> Format {
        if self == Output::Text { Format::Text } else { Format::Json }
    }
}

/// How a command prints that prints lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    /// For people.
    Text,
    /// For programs: one object a line.
    Json,
}

/// What was typed. A negative number is a value wherever there is one: no flag is a digit.
pub(crate) fn parse() -> Cli {
    let matches = with_numbers(Cli::command()).try_get_matches().unwrap_or_else(|error| {
        if error.use_stderr() {
            error.exit();
        }
        // The help or the version. `exit` would ignore a failure to print them.
        crate::output::checked(error.print());
        std::process::exit(0)
    });
    Cli::from_arg_matches(&matches).unwrap_or_else(|e| e.exit())
}

fn with_numbers(command: clap::Command) -> clap::Command {
    let takes = |arg: clap::Arg| {
        let value = arg.get_action().takes_values();
        arg.allow_negative_numbers(value)
    };
    command.mut_args(takes).mut_subcommands(with_numbers)
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a node as a process, until it is told to leave.
    Agent(Box<AgentOptions>),
    #[command(flatten)]
    Client(Client),
    /// Read and write the database: small data that is whole on every node, such as configuration. The latest write holds.
    #[command(subcommand)]
    Kv(KvCommand),
    /// Check the settings of an agent, or show them.
    #[command(subcommand)]
    Config(Config),
    /// Make a key for the cluster, or list the ids of its keys.
    #[command(subcommand)]
    Keys(Keys),
    /// Watch a cluster of real nodes in one process: on a page and a live table, or a line for each scene in a pipe.
    Demo(DemoOptions),
    /// Measure how fast a cluster is and what it costs.
    #[command(subcommand)]
    Bench(Bench),
    /// Print what captured packets say, message by message.
    Decode(DecodeOptions),
    /// Simulate protocols and complete nodes in virtual time, under faults.
    #[command(subcommand)]
    Lab(Lab),
    /// Print the version.
    Version,
    /// Print a completion script.
    Completion {
        /// For which shell.
        shell: clap_complete::Shell,
    },
    /// Print the manual page, or write one for each command into a folder.
    Man {
        /// The folder.
        #[arg(long, value_name = "DIR")]
        dir: Option<PathBuf>,
    },
}

/// Commands to a running agent.
#[derive(Debug, Subcommand)]
pub(crate) enum Client {
    /// List the members: name, status, address and tags.
    Members {
        /// Only this one.
        name: Option<String>,
        /// Only those of this status: alive, suspect, dead or left.
        #[arg(long, conflicts_with = "name")]
        status: Option<String>,
    },
    /// List the neighbours of an agent that does not know everybody, who else it knows, and how many there are in all. Exits 7 if it
    /// knows all members.
    Peers,
    /// Join a cluster through some of its members.
    Join {
        /// `host:port` of each; the port is 7946 unless given.
        #[arg(required = true)]
        addresses: Vec<String>,
    },
    /// Hand key-value data over, leave the cluster and end the agent. Exits 5, and the agent keeps running, if no other replica
    /// confirms the data.
    Leave {
        /// Leave without handing data over. Writes that only this agent has may be lost.
        #[arg(long)]
        force: bool,
    },
    /// Declare a failed member to have left. Exits 7 if it answers.
    ForceLeave {
        /// Its name.
        name: String,
        /// Forget it, too.
        #[arg(long)]
        prune: bool,
        /// Even if it answers; one that lives comes back by itself.
        #[arg(long)]
        force: bool,
    },
    /// Show the agent's tags, or change them.
    Tags {
        /// Set a tag: `key=value`.
        #[arg(long, value_name = "K=V")]
        set: Vec<String>,
        /// Remove a tag.
        #[arg(long, value_name = "K")]
        delete: Vec<String>,
    },
    /// Show the agent itself: name, version, addresses, uptime.
    Info,
    /// Send an event to all members or to a group, or list recent events. Exits 5 if not all have it in time.
    #[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
    Event {
        #[command(subcommand)]
        of: Option<EventCommand>,
        #[command(flatten)]
        say: EventOptions,
    },
    /// Read and write endpoint state: keys that each node publishes, and keys that all share.
    #[command(subcommand)]
    State(StateCommand),
    /// Numbers that each node says, such as its load, and what all of them add up to.
    #[command(subcommand, name = "agg")]
    Aggregate(AggregateCommand),
    /// Who owns a key: the agents that share the ring, and who joins and leaves it.
    #[command(subcommand)]
    Ring(RingCommand),
    /// Show why a member is alive, suspect, dead or left: who suspected it, who confirmed, what the agent's own probe tried, phi
    /// and the agent's own health then, and how it ended.
    Why {
        /// Its name.
        node: String,
    },
    /// Print joins, failures and events as they happen, until interrupted.
    Monitor,
    /// Show whether the agent is well. Exits 1 if not.
    Health,
    /// Ping a member directly. Exits 8 if it is silent.
    Ping {
        /// Its name.
        name: String,
    },
    /// Ping every live member directly, and name the silent ones. Exits 5 if there are any.
    Reachability,
    /// Show the ids of the keys that the agent uses.
    #[command(skip)]
    Keys,
    /// Show the settings that the agent runs with.
    #[command(skip)]
    Config {
        /// With where each comes from.
        origin: bool,
    },
    /// Apply changed settings to the running agent, all or none, as SIGHUP does.
    Reload,
    /// List the joins, leaves and force-leaves that operators asked for: who and when, the same on all agents.
    History,
    /// Show the agent's log level, or change it until the agent restarts or its setting changes.
    Log {
        /// error, warn, info, debug, trace or off.
        filter: Option<String>,
    },
}

/// Something to say.
#[derive(Args, Debug)]
pub(crate) struct EventOptions {
    /// The event's name.
    #[arg(required = true)]
    pub(crate) name: Option<String>,
    /// The payload; `-` reads it from standard input. Behind `--` it may begin with a dash; a negative number may anyway.
    pub(crate) payload: Option<String>,
    /// Only to members with this tag; of several, all must match. `*` stands for anything.
    #[arg(long = "tag", value_name = "K=GLOB")]
    pub(crate) tags: Vec<String>,
    /// Only to members with such names. `*` stands for anything, `?` for one character.
    #[arg(long, value_name = "GLOB")]
    pub(crate) node: Option<String>,
    /// Wait until this many of the addressed members have it: all, a number, or a share as in 90%.
    #[arg(long, value_name = "all|N|P%")]
    pub(crate) wait: Option<bruit::Share>,
    /// How long to wait at most.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = humantime::parse_duration, requires = "wait")]
    pub(crate) timeout: Duration,
}

/// What was said.
#[derive(Debug, Subcommand)]
pub(crate) enum EventCommand {
    /// List recent events, and the agent's state for each: S susceptible (it lacks the event), I infective (it still passes copies
    /// on), R removed (it has stopped).
    Ls {
        /// Draw who got the event from whom, of this event or of the newest. Asks all members.
        #[arg(long, value_name = "ID", num_args = 0..=1)]
        tree: Option<Option<String>>,
    },
}

/// What to do with endpoint state. A key is the agent's own, or with a namespace the whole cluster's.
#[derive(Debug, Subcommand)]
pub(crate) enum StateCommand {
    /// Set a key that the agent publishes, or one that all share.
    Set {
        /// `load`, or `bucket/n_val` for all.
        #[arg(value_name = "[NS/]KEY")]
        key: String,
        /// The value. Behind `--` it may begin with a dash; a negative number may anyway.
        value: String,
    },
    /// Remove keys, on all nodes. Exits 6 if there is no such key, 7 if another agent wrote it and must remove it first.
    Rm {
        /// `load`, or `bucket/n_val` of all.
        #[arg(value_name = "[NS/]KEY", required = true)]
        keys: Vec<String>,
    },
    /// Print the value of a key. Exits 6 if there is none.
    Get {
        /// `load`, or `bucket/n_val` of all.
        #[arg(value_name = "[NS/]KEY")]
        key: String,
        /// The node that publishes it. The agent itself unless given.
        #[arg(long, value_name = "NAME")]
        node: Option<String>,
    },
    /// List every node with its keys. A shared key stands at the node that wrote it last.
    Ls {
        /// Only this one.
        node: Option<String>,
        /// List phi of each node instead, beside the verdict of SWIM. Exits 7 if there are no heartbeats.
        #[arg(long)]
        phi: bool,
    },
    /// Replace a namespace that went bad: forget what others wrote in it, and take it back from them at a limited rate. Values
    /// that break their schema are not taken. Exits 6 if nobody has written in it, 8 if nothing comes any more.
    Reset {
        /// The namespace, as in `bucket` of `bucket/n_val`.
        #[arg(value_name = "NS")]
        namespace: String,
        /// Confirm it: the namespace is forgotten here first, and comes back from the peers.
        #[arg(long, required = true)]
        from_peers: bool,
    },
    /// Print each change of a key, until interrupted.
    Watch,
    /// Show the last exchange that the agent began: SYN, ACK and ACK2, as node:generation:version.
    Trace,
}

/// What to do with keys. Their bytes are in files alone; what is shown are their ids.
#[derive(Debug, Subcommand)]
pub(crate) enum Keys {
    /// Make a key: printed, or written to a new file that only its owner can read.
    Generate {
        /// The file, which must not exist.
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
    },
    /// List the ids of a file's keys, or of those that the agent uses: the first seals, all open.
    Ls {
        /// The file. The agent is asked unless given.
        file: Option<PathBuf>,
    },
}

/// What to do with settings.
#[derive(Debug, Subcommand)]
pub(crate) enum Config {
    /// Report every fault at once; exits 78 if there is one.
    Validate(Box<AgentOptions>),
    /// Print the settings as a file would say them: those that an agent would run with or, with `--agent` and no settings
    /// given, those that it runs with.
    Show {
        /// Say where each comes from, too.
        #[arg(long)]
        origin: bool,
        #[command(flatten)]
        options: Box<AgentOptions>,
    },
}

/// Whom a node of the demo knows.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum DemoMembership {
    Full,
    Partial,
}

impl From<DemoMembership> for Membership {
    fn from(known: DemoMembership) -> Membership {
        match known {
            DemoMembership::Full => Membership::Full,
            DemoMembership::Partial => Membership::Partial,
        }
    }
}

#[derive(Args, Debug)]
pub(crate) struct DemoOptions {
    /// How many nodes.
    #[arg(long, default_value_t = 24, value_parser = clap::value_parser!(u16).range(3..=256))]
    pub(crate) nodes: u16,
    /// Play the scenes, print a line for each, and exit with 1 if one misses its bound.
    #[arg(long)]
    pub(crate) script: bool,
    /// No scenes: just nodes to play with.
    #[arg(long, conflicts_with = "script")]
    pub(crate) play: bool,
    /// Serve the page here, a free port of 127.0.0.1 unless given. Without a terminal there is no page unless this is given;
    /// then the demo stays up until it is interrupted.
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "script")]
    pub(crate) http: Option<String>,
    /// How events travel.
    #[arg(long, value_enum, default_value = "backlog")]
    pub(crate) spread: Dissemination,
    /// Whom each node knows: everybody, or some neighbours.
    #[arg(long, value_enum, default_value = "full")]
    pub(crate) membership: DemoMembership,
    /// The nodes share a hash ring, and the page shows how its slots move.
    #[arg(long, conflicts_with = "membership")]
    pub(crate) ring: bool,
    /// The first node's port; the others take the next ones. Free ports unless given.
    #[arg(long)]
    pub(crate) port: Option<u16>,
}

#[derive(Args, Debug)]
pub(crate) struct DecodeOptions {
    /// A pcap or pcapng file, or lines of hex, a datagram each; `-` is standard input.
    #[arg(default_value = "-")]
    pub(crate) file: PathBuf,
    /// The file of the cluster's keys, to open what is sealed. Without it is shown what stands in the open.
    #[arg(long, value_name = "FILE")]
    pub(crate) key_file: Option<PathBuf>,
    /// The cluster's label.
    #[arg(long, default_value = "")]
    pub(crate) label: String,
    /// A receiver's session, in hexadecimal: what was sealed for it is opened. Sessions that send in the capture are known.
    #[arg(long, value_name = "HEX", value_parser = hex_u64)]
    pub(crate) session: Vec<u64>,
    /// A node's name: its id is shown by it. Names that are said in the capture are known.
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
    u64::from_str_radix(text, 16).map_err(|_| "give up to sixteen hexadecimal digits".into())
}

fn seed(text: &str) -> Result<u64, String> {
    if text == "random" {
        // Short enough to type again.
        return getrandom::u32().map(u64::from).map_err(|e| e.to_string());
    }
    text.parse().map_err(|_| "give a number, or `random`".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_sound() {
        Cli::command().debug_assert();
    }

    /// What is typed after `bruit` is understood, or not.
    fn check(typed: &str, fine: bool) {
        let words = std::iter::once("bruit").chain(typed.split(' '));
        let parsed = with_numbers(Cli::command()).try_get_matches_from(words).and_then(|m| Cli::from_arg_matches(&m));
        assert_eq!(parsed.is_ok(), fine, "{typed}: {parsed:?}");
    }

    #[test]
    fn a_negative_number_is_a_value_and_a_slip_of_the_pen_is_not() {
        for typed in [
            "state set t -5",
            "agg set t -5",
            "agg set t -.5e-3 -o json",
            "agg set t -o json -- -5",
            "state set t -0.5 --agent a",
            "state set -o json t -5",
        ] {
            check(typed, true);
        }
        for typed in
            ["event temperature -5", "event t -7 --tag k=-1", "tags --set k=-5", "state set t -- -x", "event t -- --loud"]
        {
            check(typed, true);
        }
        ["state set t --agnet a", "event deploy --wiat", "event deploy -x"].into_iter().for_each(|typed| check(typed, false));
    }

    #[test]
    fn percentages_become_parts_per_million() {
        assert_eq!(percent("5"), Ok(Ppm(50_000)));
        assert_eq!(percent("0.5%"), Ok(Ppm(5_000)));
        assert!(percent("101").is_err() && percent("-1").is_err() && percent("x").is_err());
    }
}
