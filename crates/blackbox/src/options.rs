//! The command line.

use crate::selection::{Feature, Selection};
use crate::{plan, sandbox};
use clap::builder::PossibleValuesParser;
use clap::error::ErrorKind;
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use std::path::PathBuf;
use std::time::Duration;

const EXIT_CODES: &str = "Exit codes: 0 no violation, 1 a rule was violated, 2 wrong usage, 69 \
                          the machine lacks a tool or a kernel feature, 70 the harness failed.";

/// The role of this process.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Mode {
    /// Started by the user: runs rounds in sandboxes.
    Campaign,
    /// Inside a sandbox: tries the kernel features that rounds need.
    Probe,
    /// Inside a sandbox: tries a power cut.
    ProbePowerCut,
    /// Inside a sandbox: runs one round.
    Round,
}

#[derive(Clone, Debug)]
pub(crate) struct Options {
    pub(crate) mode: Mode,
    pub(crate) bruit: PathBuf,
    pub(crate) seed: u64,
    pub(crate) selection: Selection,
    /// Set if the machine cannot simulate power cuts.
    pub(crate) skip_power_cuts: bool,
    /// The time after which no further episode starts.
    pub(crate) duration: Option<Duration>,
    pub(crate) rounds: Option<u64>,
    pub(crate) jobs: u64,
    pub(crate) keep_going: bool,
    pub(crate) out: PathBuf,
}

impl Options {
    /// Reads the arguments of this process, and exits if they are invalid.
    pub(crate) fn parse() -> Options {
        let mut matches = command().get_matches();
        let mode = match matches.get_one::<String>("sandboxed").map(String::as_str) {
            Some("probe") => Mode::Probe,
            Some("probe-power-cut") => Mode::ProbePowerCut,
            Some(_) => Mode::Round,
            None => Mode::Campaign,
        };
        let selection = selection(&matches);
        if selection.has_mirrors()
            && (selection.workloads.len() > 1
                || selection.upgrade_from.is_some()
                || selection.without_udp)
        {
            let message = "the workload `mirrors` runs alone; omit the others, --upgrade-from and \
                           --without-udp";
            command().error(ErrorKind::ArgumentConflict, message).exit();
        }
        if !selection.episodes.is_empty() && plan::usable_episodes(&selection).is_empty() {
            let message = "none of the selected episodes applies to the selected workloads; add \
                           the workload that they test";
            command().error(ErrorKind::ArgumentConflict, message).exit();
        }
        Options {
            mode,
            selection,
            skip_power_cuts: matches.get_flag("skip-power-cuts"),
            bruit: matches.remove_one("bruit").expect("required"),
            seed: matches.remove_one("seed").expect("has a default"),
            duration: matches.remove_one("for"),
            rounds: matches.remove_one("rounds"),
            jobs: matches.remove_one("jobs").expect("has a default"),
            keep_going: matches.get_flag("keep-going"),
            out: matches.remove_one("out").expect("has a default"),
        }
    }
}

fn selection(matches: &ArgMatches) -> Selection {
    let is_selected = |option, name: &str| {
        matches.get_many::<String>(option).is_none_or(|mut names| names.any(|n| n == name))
    };
    let mut selection = Selection::all();
    if matches.contains_id("workloads") {
        selection.workloads.push(Feature::Mirrors);
    }
    selection.workloads.retain(|feature| is_selected("workloads", feature.name()));
    selection.episodes.retain(|name| is_selected("episodes", name));
    selection.upgrade_from = matches.get_one("upgrade-from").cloned();
    selection.without_udp = matches.get_flag("without-udp");
    selection
}

