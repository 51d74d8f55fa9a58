use super::{LINKS_HELP, RunOptions, WorldOptions};
use bruit_lab::experiment::Setup;
use clap::Args;

/// The arguments of `bruit lab run multicast`.
#[derive(Args, Debug)]
pub(crate) struct RunMulticastOptions {
    /// direct-mail, tree or gossip, optionally with settings, as in tree:fan-out=4.
    #[arg(long, value_parser = mode)]
    mode: Setup,
    #[command(flatten)]
    world: WorldOptions,
    /// Print the number of susceptible, infective and removed nodes after each cycle.
    #[arg(long)]
    step: bool,
    #[arg(long, help = LINKS_HELP)]
    links: bool,
}

impl RunMulticastOptions {
    /// Converts these into the equivalent options of `lab run SETUP`.
    pub(crate) fn into_run(self) -> RunOptions {
        RunOptions { setup: Some(self.mode), world: self.world, step: self.step, links: self.links }
    }
}

fn mode(text: &str) -> Result<Setup, String> {
    let setup: Setup = text.parse()?;
    match setup.name.as_str() {
        "mail" | "tree" | "rumor" => Ok(setup),
        other => Err(format!("the mode must be direct-mail, tree or gossip, not {other}")),
    }
}
