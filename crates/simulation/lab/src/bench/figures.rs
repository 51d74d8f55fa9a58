use serde::{Deserialize, Serialize};

/// The measurements of one trial of `bruit bench cluster`, over real sockets or in the simulator.
///
/// Byte counts are sent UDP and TCP payload. A step that timed out is recorded as infinity.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Trial {
    /// The time from the first connection attempt until membership has converged, in milliseconds.
    pub join_all_ms: f64,
    /// The bytes sent during the join.
    pub join_bytes: f64,
    /// The lower bound for `join_bytes`: each node must receive the record of every other node.
    pub join_bytes_floor: f64,
    /// The percentage of `join_bytes` that the seed sent.
    pub seed_share: f64,
    /// Bytes sent per node per second while idle.
    pub idle_bytes_per_node_s: f64,
    /// Datagrams sent per node per second while idle.
    pub idle_packets_per_node_s: f64,
    /// The time from sending an event until its last delivery, in milliseconds.
    pub event_all_ms: f64,
    /// The bytes sent for the event until retransmission stopped, excluding idle traffic.
    pub event_bytes: f64,
    /// The number of nodes that the event never reached.
    pub event_missed: f64,
    /// The time from sending an acknowledged event until its sender has confirmation from all
    /// nodes, in milliseconds.
    pub covered_all_ms: f64,
    /// The number of delivery reports that the sender of the acknowledged event received.
    pub covered_packets: f64,
    /// The time from a crash until the last survivor has detected it, in milliseconds.
    pub crash_all_ms: f64,
    /// The number of times that a node declared a live node dead.
    pub false_deaths: f64,
    /// The stream bytes that a node needed to catch up after missing the updates of ten members.
    pub delta_bytes: f64,
    /// The CPU time of an idle node, in microseconds per second. Measured only over real sockets.
    pub cpu_us_per_node_s: Option<f64>,
    /// The resident memory of all nodes, in MiB. Measured only over real sockets.
    pub rss_mib: Option<f64>,
}

/// The minimum, median and maximum of one measurement over all trials. `None` stands for a timeout
/// or for no data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Spread {
    /// The minimum.
    pub min: Option<f64>,
    /// The median. For an even number of values, this is the lower of the middle two.
    pub median: Option<f64>,
    /// The maximum.
    pub max: Option<f64>,
}

impl Spread {
    /// Summarises `values`, rounded to one decimal.
    pub fn of(values: impl IntoIterator<Item = f64>) -> Spread {
        let mut values: Vec<f64> = values.into_iter().collect();
        values.sort_by(f64::total_cmp);
        let at = |i: usize| {
            values.get(i).copied().filter(|x| x.is_finite()).map(|x| (x * 10.0).round() / 10.0)
        };
        let last = values.len().saturating_sub(1);
        Spread { min: at(0), median: at(last / 2), max: at(last) }
    }
}

/// The results of `bruit bench cluster`. Each measurement is documented on the field of the same
/// name in [`Trial`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the fields are documented on `Trial`")]
pub struct Figures {
    /// The number of nodes.
    pub nodes: u32,
    /// The number of trials.
    pub trials: u32,
    pub join_all_ms: Spread,
    pub join_bytes: Spread,
    pub join_bytes_floor: Spread,
    pub seed_share: Spread,
    pub idle_bytes_per_node_s: Spread,
    pub idle_packets_per_node_s: Spread,
    pub event_all_ms: Spread,
    pub event_bytes: Spread,
    pub event_missed: Spread,
    pub covered_all_ms: Spread,
    pub covered_packets: Spread,
    pub crash_all_ms: Spread,
    pub false_deaths: Spread,
    pub delta_bytes: Spread,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpu_us_per_node_s: Option<Spread>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rss_mib: Option<Spread>,
}

impl Figures {
    /// Summarises `trials`.
    pub fn of(nodes: u32, trials: &[Trial]) -> Figures {
        let spread = |f: fn(&Trial) -> f64| Spread::of(trials.iter().map(f));
        let optional = |f: fn(&Trial) -> Option<f64>| {
            let values: Vec<f64> = trials.iter().filter_map(f).collect();
            (!values.is_empty()).then(|| Spread::of(values))
        };
        Figures {
            nodes,
            trials: trials.len() as u32,
            join_all_ms: spread(|t| t.join_all_ms),
            join_bytes: spread(|t| t.join_bytes),
            join_bytes_floor: spread(|t| t.join_bytes_floor),
            seed_share: spread(|t| t.seed_share),
            idle_bytes_per_node_s: spread(|t| t.idle_bytes_per_node_s),
            idle_packets_per_node_s: spread(|t| t.idle_packets_per_node_s),
            event_all_ms: spread(|t| t.event_all_ms),
            event_bytes: spread(|t| t.event_bytes),
            event_missed: spread(|t| t.event_missed),
            covered_all_ms: spread(|t| t.covered_all_ms),
            covered_packets: spread(|t| t.covered_packets),
            crash_all_ms: spread(|t| t.crash_all_ms),
            false_deaths: spread(|t| t.false_deaths),
            delta_bytes: spread(|t| t.delta_bytes),
            cpu_us_per_node_s: optional(|t| t.cpu_us_per_node_s),
            rss_mib: optional(|t| t.rss_mib),
        }
    }
}
