//! `bruit lab run PROTOCOL`: one subcommand per protocol in the simulator's catalog, with its
//! settings as flags.

use super::{LINKS_HELP, RunOptions, WorldOptions};
use bruit_lab::experiment::{CATALOG, Entry, FIGURES, Setup};
use clap::error::{Error, ErrorKind};
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, Subcommand};

/// A protocol with its settings, and the simulated environment.
#[derive(Debug)]
pub(crate) struct Protocol(pub(crate) Box<RunOptions>);

impl Subcommand for Protocol {
    fn augment_subcommands(command: Command) -> Command {
        command.subcommands(CATALOG.iter().map(subcommand))
    }
    fn augment_subcommands_for_update(command: Command) -> Command {
        Protocol::augment_subcommands(command)
    }
    fn has_subcommand(name: &str) -> bool {
        entry(name).is_some()
    }
}

impl FromArgMatches for Protocol {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Protocol, Error> {
        let known = matches.subcommand().and_then(|(name, args)| Some((entry(name)?, args)));
        let (entry, args) = known.ok_or_else(|| Error::new(ErrorKind::MissingSubcommand))?;
        let mut setup: Setup = entry.name.parse().expect("a catalog name is a valid setup");
        for key in entry.settings.iter().map(|setting| setting.key) {
            if let Some(value) = args.get_one::<String>(key) {
                setup.set(key, value).expect("keys are unique");
            }
        }
        let world = WorldOptions::from_arg_matches(args)?;
        let step = args.get_flag("step");
        Ok(Protocol(Box::new(RunOptions {
            setup: Some(setup),
            world,
            step,
            links: args.get_flag("links"),
        })))
    }
    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        *self = Protocol::from_arg_matches(matches)?;
        Ok(())
    }
}

fn entry(name: &str) -> Option<&'static Entry> {
    CATALOG.iter().find(|entry| entry.name == name || entry.alias == Some(name))
}

fn subcommand(entry: &Entry) -> Command {
    let flag = |setting: &bruit_lab::experiment::Setting| {
        Arg::new(setting.key).long(setting.key).value_name(setting.values).help(setting.about)
    };
    let command =
        Command::new(entry.name).visible_aliases(entry.alias).args(entry.settings.iter().map(flag));
    let step = "Print the number of susceptible, infective and removed nodes after each cycle";
    // `augment_args` sets the description from the doc comment of `WorldOptions`, so ours must be
    // set afterwards.
    WorldOptions::augment_args(command)
        .arg(Arg::new("step").long("step").action(ArgAction::SetTrue).help(step))
        .arg(Arg::new("links").long("links").action(ArgAction::SetTrue).help(LINKS_HELP))
        .about(entry.about)
        .after_help(figures())
}

/// Returns the help section that explains the reported figures.
pub(super) fn figures() -> String {
    let lines = FIGURES.map(|(name, about)| format!("  {name:<9} {about}"));
    format!("Figures:\n{}", lines.join("\n"))
}
