//! The workloads and the kinds of episode that a campaign uses.

use crate::plan;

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
}

impl Feature {
    pub(crate) const ALL: [Feature; 8] = [
        Feature::Kv,
        Feature::Events,
        Feature::State,
        Feature::Ring,
        Feature::Aggregates,
        Feature::Queries,
        Feature::Services,
        Feature::Handlers,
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
        }
    }
}

/// Both lists are in a fixed order, so that the order on the command line does not change the plan
/// of a seed.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Selection {
    pub(crate) workloads: Vec<Feature>,
    pub(crate) episodes: Vec<&'static str>,
}

impl Selection {
    pub(crate) fn all() -> Selection {
        Selection { workloads: Feature::ALL.into(), episodes: plan::episode_names().collect() }
    }

    /// The command-line arguments that make this selection.
    pub(crate) fn arguments(&self) -> Vec<String> {
        let all = Selection::all();
        let workloads: Vec<&str> = self.workloads.iter().map(|feature| feature.name()).collect();
        let workloads = (self.workloads != all.workloads)
            .then(|| format!("--workloads={}", workloads.join(",")));
        let episodes = (self.episodes != all.episodes)
            .then(|| format!("--episodes={}", self.episodes.join(",")));
        workloads.into_iter().chain(episodes).collect()
    }
}
