//! The query parameters of a run, which have the same names as the options of `bruit lab run`.

use super::topology;
use bruit_http::Problem;
use bruit_lab::experiment::detail::{MAX_DETAILED_NODES, Recording};
use bruit_lab::experiment::{Churn, Experiment, Latency, Setup, Share};
use bruit_lab::topology::Topology;
use serde::Deserialize;
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::str::FromStr;

/// The cluster sizes that the page can handle.
const NODES: RangeInclusive<u32> = 2..=100_000;
/// The numbers of cycles that the page can handle.
const HORIZON: RangeInclusive<u64> = 1..=1_000;
/// The maximum number of packets in flight. Each takes about 100 bytes.
const MAX_PACKETS: u64 = 2_000_000;

/// The unparsed query parameters. The defaults are those of `bruit lab run`.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct RunQuery {
    setup: Option<String>,
    topology: Option<String>,
    nodes: Option<String>,
    seed: Option<String>,
    loss: Option<String>,
    latency: Option<String>,
    crash: Option<String>,
    churn: Option<String>,
    cut: Option<String>,
    horizon: Option<String>,
    /// The cycle up to which a finished run continues. It has no command-line option.
    until: Option<String>,
    /// Whether to measure a rumor with few and with many updates. It has no command-line option.
    rates: Option<String>,
}

/// A validated run.
#[derive(Debug)]
pub(super) struct RunRequest {
    pub(super) setup: Setup,
    pub(super) experiment: Experiment,
    pub(super) recording: Recording,
    pub(super) rates: bool,
}

impl RunQuery {
    /// Parses and validates the parameters. `body` is the edge list, if they select one.
    ///
    /// # Errors
    /// Returns a problem that names the malformed or out-of-range parameter. The protocol's own
    /// settings are validated later, when the run starts.
    pub(super) fn read(&self, body: &[u8]) -> Result<RunRequest, Problem> {
        let setup = self.read_setup(body)?;
        let topology = setup.topology().map_err(|why| invalid("setup", why))?;
        let nodes = match topology.as_ref().and_then(Topology::edge_list) {
            Some(list) => list.graph().nodes(),
            None => within("nodes", read("nodes", &self.nodes)?.unwrap_or(1000), NODES)?,
        };
        if topology.is_some() && nodes > MAX_DETAILED_NODES {
            return Err(invalid(
                "nodes",
                format!("must be at most {MAX_DETAILED_NODES} with a topology"),
            ));
        }
        let loss = read("loss", &self.loss)?.unwrap_or(Share(0));
        let latency: Latency = read("latency", &self.latency)?.unwrap_or_default();
        let Churn(churn_ppm) = read("churn", &self.churn)?.unwrap_or(Churn(0));
        let experiment = Experiment {
            nodes,
            seed: read("seed", &self.seed)?.unwrap_or(1),
            loss_ppm: loss.0,
            crash: read("crash", &self.crash)?,
            churn_ppm,
            cut: read("cut", &self.cut)?,
            latency: Some(latency),
            horizon: within(
                "horizon",
                read("horizon", &self.horizon)?.unwrap_or(*HORIZON.end()),
                HORIZON,
            )?,
        };
        for (key, value) in setup.settings().filter(|(key, _)| ["contacts", "copies"].contains(key))
        {
            if value.parse::<u64>().is_ok_and(|per_node| {
                per_node.saturating_mul(experiment.nodes.into()) > MAX_PACKETS
            }) {
                return Err(invalid(
                    key,
                    format!(
                        "must be at most {} with this many nodes",
                        MAX_PACKETS / u64::from(experiment.nodes)
                    ),
                ));
            }
        }
        let until = within("until", read("until", &self.until)?.unwrap_or(0), 0..=*HORIZON.end())?;
        let rates = read("rates", &self.rates)?.unwrap_or(false);
        Ok(RunRequest { setup, experiment, recording: Recording { detail: true, until }, rates })
    }

