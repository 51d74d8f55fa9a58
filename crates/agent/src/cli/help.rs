//! Adjusts clap's help: groups the commands and the agent's options by task, and hides global
//! options where they have no effect.

use clap::{Arg, ArgAction, Command};

/// The heading and the commands of each group, in display order. The summaries come from the
/// commands' own definitions.
const GROUPS: &[(&str, &[&str])] = &[
    (
        "Agent commands",
        &["agent", "wait", "info", "health", "reload", "log", "config", "keys", "tokens"],
    ),
    ("Membership commands", &["members", "peers", "init", "join", "leave", "force-leave", "tags"]),
    ("Data commands", &["kv", "state", "event", "agg", "counter", "ring", "service"]),
    ("Automation commands", &["watch", "handle", "query"]),
    (
        "Troubleshooting commands",
        &["monitor", "why", "ping", "reachability", "history", "decode", "observe"],
    ),
    ("Simulation and benchmark commands", &["demo", "lab", "bench"]),
    ("Other commands", &["version", "completion", "man", "help"]),
];

/// The heading and the long flags of each group of the agent's options, in display order.
const AGENT_OPTIONS: &[(&str, &[&str])] = &[
    ("First cluster", &["node", "bind", "join", "data-dir", "key-file", "http", "tag", "config"]),
    ("Start and stop", &["bootstrap", "bootstrap-expect", "leave-within"]),
    ("Network", &["advertise", "transport", "label", "profile", "membership"]),
    ("Failure detection", &["pause-tolerance", "outage-tolerance", "state-detector"]),
    (
        "Security",
        &["encrypt", "tls-cert", "tls-key", "http-auth", "handler-socket", "handler-scope"],
    ),
    (
        "Events and data",
        &["events-spread", "events-max-rate", "events-max-payload", "multicast", "kv-max"],
    ),
    ("Counters", &["counters", "counters-max"]),
    ("Hash ring", &["ring", "ring-crash", "forward", "upstream", "key-header"]),
    (
        "Services and DNS",
        &[
            "services-dir",
            "check-network",
            "dns",
            "dns-domain",
            "dns-ttl",
            "dns-max-addresses",
            "dns-prefer-zone",
        ],
    ),
    ("Consul API", &["consul", "consul-datacenter", "consul-host-name", "consul-trusted-network"]),
    ("Logs and metrics", &["log", "log-format", "metrics"]),
    ("Other options", &["output", "help"]),
];

/// The summary of `help`, which has no definition to read it from: clap adds that command only
/// while it parses.
const HELP_SUMMARY: &str = "Print the help of a command";

const FIRST_STEPS: &str = if cfg!(feature = "lab") {
    "To see a cluster at work, run `bruit demo`.\nTo start your own, run `bruit agent`, then \
     `bruit members` in another terminal."
} else {
    "To start a cluster, run `bruit agent`, then `bruit members` in another terminal."
};

/// The commands that never connect to an agent.
const LOCAL: &[&str] = &[
    "agent",
    "config validate",
    "keys generate",
    "tokens",
    "decode",
    "observe",
    "demo",
    "lab",
    "bench",
    "version",
    "completion",
    "man",
];

/// Hides the options for connecting to an agent from the commands that never do. They are still
/// accepted there.
pub(super) fn hide_unused_options(root: Command) -> Command {
    let is_for_connecting = |option: &&Arg| option.is_global_set() && option.get_id() != "output";
    let options: Vec<Arg> = root.get_arguments().filter(is_for_connecting).cloned().collect();
    root.mut_subcommands(|command| hide_below("", command, &options))
}

fn hide_below(parent: &str, command: Command, options: &[Arg]) -> Command {
    let path = format!("{parent}{}", command.get_name());
    if LOCAL.contains(&path.as_str()) {
        // A command's own definition replaces the inherited one, also for its subcommands.
        return command.args(options.iter().map(|option| option.clone().hide(true)));
    }
    command.mut_subcommands(|child| hide_below(&format!("{path} "), child, options))
}

/// Applies [`AGENT_OPTIONS`] to the commands that take the agent's settings.
pub(super) fn group_agent_options(root: Command) -> Command {
    // Clap lists options without a heading first, so these two need a definition of their own.
    let output = root.get_arguments().find(|option| option.get_id() == "output").cloned();
    let help = Arg::new("help")
        .short('h')
        .long("help")
        .action(ArgAction::Help)
        .help("Print a summary with -h, and the full help with --help");
    let group =
        |command: Command| add_headings(command.disable_help_flag(true).args(&output).arg(&help));
    root.mut_subcommands(|command| match command.get_name() {
        "agent" => group(command),
        "config" => command.mut_subcommands(group),
        _ => command,
    })
}

fn add_headings(mut command: Command) -> Command {
    for (heading, flags) in AGENT_OPTIONS {
        for (position, flag) in flags.iter().enumerate() {
            let option = command.get_arguments().find(|option| option.get_long() == Some(flag));
            let id = option.expect("a flag of the agent").get_id().clone();
            // This also moves the option to the end, which puts the headings in order.
            command =
                command.mut_arg(id, |option| option.help_heading(*heading).display_order(position));
        }
    }
    command
}

/// Replaces the list of commands in the help of `root` with [`GROUPS`].
pub(super) fn grouped(root: Command) -> Command {
    let header = root.get_styles().get_header();
    let literal = root.get_styles().get_literal();
    let width = GROUPS
        .iter()
        .flat_map(|(_, names)| *names)
        .map(|name| name.len())
        .max()
        .unwrap_or_default();
    let mut template =
        format!("{{about-with-newline}}\n{FIRST_STEPS}\n\n{{usage-heading}} {{usage}}\n");
    for (heading, names) in GROUPS {
        template += &format!("\n{header}{heading}:{header:#}\n");
        for name in *names {
            let about = root.find_subcommand(name).and_then(Command::get_about);
            let summary = about.map_or_else(|| HELP_SUMMARY.into(), ToString::to_string);
            template += &format!("  {literal}{name:width$}{literal:#}  {summary}\n");
        }
    }
    template += &format!("\n{header}Options:{header:#}\n{{options}}{{after-help}}");
    root.help_template(template)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Cli;
    use clap::CommandFactory;

    #[test]
    fn every_visible_command_is_in_exactly_one_group() {
        let mut root = Cli::command();
        root.build();
        let mut visible: Vec<&str> = root
            .get_subcommands()
            .filter(|one| !one.is_hide_set())
            .map(Command::get_name)
            .collect();
        let mut listed: Vec<&str> =
            GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
        visible.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, visible);
    }

    #[test]
    fn every_command_has_one_line_that_fits_80_columns() {
        let help = grouped(Cli::command()).render_help().to_string();
        for command in Cli::command().get_subcommands() {
            let (name, summary) =
                (command.get_name(), command.get_about().expect("a summary").to_string());
            let line =
                help.lines().find(|line| line.starts_with(&format!("  {name} "))).expect(name);
            assert!(line.ends_with(&summary) && line.len() <= 80, "{line}");
        }
    }
}
