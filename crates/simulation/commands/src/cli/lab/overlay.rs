use crate::cli::seed;
use bruit_lab::experiment::Share;
use bruit_lab::overlay::{Protocol, Setup};
use clap::Args;

// These two structs have no doc comments, because clap would show them in place of the command's
// description.
#[derive(Args, Clone, Debug)]
pub(crate) struct OverlayOptions {
    /// The number of nodes. They join one at a time through the first.
    #[arg(
        short,
        long,
        default_value_t = 1000,
        value_parser = clap::value_parser!(u32).range(2..=1_000_000)
    )]
    nodes: u32,
    /// The percentage of nodes that fail at once.
    #[arg(long, value_name = "SHARE", default_value = "0")]
    fail: Share,
    /// The number of items that are broadcast after the failure, within 30 s.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    items: u32,
    /// The packet loss after the failure, in percent.
    #[arg(long, default_value = "0")]
    loss: Share,
    /// The number of shuffles per node before the failure.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(0..=10_000))]
    cycles: u32,
    /// The random seed, or `random` to choose and print one.
    #[arg(long, default_value = "1", value_parser = seed)]
    seed: u64,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct PartialOptions {
    #[command(flatten)]
    overlay: OverlayOptions,
    /// The maximum size of the passive view. The paper uses 30.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u16).range(2..=1000))]
    passive: u16,
}

impl OverlayOptions {
    pub(crate) fn setup(&self, protocol: Protocol) -> Setup {
        let OverlayOptions { nodes, fail, items, loss, cycles, seed } = *self;
        Setup {
            settle: cycles,
            fail_ppm: fail.0,
            items,
            loss_ppm: loss.0,
            seed,
            ..Setup::new(protocol, nodes)
        }
    }
}

impl PartialOptions {
    /// Returns the setup for the protocol that `protocol` builds from the size of the passive view.
    pub(crate) fn setup(&self, protocol: fn(usize) -> Protocol) -> Setup {
        self.overlay.setup(protocol(self.passive.into()))
    }
}
