//! The settings of the protocols that every node runs.

use crate::carrier::Spread;
use bruit_events as events;
use bruit_history as history;
use bruit_proto::Duration;
use bruit_swim as swim;
use std::sync::Arc;

/// The membership mode: how much of the cluster a node tracks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(rename_all = "snake_case")
)]
pub enum Membership {
    /// The node tracks all members.
    #[default]
    Full,
    /// The node tracks all members and also keeps a partial view. A cluster passes through this
    /// mode when it migrates between the other two.
    Both,
    /// The node tracks only its neighbours in a partial view.
    Partial,
}

/// The settings of membership and user events.
#[derive(Clone, Debug)]
pub struct CoreConfig {
    /// The membership settings, which all nodes in a process can share.
    pub swim: Arc<swim::Config>,
    /// The settings for user events.
    pub events: events::Config,
    /// The dissemination protocol. All nodes should use the same one. An event received through
    /// another protocol is still accepted, and is forwarded with the local one.
    pub spread: Spread,
}

impl CoreConfig {
    /// Returns the default settings for a network profile.
    pub fn of(profile: swim::Profile) -> CoreConfig {
        let quiet = Duration::from_millis(match profile {
            swim::Profile::Local => 50,
            swim::Profile::Lan => 150,
            // Ten hops of 100 ms take a second, but most copies need fewer than half as many hops.
            swim::Profile::Wan => 600,
        });
        let events = events::Config { quiet, ..events::Config::default() };
        CoreConfig { swim: Arc::new(swim::Config::of(profile)), events, spread: Spread::default() }
    }

    /// Returns the default settings of the history. It is compared every second, or once per probe
    /// if those are rarer, so that its digest needs no packet of its own.
    pub fn history(&self) -> history::Config {
        let default = history::Config::default();
        history::Config { compare: default.compare.max(self.swim.probe_every), ..default }
    }
}

impl Default for CoreConfig {
    fn default() -> Self {
        CoreConfig::of(swim::Profile::default())
    }
}
