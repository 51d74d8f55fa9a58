//! The command-line interface. Clap turns the doc comments on commands and arguments into their
//! help.

mod aggregate;
mod counter;
mod credentials;
mod decode;
mod event;
mod guess;
mod handle;
mod help;
mod keys;
mod kv;
mod members;
mod observe;
mod query;
mod ring;
mod service;
mod state;
mod tokens;
mod wait;
mod watch;

#[cfg(not(feature = "lab"))]
use crate::without_lab::Simulation;
#[cfg(feature = "lab")]
use bruit_commands::Simulation;
use bruit_daemon::settings::AgentOptions;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum};
use std::ffi::OsString;
use std::path::PathBuf;

pub(crate) use aggregate::{AggregateCommand, FilterOptions, QueryOptions};
pub(crate) use bruit_terminal::output::Format;
pub(crate) use counter::CounterCommand;
pub(crate) use credentials::CredentialOptions;
pub(crate) use decode::DecodeOptions;
pub(crate) use event::{EventCommand, EventOptions};
pub(crate) use handle::{EventFilter, HandleOptions, MAX_QUEUE, MemberEvent};
pub(crate) use keys::{Keys, RotateOptions};
pub(crate) use kv::{
    AckOptions, Conversions, KvCommand, MirrorOptions, PurgeOptions, WriteOptions,
};
pub(crate) use members::MemberFilter;
pub(crate) use observe::{CassandraOptions, ObserveOptions, SerfPoolOptions, Target};
pub(crate) use query::QueryCommand;
pub(crate) use ring::RingCommand;
pub(crate) use service::{
    AddOptions, DrainTarget, ReportTarget, ScriptOptions, ServiceCommand, ServiceListOptions,
    ServiceSelection,
};
pub(crate) use state::StateCommand;
pub(crate) use tokens::Tokens;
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
    /// Give its name, the path of its socket, or its --http address as host:port or a URL. The
    /// default is BRUIT_AGENT, or else the only agent on this machine.
    #[arg(long, global = true, value_name = "NAME|PATH|URL")]
    pub(crate) agent: Option<String>,
    #[command(flatten)]
    pub(crate) credentials: CredentialOptions,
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
    /// Returns the format for commands that print one result per line, for which `json` and `jsonl`
    /// are the same.
    pub(crate) fn lines(self) -> Format {
        if self == Output::Text { Format::Text } else { Format::Json }
    }
}

/// Returns the definition of the command line, for parsing, completion and the manual pages.
pub(crate) fn command() -> clap::Command {
    help::group_agent_options(help::hide_unused_options(Cli::command()))
}

/// Parses the command line, or exits.
pub(crate) fn parse() -> Cli {
    let root = Cli::command();
    let mut words: Vec<OsString> = std::env::args_os().collect();
    guess::resolve_command(&root, &mut words);
    // Preparing the help takes twice as long as parsing, so a valid command skips it.
    let matches = root.try_get_matches_from(&words).unwrap_or_else(|_| parse_with_help(words));
    Cli::from_arg_matches(&matches).unwrap_or_else(|e| e.exit())
}

