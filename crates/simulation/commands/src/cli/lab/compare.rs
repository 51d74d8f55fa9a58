use super::{Environment, LINKS_HELP, WorldOptions};
use bruit_lab::experiment::{Churn, Crash, Experiment, Latency, Partition, Setup, Share};
use clap::{Args, ValueEnum};
use std::ops::RangeInclusive;

/// The arguments of `bruit lab compare`.
#[derive(Args, Debug)]
pub(crate) struct CompareOptions {
    /// The failure detectors swim and phi, or protocols with their settings, such as rumor:k=2 and
    /// tree:fan-out=4.
    #[arg(required = true, value_name = "DETECTOR|SETUP")]
    subjects: Vec<String>,
    /// For detectors, the number of nodes that crash at once (default 1). For protocols, a
    /// percentage of nodes after a cycle, as in 20%@5, or the origin after a percentage of its
    /// sends, as in root@50% (default none).
    ///
    /// With root@50%, the origin crashes after half of the copies of the item that it would
    /// otherwise send, rounded down. For direct mail and trees, that is half of its recipients. For
    /// other protocols, the same run without the crash counts the copies.
    #[arg(long, value_name = "N|SHARE@CYCLE|root@SHARE")]
    crash: Option<String>,
    /// The number of nodes. The default is 64 for detectors and 1000 for protocols.
    #[arg(short, long)]
    nodes: Option<u32>,
    /// The graph of neighbours: ring, grid, small-world, scale-free or an edge list; see `lab run`.
    /// Protocols only.
    #[arg(long, value_name = "MODEL|FILE")]
    topology: Option<String>,
    #[arg(long, help = LINKS_HELP)]
    pub(crate) links: bool,
    /// The packet or message loss, in percent. Datagrams are dropped, and streams are delayed.
    #[arg(long, default_value = "0")]
    loss: Share,
    /// The percentage of nodes that are replaced in each cycle; see `lab run`. Protocols only.
    #[arg(long, value_name = "SHARE")]
    churn: Option<Churn>,
    /// Partition the cluster into two halves during these cycles, as in 3..8 (end exclusive).
    /// Protocols only.
    #[arg(long, value_name = "FROM..TO")]
    cut: Option<Partition>,
    /// The message latency; see `lab run`. Protocols only.
    #[arg(long)]
    latency: Option<Latency>,
    /// The maximum number of cycles; see `lab run`. Protocols only.
    #[arg(long)]
    horizon: Option<u64>,
    /// The random seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

/// The validated arguments of a comparison.
pub(crate) enum Compared {
    Detectors(DetectorOptions),
    Setups(Vec<Setup>, Environment),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Detector {
    /// SWIM: direct pings, indirect pings and suspicion.
    Swim,
    /// Phi accrual failure detection from the heartbeats in endpoint state.
    Phi,
}

/// The failure detectors to compare, and the simulated environment.
pub(crate) struct DetectorOptions {
    /// The detectors, in output order.
    pub(crate) detectors: Vec<Detector>,
    /// The number of nodes that crash at once.
    pub(crate) crash: u32,
    pub(crate) nodes: u32,
    /// The packet loss.
    pub(crate) loss: Share,
    pub(crate) seed: u64,
}

impl CompareOptions {
    /// Determines whether detectors or protocols are compared, and validates the options for that
    /// kind.
    ///
    /// # Errors
    /// Returns a message that names the invalid or inapplicable option.
    pub(crate) fn compared(&self) -> Result<Compared, String> {
        let detectors: Vec<Detector> =
            self.subjects.iter().filter_map(|word| Detector::from_str(word, false).ok()).collect();
        match detectors.len() {
            0 => self.setups(),
            some if some == self.subjects.len() => self.detectors(detectors),
            _ => Err("cannot compare failure detectors with protocols: list only one kind".into()),
        }
    }

    fn detectors(&self, detectors: Vec<Detector>) -> Result<Compared, String> {
        if self.churn.is_some()
            || self.cut.is_some()
            || self.latency.is_some()
            || self.horizon.is_some()
        {
            return Err("--churn, --cut, --latency and --horizon apply only to protocols, not to \
                        failure detectors"
                .into());
        }
        if self.topology.is_some() || self.links {
            return Err("--topology and --links apply only to protocols, because a failure \
                        detector monitors every node"
                .into());
        }
        let crash = self.crash.as_deref().unwrap_or("1").parse().ok().filter(|crash| *crash >= 1);
        let crash =
            crash.ok_or("for failure detectors, --crash must be a number of nodes, at least 1")?;
        let nodes = self.nodes(64, 3..=1000)?;
        let loss = self.loss;
        let seed = self.seed;
        Ok(Compared::Detectors(DetectorOptions { detectors, crash, nodes, loss, seed }))
    }

    fn setups(&self) -> Result<Compared, String> {
        let setups =
            self.subjects.iter().map(|word| word.parse()).collect::<Result<_, String>>()?;
        let CompareOptions { loss, cut, latency, horizon, seed, .. } = *self;
        let nodes = self.nodes.map(|nodes| self.nodes(nodes, Experiment::NODES)).transpose()?;
        let crash = self.crash.as_deref().map(str::parse::<Crash>).transpose()?;
        let topology = self.topology.clone();
        let churn = self.churn.unwrap_or(Churn(0));
        let world =
            WorldOptions { nodes, topology, loss, crash, churn, cut, latency, horizon, seed };
        Ok(Compared::Setups(setups, world.environment()))
    }

    fn nodes(&self, default: u32, range: RangeInclusive<u32>) -> Result<u32, String> {
        let nodes = self.nodes.unwrap_or(default);
        match range.contains(&nodes) {
            true => Ok(nodes),
            false => Err(format!("--nodes must be from {} to {}", range.start(), range.end())),
        }
    }
}
