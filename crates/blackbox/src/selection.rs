//! The workloads and the kinds of episode that a campaign uses.

use crate::plan;
use std::path::PathBuf;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Feature {
    Kv,
    Events,
    State,
    Ring,
    Aggregates,
    Queries,
    Services,
    Handlers,
    Counters,
    /// It needs two clusters, so it runs alone, and only if it is selected.
    Mirrors,
}

impl Feature {
    /// The workloads of a single cluster.
    pub(crate) const ALL: [Feature; 9] = [
        Feature::Kv,
        Feature::Events,
        Feature::State,
        Feature::Ring,
        Feature::Aggregates,
        Feature::Queries,
        Feature::Services,
        Feature::Handlers,
        Feature::Counters,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Feature::Kv => "kv",
            Feature::Events => "events",
            Feature::State => "state",
            Feature::Ring => "ring",
            Feature::Aggregates => "aggregates",
            Feature::Queries => "queries",
            Feature::Services => "services",
            Feature::Handlers => "handlers",
            Feature::Counters => "counters",
            Feature::Mirrors => "mirrors",
        }
    }
}

/// Both lists are in a fixed order, so that the order on the command line does not change the plan
/// of a seed.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Selection {
    pub(crate) workloads: Vec<Feature>,
    /// The kinds of episode that a round draws from. It is empty if only the upgrade runs.
    pub(crate) episodes: Vec<&'static str>,
    /// The binary of an earlier release. With it, every round begins with an upgrade.
    pub(crate) upgrade_from: Option<PathBuf>,
    /// Whether all UDP is blocked, and the agents have `transport = "tcp"`.
    pub(crate) without_udp: bool,
}

impl Selection {
    pub(crate) fn all() -> Selection {
        Selection {
            workloads: Feature::ALL.into(),
            episodes: plan::episode_names().collect(),
            upgrade_from: None,
            without_udp: false,
        }
    }

    pub(crate) fn has_mirrors(&self) -> bool {
        self.workloads.contains(&Feature::Mirrors)
    }

    /// The command-line arguments that make this selection.
    pub(crate) fn arguments(&self) -> Vec<String> {
        let all = Selection::all();
        let mut arguments = Vec::new();
        if self.workloads != all.workloads {
            let names: Vec<&str> = self.workloads.iter().map(|feature| feature.name()).collect();
            arguments.push(format!("--workloads={}", names.join(",")));
        }
        if self.episodes.is_empty() {
            arguments.push(format!("--episodes={}", plan::UPGRADE));
        } else if self.episodes != all.episodes {
            arguments.push(format!("--episodes={}", self.episodes.join(",")));
        }
        if let Some(previous) = &self.upgrade_from {
            arguments.push(format!("--upgrade-from={}", previous.display()));
        }
        if self.without_udp {
            arguments.push("--without-udp".into());
        }
        arguments
    }
}
