use super::{Experiment, PacketKind, Setup, Share, State, Subject, message_size};
use crate::epidemic::One;
use crate::multicast::Group;
use bruit_data_structures::Set;
use bruit_multicast::mail::{self, Config};
use bruit_multicast::{Mail, Pace};
use bruit_proto::{Context, PeerId, Peers, Rng};
use bruit_sim::cycles::CYCLE;
use std::sync::Arc;

/// Direct mail of one item. A hop takes one cycle.
///
/// The settings are `known`, the fraction of the other nodes in the peer table of the origin
/// (chosen by the seed), and `burst`, the number of sends per cycle.
#[derive(Clone, Debug)]
pub struct DirectMail {
    config: Arc<Config>,
    known: Option<Share>,
}

impl DirectMail {
    /// Parses the settings, with defaults from [`Config::default`]. By default the origin has all
    /// nodes in its peer table.
    ///
    /// # Errors
    /// Returns an error if a setting is unknown, malformed or out of range.
    pub fn new(mut setup: Setup) -> Result<DirectMail, String> {
        let known = setup.take("known")?;
        let pace = setup.pace()?;
        setup.finish()?;
        let config = Config { pace, ..Config::default() };
        config.check().map_err(|invalid| invalid.to_string())?;
        Ok(DirectMail { config: Arc::new(config), known })
    }

    /// Creates the protocol instance of a node that stores `set`.
    pub(super) fn mail<S: Set>(&self, set: S) -> Mail<S> {
        Mail::new(Arc::clone(&self.config), set).expect("the settings were validated")
    }
}

impl Setup {
    /// Removes and parses the `burst` setting, the number of sends per cycle.
    ///
    /// # Errors
    /// Returns an error if the value is malformed.
    pub(super) fn pace(&mut self) -> Result<Pace, String> {
        Ok(Pace { burst: self.take("burst")?.unwrap_or(Pace::default().burst), every: CYCLE })
    }
}

impl Subject for DirectMail {
    type Protocol = Mail<One>;
    type Overlay = Group;
    const HOP_BY_HOP: bool = true;

    fn overlay(&self, experiment: &Experiment) -> Group {
        let group = Group::new(experiment.slots());
        let Some(Share(ppm)) = self.known else { return group };
        let origin = experiment.origin();
        let mut rng = Rng::named(experiment.seed, PeerId::NONE, "known");
        group.with_partial_view(
            origin,
            Group::random_subset(experiment.slots(), origin, ppm, &mut rng),
        )
    }
    fn node(&self, _: PeerId) -> Mail<One> {
        self.mail(One::default())
    }
    fn begin(&self, mail: &mut Mail<One>, cx: &mut Context<'_, Mail<One>>) {
        mail.send(cx, ());
    }
    fn state(&self, mail: &Mail<One>) -> State {
        State::of(mail.set().has(()), mail.queued() > 0)
    }
    fn sends(&self, _: PeerId, peers: &dyn Peers) -> Option<u32> {
        Some(peers.len())
    }
    fn is_send(message: &mail::Message<(), ()>) -> bool {
        matches!(message, mail::Message::Item { .. })
    }
    fn message_size(message: &mail::Message<(), ()>) -> usize {
        message_size::mail(message)
    }
    fn kind(message: &mail::Message<(), ()>) -> PacketKind {
        PacketKind::of_mail(message)
    }
    fn copies_sent(&self, mail: &Mail<One>) -> u64 {
        mail.counters().data
    }
}