    /// Parses the setup, and adds the topology to it.
    fn read_setup(&self, body: &[u8]) -> Result<Setup, Problem> {
        let mut setup: Setup = read("setup", &self.setup)?.unwrap_or_else(|| Setup::new("rumor"));
        let Some(name) = &self.topology else { return Ok(setup) };
        if setup.topology_argument().is_some() {
            return Err(invalid("topology", "the setup already has one"));
        }
        if let Some(topology) =
            topology::parse(name, body).map_err(|why| invalid("topology", why))?
        {
            setup.set_topology(topology);
        }
        Ok(setup)
    }
}

fn invalid(setting: &str, why: impl Display) -> Problem {
    Problem::bad_request(format!("{setting}: {why}"))
}

fn read<T: FromStr<Err: Display>>(
    setting: &str,
    text: &Option<String>,
) -> Result<Option<T>, Problem> {
    text.as_deref().map(str::parse).transpose().map_err(|why| invalid(setting, why))
}

fn within<T: PartialOrd + Display>(
    setting: &str,
    value: T,
    bounds: RangeInclusive<T>,
) -> Result<T, Problem> {
    let error = || invalid(setting, format!("must be from {} to {}", bounds.start(), bounds.end()));
    if bounds.contains(&value) { Ok(value) } else { Err(error()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_query(query: &str) -> Result<RunRequest, String> {
        let parsed: RunQuery = serde_urlencoded(query)?;
        parsed.read(&[]).map_err(|problem| problem.detail().to_owned())
    }

    /// Deserializes a query string as the server does.
    fn serde_urlencoded(query: &str) -> Result<RunQuery, String> {
        let uri = format!("/?{query}").parse().expect("a valid URI");
        axum::extract::Query::try_from_uri(&uri).map(|query| query.0).map_err(|e| e.body_text())
    }

    #[test]
    fn query_maps_to_the_equivalent_command() {
        let text = "setup=rumor:exchange=push-pull,k=2&nodes=500&seed=9&loss=5%25\
                    &latency=20ms..80ms&crash=20%25@5&churn=1%25&cut=3..8";
        let RunRequest { setup, experiment, .. } = parse_query(text).expect("a valid query");
        assert_eq!(
            experiment.command(&setup),
            "bruit lab run push-pull:k=2 --nodes 500 --loss 5% --crash 20%@5 --churn 1% --cut \
             3..8 --latency 20ms..80ms --horizon 1000 --seed 9"
        );
    }

    #[test]
    fn errors_name_the_invalid_parameter() {
        for (query, why) in [
            ("nodes=100001", "nodes: must be from 2 to 100000"),
            ("nodes=x", "nodes: invalid digit found in string"),
            ("loss=200", "loss: expected a percentage between 0 and 100"),
            ("latency=1", "latency: expected a latency between 1 ms and 10 s"),
            ("churn=11", "churn: expected the percentage of nodes that leave per cycle"),
            ("cut=8..3", "cut: expected the first cycle"),
            ("crash=x", "crash: expected a percentage of nodes and a cycle"),
            ("setup=rumor:k", "setup: invalid setting \"k\": expected key=value"),
            (
                "setup=rumor:contacts=64&nodes=100000",
                "contacts: must be at most 20 with this many nodes",
            ),
            ("horizon=0", "horizon: must be from 1 to 1000"),
            (
                "topology=edges.txt",
                "topology: expected complete, ring, grid, small-world, scale-free or file",
            ),
            ("setup=rumor:topology=edges.txt", "setup: unknown topology"),
            ("topology=file", "topology: the edge list is empty"),
            ("topology=ring&setup=rumor:topology=grid", "topology: the setup already has one"),
            ("topology=ring&nodes=2001", "nodes: must be at most 2000 with a topology"),
            ("until=1001", "until: must be from 0 to 1000"),
            ("node=3", "Failed to deserialize query string: node: unknown field `node`"),
        ] {
            let message = parse_query(query).expect_err("an invalid query");
            assert!(message.starts_with(why), "{query}: {message}");
        }
    }
}
