//! The command line.

use crate::sandbox;
use clap::{Arg, ArgAction, Command, value_parser};
use std::path::PathBuf;
use std::time::Duration;

const EXIT_CODES: &str = "Exit codes: 0 no violation, 1 a rule was violated, 2 wrong usage, 69 the machine lacks a tool or a \
                          kernel feature, 70 the harness failed.";

/// The role of this process.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Mode {
    /// Started by the user: runs rounds in sandboxes.
    Campaign,
    /// Inside a sandbox: tries the kernel features that rounds need.
    Probe,
    /// Inside a sandbox: runs one round.
    Round,
}

#[derive(Debug)]
pub(crate) struct Options {
    pub(crate) mode: Mode,
    pub(crate) bruit: PathBuf,
    pub(crate) seed: u64,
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
            Some(_) => Mode::Round,
            None => Mode::Campaign,
        };
        Options {
            mode,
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

fn command() -> Command {
    let option =
        |name: &'static str, value: &'static str, help: &'static str| Arg::new(name).long(name).value_name(value).help(help);
    let positive = || value_parser!(u64).range(1..);
    Command::new("bruit-blackbox")
        .about("Runs real bruit agents under seeded faults and checks what clients saw against the manual")
        .after_help(EXIT_CODES)
        .args([
            option("bruit", "PATH", "The binary to test").required(true).value_parser(binary),
            option("seed", "N|random", "The seed of the first round; later rounds count up")
                .default_value("random")
                .value_parser(seed),
            option("for", "TIME", "Start no episode after this time, such as 2m").value_parser(humantime::parse_duration),
            option("rounds", "N", "Run at most this many rounds [default: 1 without --for]").value_parser(positive()),
            option("jobs", "N", "Rounds that run at the same time").default_value("3").value_parser(positive()),
            option("out", "DIR", "Where failed rounds are saved").default_value("target/blackbox").value_parser(path),
            Arg::new("keep-going").long("keep-going").action(ArgAction::SetTrue).help("Continue after a failed round"),
            Arg::new("sandboxed").long("sandboxed").value_parser(["probe", "round"]).hide(true),
        ])
}

fn seed(text: &str) -> Result<u64, String> {
    match text {
        "random" => Ok(fastrand::u64(..1_000_000_000)),
        number => number.parse().map_err(|_| "expected a non-negative integer or `random`".into()),
    }
}

fn path(text: &str) -> Result<PathBuf, String> {
    let path = std::fs::canonicalize(text).or_else(|_| std::path::absolute(text)).map_err(|error| error.to_string())?;
    match sandbox::PRIVATE_DIRS.iter().find(|dir| path.starts_with(dir)) {
        Some(dir) => Err(format!("{dir} is hidden inside the sandbox; use a path outside it")),
        None => Ok(path),
    }
}

fn binary(text: &str) -> Result<PathBuf, String> {
    let path = path(text)?;
    if path.is_file() { Ok(path) } else { Err("no such file; build it with `cargo build`".into()) }
}
