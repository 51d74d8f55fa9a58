//! User events.

mod metrics;
mod routes;
mod settings;

use super::Feature;
use crate::settings::Settings;
use bruit::{Builder, CoreConfig};

pub use settings::Dissemination;
pub(crate) use settings::EventSettings;

pub(super) const FEATURE: Feature = Feature {
    routes: routes::routes,
    full_membership_paths: &[("/v1/events/tree", "the infection tree of an event")],
    settings: settings::SETTINGS,
    configure: |node, settings, _| configure(node, settings),
    metrics: |page, agent| Box::pin(metrics::write(page, agent)),
    ..Feature::EMPTY
};

fn configure(node: Builder, settings: &Settings) -> Builder {
    let spread = settings.events.dissemination.spread(settings.profile, settings.events.rumor_every);
    let mut config = CoreConfig { spread, ..CoreConfig::of(settings.profile) };
    config.events.payload = settings.events.max_payload;
    node.config(config).max_event_rate(settings.events.max_rate).mark_events()
}
