//! `bruit lab paper NAME`: one subcommand per paper in the catalog.

use bruit_lab::paper::cassandra_round::ROUNDS;
use bruit_lab::paper::catalog::{Entry, PAPERS, Takes};
use bruit_lab::paper::demers::Rules;
use clap::error::{Error, ErrorKind};
use clap::{ArgMatches, Command, FromArgMatches, Subcommand, arg, value_parser};

/// The selected papers and their options.
#[derive(Debug)]
pub(crate) struct Papers {
    /// The selected paper, or `None` for all.
    pub(crate) one: Option<&'static Entry>,
    pub(crate) quick: bool,
    pub(crate) rounds: u32,
    pub(crate) rules: Rules,
}

impl Subcommand for Papers {
    fn augment_subcommands(command: Command) -> Command {
        let all = Command::new("all")
            .about("Run all papers, and print a summary and the failed claims of each");
        command
            .subcommand(all.arg(arg!(--quick "Run each paper with `--quick`")))
            .subcommands(PAPERS.iter().map(subcommand))
    }
    fn augment_subcommands_for_update(command: Command) -> Command {
        Papers::augment_subcommands(command)
    }
    fn has_subcommand(name: &str) -> bool {
        name == "all" || PAPERS.iter().any(|paper| paper.name == name)
    }
}

fn subcommand(paper: &Entry) -> Command {
    let quick = arg!(--quick "Use a smaller run, with bounds widened to match its larger error");
    let rounds = arg!(--rounds <ROUNDS>)
        .help(format!("The number of rounds per cluster [default: {ROUNDS}]"));
    let set = arg!(
        --set <"RULE=VALUE"> ...
        "Change a rule, which changes the results: `reset=false`, `connections=1`, `hunt=1`"
    );
    Command::new(paper.name).about(paper.about).args(match paper.takes {
        Takes::Nothing => vec![],
        Takes::Quick => vec![quick],
        Takes::Rounds => vec![rounds.value_parser(value_parser!(u32).range(1..))],
        Takes::Rules => vec![quick, set],
    })
}

impl FromArgMatches for Papers {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Papers, Error> {
        let (name, args) =
            matches.subcommand().ok_or_else(|| Error::new(ErrorKind::MissingSubcommand))?;
        let mut set = args.try_get_many::<String>("set").into_iter().flatten().flatten();
        let rules = set.try_fold(Rules::default(), |rules, text| with_rule(rules, text));
        Ok(Papers {
            one: PAPERS.iter().find(|paper| paper.name == name),
            quick: matches!(args.try_get_one("quick"), Ok(Some(true))),
            rounds: args.try_get_one("rounds").ok().flatten().copied().unwrap_or(ROUNDS),
            rules: rules
                .map_err(|why| Error::raw(ErrorKind::ValueValidation, format!("--set: {why}\n")))?,
        })
    }
    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        Papers::from_arg_matches(matches).map(|read| *self = read)
    }
}

fn with_rule(rules: Rules, text: &str) -> Result<Rules, String> {
    let (rule, value) = text.split_once('=').ok_or("expected RULE=VALUE, such as reset=false")?;
    let number = |min: u32| {
        value
            .parse()
            .ok()
            .filter(|n| (min..=64).contains(n))
            .ok_or_else(|| format!("{rule} must be from {min} to 64"))
    };
    match rule {
        "reset" => Ok(Rules {
            reset: Some(value.parse().map_err(|_| "reset must be true or false")?),
            ..rules
        }),
        "connections" => Ok(Rules { connections: Some(number(1)?), ..rules }),
        "hunt" => Ok(Rules { hunt: Some(number(0)?), ..rules }),
        _ => Err(format!("unknown rule {rule}: expected reset, connections or hunt")),
    }
}