/// Parses the command line, or exits with the help or an error. Negative numbers are accepted as
/// values, which is unambiguous because no flag is a digit.
fn parse_with_help(mut words: Vec<OsString>) -> clap::ArgMatches {
    let mut root = allow_negative_values(help::grouped(command()));
    root.try_get_matches_from_mut(&words).unwrap_or_else(|mut error| {
        if error.use_stderr() {
            guess::suggest_synonym(guess::resolve_command(&root, &mut words), &mut error);
            let message = error.to_string();
            let redacted = bruit_daemon::settings::redact(&message);
            if redacted != message {
                eprintln!("{}", redacted.trim_end());
                std::process::exit(error.exit_code());
            }
            error.exit();
        }
        // This is the help or the version. `exit` would ignore a failure to print it.
        crate::output::checked(error.print());
        std::process::exit(0)
    })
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
    /// The agent runs one cluster node and serves the other commands on a Unix socket. It runs
    /// until `bruit leave` or a signal stops it. Exits 78 if a setting is invalid.
    Agent(Box<AgentOptions>),
    #[command(flatten)]
    Client(Client),
    /// Read and write the replicated key-value store.
    ///
    /// The store is meant for small data such as configuration. It is fully replicated on every
    /// node and eventually consistent: the last write wins.
    #[command(subcommand)]
    Kv(KvCommand),
    /// Count against rate limits and quotas that the agents share.
    ///
    /// Each agent decides from its own copy of the counts, which lacks what others have admitted a
    /// moment ago. Only agents started with `--counters true` take part.
    #[command(subcommand)]
    Counter(CounterCommand),
    Query(QueryCommand),
    /// Wait until the agent is ready, or until other conditions hold.
    ///
    /// Polls the agent until all the given conditions hold in its view of the cluster. Without a
    /// condition, waits until the agent is ready. It keeps waiting while the agent is not running,
    /// starting or not responding.
    ///
    /// Exits 8 on timeout, and reports each unmet condition with its last observed state. An error
    /// that waiting cannot fix ends the command immediately: 2 for invalid usage, 4 if permission
    /// is denied, 7 if the agent does not run the feature.
    Wait(WaitOptions),
    /// Run a command when members, services, keys or the ring change.
    ///
    /// The command gets a complete JSON snapshot on standard input: once at the start, and then
    /// whenever the snapshot has changed. Runs never overlap, and a failed run is retried. If the
    /// agent is stopped or not synced, the command does not run.
    #[command(subcommand)]
    Watch(WatchCommand),
    /// Validate or show an agent's settings.
    #[command(subcommand)]
    Config(Config),
    /// Generate, list or rotate encryption keys.
    #[command(subcommand)]
    Keys(Keys),
    /// Generate tokens for the HTTP API.
    #[command(subcommand)]
    Tokens(Tokens),
    Handle(HandleOptions),
    /// Decode captured packets.
    ///
    /// Prints the messages in each datagram. Exits 78 if the input is unreadable or malformed.
    Decode(DecodeOptions),
    Observe(Box<ObserveOptions>),
    #[command(flatten)]
    Simulation(Simulation),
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
    /// Shows each member's name, status, address and tags. With partial membership, only the
    /// agent's neighbours are listed.
    Members {
        /// Show only this member. Exits 6 if it is unknown.
        #[arg(conflicts_with = "MemberFilter")]
        name: Option<String>,
        /// Show only members with this status: alive, suspect, dead or left.
        #[arg(long, conflicts_with = "name")]
        status: Option<String>,
        /// Show every member that has failed and was not removed, however long ago.
        ///
        /// These members stop key rotations, purges and the leave of the last replica.
        #[arg(long, conflicts_with_all = ["name", "status"])]
        missing: bool,
        /// Show the last round-trip time to each member, and its age.
        ///
        /// The samples come from the failure detector's probes, so this sends no packets.
        /// `bruit reachability` measures all members again.
        #[arg(long)]
        rtt: bool,
        #[command(flatten)]
        filter: MemberFilter,
    },
    /// Show the agent's partial view of the cluster.
    ///
    /// Lists the agent's neighbours (active view) and reserve peers (passive view), and estimates
    /// the cluster size. Exits 7 if the agent uses full membership.
    Peers,
    /// Create a new cluster.
    ///
    /// Run this once, on one agent, at the first start of a cluster with `bootstrap = "manual"`.
    /// The other agents then join it. Never run it from a script that runs at every start.
    ///
    /// The agent asks all its seeds first. Exits 7 and changes nothing if it or a seed belongs to a
    /// cluster, or if a seed is silent.
    Init {
        /// Proceed even if seeds are silent or do not resolve.
        #[arg(long)]
        force: bool,
    },
    /// Join a cluster through existing members.
    Join {
        /// The members' addresses, as `host:port`. The default port is 7946.
        #[arg(required = true)]
        addresses: Vec<String>,
    },
    /// Leave the cluster gracefully and stop the agent.
    ///
    /// The agent first hands its key-value data and its events over. If no other node confirms
    /// them, the command exits 5 and the agent keeps running.
    Leave {
        /// Leave without a handover. Writes and events that only this agent has may be lost.
        #[arg(long)]
        force: bool,
        #[arg(hide = true, value_parser = refuse_member)]
        member: Option<String>,
    },
    /// Mark a dead member as left.
    ///
    /// Exits 7 if the member still responds.
    ForceLeave {
        /// The member's name.
        #[arg(required_unless_present_any = ["dead", "left"])]
        name: Option<String>,
        /// Mark every dead member as left. An agent that has lost its members for good then carries
        /// on without them.
        #[arg(long, conflicts_with = "name")]
        dead: bool,
        /// Prune every member that has left, so that none of them stops a key rotation.
        #[arg(long, conflicts_with_all = ["name", "dead", "force"])]
        left: bool,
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
    /// Show the agent's name, version, cluster, addresses and uptime.
    Info,
    /// Broadcast an event, or list recent events.
    ///
    /// Sends the event to all members, or to those selected by --tag and --node. With --wait, exits
    /// 5 if too few members receive it in time, and 6 if no member matches.
    #[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
    Event {
        #[command(subcommand)]
        subcommand: Option<EventCommand>,
        #[command(flatten)]
        options: EventOptions,
    },
    /// Read and write endpoint state.
    ///
    /// Endpoint state has per-node keys, which only their node writes, and shared keys in
    /// namespaces, which any node can write.
    #[command(subcommand)]
    State(StateCommand),
    /// Set gauges and aggregate them across the cluster.
    ///
    /// A gauge is a named number that a node publishes, such as its load.
    #[command(subcommand, name = "agg")]
    Aggregate(AggregateCommand),
    /// Look up key owners and manage the hash ring.
    ///
    /// The ring assigns keys to agents by consistent hashing. Only agents started with `--ring`
    /// take part.
    #[command(subcommand)]
    Ring(RingCommand),
    /// Register services and find their passing instances.
    ///
    /// Each agent checks its own instances, and every agent has the catalog of the whole cluster.
    #[command(subcommand)]
    Service(ServiceCommand),
    /// Explain why a member is alive, suspect, dead or left.
    ///
    /// Shows the latest suspicion of the member: which nodes raised and confirmed it, the steps of
    /// this agent's own probe, phi and the local health score at the time, and the outcome.
    Why {
        /// The member's name.
        node: String,
    },
    /// Stream membership changes and events.
    ///
    /// Runs until interrupted. Exits 3 if the agent stops.
    Monitor {
        /// Save the position in this file, and resume from it at the next start, even if the agent
        /// has restarted.
        #[arg(long, value_name = "FILE")]
        cursor: Option<PathBuf>,
    },
    /// Show what is wrong with the agent and its cluster.
    ///
    /// Exits 1 if the agent is unhealthy.
    #[command(alias = "status")]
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
    /// Shows the time and origin of each join, leave and force-leave. The history is replicated to
    /// all agents.
    History,
    /// Show or change the agent's log level.
    ///
    /// A change lasts until the agent restarts or its log setting changes.
    Log {
        /// The new level: error, warn, info, debug, trace or off.
        filter: Option<String>,
    },
}

fn refuse_member(name: &str) -> Result<String, String> {
    Err(format!(
        "`leave` takes no name; `bruit leave --agent {name}` stops that agent, and `bruit \
         force-leave {name}` removes a dead member"
    ))
}

/// The subcommands of `bruit config`.
#[derive(Debug, Subcommand)]
pub(crate) enum Config {
    /// Check the settings without starting an agent.
    ///
    /// Reports up to 20 errors at once, and exits 78 if there are any.
    Validate(Box<AgentOptions>),
    /// Print the effective settings in configuration file format.
    ///
    /// Shows the settings that an agent would start with. With `--agent` and no other settings,
    /// shows those of the running agent.
    Show {
        /// Also show the source of each setting.
        #[arg(long)]
        origin: bool,
        #[command(flatten)]
        options: Box<AgentOptions>,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_definition_is_valid() {
        command().debug_assert();
    }

    /// Asserts whether the arguments in `line` are accepted.
    fn check(line: &str, accepted: bool) {
        let words = std::iter::once("bruit").chain(line.split(' '));
        let parsed = allow_negative_values(command())
            .try_get_matches_from(words)
            .and_then(|m| Cli::from_arg_matches(&m));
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
        for line in [
            "event temperature -5",
            "event t -7 --tag k=-1",
            "tags --set k=-5",
            "state set t -- -x",
            "event t -- --loud",
        ] {
            check(line, true);
        }
        ["state set t --agnet a", "event deploy --wiat", "event deploy -x"]
            .into_iter()
            .for_each(|line| check(line, false));
    }
}