fn command() -> Command {
    let option = |name: &'static str, value: &'static str, help: &'static str| {
        Arg::new(name).long(name).value_name(value).help(help)
    };
    let positive = || value_parser!(u64).range(1..);
    Command::new("bruit-blackbox")
        .about(
            "Runs real bruit agents under seeded faults and checks what clients saw against the \
             manual",
        )
        .after_help(EXIT_CODES)
        .args([
            option("bruit", "PATH", "The binary to test").required(true).value_parser(binary),
            option("upgrade-from", "PATH", "Begin each round with an upgrade from this binary")
                .required_if_eq("episodes", plan::UPGRADE)
                .value_parser(binary),
            Arg::new("without-udp")
                .long("without-udp")
                .help("Block all UDP, and run the agents with `--transport tcp`")
                .action(ArgAction::SetTrue)
                .conflicts_with("upgrade-from"),
            option("seed", "N|random", "The seed of the first round; later rounds count up")
                .default_value("random")
                .value_parser(seed),
            option("workloads", "NAME,...", "Run only these workloads")
                .value_delimiter(',')
                .value_parser(PossibleValuesParser::new(
                    Feature::ALL.into_iter().chain([Feature::Mirrors]).map(Feature::name),
                )),
            option("episodes", "NAME,...", "Run only these kinds of episode")
                .value_delimiter(',')
                .value_parser(PossibleValuesParser::new(
                    plan::episode_names().chain([plan::UPGRADE]),
                )),
            option("for", "TIME", "Start no episode after this time, such as 2m")
                .value_parser(humantime::parse_duration),
            option("rounds", "N", "Run at most this many rounds [default: 1 without --for]")
                .value_parser(positive()),
            option("jobs", "N", "Rounds that run at the same time")
                .default_value("1")
                .value_parser(positive()),
            option("out", "DIR", "Where failed rounds are saved")
                .default_value("target/blackbox")
                .value_parser(path),
            Arg::new("keep-going")
                .long("keep-going")
                .action(ArgAction::SetTrue)
                .help("Continue after a failed round"),
            Arg::new("sandboxed")
                .long("sandboxed")
                .value_parser(["probe", "probe-power-cut", "round"])
                .hide(true),
            Arg::new("skip-power-cuts")
                .long("skip-power-cuts")
                .action(ArgAction::SetTrue)
                .hide(true),
        ])
}

fn seed(text: &str) -> Result<u64, String> {
    match text {
        "random" => Ok(fastrand::u64(..1_000_000_000)),
        number => number.parse().map_err(|_| "expected a non-negative integer or `random`".into()),
    }
}

fn path(text: &str) -> Result<PathBuf, String> {
    let path = std::fs::canonicalize(text)
        .or_else(|_| std::path::absolute(text))
        .map_err(|error| error.to_string())?;
    match sandbox::PRIVATE_DIRS.iter().find(|dir| path.starts_with(dir)) {
        Some(dir) => Err(format!("{dir} is hidden inside the sandbox; use a path outside it")),
        None => Ok(path),
    }
}

fn binary(text: &str) -> Result<PathBuf, String> {
    let path = path(text)?;
    if path.is_file() { Ok(path) } else { Err("no such file; build it with `cargo build`".into()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn select(arguments: &[String]) -> Selection {
        let program = std::env::current_exe().unwrap().display().to_string();
        selection(&command().get_matches_from(
            [program.clone(), format!("--bruit={program}")].iter().chain(arguments),
        ))
    }

    #[test]
    fn a_selection_survives_the_replay_command() {
        assert_eq!(select(&[]), Selection::all());
        assert!(Selection::all().arguments().is_empty());
        let some = select(&["--workloads=state,kv".into(), "--episodes=pause,crash".into()]);
        assert_eq!(
            some,
            Selection {
                workloads: vec![Feature::Kv, Feature::State],
                episodes: vec!["crash", "pause"],
                upgrade_from: None,
                without_udp: false,
            }
        );
        assert_eq!(select(&some.arguments()), some);
        let mirrors = select(&["--workloads=mirrors".into()]);
        assert_eq!(mirrors.workloads, [Feature::Mirrors]);
        assert_eq!(select(&mirrors.arguments()), mirrors);
    }

    #[test]
    fn an_upgrade_survives_the_replay_command() {
        let previous = format!("--upgrade-from={}", std::env::current_exe().unwrap().display());
        for episodes in ["upgrade", "upgrade,crash", "crash"] {
            let selection = select(&[previous.clone(), format!("--episodes={episodes}")]);
            assert!(selection.upgrade_from.is_some());
            assert_eq!(select(&selection.arguments()), selection);
        }
    }
}
